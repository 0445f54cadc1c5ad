"""Reads runs of batches from a segment file and verifies them.

The sparse index gives the start position. The reader checks each batch's CRC, offset and term. For
Raft's internal entries, which have no offset, it also checks the Raft index. Finally, it compares
the batch headers with a checksum that the sparse index stores. `wire.ranges` does the work for each
batch, and this module looks at a single batch only to explain why it is invalid.

The data was synced, so any mismatch raises `CorruptLogError`. Read next: `recovery`, which reads
bytes that may not have been synced.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate_broker.core.log.disk import Buffer
from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.segments.entries import Entry
from quorate_broker.core.log.segments.index import BatchLocation, DamagedIndexError, SparseIndex
from quorate_broker.core.log.segments.layout import Segment
from quorate_broker.core.log.segments.terms import TermTable
from quorate_broker.core.wire import batch, ranges
from quorate_broker.core.wire.batch import HEADER_SIZE, BatchHeader
from quorate_broker.core.wire.ranges import Goal, Run, Stop

MIN_READ = 16 << 10
_REBUILD_STEP = 1 << 20


class SegmentFile(NamedTuple):
    """The written part of a segment. A thread may read it while the log changes."""

    segment: Segment
    end: int
    terms: TermTable
    read: Callable[[int, int], Buffer]
    """Reads a number of bytes at a position."""


def follow(place: BatchLocation, header: BatchHeader) -> BatchLocation:
    """Returns the place where the next entry begins."""
    delta = header.last_offset_delta
    return BatchLocation(
        place.offset + delta + 1, place.index + max(1, delta + 1), place.position + header.size
    )


def explain_invalid_entry(
    place: BatchLocation, header: BatchHeader, data: memoryview
) -> str | None:
    """Returns why an entry is not the valid next entry at `place`, or None if it is."""
    if header.base_offset != place.offset:
        return f"offset {header.base_offset} where {place.offset} was expected"
    if not batch.verify_crc(data, header):
        return "its checksum does not match"
    if header.last_offset_delta < 0:
        entry = batch.parse_internal(data)
        if entry.index != place.index:
            return f"an internal entry of index {entry.index} where {place.index} was expected"
    return None


def is_at(place: BatchLocation, run: Run) -> bool:
    """Whether a run has batches, and continues the log at `place`."""
    if not run.batches or run.base_offset != place.offset:
        return False
    try:
        return not run.is_internal or batch.parse_internal(run.data).index == place.index
    except batch.BatchError:
        return False


class SegmentReader:
    """Reads one segment file in order. Its methods raise CorruptLogError, or DamagedIndexError if
    only the index is damaged."""

    def __init__(self, file: SegmentFile, index: SparseIndex | None, from_index: int = -1) -> None:
        """Begins at the index entry before `from_index`, or at the start of the file."""
        self._file = file
        self._index = index
        self._from_index = from_index
        self.place = BatchLocation(file.segment.base_offset, file.segment.base_index, 0)
        self.header_crc = 0
        """The checksum of the headers since the last index entry."""
        self.due = 0
        """The number of the next index entry."""
        if index is not None and from_index >= 0:
            self.due = index.floor_of_index(from_index) + 1
            if self.due:
                self._jump(index.entry(self.due - 1).place)

    def _jump(self, place: BatchLocation) -> None:
        """Each offset takes one Raft index, so an index entry cannot pass more offsets than
        indexes, even if its checksum is right."""
        if not 0 <= place.offset - self.place.offset <= place.index - self.place.index:
            raise DamagedIndexError(f"{place} cannot follow {self.place}")
        self.place = place

    def read(self, max_bytes: int) -> list[Entry]:
        """Returns the next entries that fit into `max_bytes`. The result has at least one batch,
        unless the file has ended. Of the batches before `from_index`, only the headers are read."""
        entries: list[Entry] = []
        slack = 0 if self._index is None or self._from_index < 0 else self._index.interval
        size = max(max_bytes + slack, MIN_READ)
        while not entries and self.place.position < self._file.end:
            begin = self.place.position
            chunk = self._read(min(size, self._file.end - begin))
            if (rest := self._skip(chunk)) is not None:
                entries = self._take(rest, max_bytes)
            if self.place.position == begin:
                size = self._measure(chunk)
        return entries

    def _skip(self, rest: memoryview) -> memoryview | None:
        """Returns the bytes from the first wanted batch on, or None if they are yet to be read."""
        while (distance := self._from_index - self.place.index) > 0:
            run = self._walk(rest, Goal(end_offset=self.place.offset + distance))
            rest = rest[len(run.data) :]
            if not run.batches:
                return rest if run.stop is Stop.LIMIT else None
        return rest

    def _take(self, rest: memoryview, max_bytes: int) -> list[Entry]:
        found: list[Entry] = []
        if len(rest) >= HEADER_SIZE:
            max_bytes = max(max_bytes, self._parse_header(rest).size)
        while max_bytes > 0:
            place = self.place
            run = self._walk(rest, Goal(verifies=True, max_bytes=max_bytes))
            if not run.batches:
                break
            self._check_term(place, run)
            extent = place.index, self.place.index - 1, place.offset, run.next_offset
            found.append(Entry(*extent, self._file.segment, place.position, run.data, run.last_at))
            rest = rest[len(run.data) :]
            max_bytes = max_bytes - len(run.data)
            if run.stop in (Stop.END, Stop.LIMIT):
                break
        return found

    def _walk(self, rest: memoryview, goal: Goal) -> Run:
        place = self.place
        state = None
        if self._index is not None:
            stored = self._index.encode_before(self.due, place.position + len(rest))
            internals = place.index - place.offset
            state = ranges.IndexState(place.position, internals, self.header_crc, stored=stored)
        run = ranges.walk(rest, goal, state)
        if not run.batches and run.stop in (Stop.END, Stop.LIMIT):
            return run
        if not is_at(place, run):
            raise self._explain(rest, run.stop)
        self.place = place.after(run)
        if run.indexed is not None:
            self.header_crc = run.indexed.header_crc
            self.due = self.due + run.indexed.compared
        return run

    def _check_term(self, place: BatchLocation, run: Run) -> None:
        for index in (place.index, place.index + run.indexes - 1):
            if self._file.terms.at(index) != run.term:
                raise self._corrupt(f"term {run.term} does not match the term table", place)

    def _explain(self, rest: memoryview, stop: Stop) -> CorruptLogError:
        try:
            reason = explain_invalid_entry(self.place, self._parse_header(rest), rest)
        except batch.BatchError as error:
            reason = str(error)
        if reason is None and stop is Stop.INDEX and self._index is not None:
            if self._index.entry(self.due).place == self.place:
                reason = "the preceding batch headers have a wrong checksum"
            else:
                reason = "the data does not match the index"
        return self._corrupt(reason or "the batch is invalid")

    def _read(self, size: int) -> memoryview:
        data = memoryview(self._file.read(size, self.place.position))
        if len(data) < size:
            raise self._corrupt("the file ends too early")
        return data

    def _measure(self, chunk: memoryview) -> int:
        """Returns the size of the next entry, which is longer than `chunk`."""
        size = self._parse_header(chunk).size
        if self.place.position + size > self._file.end:
            raise self._corrupt("a batch is cut short")
        return size

    def _parse_header(self, data: memoryview) -> BatchHeader:
        try:
            return batch.parse_header(data)
        except batch.BatchError as error:
            raise self._corrupt(str(error)) from error

    def _corrupt(self, reason: str, place: BatchLocation | None = None) -> CorruptLogError:
        place = place or self.place
        name = self._file.segment.name
        return CorruptLogError(f"{name} at {place.position}, offset {place.offset}: {reason}")


def read_entries(
    file: SegmentFile, index: SparseIndex, from_index: int, max_bytes: int
) -> list[Entry]:
    """Returns entries from the batch that holds `from_index` on, which the file must have."""
    found = SegmentReader(file, index, from_index).read(max_bytes)
    if not found or found[0].first_index > from_index:
        name = file.segment.name
        raise CorruptLogError(f"{name}: the index file leads past Raft index {from_index}")
    return found


def rebuild_index(file: SegmentFile, interval: int) -> SparseIndex:
    """Builds the index of a written segment from its batches, all of which must be valid."""
    index = SparseIndex(interval)
    reader = SegmentReader(file, None)
    while entries := reader.read(_REBUILD_STEP):
        for entry in entries:
            place = BatchLocation(entry.base_offset, entry.first_index, entry.position)
            index.note_all(place, entry.data)
    return index
