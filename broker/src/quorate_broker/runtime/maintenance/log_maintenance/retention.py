"""Deletes old records, and applies changed settings to open logs.

A partition's leader computes the new log start offset from the topic's retention settings. It
replicates that offset as a log entry, so that deleted records do not reappear after a failover.
Size-based retention is checked whenever a log has a new segment. Time-based retention is checked at
a fixed interval, as in Kafka. When disk space is scarce, `space_reclaimer` triggers additional
checks.

Retention deletes whole segments. The exception is a segment that spans more than `segment.ms`,
because it is a copy of old records: the log start then moves to its first unexpired record.

With `storage.full.policy=drop-oldest` or tiered storage, the segment size is limited to a fraction
of the disk. Otherwise active segments, which cannot be deleted, could fill a small disk.
"""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import uuid
from collections.abc import Mapping
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.runtime.maintenance.log_maintenance.task import (
    CHECK_INTERVAL_S,
    MaintenanceTask,
)
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import retention_hold
from quorate_broker.runtime.replicas.disk_space import DROP_OLDEST, DiskSpaceMonitor
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.settings.component_settings import topic_log, topic_retention
from quorate_broker.shared import pacing
from quorate_broker.shared.clock import MAX_CLOCK_SKEW_MS
from quorate_broker.shared.config import TopicConfig
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.log_rate_limit import LogRateLimit

log = logging.getLogger("quorate_broker.node.maintenance.log_maintenance.retention")

FIRST_RETENTION_MS = 30_000
"""The delay before the first check of time-based retention. As in Kafka, it keeps the check from
competing with startup."""
NO_LIMIT = -1
SEGMENTS_PER_DISK = 64
SEGMENTS_PER_PARTITION = 8
"""With `drop-oldest`, segments are sized so that the disk has room for this many segments per
partition. The active segments then take at most an eighth of the disk."""
MIN_SEGMENT_BYTES = 64 << 10


