"""Continues the partitions that had two replicas, of which one was on a disk that is now retired.

`raft.survivor` explains why the other replica lacks nothing. Its log cannot show three exceptions,
in which the partition waits for `recover`:

- The metadata records a recovery that the replica has missed (`membership.recoveries`).
- A broker remembers that a leader has announced more records than the replica has.
- The topic has write caching, and this broker has heard no announcement since it has started. A
  power cut may have taken acknowledged records.

The metadata's own group never continues in this way, because it cannot retire a disk without a
majority. Read next: `quorum_recovery`.
"""

from __future__ import annotations

import asyncio
import logging
import uuid
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.core.metadata.membership import recoveries
from quorate_broker.core.metadata.membership.quorum_loss import Extent
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse, Peers
from quorate_broker.runtime.events.event_log import Kind
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import group_names
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.replicas.survivors")

ANNOUNCED_OFFSETS = Method[list[str], dict[str, Extent]]("announced-offsets", timeout_ms=5_000)
"""Returns what the leaders of the requested groups have last announced."""
INTERVAL_S = 1.0
"""The pause between two looks at the partitions that still list a retired disk."""

_Key = tuple[uuid.UUID, int]


@dataclass(eq=False, kw_only=True)
class Survivors:
    """`run` is the background task. It sleeps until a disk is retired."""

    controller: Controller
    replica_manager: ReplicaManager
    leaders: Leaders
    peers: Peers
    calls: Calls
    dynamic_config: DynamicConfig
    is_serving: Callable[[], bool]
    """Whether the cluster has accepted this broker's data directory as its newest one. Until then,
    the logs of an old snapshot look intact."""

    def __post_init__(self) -> None:
        self.calls.handle(ANNOUNCED_OFFSETS, self._list_announced)
        self._me = Member(self.peers.me.node_id, self.peers.me.incarnation)
        self._retired_count = 0
        self._waiting: list[_Key] = []
        self._reported: set[str] = set()

    async def run(self) -> None:
        controller = self.controller
        while True:
            await controller.changes.until(self._has_work)
            image = controller.image
            if len(image.retired) != self._retired_count:
                self._retired_count = len(image.retired)
                every = pacing.paced(image.list_partitions())
                self._waiting = [(topic.id, info.index) async for topic, info in every]
            waiting = pacing.paced(self._waiting)
            self._waiting = [key async for key in waiting if self._is_waiting(image, key)]
            try:
                await self._continue(await self._list_survivors(image))
            except (NoResponse, KafkaError) as error:
                log.info("A broker has not reported the offsets that it knows, retrying: %s", error)
            await asyncio.sleep(INTERVAL_S)

    def _has_work(self) -> bool:
        controller = self.controller
        is_due = bool(self._waiting) or len(controller.image.retired) != self._retired_count
        return is_due and controller.caught_up and self.is_serving()

    def _is_waiting(self, image: Image, key: _Key) -> bool:
        """Whether the partition may still list a retired disk. A deleted topic may be restored."""
        topic = image.topics_by_id.get(key[0])
        if topic is None:
            return key[0] in image.deleted_topics
        return _has_retired_holder(image, topic.partitions[key[1]], self._me)

    async def _list_survivors(self, image: Image) -> list[Partition]:
        manager = self.replica_manager
        local = [manager.peek(*key) async for key in pacing.paced(self._waiting)]
        return [one for one in local if one and one.state.is_sole_survivor(image.retired)]

    async def _continue(self, survivors: Sequence[Partition]) -> None:
        if not survivors:
            return
        answers = await self._ask_members([partition.group for partition in survivors])
        async for partition in pacing.paced(survivors):
            group = partition.group
            found = group_names.find_partition(self.controller.image, group)
            if partition.is_stopped or found is None:
                continue
            partition.refresh()
            extents = (answer[group] for answer in answers if group in answer)
            if self._may_lack_records(partition, *found, extents):
                self._report_loss(partition)
            elif partition.continue_alone(self.controller.image.retired):
                what = (
                    "the other replica's disk was replaced; continuing with all committed records"
                )
                self.replica_manager.event_log.report(Kind.SURVIVED, group, what)

    def _may_lack_records(
        self, partition: Partition, topic: Topic, info: PartitionInfo, extents: Iterable[Extent]
    ) -> bool:
        if recoveries.has_missed(topic.recoveries.get(info.index), partition.log.last_term):
            return True
        has_caching = topic.effective_config(self.dynamic_config.current).write_caching
        if has_caching and partition.group not in self.leaders.extents:
            return True
        return any(one.exceeds(partition.state.term, partition.log.next_offset) for one in extents)

    async def _ask_members(self, groups: list[str]) -> list[dict[str, Extent]]:
        answers = [self.leaders.extents]
        for member in self.controller.members:
            if member == self._me or not self.peers.alive(member.node_id):
                continue
            if self.peers.incarnation(member.node_id) != member.incarnation:
                continue
            try:
                answers.append(await self.calls.ask(member.node_id, ANNOUNCED_OFFSETS, groups))
            except KafkaError as error:
                if error.code is not ErrorCode.NOT_CONTROLLER:  # else the broker has just started
                    raise
        return answers

    def _list_announced(self, groups: list[str]) -> dict[str, Extent]:
        known = self.leaders.extents
        return {group: known[group] for group in groups if group in known}

    def _report_loss(self, partition: Partition) -> None:
        if partition.group not in self._reported:
            self._reported.add(partition.group)
            log.error(
                "%s: the other replica's disk was replaced, and this replica may lack acknowledged "
                "records. Give that broker its former disk if you have it, and run `quorate "
                "recover`",
                partition.name,
            )


def _has_retired_holder(image: Image, info: PartitionInfo, me: Member) -> bool:
    listed = (*info.voters, *info.former)
    return me in info.holders and any(one.incarnation in image.retired for one in listed)
