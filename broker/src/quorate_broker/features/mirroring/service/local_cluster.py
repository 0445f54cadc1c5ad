"""Gives a mirror access to its own cluster: the metadata, and the leaders of partitions."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import uuid
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from quorate_broker.core.groups import placement
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import Mirror, State, TopicMirror
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.transaction_table import NONE_OPEN
from quorate_broker.features.mirroring.rules.progress import Progress
from quorate_broker.features.mirroring.rules.promotion import Report, Reports
from quorate_broker.features.mirroring.service import messages
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.coordinators.groups import OFFSETS_TOPIC
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import interrupted_transactions
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig, Settings
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.mirroring.local_cluster")

TIMEOUT_MS = 2_000
MAX_ABORTS = 10_000
"""A former primary that has aborted more transactions in one partition counts as diverged."""
Changes = list[tuple[Topic, TopicMirror]]
"""Topics as they were read, each with its next state."""
LedReports = list[tuple[uuid.UUID, int, Report]]

INSPECT = Method[messages.Inspect, LedReports](messages.REQUESTS.name)


@dataclass(eq=False, kw_only=True)
class LocalCluster:
    """The asynchronous methods raise KafkaError."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    calls: Calls
    controller: Controller
    context: NodeContext
    find_progress: Callable[[uuid.UUID, int], Progress | None]

    @property
    def settings(self) -> Settings:
        return self.dynamic_config.current

    @property
    def image(self) -> Image:
        return self.controller.image

    def topics_of(self, name: str, *states: State) -> list[Topic]:
        """Return the topics of a mirror: all of them, or those in the given states."""
        return [
            topic
            for topic in self.image.topics.values()
            if topic.mirror
            and topic.mirror.name == name
            and (not states or topic.mirror.state in states)
        ]

    async def command[R](self, command: commands.Command[R]) -> R:
        """Run a metadata command. On the cluster leader, the image then has its result."""
        controller = self.controller
        reply = await controller.command(command)
        await controller.reach(controller.partition.state.high_watermark)
        return reply

    async def store(self, name: str, changes: Changes, mirror: Mirror | None = None) -> None:
        """Store new states, unless another change has come first. `mirror` has its old version."""
        changes = [(topic, state) for topic, state in changes if state != topic.mirror]
        states = {
            str(topic.id): replace(state, version=topic.mirror.version + 1 if topic.mirror else 0)
            for topic, state in changes
        }
        if mirror is None or mirror == self.image.mirrors.get(name):
            mirror = None
        else:
            mirror = replace(mirror, version=mirror.version + 1)
        if states or mirror:
            await self.command(commands.ChangeMirror(name, mirror, states))
        for topic, state in changes:
            _log_change(topic, state)

    async def ask[Q, R](
        self, node_id: int, method: Method[Q, R], request: Q, timeout_ms: int = TIMEOUT_MS
    ) -> R:
        if node_id == -1:
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, "a leader is being elected")
        try:
            return await self.calls.ask(node_id, method, request, timeout_ms=timeout_ms)
        except NoResponse, TimeoutError:  # this broker's own handler may time out
            message = f"broker {node_id} does not answer"
            raise KafkaError(ErrorCode.NOT_CONTROLLER, message) from None

    async def ask_coordinators[Q, R](
        self, method: Method[Q, list[tuple[int, list[R]]]], request: Q
    ) -> list[R]:
        """Return the rows of all group coordinators. Each one replies with its partition too."""
        if (topic := self.image.topics.get(OFFSETS_TOPIC)) is None:
            return []
        asked = (self.ask(one, method, request) for one in self.leaders_of([topic]))
        found = dict(row for rows in await asyncio.gather(*asked) for row in rows)
        if len(found) < len(topic.partitions):
            message = "a group coordinator is being elected"
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
        return [row for rows in found.values() for row in rows]

    async def find_coordinator(self, group_id: str) -> int:
        leaders = await self.list_coordinators()
        return leaders[placement.partition_for(group_id, len(leaders))]

    async def list_coordinators(self) -> list[int]:
        """Return the leader of each partition of the offsets, whose topic is created if need be."""
        await self.context.ensure_internal_topic()
        if (topic := self.image.topics.get(OFFSETS_TOPIC)) is None:
            message = f"{OFFSETS_TOPIC} is being created"
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
        return [one.leader_id for one in self.context.leaders_of(topic)]

    def leaders_of(self, topics: Iterable[Topic]) -> list[int]:
        return sorted({one.leader_id for t in topics for one in self.context.leaders_of(t)})

    async def inspect(self, topics: Sequence[Topic]) -> dict[str, Reports]:
        """Collect the reports of all leaders that answer, by topic name."""
        request = messages.Inspect(tuple(one.id for one in topics))
        rows: LedReports = []

        async def ask(node_id: int) -> None:
            with contextlib.suppress(KafkaError):
                reports = await self.ask(node_id, INSPECT, request)
                rows.extend(reports)

        await asyncio.gather(*map(ask, self.leaders_of(topics)))
        newest = {row[:2]: row[2] for row in sorted(rows, key=lambda row: row[2].term)}
        return {t.name: [newest.get((t.id, one.index)) for one in t.partitions] for t in topics}

    # -- on the leaders of partitions

    def report(self, request: messages.Inspect) -> LedReports:
        topics = filter(None, map(self.image.topics_by_id.get, request.topic_ids))
        return [
            (topic.id, info.index, self._report(topic, info.index, partition))
            for topic in topics
            for info in topic.partitions
            if (partition := self.context.partition(topic.id, info.index)) and partition.is_leader
        ]

    def _report(self, topic: Topic, index: int, partition: Partition) -> Report:
        """Also aborts the source's open transactions, once the end of the copy is recorded."""
        partition.refresh()
        state = partition.state
        mirror = topic.mirror
        progress = self.find_progress(topic.id, index) or Progress()
        if mirror and mirror.state is State.SEALING and mirror.copied_ends and progress.is_fenced:
            interrupted_transactions.abort_copied(partition, mirror.copied_ends[index])
        has_open = not topic.is_writable and state.last_stable_offset < state.high_watermark
        is_sized = mirror and (mirror.hides_source or (mirror.was_primary and mirror.is_copying))
        producers = partition.describe_all_producers() if has_open else ()
        return Report(
            mirror.version if mirror else -1,
            state.term,
            state.next_offset,
            partition.log.high_watermark(state.commit_index) == state.next_offset,
            tuple((p.producer_id, p.first_offset) for p in producers if p.first_offset > NONE_OPEN),
            progress,
            _measure(partition) if is_sized else -1,
            state.start_offset,
            partition.log.recent_max_timestamp,
            _count_last_aborts(partition) if mirror and mirror.state is State.DEMOTING else 0,
            state.last_reset.offset,
        )

    def list_progress(self) -> list[tuple[Topic, int, Progress]]:
        return [
            (topic, partition.index, progress)
            for topic in self.image.topics.values()
            if not topic.is_writable
            for partition in topic.partitions
            if (progress := self.find_progress(topic.id, partition.index))
        ]


def _count_last_aborts(partition: Partition) -> int:
    end = partition.state.next_offset
    aborted = partition.state.list_aborted_since(max(0, end - MAX_ABORTS), MAX_ABORTS) or ()
    markers = {one.last_offset for one in aborted}
    return next(count for count in itertools.count() if end - count - 1 not in markers)


def _measure(partition: Partition) -> int:
    log = partition.log
    first_local = max(log.start_offset, log.uploaded_offset)
    return log.remote.size_bytes + log.size_between(first_local, log.next_offset)


def _log_change(topic: Topic, state: TopicMirror) -> None:
    if topic.mirror and (topic.mirror.state, topic.mirror.reason) == (state.state, state.reason):
        return
    line = f"Topic {topic.name} of mirror {state.name} is {state.state}"
    if state.reason:
        log.warning("%s (%s): %s", line, state.reason, state.message)
    else:
        log.info("%s", line)
