"""Knows how long the dirty (not yet compacted) records of a log have waited. It does no I/O.

`max.compaction.lag.ms` counts from the time when a record was written. A record's timestamp does
not tell that time: a producer may set any timestamp, or none. A replica therefore notes from time
to time where its log ends, in *marks*. Timestamps count only for the records before the first mark,
which the log had when it was opened, or has received while it was catching up.
Next: `runtime.maintenance.log_maintenance.deadlines`.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import NamedTuple

from quorate_broker.core.log.segments.index import NO_TIME
from quorate_broker.core.log.view import LogView

MAX_MARKS = 32
UNKNOWN_MS = 0
"""The time of records whose age is unknown. They are due at once."""


class _Mark(NamedTuple):
    """All records that were written before `wall_ms` lie below `offset`."""

    offset: int
    wall_ms: int


_OFFSET = attrgetter("offset")
_BASE_OFFSET = attrgetter("base_offset")


def find_dirty_offset(log: LogView) -> int:
    """Returns the first offset that is not compacted. It can lie before the log start offset,
    because the first segment still holds those records."""
    return max(log.clean_to, log.segments[0].base_offset if log.segments else log.start_offset)


class WriteTimes:
    """The marks of one replica, which it began to take at `opened_ms`."""

    def __init__(self, opened_ms: int) -> None:
        self._opened_ms = opened_ms
        self._marks: list[_Mark] = []

    def note(self, log: LogView, wall_ms: int) -> None:
        """Notes that the log has all records that were written before `wall_ms`."""
        marks = self._marks
        while marks and marks[-1].offset >= log.next_offset:
            marks.pop()
        marks.append(_Mark(log.next_offset, wall_ms))
        del marks[: max(0, bisect_right(marks, find_dirty_offset(log), key=_OFFSET) - 1)]
        if len(marks) > MAX_MARKS:
            # Without a mark, some records seem older. Lose the one that changes their age least,
            # but keep the marks at which a cleaning can end.
            ends = {segment.base_offset for segment in log.segments[-2:]}
            inner = (at for at in range(1, len(marks) - 1) if marks[at].offset not in ends)
            del marks[min(inner, key=lambda at: marks[at + 1].wall_ms - marks[at - 1].wall_ms)]

    def find_ms(self, log: LogView, offset: int) -> int:
        """Returns a time before which no record from `offset` on was written."""
        if number := bisect_right(self._marks, offset, key=_OFFSET):
            return self._marks[number - 1].wall_ms
        if not (segments := log.segments):
            return UNKNOWN_MS
        segment = segments[max(0, bisect_right(segments, offset, key=_BASE_OFFSET) - 1)]
        first_ms = segment.first_timestamp
        if segment.opened_ms != NO_TIME:  # the timestamp may have been in the future at that time
            first_ms = min(first_ms, segment.opened_ms)
        return first_ms if UNKNOWN_MS < first_ms <= self._opened_ms else UNKNOWN_MS
