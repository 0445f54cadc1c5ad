"""Lets the native extension append to a log instead of Python.

During such a *loan*, the extension writes and syncs the active segment. The loan ends when Python
takes the log back (a *recall*). Until then, Python knows only the first part of the log:

    | entries that Python knows | entries that the extension has not reported yet |

The extension reports entries once they are on disk, either as whole batches or as a summary without
the records. At the recall, it reports all remaining entries. During the loan, the log serves reads
and writes checkpoints as usual, but only the extension may change the end of the log. A write of
the extension may still be running when the loan ends. Python waits until that write has ended, and
then writes the same entries again. Next: `partition.lending`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.log.flushing import FlushedLog
from quorate_broker.log.segments.index import NO_TIME, BatchLocation, DamagedIndexError, IndexTail

if TYPE_CHECKING:
    from quorate_native import Summary


class LogEnd(NamedTuple):
    """Where the log ends, and the state of its active segment."""

    start_offset: int
    next_offset: int
    last_index: int
    synced_index: int
    """The last index on disk. It is less than `last_index` while Python is still writing."""
    handle: int
    size: int
    allocated: int
    first_timestamp: int
    index_interval: int
    index_position: int
    header_crc: int
    max_timestamp: int


class Cursor(NamedTuple):
    """The position of a batch in a segment file, where the extension starts to read for a
    consumer."""

    handle: int
    position: int
    offset: int
    term: int
    end: int | None
    """The number of bytes written to the segment, or None while the extension appends to it."""


class LendingLog(FlushedLog):
    """A log that the native extension can append to."""

    def offer_loan(self) -> LogEnd | None:
        """Returns the log's end for a new loan, or None if the log cannot be lent now.

        A log with unfinished work cannot be lent. The exception is a running job that only appends
        to the open active segment.
        """
        layout, job = self._layout, self._job
        if self.pending_entries or self._cut or self._reset or self._lent_write_runs:
            return None
        # During a loan, the log must neither roll nor move its start offset. That excludes an empty
        # log, which the next checkpoint would roll, and a log with a pending change of its start
        # offset.
        if self.failed or self.corrupt or self.starts or self.start_offset == self.next_offset:
            return None
        active, index = layout.active, layout.active.index
        if self._unsealed != [active] or active.handle is None or index is None:
            return None
        if job is not None and (
            self._cut_in_flight or self._is_job_obsolete or not job.only_appends_to(active)
        ):
            return None
        return LogEnd(
            start_offset=self.start_offset,
            next_offset=self.next_offset,
            last_index=self.last_index,
            synced_index=self._synced_index,
            handle=active.handle,
            size=active.size,
            allocated=active.allocated,
            first_timestamp=active.first_timestamp,
            index_interval=index.interval,
            index_position=index.next_position,
            header_crc=index.header_crc,
            max_timestamp=index.max_timestamp,
        )

    def find_cursor(self, offset: int) -> Cursor | None:
        """Returns a cursor at or just before `offset`, if its segment is open and indexed."""
        if not self._layout.segments or self.corrupt is not None:
            return None
        segment = self._layout.segment_of_offset(offset)
        if segment.handle is None or segment.index is None or not len(segment.index):
            return None
        try:
            place = segment.index.last_before(offset + 1).place
        except DamagedIndexError:  # the next read rebuilds the index
            return None
        if offset >= self.next_offset:
            place = BatchLocation(self.next_offset, self.last_index, segment.size)
        elif (entry := self._cache.entry_of_offset(offset)) and entry.segment is segment:
            place = BatchLocation(entry.base_offset, entry.first_index, entry.position)
        is_lent = self.is_lent and segment is self._layout.active
        end = None if is_lent else min(segment.size, segment.written)
        term = self.term_at(place.index) or 0
        return Cursor(segment.handle, place.position, place.offset, term, end)

    @property
    def allocated_bytes(self) -> int:
        """The size of the active segment's file."""
        return self._layout.active.allocated

    @property
    def active_path(self) -> str:
        """The path of the active segment's file."""
        return f"{self._path}/{self._layout.active.name}"

    @property
    def active_handle(self) -> int:
        """The handle of the active segment's file, or -1 if it is not open."""
        handle = self._layout.active.handle if self._layout.segments else None
        return -1 if handle is None else handle

    def record_allocated(self, size: int) -> None:
        """Records that the extension has extended the active segment's file to `size` bytes."""
        self._layout.active.allocated = max(size, self.allocated_bytes)

    def append_summary(self, summary: Summary) -> None:
        """Extends the log by batches that the extension has already written and synced. The summary
        contains no records, so these batches are not cached."""
        layout, segment = self._layout, self._layout.active
        assert segment.index is not None, "the active segment's index is in memory"
        assert self._synced_index == self.last_index, "all earlier entries must be synced"
        tail = IndexTail(summary.header_crc, summary.max_timestamp)
        segment.index.extend(summary.index_entries, summary.index_position, tail)
        if segment.first_timestamp == NO_TIME:
            segment.first_timestamp = summary.first_timestamp
        layout.next_offset += summary.records
        layout.next_index += summary.records
        segment.size = segment.handed = segment.written = segment.size + summary.size
        self._cache.clear()
        self._synced_index = self.last_index
        self._bytes_since_checkpoint += summary.size

    def record_synced(self) -> None:
        """Records that the extension has synced all pending entries."""
        segment = self._layout.active
        entries, size = len(self._cache.take_pending()), segment.size - segment.handed
        segment.handed = segment.written = segment.size
        self._synced_index = self.last_index
        self._limit_cache(entries, size)

    def end_loan(self, writing_to: int | None) -> None:
        """Ends the loan, after the log has received all of the extension's entries.

        `writing_to` is the end position of the extension's write, if one is still running.
        """
        self.is_lent = False
        if writing_to is not None:
            self._lent_write_runs = True
            self._layout.active.lent_to = writing_to

    def lent_write_done(self, error: OSError | None) -> None:
        """Records the end of the extension's last write. After an `error`, the log accepts no more
        writes."""
        self._lent_write_runs = False
        self._lent_error = error
