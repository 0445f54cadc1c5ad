"""Checks which records brokers delete from almost full disks, against what clients know.

With `storage.full.policy=drop-oldest`, a broker's choice must satisfy invariant L:

- It deletes only records of topics that may lose records.
- It deletes segments of tiered partitions only if it also deletes all local sealed segments of the
  other partitions. The next two rules apply to each of these two kinds separately.
- It deletes records that a group has not read only if it also deletes all local sealed segments
  that every group has read.
- Among the read segments, and among the unread segments, it deletes the oldest first.

Any deletion beyond that choice violates invariant A (`history`). An offset commit takes effect
between its request and its response, so the check uses only what is certain.
Next: `members`, which commit the offsets.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.node.broker import Broker
from quorate_broker.runtime.maintenance.oldest_segments import LocalLog
from quorate_broker.runtime.maintenance.space_reclaimer import SpaceReclaimer
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.clock import Scheduler
from quorate_testkit.broker.simulation.whole.history import History

TOPIC = "t"
"""The topic that the consumer groups read."""
FOREVER = 1 << 60


@dataclass(frozen=True, slots=True)
class Known:
    """A sealed segment, as the log and the clients describe it."""

    partition: int
    end_offset: int
    newest_ms: int
    is_gone: bool
    is_read: bool
    is_unread: bool
    """If neither `is_read` nor `is_unread` is set, an offset commit was in progress."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The records that a broker has just chosen to delete."""

    node_id: int
    broker: Broker
    began_us: int
    """A time at or before which the broker requested the offsets of the consumer groups."""
    considered: Set[str]
    """The Raft groups considered, except those without a leader or whose leader refused."""
    starts: Mapping[str, int]


class Drops:
    """Records the offset commits of one run, and checks each deletion against them."""

    def __init__(
        self,
        scheduler: Scheduler,
        history: History,
        seen: Counter[str],
        trace: Callable[[str], None],
    ) -> None:
        self._scheduler = scheduler
        self._history = history
        self._seen = seen
        self._trace = trace
        self._watched: set[SpaceReclaimer] = set()
        self._sent: dict[tuple[str, int], int] = {}
        self._committed: list[tuple[int, str, int, int]] = []
        """The acknowledged commits, as (time, group, partition, offset)."""

    # -- what clients know

    def was_sent(self, group: str, positions: Mapping[int, int]) -> None:
        """Records that a commit was sent, and so may take effect from now on."""
        for partition, offset in positions.items():
            place = group, partition
            self._sent[place] = max(offset, self._sent.get(place, 0))

    def was_committed(self, group: str, partition: int, offset: int) -> None:
        self._committed.append((self._scheduler.now_us, group, partition, offset))

    # -- what brokers choose

    def attach(self, node_id: int, broker: Broker) -> None:
        """Checks each choice of this broker from now on."""
        reclaimer = getattr(broker, "space_reclaimer", None)  # the broker may still be starting
        if not isinstance(reclaimer, SpaceReclaimer) or reclaimer in self._watched:
            return
        self._watched.add(reclaimer)
        free, choose = reclaimer.free_deleted_topics, reclaimer.choose
        began_us = [0]

        async def begin(wanted_bytes: int) -> int:
            """Records the start of a pass, which is when it requests the groups' offsets."""
            began_us[0] = self._scheduler.now_us
            return await free(wanted_bytes)

        def watched(logs: Iterable[LocalLog], wanted_bytes: int) -> dict[str, int]:
            listed = list(logs)
            starts = choose(listed, wanted_bytes)
            if starts:
                groups = {one.group for one in listed}
                self._check(Choice(node_id, broker, began_us[0], groups, starts))
            return starts

        reclaimer.free_deleted_topics, reclaimer.choose = begin, watched

    def _check(self, choice: Choice) -> None:
        self._seen["records dropped"] += 1
        parts, local, tiered = choice.broker.parts, list[Known](), list[Known]()
        for topic in parts.controller.image.topics_by_id.values():
            for info in topic.partitions:
                partition = parts.replica_manager.get(topic.id, info.index)
                if partition is None or partition.group not in choice.considered:
                    continue
                start = choice.starts.get(partition.group, 0)
                must(not start or _may_lose(topic), f"L: {choice.node_id} drops {topic.name}")
                if topic.name == TOPIC:
                    self._history.may_begin_at(info.index, start)
                    uploads = topic.effective_config(parts.settings).uploads
                    known = tiered if uploads or partition.state.remote.spans else local
                    known += self._describe(info.index, partition, start, choice.began_us)
        gone = [(one.partition, one.end_offset) for one in local + tiered if one.is_gone]
        self._trace(f"{choice.node_id} drops segments that end at {gone}")
        if any(one.is_gone for one in tiered):
            kept = [one for one in local if not one.is_gone]
            must(not kept, f"L: {choice.node_id} drops tiered segments, and keeps {kept}")
        for known in (local, tiered):
            self._compare(choice.node_id, known, parts.clock.wall_ms())

    def _describe(
        self, index: int, partition: Partition, start: int, began_us: int
    ) -> Iterator[Known]:
        log = partition.log
        settled: dict[str, int] = {}
        for at_us, group, where, offset in self._committed:
            if where == index and at_us < began_us:
                settled[group] = max(offset, settled.get(group, 0))
        groups = [group for group, where in self._sent if where == index]
        read = min((settled.get(group, 0) for group in groups), default=0)
        sent = min((self._sent[group, index] for group in settled), default=FOREVER)
        begin = max([log.start_offset, *(offset for _, offset in log.starts)])
        newest_ms = 0
        for segment, end in log.sealed_segments(begin, partition.state.high_watermark):
            newest_ms = max(newest_ms, segment.max_timestamp)
            yield Known(index, end, newest_ms, end <= start, end <= read, end > sent)

    def _compare(self, node_id: int, known: list[Known], wall_ms: int) -> None:
        read = [one for one in known if one.is_read]
        unread = [one for one in known if one.is_unread]
        lost = next((one for one in unread if one.is_gone), None)
        kept = next((one for one in read if not one.is_gone), None)
        self._seen["unread records dropped"] += lost is not None
        must(lost is None or kept is None, f"L: {node_id} drops {lost}, unread, and keeps {kept}")
        for alike in (read, unread):
            newest = max((one.newest_ms for one in alike if one.is_gone), default=0)
            oldest = min((one.newest_ms for one in alike if not one.is_gone), default=newest)
            is_sure = newest <= wall_ms  # otherwise the broker uses the files' times
            must(newest <= oldest or not is_sure, f"L: {node_id} drops {newest}, keeps {oldest}")


def _may_lose(topic: Topic) -> bool:
    return not topic.internal and topic.config.get("cleanup.policy", "delete") == "delete"
