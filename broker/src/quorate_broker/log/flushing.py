"""Collects a log's pending changes into jobs for a disk thread, and applies the jobs' results.

This module only updates memory, and runs on the event loop. A log runs one job at a time, so
changes that are made during a job wait for the next job. Besides appends, a job can include a
truncation, a checkpoint, segment deletions, a *reset* (which empties the log) and a *swap* (which
installs compacted segments). `log.Log` has the methods that make these changes. Read next: `jobs`.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import structs

from quorate_broker.log import checkpoint as checkpoints
from quorate_broker.log import statefile
from quorate_broker.log.cache_budget import CacheBudget
from quorate_broker.log.disk import Buffer, Disk, close_quietly
from quorate_broker.log.entry_cache import Entry
from quorate_broker.log.jobs import IndexWrite, Job, Reserve, Reset, SegmentWrite, Truncation
from quorate_broker.log.recovery import recovery
from quorate_broker.log.segments.layout import Segment
from quorate_broker.log.segments.openfiles import OpenFiles
from quorate_broker.log.settings import LogSettings
from quorate_broker.log.view import LogView


@dataclass(slots=True)
class PendingTruncation:
    """A truncation that has taken effect in memory, but not yet in the files."""

    index: int
    segment: Segment
    position: int
    dropped: list[Segment]
    lowered: tuple[IndexWrite, bytes] | None = None


class FlushedLog(LogView):
    """A log whose files are updated by jobs, one job at a time."""

    def __init__(
        self, disk: Disk, path: str, settings: LogSettings, recovered: recovery.Recovered
    ) -> None:
        files = OpenFiles(disk, path, recovered.layout)
        super().__init__(path, recovered.layout, files, recovered.report.corrupt)
        self.settings = settings
        self.cache_budget: CacheBudget | None = None
        self._disk = disk
        self._unsealed: list[Segment] = self._layout.segments[-1:]
        self._synced_index = self._layout.next_index - 1
        self._job: Job | None = None
        self._cut: PendingTruncation | None = None  # the truncation that the next job must apply
        self._cut_in_flight: PendingTruncation | None = (
            None  # a truncation made during the running job
        )
        self._reset: Reset | None = None  # the reset that the next job must apply
        self._dropped_by_reset: list[
            Segment
        ] = []  # segments that a reset dropped, still to be closed
        self._is_job_obsolete = False  # whether a reset has made the running job obsolete
        # The swaps that the next job must apply.
        self._swaps: list[tuple[Segment, checkpoints.Swap]] = []
        self._swaps_in_flight: list[Segment] = []
        self._strays: list[str] = []  # leftover compaction files that the next job must delete
        self._strays_in_flight: list[str] = []
        self._removals: list[int] = []
        known = recovered.checkpoint
        # The last index that the checkpoint on disk covers.
        self._on_disk_index = known.next_index - 1 if known else -1
        self._extra_index = known.extra_index if known else -1
        self._extra = known.extra if known else b""
        self._state = recovered.state
        self._has_new_state = False
        # Whether a pending entry is an internal Raft entry or part of a transaction.
        self.has_urgent_entry = False
        self._wants_checkpoint = False
        self._bytes_since_checkpoint = recovered.report.copied_bytes
        self._ends_recovery = False
        """Whether the log leaves the `recovering` state when the next checkpoint is written."""
        self.is_lent = False
        """Whether the native extension is handling the appends. It may then have written entries
        that this object does not know yet; see `lending`."""
        self._lent_write_runs = False  # whether the native extension is finishing a last write
        self._lent_error: OSError | None = None

    @property
    def failed(self) -> OSError | None:
        """The error that stopped this log's writes, or None. It is never cleared."""
        return self._lent_error or (self._job.error if self._job is not None else None)

    @property
    def synced_index(self) -> int:
        """The index of the last entry that survives a power cut."""
        return self._synced_index

    @property
    def pending_bytes(self) -> int:
        """The number of appended bytes that are waiting for the next job."""
        return self._cache.pending_bytes

    @property
    def pending_entries(self) -> int:
        """The number of appended entries that no job has received yet."""
        return self._cache.pending_entries

    @property
    def has_urgent_work(self) -> bool:
        """Whether the next job has any work other than writing non-transactional records."""
        return self.has_urgent_entry or self._has_other_work

    @property
    def swapping(self) -> bool:
        """Whether the last compaction's files are still being renamed or deleted. The next
        compaction must wait for that."""
        waiting = self._swaps or self._strays
        return bool(waiting or self._swaps_in_flight or self._strays_in_flight)

    @property
    def removing(self) -> bool:
        """Whether the files of segments before the log start offset still await deletion."""
        return bool(self._removals or (self._job is not None and self._job.removals))

    # ------------------------------------------------------------------------------- taking a job

    def take_job(self) -> Job | None:
        """Returns the next job.

        Returns None while a job is running, when there is nothing to do, and permanently after an
        error.
        """
        if self._job is not None or self.corrupt is not None:
            return None
        if self._lent_write_runs or self._lent_error is not None:
            return None
        pending = self._cache.take_pending()
        self.has_urgent_entry = False
        if not (pending or self._has_other_work):
            return None
        job = Job(self._disk, self._path, self.last_index)
        self._add_state(job)
        self._add_reset(job)
        self._add_cut(job)
        self._add_writes(job, pending)
        if self._wants_checkpoint:
            self._add_checkpoint(job)
        job.strays, self._strays = self._strays, []
        self._strays_in_flight = job.strays
        self._job = job
        return job

    @property
    def _has_other_work(self) -> bool:
        """Whether a job is needed even if there are no entries to write."""
        return bool(self._cut or self._wants_checkpoint or self._has_new_state or self._strays)

    def _add_state(self, job: Job) -> None:
        if self._has_new_state and self._state is not None:
            job.state = statefile.encode(*self._state)
            self._has_new_state = False

    def _add_reset(self, job: Job) -> None:
        if self._reset is None:
            return
        job.reset, self._reset = self._reset, None
        for segment in self._dropped_by_reset:
            if segment.handle is not None:
                job.reset.handles.append(segment.handle)
                segment.handle = None
        self._dropped_by_reset = []

    def _add_cut(self, job: Job) -> None:
        cut = self._cut
        if cut is None:
            return
        self._cut = None
        handles = [gone.handle for gone in cut.dropped if gone.handle is not None]
        bases = [gone.base_offset for gone in cut.dropped]
        job.truncation = Truncation(cut.segment, cut.position, bases, handles, cut.lowered)
        job.truncation.handle = cut.segment.handle
        if cut.lowered is not None:
            self._on_disk_index = cut.index

    def _add_writes(self, job: Job, pending: list[Entry]) -> None:
        for segment in self._unsealed:
            seal = segment is not self._layout.active
            buffers: list[Buffer] = [entry.data for entry in pending if entry.segment is segment]
            if not buffers and not seal:
                continue
            limit = self.settings.segment_bytes
            write = SegmentWrite(
                segment=segment,
                handle=segment.handle,
                allocated=segment.allocated,
                at=segment.handed,
                end=segment.size,
                reserve=Reserve(self.settings.preallocate_bytes, limit),
                buffers=buffers,
                seal=seal,
            )
            job.writes.append(write)
            segment.handed = segment.size
            segment.has_file = True
            if seal:
                self._add_index(job, segment)
        self._unsealed = [self._layout.active] if self._layout.segments else []

    def _add_index(self, job: Job, segment: Segment) -> None:
        index = segment.index
        if index is not None and segment.index_entries < len(index):
            data = index.encode(segment.index_entries, len(index))
            job.indexes.append(IndexWrite(segment, segment.index_entries, data))

    def _add_checkpoint(self, job: Job) -> None:
        added = [write.segment for write in job.indexes]
        for segment in self._layout.segments:
            if segment not in added:
                self._add_index(job, segment)
        known = self._build_checkpoint()
        job.checkpoint = checkpoints.encode(known)
        job.fills = self._ends_recovery
        self._add_swaps(job, known)
        job.removals, self._removals = self._removals, []
        self._on_disk_index = self.last_index
        self._wants_checkpoint = False
        self._bytes_since_checkpoint = 0

    def _build_checkpoint(self) -> checkpoints.Checkpoint:
        known = checkpoints.from_layout(self._layout, self._extra_index, self._extra)
        return structs.replace(known, recovering=False, pair=b"") if self._ends_recovery else known

    def _add_swaps(self, job: Job, known: checkpoints.Checkpoint) -> None:
        """Adds the pending swaps to the job. If retention has already deleted a swap's new segment,
        all files of that swap are removed instead.
        """
        swaps, self._swaps = self._swaps, []
        for segment, swap in swaps:
            if segment in self._layout.segments:
                job.swaps.append(swap)
                self._swaps_in_flight.append(segment)
            else:
                self._removals += [swap.base_offset, *swap.also]
        if job.swaps:
            job.swapping = checkpoints.encode(structs.replace(known, swaps=job.swaps))

    # --------------------------------------------------------------------------- completing a job

    def job_done(self, job: Job) -> None:
        """Marks the job's writes as durable. Call it on the event loop after `run` has returned."""
        assert job is self._job, "this is not the running job"
        assert job.done, "the job must have finished successfully"
        self._job = None
        cut, self._cut_in_flight = self._cut_in_flight, None
        self._take_handles(job)
        if self._is_job_obsolete:
            self._is_job_obsolete = False
            return
        if job.fills:
            self._layout.recovering = self._ends_recovery = False
            self._layout.pair = b""
        for write in job.writes:
            self._publish(write, cut)
        for index in job.indexes:
            if cut is None or index.segment is not cut.segment:
                index.segment.index_entries = index.end
        for segment in self._swaps_in_flight:
            segment.moving = False
            if segment in self._layout.segments:
                self._files.sealed(segment)
        self._swaps_in_flight, self._strays_in_flight = [], []
        synced = job.last_index if cut is None else min(job.last_index, cut.index)
        # The native extension may have synced more entries while the job wrote a checkpoint.
        assert synced >= self._synced_index or not job.writes, "the synced index must not decrease"
        self._synced_index = max(synced, self._synced_index)
        entries = sum(len(write.buffers) for write in job.writes)
        self._limit_cache(entries, sum(write.end - write.at for write in job.writes))
        self._trim_front()

    def _limit_cache(self, entries: int, size: int) -> None:
        """Applies the cache limits after these entries and bytes were written."""
        self._cache.evict(self.settings.cache_bytes, self._synced_index)
        if self.cache_budget is not None and entries:
            self.cache_budget.add(self, self._synced_index, entries, size)

    def drop_cached(self, index: int) -> None:
        """Evicts entries for `cache_budget`. The log may have been truncated below `index`."""
        self._cache.drop_written(min(index, self._synced_index))

    def _take_handles(self, job: Job) -> None:
        """Passes each file that the job opened to its segment, even after a reset."""
        if job.truncation is not None:
            truncated = job.truncation.segment
            truncated.handle, truncated.allocated = job.truncation.handle, job.truncation.position
        for write in job.writes:
            write.segment.handle, write.segment.allocated = write.handle, write.allocated

    def _publish(self, write: SegmentWrite, cut: PendingTruncation | None) -> None:
        segment = write.segment
        segment.written = write.end
        if cut is not None and segment is cut.segment:
            segment.written = min(write.end, cut.position)
        if write.seal and segment not in self._unsealed and segment in self._layout.segments:
            segment.sealed = True
            self._files.sealed(segment)

    # ---------------------------------------------------------------------------- scheduling work

    def _schedule_cut(self, cut: PendingTruncation) -> None:
        """Schedule a file truncation, unless the removed entries only ever existed in memory."""
        segment = cut.segment
        if self._job is not None and (
            self._cut_in_flight is None or cut.index < self._cut_in_flight.index
        ):
            self._cut_in_flight = cut
        has_more = max(segment.handed, segment.lent_to) > cut.position
        cut.dropped = [gone for gone in reversed(cut.dropped) if gone.has_file]
        for gone in cut.dropped:
            self._files.keep(gone)
        segment.handed = min(segment.handed, cut.position)
        segment.written = min(segment.written, cut.position)
        segment.lent_to = min(segment.lent_to, cut.position)
        if not has_more and not cut.dropped:
            return
        segment.index_entries = 0
        if self._cut is not None:
            cut.dropped = self._cut.dropped + cut.dropped
        if self._on_disk_index > cut.index:
            cut.lowered = self._encode_after_truncation(segment)
        self._cut = cut

    def _encode_after_truncation(self, segment: Segment) -> tuple[IndexWrite, bytes]:
        """Returns the index and the checkpoint of the log directly after a truncation."""
        assert segment.index is not None, "the active segment's index is in memory"
        index = IndexWrite(segment, 0, segment.index.encode(0, len(segment.index)))
        known = self._build_checkpoint()
        swaps = [swap for new, swap in self._swaps if new in self._layout.segments]
        return index, checkpoints.encode(structs.replace(known, swaps=swaps))

    def _trim_front(self) -> None:
        """Drops the sealed segments before the log start offset. A job deletes their files after it
        has written a checkpoint."""
        gone = self._layout.drop_before_start(self._extra_index)
        if not gone:
            return
        for segment in gone:
            self._files.remove(segment)
        self._removals += [segment.base_offset for segment in gone]
        self._wants_checkpoint = True

    def _reset_state(self) -> None:
        """Discards all pending work, and marks the running job as obsolete."""
        self._dropped_by_reset += self._layout.segments
        if self._cut is not None:
            self._dropped_by_reset += self._cut.dropped
        self._is_job_obsolete = self._job is not None
        self._cut = self._cut_in_flight = None
        self._swaps, self._swaps_in_flight = [], []
        self._strays, self._strays_in_flight = [], []
        self._unsealed, self._removals = [], []
        self._ends_recovery = False
        self._cache.clear()
        self._files.clear()

    def _close_files(self) -> None:
        """Closes the files, including those that a failed job opened or left open."""
        gone = self._dropped_by_reset + (self._cut.dropped if self._cut is not None else [])
        left: list[int] = []
        if self._job is not None:
            self._take_handles(self._job)
            gone += [write.segment for write in self._job.writes]
            left = self._job.handles_left()
        for segment in gone:
            if segment not in self._layout.segments and segment.handle is not None:
                left.append(segment.handle)
                segment.handle = None
        self._files.close()
        for handle in left:
            close_quietly(self._disk, handle)