@dataclass(eq=False, kw_only=True)
class LogRetention(MaintenanceTask):
    """Applies retention to the logs of a broker in the background task `run`."""

    controller: Controller
    replica_manager: ReplicaManager
    disk_space: DiskSpaceMonitor

    def __post_init__(self) -> None:
        super().__post_init__()
        self._budget = LogRateLimit(2, 60_000)
        self._configs: dict[uuid.UUID, Mapping[str, str]] = {}
        self._segments: dict[Partition, int] = {}
        self._most_segment_bytes = NO_LIMIT
        self._due_ms = self.clock.monotonic_ms() + FIRST_RETENTION_MS
        """The time of the next check of all logs."""

    def apply_settings(self) -> None:
        """After a change of settings, check the size and age limits of all logs now."""
        self._due_ms = self.clock.monotonic_ms()
        self._configs.clear()
        self.wake()

    async def run(self) -> None:
        while True:
            now_ms = self.clock.monotonic_ms()
            interval_ms = self._settings.log_retention_check_interval_ms
            due_ms = min(self._due_ms, now_ms + interval_ms)  # the interval may have shrunk
            check_all = now_ms >= due_ms
            self._due_ms = now_ms + interval_ms if check_all else due_ms
            if check_all:
                self._report_wrong_clock()
            await pacing.finish(self._apply_in_steps(check_all))
            if check_all:
                await self._expire_overdue_records()
            await self._wait(CHECK_INTERVAL_S)

    def apply(self, check_all: bool) -> dict[Partition, int]:
        """Apply new settings and retention. With `check_all`, all logs are checked. Otherwise only
        size-based retention is checked, and only for the logs that have new segments.

        Returns the new log start offset of each partition that loses records.
        """
        return pacing.at_once(self._apply_in_steps(check_all))

    def _apply_in_steps(self, check_all: bool) -> pacing.Steps[dict[Partition, int]]:
        controller = self.controller
        configs = self._configs
        self._configs = {topic.id: topic.config for topic in controller.image.topics.values()}
        grown: dict[Partition, int] = {}
        moved: dict[Partition, int] = {}
        most_before = self._most_segment_bytes
        self._most_segment_bytes = self._limit_segments()
        is_new_limit = self._most_segment_bytes != most_before
        for listed, partition in self.logs:
            if (topic := controller.image.topics_by_id.get(listed.id)) is None:  # after a pause
                continue
            is_new = partition not in self._segments
            if is_new or is_new_limit or topic.config != configs.get(topic.id):
                self._configure(topic, partition)
            grown[partition] = count = len(partition.log.segments)
            if self._waits_for_backup(partition):
                grown[partition] = 0  # check the size again after the backup
            elif partition.is_leader and (check_all or count != self._segments.get(partition)):
                start = self.check(topic.effective_config(self._settings), partition, check_all)
                if start is not None:
                    moved[partition] = start
            yield
        self._segments = grown
        return moved

    def _limit_segments(self) -> int:
        """Return the maximum segment size under `drop-oldest` or tiered storage. The limit ensures
        that logs have rolled, and so have segments to delete, before the disk is full.

        Returns `NO_LIMIT` if no limit applies.
        """
        total_bytes = self.disk_space.total_bytes
        drops_oldest = self._settings.storage_full_policy == DROP_OLDEST
        if not (drops_oldest or self._settings.object_store_url) or not total_bytes:
            return NO_LIMIT
        count = SEGMENTS_PER_PARTITION * self.replica_manager.scheduler.replica_count
        return max(MIN_SEGMENT_BYTES, total_bytes // max(SEGMENTS_PER_DISK, count))

    def limit_segment(self, partition: Partition) -> None:
        """Limit the segment size of a newly opened log, without waiting for the next check."""
        if self._settings.storage_full_policy != DROP_OLDEST:
            return
        most = self._limit_segments()
        found = partition.log
        is_internal = self.replica_manager.is_internal(partition)
        if not is_internal and most != NO_LIMIT and found.settings.segment_bytes > most:
            partition.configure_log(dataclasses.replace(found.settings, segment_bytes=most))

    def _configure(self, topic: Topic, partition: Partition) -> None:
        """Apply the topic's settings, and roll an oversized segment now.

        A segment normally rolls on the next append, but on a full disk there is no next append.
        """
        config = topic.effective_config(self._settings)
        wanted = topic_log(self._settings, config)
        is_limited = config.uploads or self._settings.storage_full_policy == DROP_OLDEST
        most = self._most_segment_bytes if is_limited else NO_LIMIT
        if most != NO_LIMIT and not topic.internal:
            wanted = dataclasses.replace(wanted, segment_bytes=min(wanted.segment_bytes, most))
        found = partition.log
        partition.configure_log(wanted)
        if most != NO_LIMIT and found.segments and found.segments[-1].size > wanted.segment_bytes:
            partition.roll()

    def _waits_for_backup(self, partition: Partition) -> bool:
        return self.logs.is_pinned(partition) and not self.disk_space.is_scarce

    def _is_held(self, partition: Partition, now_ms: int) -> bool:
        """Whether the topic was restored recently."""
        spec = self.replica_manager.spec_of(partition)
        topic = self.controller.image.topics_by_id.get(spec.topic_id) if spec else None
        if topic is None or now_ms >= retention_hold.held_until_ms(topic, self._settings):
            return False
        is_in_way = self._settings.restore_retention_hold_strict and self.disk_space.is_scarce
        if is_in_way and self._budget.take(self.clock.monotonic_ms()):
            log.warning(
                "Disk space is short, but retention deletes nothing in the restored topic %s yet. "
                "To let it free space, set restore.retention.hold.strict=false",
                topic.name,
            )
        return True

    def _report_wrong_clock(self) -> None:
        clock = self.clock
        times_ms = (
            clock.own.wall_ms(),
            clock.wall_ms(),
            clock.expiry_ms() or clock.wall_ms(),
            clock.latest_ms(),
        )
        apart_ms = max(times_ms) - min(times_ms)
        if apart_ms > MAX_CLOCK_SKEW_MS and self._budget.take(clock.monotonic_ms()):
            log.warning(
                "This broker's clock differs by %d s from those of other brokers, so nothing "
                "expires by this clock alone. Synchronize the clocks",
                apart_ms // 1000,
            )

    def check(self, config: TopicConfig, partition: Partition, by_age: bool) -> int | None:
        """Move the log start as far as retention allows. Returns the new start, or None."""
        limits = topic_retention(config)
        now_ms = self.clock.expiry_ms()
        if not limits.deletes or not self._may_delete(partition, now_ms):
            return None
        found = partition.log
        age_ms = limits.ms if by_age else NO_LIMIT
        start = found.total_retention_start(
            now_ms, age_ms, limits.bytes, partition.state.high_watermark
        )
        return _move_start(partition, start)

    def _may_delete(self, partition: Partition, now_ms: int) -> bool:
        return not (
            partition.state.is_fenced  # a mirror follows the source's log start instead
            or self._waits_for_backup(partition)
            or self._is_held(partition, now_ms)
        )

    async def _expire_overdue_records(self) -> None:
        """Move log starts into the segments that have expired only in part. A thread searches."""
        async for topic, partition in pacing.Pacer().each(self.logs):
            if (earliest_ms := self._find_overdue_limit(topic.id, partition)) is None:
                continue
            with contextlib.suppress(KafkaError):  # the replica has stopped or failed
                kept = await partition.offset_for_time(earliest_ms)
                limit_ms = self._find_overdue_limit(topic.id, partition)  # settings can change
                if kept is not None and limit_ms is not None and limit_ms >= earliest_ms:
                    _move_start(partition, kept[0])

    def _find_overdue_limit(self, topic_id: uuid.UUID, partition: Partition) -> int | None:
        """Return the oldest timestamp to keep, if the partition may have overdue records."""
        topic = self.controller.image.topics_by_id.get(topic_id)
        if topic is None or partition.is_stopped or not partition.is_leader:
            return None
        limits = topic_retention(topic.effective_config(self._settings))
        found = partition.log
        now_ms = self.clock.expiry_ms()
        start = found.planned_remote.start_offset
        earliest_ms = now_ms - limits.ms
        is_overdue = (
            limits.deletes
            and limits.ms >= 0
            and found.has_overdue_records(start, earliest_ms, found.settings.segment_ms)
        )
        return earliest_ms if is_overdue and self._may_delete(partition, now_ms) else None


def _move_start(partition: Partition, start: int) -> int | None:
    """Propose a new log start offset. Returns it, or None if the start stays where it is."""
    found = partition.log
    if start <= min(found.planned_start, found.planned_remote.start_offset):
        return None
    try:
        moved = partition.move_start(start)
    except KafkaError as error:
        log.info("%s: old segments are kept for now: %s", partition.name, error)
        return None
    # Ignore a failure, because the next retention check tries again.
    moved.add_done_callback(lambda done: done.exception())
    return start
