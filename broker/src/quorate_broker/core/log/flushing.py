"""Collects a log's pending changes into jobs for a disk thread, and applies the jobs' results.

This module only updates memory, and runs on the event loop. A log runs one job at a time, so
changes that are made during a job wait for the next job. Besides appends, a job can include a
truncation, a checkpoint, segment deletions, a *reset* (which empties the log) and a *swap* (which
installs compacted segments). `log.Log` has the methods that make these changes. Read next: `jobs`.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from msgspec import UNSET, structs

from quorate_broker.core import trust
from quorate_broker.core.log import checkpoint as checkpoints
from quorate_broker.core.log import statefile
from quorate_broker.core.log.disk import Buffer, Disk, close_quietly
from quorate_broker.core.log.jobs import (
    IndexWrite,
    Job,
    KeptEntries,
    Reserve,
    Reset,
    SegmentWrite,
    Truncation,
)
from quorate_broker.core.log.recovery import recovery
from quorate_broker.core.log.segments.entries import Entry
from quorate_broker.core.log.segments.layout import Prefix, Segment
from quorate_broker.core.log.segments.openfiles import OpenFiles
from quorate_broker.core.log.settings import LogSettings


@dataclass(slots=True)
class PendingTruncation:
    """A truncation that has taken effect in memory, but not yet in the files."""

    index: int
    segment: Segment
    position: int
    dropped: list[Segment]
    lowered: tuple[IndexWrite, bytes] | None = None


class Flusher:
    """Tracks how a log's files differ from its state in memory, and plans the jobs that update the
    files. Each `Log` owns one flusher, and the two share the segment layout."""

    def __init__(
        self, disk: Disk, path: str, recovered: recovery.Recovered, files: OpenFiles
    ) -> None:
        self._disk = disk
        self._path = path
        self._layout = recovered.layout
        self._files = files
        self._unsealed: list[Segment] = self._layout.segments[-1:]
        self.synced_index = self._layout.next_index - 1
        self.job: Job | None = None  # the running job, or the job that failed
        self._cut: PendingTruncation | None = None  # the truncation that the next job must apply
        self._cut_in_flight: PendingTruncation | None = None  # made during the running job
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
        self._kept: list[KeptEntries] = []  # what the next job must copy before it removes it
        known = recovered.checkpoint
        # The last index that the checkpoint on disk covers.
        self._on_disk_index = known.next_index - 1 if known else -1
        self.extra_index = known.extra_index if known else -1
        self.extra = known.extra if known else b""
        self._new_state: tuple[int, bytes] | None = None  # a snapshot that is not written yet
        self._wants_checkpoint = False
        self.bytes_since_checkpoint = recovered.report.tail_bytes
        self._ends_recovery = False
        """Whether the log leaves the `recovering` state when the next checkpoint is written."""

    @property
    def swapping(self) -> bool:
        """Whether the last compaction's files are still being renamed or deleted. The next
        compaction must wait for that."""
        waiting = self._swaps or self._strays
        return bool(waiting or self._swaps_in_flight or self._strays_in_flight)

    @property
    def removing(self) -> bool:
        """Whether the files of segments before the log start offset still await deletion."""
        return bool(self._removals or (self.job is not None and self.job.removals))

    @property
    def only_appends(self) -> bool:
        """Whether the log only appends to its active segment. False while a truncation, a reset or
        a roll is pending or running."""
        if self._cut or self._reset or self._unsealed != [self._layout.active]:
            return False
        if self.job is None:
            return True
        is_outdated = self._cut_in_flight or self._is_job_obsolete
        return not is_outdated and self.job.only_appends_to(self._layout.active)

    # ------------------------------------------------------------------------------- taking a job

    def start_job(self, pending: list[Entry], settings: LogSettings) -> Job:
        """Returns a job that writes the `pending` entries and all scheduled changes."""
        job = Job(self._disk, self._path, self._layout.next_index - 1)
        if self._new_state is not None:
            job.state = statefile.encode(*self._new_state)
            self._new_state = None
        job.kept = self._kept
        self._kept = []
        self._add_reset(job)
        self._add_cut(job)
        self._add_writes(job, pending, settings)
        if self._wants_checkpoint:
            self._add_checkpoint(job)
            self.bytes_since_checkpoint = 0
        elif any(write.seal for write in job.writes):
            # Recovery notices a missing segment only if a checkpoint lists it. This checkpoint has
            # no new producer state, so it must not postpone the next regular one.
            self._add_checkpoint(job)
        job.strays = self._strays
        self._strays = []
        self._strays_in_flight = job.strays
        self.job = job
        return job

    @property
    def has_other_work(self) -> bool:
        """Whether a job is needed even if there are no entries to write."""
        return bool(self._cut or self._wants_checkpoint or self._new_state or self._strays)

    def _add_reset(self, job: Job) -> None:
        if self._reset is None:
            return
        job.reset = self._reset
        self._reset = None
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

    def _add_writes(self, job: Job, pending: list[Entry], settings: LogSettings) -> None:
        waiting: defaultdict[Segment, list[Buffer]] = defaultdict(list)
        for entry in pending:
            waiting[entry.segment].append(entry.data)
        for segment in self._unsealed:
            seal = segment is not self._layout.active
            buffers = waiting[segment]
            if not buffers and not seal:
                continue
            limit = settings.segment_bytes
            write = SegmentWrite(
                segment=segment,
                handle=segment.handle,
                allocated=segment.allocated,
                at=segment.handed,
                end=segment.size,
                reserve=Reserve(settings.preallocate_bytes, limit),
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
        added = {write.segment for write in job.indexes}
        for segment in self._layout.segments:
            if segment not in added:
                self._add_index(job, segment)
        known = self._build_checkpoint()
        job.checkpoint = checkpoints.encode(known)
        job.fills = self._ends_recovery
        self._add_swaps(job, known)
        job.removals = self._removals
        self._removals = []
        self._on_disk_index = job.last_index
        self._wants_checkpoint = False

    def _build_checkpoint(self) -> checkpoints.Checkpoint:
        known = checkpoints.from_layout(self._layout, self.extra_index, self.extra)
        if self._ends_recovery:
            return structs.replace(known, recovering=False, pair=b"", suspicion=UNSET)
        return known

    def _add_swaps(self, job: Job, known: checkpoints.Checkpoint) -> None:
        """Adds the pending swaps to the job. If retention has already deleted a swap's new segment,
        all files of that swap are removed instead.
        """
        swaps = self._swaps
        self._swaps = []
        for segment, swap in swaps:
            if segment in self._layout.segments:
                job.swaps.append(swap)
                self._swaps_in_flight.append(segment)
            else:
                self._removals += [swap.base_offset, *swap.also]
        if job.swaps:
            job.swapping = checkpoints.encode(structs.replace(known, swaps=job.swaps))

    # --------------------------------------------------------------------------- completing a job

    def finish_job(self, job: Job) -> bool:
        """Applies the job's results. Returns False if a reset has made the job obsolete."""
        assert job is self.job, "this is not the running job"
        assert job.done, "the job must have finished successfully"
        self.job = None
        cut = self._cut_in_flight
        self._cut_in_flight = None
        self._take_handles(job)
        if self._is_job_obsolete:
            self._is_job_obsolete = False
            return False
        if job.fills:
            before = trust.of_log(self._layout)
            self._layout.recovering = False
            self._layout.pair = b""
            self._layout.suspicion = None
            trust.check_log(before, trust.of_log(self._layout), has_recovered=self._ends_recovery)
            self._ends_recovery = False
        for write in job.writes:
            _publish(write, cut)
        self._mark_sealed([write.segment for write in job.writes if write.seal])
        for index in job.indexes:
            if cut is None or index.segment is not cut.segment:
                index.segment.index_entries = index.end
        for segment in self._swaps_in_flight:
            segment.moving = False
            if segment in self._layout.segments:
                self._files.sealed(segment)
        self._swaps_in_flight = []
        self._strays_in_flight = []
        synced = job.last_index if cut is None else min(job.last_index, cut.index)
        # The native extension may have synced more entries while the job wrote a checkpoint.
        assert synced >= self.synced_index or not job.writes, "the synced index must not decrease"
        self.synced_index = max(synced, self.synced_index)
        return True

    def _take_handles(self, job: Job) -> None:
        """Passes each file that the job opened to its segment, even after a reset."""
        if job.truncation is not None:
            truncated = job.truncation.segment
            truncated.handle = job.truncation.handle
            truncated.allocated = job.truncation.position
        for write in job.writes:
            write.segment.handle = write.handle
            write.segment.allocated = write.allocated

    def _mark_sealed(self, written: list[Segment]) -> None:
        """Skips the segments that a truncation has dropped or made active again."""
        complete = set(self._layout.segments).difference(self._unsealed) if written else ()
        for segment in written:
            if segment in complete:
                segment.sealed = True
                self._files.sealed(segment)

    # ---------------------------------------------------------------------------- scheduling work

    def roll(self) -> None:
        """Starts a new active segment. The next job seals the previous one."""
        self._unsealed.append(self._layout.roll())

    def schedule_checkpoint(self) -> None:
        self._wants_checkpoint = True

    def schedule_final_checkpoint(self) -> None:
        """Schedules a checkpoint, unless the checkpoint on disk covers the whole log."""
        if self._on_disk_index != self._layout.next_index - 1 or self._cut:
            self._wants_checkpoint = True

    def schedule_end_of_recovery(self) -> None:
        if self._layout.recovering and not self._ends_recovery:
            self._ends_recovery = self._wants_checkpoint = True

    def schedule_snapshot(self, index: int, content: bytes) -> None:
        self._new_state = (index, content)

    def schedule_swap(self, segment: Segment, swap: checkpoints.Swap) -> None:
        self._swaps.append((segment, swap))

    def schedule_copy(self, kept: KeptEntries) -> None:
        self._kept.append(kept)

    def schedule_deletion(self, *names: str) -> None:
        """Schedules the deletion of files that an abandoned compaction has written."""
        self._strays += names

    def schedule_truncation(self, cut: PendingTruncation) -> None:
        """Records a truncation of the layout, after which `cut.segment` is the active segment."""
        segment = cut.segment
        dropped = set(cut.dropped)
        self._unsealed = [known for known in self._unsealed if known not in dropped]
        if segment not in self._unsealed:
            segment.sealed = False
            self._files.keep(segment)
            self._unsealed = [segment]
        if self.extra_index > cut.index:
            self.extra_index = self._layout.first_index - 1
            self.extra = b""
        self.synced_index = min(self.synced_index, cut.index)
        self._schedule_cut(cut)

    def _schedule_cut(self, cut: PendingTruncation) -> None:
        """Schedule a file truncation, unless the removed entries only ever existed in memory."""
        segment = cut.segment
        if self.job is not None and (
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
        """Returns the segment index and the checkpoint that describe the truncated log."""
        assert segment.index is not None, "the active segment's index is in memory"
        index = IndexWrite(segment, 0, segment.index.encode(0, len(segment.index)))
        known = self._build_checkpoint()
        swaps = [swap for new, swap in self._swaps if new in self._layout.segments]
        return index, checkpoints.encode(structs.replace(known, swaps=swaps))

    def trim_front(self) -> None:
        """Drops the sealed segments before the log start offset. A job deletes their files after it
        has written a checkpoint."""
        gone = self._layout.drop_before_start(self.extra_index)
        if not gone:
            return
        for segment in gone:
            self._files.remove(segment)
        self._removals += [segment.base_offset for segment in gone]
        self._wants_checkpoint = True

    def reset(self, prefix: Prefix, extra: bytes) -> None:
        """Empties the layout, discards all pending work, and marks the running job as obsolete."""
        self._dropped_by_reset += self._layout.segments
        if self._cut is not None:
            self._dropped_by_reset += self._cut.dropped
        self._is_job_obsolete = self.job is not None
        self._cut = self._cut_in_flight = None
        self._swaps = []
        self._swaps_in_flight = []
        self._strays = []
        self._strays_in_flight = []
        self._unsealed = []
        self._removals = []
        self._ends_recovery = False
        self._files.clear()
        self._layout.restart_after(prefix)
        self.synced_index = self._on_disk_index = -1
        self.extra_index = prefix.index
        self.extra = extra
        known = checkpoints.from_layout(self._layout, prefix.index, extra)
        self._reset = Reset(checkpoints.encode(structs.replace(known, sweeping=True)))
        self._wants_checkpoint = True

    def close_files(self) -> None:
        """Closes the files, including those that a failed job opened or left open."""
        gone = self._dropped_by_reset + (self._cut.dropped if self._cut is not None else [])
        left: list[int] = []
        if self.job is not None:
            self._take_handles(self.job)
            gone += [write.segment for write in self.job.writes]
            left = self.job.handles_left()
        for segment in gone:
            if segment not in self._layout.segments and segment.handle is not None:
                left.append(segment.handle)
                segment.handle = None
        self._files.close()
        for handle in left:
            close_quietly(self._disk, handle)


def _publish(write: SegmentWrite, cut: PendingTruncation | None) -> None:
    write.segment.written = write.end
    if cut is not None and write.segment is cut.segment:
        write.segment.written = min(write.end, cut.position)
