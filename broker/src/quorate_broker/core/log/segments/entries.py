"""Defines the entries of a log that are in memory, and selects batches from them.

The cache and the reader of segment files both return entries. An entry may be a run of many batches
(`wire.ranges`), which is cut only where a read begins or ends. Next: `reader`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from quorate_broker.core.log.segments.layout import Segment
from quorate_broker.core.wire import batch, ranges
from quorate_broker.core.wire.ranges import UNLIMITED, Goal

ENTRY_BYTES = 512
"""The memory overhead of an entry. If it were not counted, a cache of small batches would use many
times its limit."""


@dataclass(slots=True)
class Entry:
    """A record batch, a run of them, or one of Raft's internal entries. An internal entry takes up
    no offset, so its `base_offset` equals its `next_offset`."""

    first_index: int
    last_index: int
    base_offset: int
    next_offset: int
    segment: Segment
    position: int
    data: memoryview
    last_at: int = 0
    """The position of the last batch in `data`, which is 0 unless the entry is a run."""

    @property
    def is_internal(self) -> bool:
        return self.base_offset == self.next_offset

    @property
    def cost(self) -> int:
        """The bytes of memory that the entry uses."""
        return len(self.data) + ENTRY_BYTES

    def offset_at(self, index: int) -> int:
        return self.base_offset + index - self.first_index

    def cut(self, offset: int, max_bytes: int, end_offset: int = UNLIMITED) -> Entry:
        """Returns the batch that holds `offset`, and as many later ones as the limits allow."""
        is_whole = offset <= self.base_offset and self.next_offset <= end_offset
        if not self.last_at or (is_whole and len(self.data) <= max_bytes):
            return self
        at = ranges.find_position(self.data, offset) if offset > self.base_offset else 0
        first = batch.parse_header(self.data, at)
        goal = Goal(False, max(end_offset, first.next_offset), max(max_bytes, first.size))
        run = ranges.walk(self.data[at:], goal)
        index = self.first_index + run.base_offset - self.base_offset
        extent = index, index + run.indexes - 1, run.base_offset, run.next_offset
        return Entry(*extent, self.segment, self.position + at, run.data, run.last_at)


def take_entries(entries: Iterable[Entry], first_index: int, max_bytes: int) -> list[Entry]:
    """Returns at least the first entry, from the batch that holds `first_index` on."""
    taken: list[Entry] = []
    for whole in entries:
        entry = whole.cut(whole.offset_at(first_index), max_bytes) if whole.last_at else whole
        max_bytes -= len(entry.data)
        if max_bytes < 0 and taken:
            break
        taken.append(entry)
        first_index = entry.last_index + 1  # a cached run may overlap the end of a prefetch
        if entry.last_index < whole.last_index:
            break
    return taken


def take_batches(
    entries: Iterable[Entry], offset: int, max_bytes: int, end_offset: int
) -> list[memoryview]:
    """Selects the result of `LogView.read` from entries that begin with the one at `offset`."""
    taken: list[memoryview] = []
    last_at = 0
    for whole in entries:
        if whole.base_offset == whole.next_offset:
            continue
        entry = whole.cut(offset, max_bytes, end_offset) if whole.last_at else whole
        max_bytes -= len(entry.data)
        if entry.next_offset > end_offset or (max_bytes < 0 and taken):
            break
        taken.append(entry.data)
        offset = entry.next_offset
        last_at = entry.last_at
        if offset < whole.next_offset:
            break
    if last_at:
        taken[-1:] = taken[-1][:last_at], taken[-1][last_at:]
    return taken
