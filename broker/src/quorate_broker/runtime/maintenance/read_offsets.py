"""Finds the lowest offsets that any consumer group has committed for the given topics.

A group's offsets are stored by its coordinator, which leads a partition of `__consumer_offsets`.
This module therefore asks every broker that leads a partition of that topic. If any coordinator
does not answer, the whole lookup fails, because a partial result could cause unread records to be
deleted. Next: `groups.offsets`.
"""

from __future__ import annotations

import uuid
from collections.abc import Mapping

import msgspec

from quorate_broker.core.groups.commands import FindReadOffsets
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.runtime.coordinators.groups import OFFSETS_TOPIC, GroupCoordinators
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.shared.errors import ErrorCode, KafkaError

LowestOffsets = dict[tuple[str, int], int]
"""The lowest offset that any group has committed, by topic and partition."""


class Request(msgspec.Struct, frozen=True):
    """A request for the committed offsets of some topics. `topics` maps their names to their
    ids."""

    topics: dict[str, uuid.UUID]


class Reply(msgspec.Struct, frozen=True):
    """The lowest committed offsets that the coordinators on one broker know."""

    partitions: tuple[int, ...]
    """The partitions of `__consumer_offsets` whose groups are included."""
    lowest: tuple[tuple[str, int, int], ...]
    """The lowest offsets, as (topic, partition, offset)."""


READ_OFFSETS = Method[Request, Reply]("read-offsets", timeout_ms=2_000)


class ReadOffsets:
    """Asks all group coordinators of the cluster, and answers for those of this broker."""

    def __init__(
        self, calls: Calls, controller: Controller, leaders: Leaders, groups: GroupCoordinators
    ) -> None:
        self._calls = calls
        self._controller = controller
        self._leaders = leaders
        self._groups = groups
        calls.handle(READ_OFFSETS, self._find_here)

    async def find(self, topics: Mapping[str, uuid.UUID]) -> LowestOffsets:
        """Return the lowest committed offsets. Raises KafkaError if a coordinator is missing."""
        offsets_topic = self._controller.image.topics.get(OFFSETS_TOPIC)
        if offsets_topic is None:  # no group has ever committed
            return {}
        leaders = {self._leaders.get(group).leader_id for group in offsets_topic.groups}
        replies = await self._ask_all(sorted(leaders), Request(dict(topics)))
        indexes = range(len(offsets_topic.partitions))
        missing = {*indexes}.difference(*(reply.partitions for reply in replies))
        if missing:
            text = f"partition {min(missing)} of {OFFSETS_TOPIC} has no coordinator at the moment"
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)
        found: LowestOffsets = {}
        for reply in replies:
            for topic, partition, offset in reply.lowest:
                found[topic, partition] = min(offset, found.get((topic, partition), offset))
        return found

    async def _ask_all(self, node_ids: list[int], asked: Request) -> list[Reply]:
        if -1 in node_ids:
            text = f"a partition of {OFFSETS_TOPIC} has no leader"
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)
        responses = await self._calls.ask_all(node_ids, READ_OFFSETS, asked)
        for node_id, error in responses.failed.items():
            if isinstance(error, KafkaError):
                raise error
            text = f"broker {node_id}, a coordinator of consumer groups, does not answer"
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text) from error
        return list(responses.received.values())

    async def _find_here(self, asked: Request) -> Reply:
        """Raises KafkaError COORDINATOR_LOAD_IN_PROGRESS."""
        found = await self._groups.coordinate_all(FindReadOffsets(asked.topics))
        return Reply(
            tuple(one.partition_index for one in found),
            tuple((*where, offset) for one in found for where, offset in one.lowest.items()),
        )
