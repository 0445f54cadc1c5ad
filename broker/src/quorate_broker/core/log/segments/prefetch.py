"""Reads and verifies old batches in a disk thread, so that the event loop does neither.

The next read of the log at the same index returns the thread's result. The log refers to a prefetch
only weakly, so the memory is freed with the request that asked for it. The thread also loads or
rebuilds the segment's index if that is necessary.

The log may truncate, replace or delete the file meanwhile, so an invalid batch proves no
corruption. The prefetch then has no result, and the event loop reads the file itself. Next: `view`.
"""

from __future__ import annotations

import functools
import sys
from contextlib import suppress
from dataclasses import dataclass, field

from quorate_broker.core.log.disk import Disk, read_expendable
from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.segments import reader
from quorate_broker.core.log.segments.entries import Entry
from quorate_broker.core.log.segments.files import opened
from quorate_broker.core.log.segments.index import DamagedIndexError, IndexTail, SparseIndex
from quorate_broker.core.log.segments.layout import Segment, index_name
from quorate_broker.core.log.segments.terms import TermTable
from quorate_broker.core.wire.schema import Buffer


@dataclass(slots=True)
class ReadBudget:
    """The bytes that the prefetches of one request may still read.

    A prefetch reads at least one batch, however far that exceeds its `max_bytes`. Once the budget
    is used up, the remaining prefetches read nothing.
    """

    left_bytes: int
    largest_bytes: int = sys.maxsize
    """A larger batch is not read, because the request has not reserved the memory for it."""
    refused_bytes: int = 0
    """The size of such a batch, if there was one."""


class _TooLargeError(Exception):
    """The read would exceed `ReadBudget.largest_bytes`."""


@dataclass(slots=True, weakref_slot=True, eq=False)
class Prefetch:
    """Call `run` in a disk thread, then pass the prefetch to `LogView.finish_prefetch`."""

    disk: Disk
    path: str
    segment: Segment
    terms: TermTable
    interval: int
    index_entries: int
    tail: IndexTail
    is_sealed: bool
    end: int
    from_index: int
    max_bytes: int
    excerpt: SparseIndex | None = None
    """The entries of the segment's index for this read, or None if the index is not loaded."""
    rebuilds: bool = False
    """Whether the index has to be built from the batches."""
    is_bulk: bool = False
    """Whether to bypass the page cache; see `Disk.read_bulk`."""
    budget: ReadBudget | None = None
    index: SparseIndex | None = None
    """The segment's index, if `run` had to load or rebuild it."""
    found: list[Entry] = field(default_factory=list)

    def run(self) -> None:
        """The caller may ignore an OSError, because the actual read will report it."""
        if self.segment.moving:  # its name still belongs to the file from before the compaction
            return
        if self.budget is not None and self.budget.left_bytes <= 0:
            return
        with (
            suppress(CorruptLogError, DamagedIndexError, _TooLargeError),
            opened(self.disk, f"{self.path}/{self.segment.name}") as handle,
        ):
            read = functools.partial(self._read_bytes, handle)
            self.found = self._read(reader.SegmentFile(self.segment, self.end, self.terms, read))
        if self.budget is not None:
            size = sum(len(entry.data) for entry in self.found)
            self.budget.left_bytes -= size

    def _read_bytes(self, handle: int, size: int, at: int) -> Buffer:
        if (budget := self.budget) is not None and size > budget.largest_bytes:
            budget.refused_bytes = max(budget.refused_bytes, size)
            raise _TooLargeError
        return (self.disk.read_bulk if self.is_bulk else self.disk.pread)(handle, size, at)

    def _read(self, file: reader.SegmentFile) -> list[Entry]:
        if not self.rebuilds and (index := self._find_index()) is not None:
            with suppress(DamagedIndexError):
                return reader.read_entries(file, index, self.from_index, self.max_bytes)
        self.index = None
        if not self.is_sealed:
            return []
        self.index = reader.rebuild_index(file, self.interval)
        self.rebuilds = True
        return reader.read_entries(file, self.index, self.from_index, self.max_bytes)

    def _find_index(self) -> SparseIndex | None:
        if self.excerpt is not None:
            return self.excerpt
        data = read_expendable(self.disk, f"{self.path}/{index_name(self.segment.base_offset)}")
        self.index = SparseIndex.from_file(
            data or b"", self.index_entries, self.interval, self.tail
        )
        return self.index
