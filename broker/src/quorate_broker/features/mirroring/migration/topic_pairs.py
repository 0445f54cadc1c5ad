"""Finds the topics of a mirror on both clusters."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate_broker.core.wire.messages.metadata import MetadataResponseTopic
from quorate_broker.features.mirroring.migration import lookups
from quorate_broker.features.mirroring.migration.comparison import Pair
from quorate_broker.features.mirroring.migration.partition_log import PartitionLog
from quorate_broker.features.mirroring.rules.shapes import TopicStatus
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import Gateway, Partition, check
from quorate_broker.shared.errors import ErrorCode


@dataclass(frozen=True, slots=True)
class Side:
    """A topic on one cluster."""

    gateway: Gateway
    metadata: MetadataResponseTopic
    settings: configs.TopicSettings

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.settings.values.get("cleanup.policy", "")

    @property
    def count(self) -> int:
        return len(self.metadata.partitions)

    def log(self, partition: Partition) -> PartitionLog:
        return PartitionLog(self.gateway, partition, self.metadata.topic_id)


@dataclass(frozen=True, slots=True)
class TopicPair:
    """A topic on both clusters. Its status must include the partitions."""

    status: TopicStatus
    source: Side
    local: Side

    def partitions(self, count: int) -> list[Partition]:
        return [Partition(self.status.name, number) for number in range(count)]

    def pair(self, partition: Partition) -> Pair:
        return Pair(
            self.source.log(partition),
            self.local.log(partition),
            self.source.is_compacted or self.local.is_compacted,
        )

    def promoted_at(self, number: int) -> int:
        """The offset at which the copy ended, or 0 for a partition that was added later."""
        known = self.status.partitions
        return (known[number].copied_end or 0) if number < len(known) else 0


async def find(
    source: Gateway, local: Gateway, topics: Sequence[TopicStatus]
) -> tuple[dict[str, TopicPair], dict[str, str]]:
    """Return the pairs, and for each other topic the reason why it has none. Raises KafkaError."""
    names = [one.name for one in topics]
    there = await describe(source, names)
    here = await describe(local, names)
    pairs = {}
    problems = {}
    for status in topics:
        if status.name not in there or status.name not in here:
            side = "the source" if status.name in here else "this cluster"
            problems[status.name] = f"the topic does not exist on {side}"
        elif status.source_topic_id not in ("", str(there[status.name].metadata.topic_id)):
            problems[status.name] = "the source's topic was deleted and created again"
        else:
            pairs[status.name] = TopicPair(status, there[status.name], here[status.name])
    return pairs, problems


async def describe(gateway: Gateway, names: Sequence[str]) -> dict[str, Side]:
    """Return those of the topics that exist. Raises KafkaError."""

    async def attempt() -> dict[str, MetadataResponseTopic]:
        found = {}
        for topic in (await gateway.metadata(names)).topics:
            if topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                check(topic.error_code, f"topic {topic.name}")
                found[topic.name or ""] = topic
        return found

    topics = await gateway.retry(attempt)
    settings = await lookups.topic_settings(gateway, topics)
    return {name: Side(gateway, one, settings[name]) for name, one in topics.items()}
