"""Predicts when retention deletes the records that wait in a share group's schedule.

A waiting record does not delay retention, because one group could then fill the disks. Next:
`share_reminders`, which has dead letters written in time.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.runtime.replicas import retention_hold
from quorate_broker.runtime.settings.component_settings import topic_retention
from quorate_broker.shared.config import Settings

NEVER_MS = 1 << 62
CROWDED = 0.8
"""Records count as endangered if this part of `retention.bytes` would already delete them."""


class Forecast:
    """The retention of a partition that this broker leads."""

    def __init__(self, topic: Topic, partition: Partition, settings: Settings, now_ms: int) -> None:
        """`now_ms` is the time by which records expire (`ClusterClock.expiry_ms`)."""
        self._partition = partition
        self._limits = topic_retention(topic.effective_config(settings))
        self._now_ms = now_ms
        held_ms = retention_hold.held_until_ms(topic, settings)
        self._held_ms = NEVER_MS if partition.state.is_fenced else held_ms
        size = self._limits.bytes
        self._crowded_before = self._find_start(0, -1, int(size * CROWDED)) if size >= 0 else 0

    def find_expiring(self, within_ms: int) -> int:
        """Return the offset before which retention deletes all records soon. A short retention
        shortens that time."""
        age_ms = self._limits.ms
        at_ms = self._now_ms + min(within_ms, max(0, age_ms) // 4)
        start = self._partition.state.start_offset
        if at_ms < self._held_ms:
            return start
        return max(start, self._find_start(at_ms, age_ms, self._limits.bytes))

    def _find_start(self, at_ms: int, age_ms: int, size: int) -> int:
        end = self._partition.state.high_watermark
        return self._partition.log.total_retention_start(at_ms, age_ms, size, end)

    def kept_until_ms(self, offset: int) -> int:
        """Return the time from which retention may delete a record."""
        log = self._partition.log
        state = self._partition.state
        if offset < max(self._crowded_before, state.start_offset):
            return max(self._now_ms, self._held_ms)
        if self._limits.ms < 0:
            return NEVER_MS
        spans = log.planned_remote.spans
        if (at := bisect_right(spans, offset, key=attrgetter("next_offset"))) < len(spans):
            newest_ms = spans[at].newest_ms
        elif state.local_start_offset <= offset < state.high_watermark:
            newest_ms = log.newest_ms_around(offset)
        else:
            return NEVER_MS
        return max(newest_ms + self._limits.ms, self._held_ms)
