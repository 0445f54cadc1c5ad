"""Plans the creation, change and deletion of a topic, for the command and the dashboard.

A broker validates each change for the preview, so a preview refuses what the change would. The
functions raise KafkaError and `plans.Refusal`. Read `shared.plans` first.
"""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorate_broker.core.groups import placement
from quorate_broker.core.metadata.mirrors import ROLE_KEY, State
from quorate_broker.core.metadata.topics.topic_names import (
    HTTP_REQUESTS_TOPIC,
    SCHEMAS_TOPIC,
)
from quorate_broker.core.wire.messages import (
    create_partitions,
    create_topics,
    delete_topics,
    describe_configs,
)
from quorate_broker.core.wire.messages import incremental_alter_configs as alter_configs
from quorate_broker.core.wire.messages.describe_configs import DELETION_KEY, DeletionPreview
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import (
    ANY_BROKER,
    Gateway,
    NotFound,
    Topic,
    raise_first,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.plans import NO_LEADER, Plan, Refusal, refuse_outdated
from quorate_broker.shared.setting_values import describe_value
from quorate_broker.shared.text import counted

TIMEOUT_MS = 10_000
"""How long a broker may take for a change. Clients wait longer, so that they learn the reason."""
DELETING_SETTINGS = ("retention.ms", "retention.bytes", "cleanup.policy")
_SET = 0
_DELETE = 1


@dataclass(frozen=True, slots=True)
class Creation:
    """A number that is None stands for the cluster's default."""

    name: str
    partitions: int | None = None
    replicas: int | None = None
    settings: Sequence[tuple[str, str]] = ()
    may_exist: bool = False


@dataclass(frozen=True, slots=True)
class Alteration:
    name: str
    settings: Mapping[str, str | None] = field(default_factory=dict)
    """The new values. None resets a setting to its default."""
    partitions: int | None = None


@dataclass(frozen=True, slots=True)
class Deletion:
    name: str
    id: uuid.UUID | None = None
    """The id of the topic in the preview."""


async def find_topic(gateway: Gateway, name: str) -> Topic:
    """Return a topic's current metadata."""
    gateway.expire_topic(name)
    try:
        return await gateway.retry(lambda: gateway.topic(name))
    except NotFound:
        advice = "`quorate topics` lists the topics"
        raise Refusal(f"there is no topic {name!r}", in_command=advice, status=404) from None


async def read_mirror(gateway: Gateway, name: str) -> dict[str, str] | None:
    """Return None unless a mirror keeps the topic read-only, and the user may see that."""
    (found,) = await configs.describe(gateway, configs.TOPIC, [name], [ROLE_KEY])
    if found.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise_first([found])
    role = configs.decode(found, dict[str, Any]) or {}
    if role.get("state", State.PROMOTED) == State.PROMOTED:
        return None
    return {"state": role["state"], "source_cluster_id": role["source_cluster_id"]}


def _spell_out(setting: str, value: str | None) -> str:
    if value is None:
        return "the default"
    readable = describe_value(setting, value)
    return f"{value} ({readable})" if readable else value


# -- create


class Creator:
    """Plans a `Creation`, and remembers whether it has created the topic."""

    def __init__(self, gateway: Gateway, asked: Creation) -> None:
        self.has_created = False
        self._gateway = gateway
        self._asked = asked

    async def plan(self) -> Plan:
        asked = self._asked
        found = await self._send(validate_only=True)
        if found.error_code:
            return Plan([f"Topic {asked.name} already exists, and will not change."], self._create)
        effects = [f"Topic {asked.name} will be created{_describe_size(found)}."]
        for name, value in asked.settings:
            effects.append(f"Its {name} will be {_spell_out(name, value)}.")
        return Plan(effects, self._create)

    async def _create(self) -> str:
        made = await self._send(validate_only=False)
        self.has_created = not made.error_code
        if made.error_code:
            return f"Topic {self._asked.name} already exists."
        return f"Created topic {self._asked.name}{_describe_size(made)}."

    async def _send(self, validate_only: bool) -> create_topics.CreatableTopicResult:
        asked = self._asked
        wanted = asked.name, asked.partitions, asked.replicas, asked.settings
        request = create_topics.ask_for(*wanted, timeout_ms=TIMEOUT_MS, validate_only=validate_only)
        accepted = ErrorCode.TOPIC_ALREADY_EXISTS if asked.may_exist else ErrorCode.NONE
        response: create_topics.CreateTopicsResponse = await self._gateway.call(
            request, lambda answer: [one for one in answer.topics if one.error_code != accepted], 5
        )
        return response.topics[0]


def _describe_size(result: create_topics.CreatableTopicResult) -> str:
    if result.num_partitions <= 0:  # only a user with the permission DescribeConfigs learns it
        return ""
    partitions = counted(result.num_partitions, "partition")
    return f" with {partitions} and {counted(result.replication_factor, 'replica')}"


# -- alter


async def plan_alteration(gateway: Gateway, asked: Alteration) -> Plan:
    """Both parts are validated first, so that a wrong one does not leave half of the change."""
    name = asked.name
    topic = await find_topic(gateway, name)
    count = len(topic.leaders)
    wanted = count if asked.partitions is None else asked.partitions
    if wanted < count:
        raise Refusal(
            f"partitions cannot be removed, and topic {name} has {count:,}",
            "enter a higher number",
            f"--partitions must be at least {count}",
            status=400,
        )

    async def send(validate_only: bool = False) -> str:
        if asked.settings:
            await _change_settings(gateway, asked, validate_only)
        if wanted > count:
            await _add_partitions(gateway, asked, wanted, validate_only)
        return f"Changed topic {name}." if asked.settings or wanted > count else ""

    await send(validate_only=True)
    effects = await _describe_settings(gateway, asked) if asked.settings else []
    warnings = []
    if any(setting in DELETING_SETTINGS for setting in asked.settings):
        warnings.append("Records that the new setting no longer retains are deleted permanently.")
    if wanted > count:
        effects.append(f"Topic {name} will grow from {count:,} to {wanted:,} partitions.")
        warnings.append(
            "A new record may go to a different partition than earlier records with the same key. "
            "You cannot remove partitions later."
        )
    elif asked.partitions is not None:
        effects.append(f"Topic {name} has {counted(count, 'partition')} already.")

    async def carry_out() -> str:
        return await send() or f"Topic {name} keeps its partitions and settings."

    return Plan(effects, carry_out, warnings=warnings, basis=(effects, topic.id))


async def _describe_settings(gateway: Gateway, asked: Alteration) -> list[str]:
    """A default is spelled out, because it may retain less, and may change after the preview."""
    wanted = describe_configs.ask_for(configs.TOPIC, asked.name, keys=list(asked.settings))
    request = describe_configs.DescribeConfigsRequest(
        resources=wanted.resources, include_synonyms=True
    )
    (found,) = (await gateway.retry(lambda: gateway.ask(ANY_BROKER, request))).results
    own = configs.parse(found).overrides
    defaults = {entry.name: configs.find_default(entry) for entry in found.configs}
    effects = []
    for setting, value in asked.settings.items():
        before = "" if found.error_code else f" from {_spell_out(setting, own.get(setting))}"
        after = _spell_out(setting, value)
        effects.append(f"In topic {asked.name}, {setting} will change{before} to {after}.")
        if None in (value, own.get(setting)) and (default := defaults.get(setting)):
            effects.append(f"The default is {_spell_out(setting, default)}.")
    return effects


async def _change_settings(gateway: Gateway, asked: Alteration, validate_only: bool) -> None:
    changes = [
        alter_configs.IncrementalAlterableConfig(
            name=setting, config_operation=_DELETE if value is None else _SET, value=value
        )
        for setting, value in asked.settings.items()
    ]
    resource = alter_configs.IncrementalAlterConfigsResource(
        resource_type=configs.TOPIC, resource_name=asked.name, configs=changes
    )
    request = alter_configs.IncrementalAlterConfigsRequest(
        resources=[resource], validate_only=validate_only
    )
    await gateway.call(request, lambda response: response.responses, 1)


async def _add_partitions(
    gateway: Gateway, asked: Alteration, count: int, validate_only: bool
) -> None:
    request = create_partitions.CreatePartitionsRequest(
        topics=[create_partitions.CreatePartitionsTopic(name=asked.name, count=count)],
        timeout_ms=TIMEOUT_MS,
        validate_only=validate_only,
    )
    try:
        await gateway.call(request, lambda response: response.results, 2)
    except KafkaError as error:
        if validate_only or not asked.settings:
            raise
        message = f"the settings have changed, but not the partitions: {error.message or ''}"
        raise KafkaError(error.code, message) from None


# -- delete


_LOST_WITH_TOPIC = {
    placement.TOPIC: "Every group of the cluster will lose its committed offsets.",
    SCHEMAS_TOPIC: "The schema registry will lose all schemas, which consumers need to decode.",
    HTTP_REQUESTS_TOPIC: "The HTTP Proxy may store a request again that a client repeats.",
}
"""What the cluster itself keeps in a topic."""


async def plan_deletion(gateway: Gateway, asked: Deletion) -> Plan:
    name = asked.name
    topic = await find_topic(gateway, name)
    if asked.id not in (None, topic.id):
        raise refuse_outdated(f"topic {name} was created again after the preview")
    preview = await gateway.retry(lambda: _preview_deletion(gateway, name))

    async def carry_out() -> str:
        await _delete(gateway, name, topic.id)
        return f"Deleted topic {name}."

    effects = [
        f"Topic {name} will be deleted, with all records in its "
        f"{counted(len(topic.leaders), 'partition')}. Its producers and consumers will fail."
    ]
    warnings = [_LOST_WITH_TOPIC[name]] if name in _LOST_WITH_TOPIC else []
    if preview is None:
        warnings.append("The broker does not say whether the topic can be restored.")
    elif preview.kept_ms <= 0:
        warnings.append("The topic cannot be restored.")
    else:
        time = describe_value("retention.ms", str(preview.kept_ms)) or f"{preview.kept_ms} ms"
        effects.append(
            f"The brokers keep its files for a restore ({time}), unless they need the disk space."
        )
    return Plan(effects, carry_out, pinned={"id": topic.id}, warnings=warnings)


async def _preview_deletion(gateway: Gateway, name: str) -> DeletionPreview | None:
    """Try once. Returns None if the broker does not know this question."""
    node_id = await _find_leader(gateway)
    (found,) = await configs.describe(gateway, configs.TOPIC, [name], [DELETION_KEY], node_id)
    if (preview := configs.decode(found, DeletionPreview)) is not None:
        raise_first([preview])
    return preview


async def _delete(gateway: Gateway, name: str, topic_id: uuid.UUID) -> None:
    """The id keeps a repeated request from deleting a new topic with the same name."""
    request = delete_topics.DeleteTopicsRequest(topic_names=[name], timeout_ms=TIMEOUT_MS)
    version = 5
    if topic_id.int:
        topics = [delete_topics.DeleteTopicState(topic_id=topic_id)]
        request = delete_topics.DeleteTopicsRequest(topics=topics, timeout_ms=TIMEOUT_MS)
        version = 6
    # An earlier attempt, whose response was lost, may have deleted the topic. Only the cluster
    # leader can tell that, because another broker may not know the topic yet.
    gone = ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    async def attempt() -> None:
        response = await gateway.ask(await _find_leader(gateway), request, version)
        raise_first(one for one in response.responses if one.error_code not in gone)

    await gateway.retry(attempt)


async def _find_leader(gateway: Gateway) -> int:
    if (node_id := (await gateway.metadata([])).controller_id) < 0:
        raise KafkaError(ErrorCode.NOT_CONTROLLER, NO_LEADER)
    return node_id
