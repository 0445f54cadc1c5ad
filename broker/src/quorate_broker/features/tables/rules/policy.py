"""What a topic's settings demand of its table, and by when.

An erased value leaves a table in steps, which together stay within the *deadline*:

    commit the tombstone -> keep the old snapshot for running queries -> sweep -> delete versions

A file that was never committed may wait for a second snapshot. Read next: `upkeep.keeper`.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.core.metadata.erasures import DEADLINE_MS
from quorate_broker.features.tables.shapes import TableSettings, Wanted

SHORTEST_DEADLINE_MS = 20_000
"""A shorter deadline would leave no time for any query."""
FOREVER = -1
ARCHIVE_STEP_MS = 3_600_000
"""An archive loses its oldest rows in steps of at most this time, because each rewrites a file."""


class Times(NamedTuple):
    """The share of the deadline that each step of an erasure may take."""

    deadline_ms: int = DEADLINE_MS

    @property
    def query_ms(self) -> int:
        """How long the files of a snapshot stay after the next commit."""
        return self.deadline_ms // 4

    @property
    def commit_ms(self) -> int:
        """The longest time between two commits of a compacted topic that gets records."""
        return self.deadline_ms // 12

    @property
    def sweep_ms(self) -> int:
        """The time between two sweeps."""
        return self.deadline_ms // 20


class Bounds(NamedTuple):
    """The lowest and highest values in a file, or None if its manifest lacks them. Timestamps are
    in microseconds."""

    partitions: tuple[int, int] | None
    offsets: tuple[int, int] | None
    timestamps: tuple[int, int] | None
    has_all_timestamps: bool


class Horizon(NamedTuple):
    """Says which rows have expired: those before the start offset of their partition. In an
    archive, a row that has a timestamp must also be older than `before_ms`."""

    starts: tuple[int, ...]
    before_ms: int | None = None

    def may_reach(self, bounds: Bounds) -> bool:
        """Whether a file with these bounds may have an expired row."""
        oldest = bounds.timestamps[0] if bounds.timestamps and bounds.has_all_timestamps else None
        if self.before_ms is not None and oldest is not None and oldest >= 1000 * self.before_ms:
            return False
        if bounds.offsets is None or bounds.partitions is None:
            return any(self.starts)
        first, last = bounds.partitions
        return bounds.offsets[0] < max(self.starts[first : last + 1], default=0)


def compacts(settings: TableSettings) -> bool:
    return "compact" in settings.cleanup_policy


def choose_times(settings: TableSettings | None) -> Times:
    if settings is None or not compacts(settings):
        return Times()
    return Times(max(SHORTEST_DEADLINE_MS, min(DEADLINE_MS, settings.max_compaction_lag_ms)))


def is_archive(table_retention_ms: int) -> bool:
    """Whether the table may keep rows that its topic has lost to retention or a trim."""
    return table_retention_ms != 0


def explain_archive(topic: str) -> str:
    return (
        f"The table of topic {topic} is an archive, so it keeps the rows of records that the topic "
        "loses to a trim or to retention. Once the topic has lost the key's records, run "
        "`quorate erase` to remove their rows."
    )


def find_horizon(wanted: Wanted, settings: TableSettings, now_ms: int) -> Horizon:
    """Return which rows have expired by now. A partition whose start is unknown loses no row."""
    retention_ms = settings.table_retention_ms
    if retention_ms == FOREVER:
        return Horizon(())
    starts = tuple(partition.start_offset or 0 for partition in wanted.partitions)
    if not is_archive(retention_ms):
        return Horizon(starts)
    before_ms = max(0, now_ms - retention_ms)
    step_ms = max(1, min(ARCHIVE_STEP_MS, retention_ms // 10))
    return Horizon(starts, before_ms - before_ms % step_ms)
