"""The resource `BrokerTopic`: a topic of a `BrokerCluster`, as pydantic models.

Read next: `declarations.py`, for the names that each namespace may declare; `plan/topics/`, which
reconciles topics.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal, Self

from pydantic import ConfigDict, Field

from quorate_operator.model.base import Model, rule, rules
from quorate_operator.model.config import Config
from quorate_operator.model.status import DeclaredStatus, Text
from quorate_operator.model.tables import TableStatus
from quorate_operator.model.topic_schemas import MAX_SCHEMAS, RegisteredSchema, TopicSchema

MAX_TOPIC_NAME: Final = 249
"""The maximum length of a topic name, as in Kafka."""


class ClusterRef(Model):
    """Reference to a BrokerCluster."""

    name: str = Field(min_length=1, max_length=40, description="Name of the BrokerCluster.")
    namespace: Annotated[str, Field(min_length=1, max_length=63)] | None = Field(
        default=None,
        description=(
            "Namespace of the BrokerCluster. Defaults to the namespace of this resource. A cluster"
            " in another namespace must list this resource's namespace in its `spec.declarations`."
        ),
    )


class BrokerTopicSpec(Model):
    """Specification of the desired state of the topic."""

    cluster_ref: ClusterRef = Field(
        description="BrokerCluster that the topic belongs to. Cannot be changed.",
        json_schema_extra=rules(
            rule(
                "self == oldSelf",
                "clusterRef cannot be changed: a topic cannot move between clusters. Create"
                " another BrokerTopic for the other cluster",
            )
        ),
    )
    topic_name: (
        Annotated[
            str,
            Field(min_length=1, max_length=MAX_TOPIC_NAME, pattern=r"^[a-zA-Z0-9._-]+$"),
        ]
        | None
    ) = Field(
        default=None,
        description=(
            "Name of the topic in Kafka. Defaults to the name of this resource. Set this field if"
            " the topic's name is not a valid Kubernetes resource name. Cannot be changed."
        ),
        json_schema_extra=rules(
            rule(
                "!(self in ['.', '..', '__consumer_offsets', '__transaction_state'])",
                "topicName cannot be '.', '..', or one of the internal topics __consumer_offsets"
                " and __transaction_state",
            )
        ),
    )
    partitions: int | None = Field(
        default=None,
        ge=1,
        le=10_000,
        description=(
            "Number of partitions. It can be increased but not decreased. An increase changes"
            " which partition a key is written to. Defaults to the cluster's num.partitions at"
            " the time when the topic is created."
        ),
    )
    replicas: int | None = Field(
        default=None,
        ge=1,
        le=99,
        description=(
            "Replication factor of the topic. If you change it, the brokers add or remove replicas"
            " while clients continue. Defaults to the cluster's default.replication.factor. If"
            " that is not set either, the factor follows the number of brokers, up to 3."
        ),
    )
    config: Config = Field(
        default={},
        max_length=64,
        description=(
            "Topic settings under Kafka's property names, for example retention.ms. A value can be"
            " a string, a number or a boolean. The operator manages only the settings that are"
            " listed here. If you remove a setting from this field, it is reset to its default."
        ),
    )
    schemas: list[TopicSchema] = Field(
        default=[],
        max_length=MAX_SCHEMAS,
        description=(
            "Schemas of the topic's keys and values, each with either `text` or `configMap`. The"
            " operator registers them in this order, before it applies the settings in `config`"
            " that check records. It never deletes a version. The cluster needs"
            " `schemaRegistry.enabled`."
        ),
    )
    when_deleted: Literal["Retain", "Delete"] = Field(
        default="Retain",
        description=(
            "What happens to the topic when this resource is deleted. `Retain`: keep the topic"
            " and its records. `Delete`: delete the topic after 30 seconds, unless another"
            " BrokerTopic declares it by then. Defaults to Retain."
        ),
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "has(self.topicName) == has(oldSelf.topicName)"
                " && (!has(self.topicName) || self.topicName == oldSelf.topicName)",
                "topicName cannot be changed, since topics cannot be renamed. Create another"
                " BrokerTopic instead",
            )
        )
    )


TOPIC_RULES: Final = (
    rule(
        "has(self.spec.topicName) || self.metadata.name.size() <= 249",
        "a topic name must have at most 249 characters: set spec.topicName to a shorter name",
    ),
    rule(
        "!has(self.spec.partitions) || !has(self.status) || !has(self.status.partitions)"
        " || self.spec.partitions >= self.status.partitions"
        " || (has(oldSelf.spec.partitions) && self.spec.partitions == oldSelf.spec.partitions)",
        "partitions cannot be decreased, because the records in the removed partitions would be"
        " lost. Create a topic with fewer partitions, and copy the records to it",
    ),
)
"""The CEL rules that apply to the whole resource."""


class BrokerTopicStatus(DeclaredStatus):
    """Most recently observed status of the topic."""

    topic_name: Text | None = Field(default=None, description="Name of the topic.")
    topic_id: Text | None = Field(
        default=None,
        description="Topic ID. Set only while this resource manages the topic.",
    )
    partitions: int | None = Field(default=None, description="Number of partitions of the topic.")
    replicas: int | None = Field(
        default=None, description="Number of replicas of each partition of the topic."
    )
    replicas_managed: bool | None = Field(
        default=None,
        description=(
            "Whether a lower `spec.replicas` removes replicas. It is false if the topic has had"
            " more replicas than `spec.replicas` ever since this resource adopted it."
        ),
    )
    config: dict[str, Annotated[str, Field(max_length=1024)]] = Field(
        default={},
        max_length=128,
        description=(
            "Topic settings that the operator has applied, in the normalized form in which the"
            " brokers store them."
        ),
    )
    schemas: Annotated[list[RegisteredSchema], Field(max_length=MAX_SCHEMAS)] | None = Field(
        default=None, description="The registered versions of the schemas in `spec.schemas`."
    )
    table: TableStatus | None = None

    def forget_observations(self) -> Self:
        return self.model_copy(update={"table": self.table and TableStatus(state="Unknown")})
