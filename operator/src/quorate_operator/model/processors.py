"""The spec and the status of processors, which are Python functions that flanking nodes run.

The limits are those of `quorate-broker processor`, which exits if an argument is invalid.

Read next: `manifests/processors.py` for the containers, `plan/processors/` for the status.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import ConfigDict, Field

from quorate_operator.model.base import ATOMIC, BY_NAME, Model, Resources, rule, rules
from quorate_operator.model.pods import AddedVariable

MAX_PROCESSORS: Final = 16
MAX_MESSAGE: Final = 1024
_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_TIME: Final[dict[str, Any]] = {"format": "date-time"}
_Topic = Annotated[str, Field(min_length=1, max_length=249, pattern=r"^[a-zA-Z0-9._-]+$")]

ProcessorState = Literal["Starting", "Running", "Degraded", "Failed", "Stopped", "Removing"]
DECODE_RULE: Final = rule(
    "(has(self.schemaRegistry) && has(self.schemaRegistry.enabled) && self.schemaRegistry.enabled)"
    " || !has(self.flanking) || !has(self.flanking.processors)"
    " || self.flanking.processors.all(a, !has(a.decode) || !a.decode)",
    "a processor with decode needs the schema registry: set schemaRegistry.enabled to true",
)


class ProcessorSource(Model):
    """Location of the processor's code. If both fields are set, the code in the ConfigMap runs in
    the image."""

    config_map: str | None = Field(
        default=None,
        max_length=253,
        pattern=rf"^{_LABEL}([.]{_LABEL})*$",
        description=(
            "Name of a ConfigMap in the same namespace whose keys are Python files, for example"
            " rules.py. Changes take effect within about a minute, without a restart of the pods."
        ),
    )
    image: str | None = Field(
        default=None,
        max_length=512,
        pattern=r"^\S+$",
        description=(
            "Container image with the code or its dependencies, built from the brokers' image."
            " Defaults to the brokers' image."
        ),
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "has(self.configMap) || has(self.image)",
                "a processor needs code: set source.configMap, source.image or both",
            )
        )
    )


class Processor(Model):
    """A Python function that turns each input record into any number of output records."""

    name: str = Field(
        max_length=40,
        pattern=f"^{_LABEL}$",
        description=(
            "Name of the processor. Its container is `processor-NAME`, and its consumer group is"
            " `quorate-processor.NAME`."
        ),
    )
    function: str = Field(
        max_length=200,
        description="Function to call, as `MODULE:FUNCTION`.",
        json_schema_extra=rules(
            rule(
                "self.matches('^([A-Za-z_][A-Za-z0-9_]*[.])*[A-Za-z_][A-Za-z0-9_]*"
                ":[A-Za-z_][A-Za-z0-9_]*$')",
                "function must have the form MODULE:FUNCTION, for example rules:alert for the"
                " function alert in rules.py",
            )
        ),
    )
    source: ProcessorSource
    input: list[_Topic] = Field(
        min_length=1, max_length=16, description="Topics to read.", json_schema_extra=ATOMIC
    )
    output: list[_Topic] = Field(
        default=[],
        max_length=16,
        description="Topics that the function may write to. The first topic is the default.",
        json_schema_extra=ATOMIC,
    )
    exactly_once: bool = Field(
        default=False,
        description=(
            "Whether output records and input offsets are committed in one transaction. Defaults"
            " to false, which processes each record at least once."
        ),
    )
    keep_timestamps: bool = Field(
        default=False,
        description="Whether results get the timestamp of their input record. Defaults to false.",
    )
    decode: bool = Field(
        default=False,
        description=(
            "Whether `record.json()` returns the value decoded by its schema. Requires"
            " `schemaRegistry.enabled`. Defaults to false."
        ),
    )
    start_from: Literal["earliest", "latest"] | None = Field(
        default=None,
        description="Where to start in a partition without a committed offset. Defaults to"
        " earliest.",
    )
    retries: int | None = Field(
        default=None,
        ge=0,
        le=100,
        description="Retries before a record goes to the dead-letter topic. Defaults to 3.",
    )
    retry_backoff_ms: int | None = Field(
        default=None,
        ge=0,
        le=60_000,
        description="Delay before the first retry. It doubles with each retry. Defaults to 100.",
    )
    timeout_ms: int | None = Field(
        default=None,
        ge=100,
        le=240_000,
        description="Time limit of one call of the function. Defaults to 30000.",
    )
    dead_letter_topic: _Topic | None = Field(
        default=None,
        description=(
            "Topic for records that could not be processed. The processor creates it if it is"
            " missing. Defaults to `NAME-dead-letters`."
        ),
    )
    resources: Resources | None = Field(
        default=None,
        description=(
            "Compute resources of the processor's container. Defaults to requests of 10m CPU and"
            " 96Mi of memory, and limits of 1 CPU and 256Mi of memory."
        ),
    )
    env: list[AddedVariable] = Field(
        default=[],
        max_length=32,
        description=(
            "Environment variables of the function. If a variable refers to a missing Secret,"
            " ConfigMap or key, the processor waits for it, unless the reference is `optional`."
            " A changed value reloads the function."
        ),
        json_schema_extra=BY_NAME,
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!has(self.output) || self.input.all(topic, !(topic in self.output))",
                "a processor cannot write to a topic that it reads, because it would process its"
                " own records forever: remove the topic from input or output",
            ),
            rule(
                "!((has(self.deadLetterTopic) ? self.deadLetterTopic"
                " : self.name + '-dead-letters') in self.input)",
                "a processor cannot read its own dead-letter topic: set deadLetterTopic to a topic"
                " that is not in input",
            ),
        )
    )


class ProcessorError(Model):
    """Most recent error of the processor. It remains after the processor has recovered."""

    reason: str = Field(max_length=63, description="Kind of the error, in one CamelCase word.")
    message: str = Field(max_length=MAX_MESSAGE, description="Text of the error.")
    time: str = Field(description="Time of the error.", json_schema_extra=_TIME)


class ProcessorStatus(Model):
    """Status of a processor on all flanking nodes."""

    name: str = Field(max_length=63, description="Name of the processor.")
    state: ProcessorState = Field(
        description=(
            "State of the processor. `Degraded`: it has a problem, but runs on at least one node."
            " `Failed`: it has a problem, and runs on no node. `Stopped`: the cluster has no"
            " flanking nodes. `Removing`: its Kafka user is being deleted."
        )
    )
    ready: int = Field(default=0, description="Number of nodes on which the processor runs.")
    reason: str | None = Field(
        default=None, max_length=63, description="Current problem, in one CamelCase word."
    )
    message: str | None = Field(
        default=None, max_length=MAX_MESSAGE, description="Explanation of the current problem."
    )
    lag: int | None = Field(default=None, description="Input records that are not processed yet.")
    processed: int | None = Field(
        default=None, description="Input records processed since the containers started."
    )
    errors: int | None = Field(default=None, description="Errors since the containers started.")
    dead_letters: int | None = Field(
        default=None,
        description="Records sent to the dead-letter topic since the containers started.",
    )
    last_error: ProcessorError | None = None
    updated_at: str | None = Field(
        default=None,
        description="Time at which this entry last changed.",
        json_schema_extra=_TIME,
    )
