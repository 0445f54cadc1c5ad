"""One replica's log. It holds record batches, and Raft's internal entries, which clients never see.

Appends and truncations take effect in memory immediately, and all readers see them. A job in a disk
thread updates the files afterwards. Only reads of old data can block the event loop. The methods
divide the work as follows:

    append, truncate_after, checkpoint     change the state in memory
    advance_start, reset, swap, put_state  change the state in memory; each is atomic on disk
    take_job -> Job.run() in a thread      writes all pending changes, one fdatasync per file
    job_done                               advances `synced_index`

Only entries up to `synced_index` may be acknowledged. A failed job stops the log permanently: no
further job is started, and nothing is synced again, because after a failed sync the kernel may
report success for pages that it dropped. A `corrupt` log is permanently read-only: its replica does
not vote and gets a new log from the leader.

Where to read next: `view` (reading), `flushing` (creating jobs), `layout` (the segments), `jobs`
(the work of a disk thread), `recovery` (opening), `lending` (the native data path).
"""

from __future__ import annotations

from msgspec import structs

from quorate_broker.log import checkpoint as checkpoints
from quorate_broker.log.batched_sync import Steps, run_steps
from quorate_broker.log.disk import Buffer, Disk, close_quietly
from quorate_broker.log.entry_cache import Entry
from quorate_broker.log.flushing import PendingTruncation
from quorate_broker.log.jobs import Job as Job
from quorate_broker.log.jobs import Reset
from quorate_broker.log.lending import LendingLog
from quorate_broker.log.recovery import recovery
from quorate_broker.log.recovery.recovery import RecoveryReport as RecoveryReport
from quorate_broker.log.segments.cleaner_files import CleanedSegment, CleanerResult
from quorate_broker.log.segments.layout import Prefix, Segment, note
from quorate_broker.log.segments.reader import follow
from quorate_broker.log.settings import LogSettings as LogSettings
from quorate_broker.log.view import Slice as Slice
from quorate_broker.wire import batch
from quorate_broker.wire.batch import BatchHeader, InternalKind


class Log(LendingLog):
    """A replica's log. Not thread-safe: only `Job.run` may run outside the event loop."""

    def __init__(
        self, disk: Disk, path: str, settings: LogSettings, recovered: recovery.Recovered
    ) -> None:
        super().__init__(disk, path, settings, recovered)
        self.recovery: RecoveryReport = recovered.report

    @classmethod
    def open(
        cls,
        disk: Disk,
        path: str,
        settings: LogSettings,
        wall_ms: int,
        *,
        founding: bytes | None = None,
    ) -> Log:
        """Recover the log in folder `path`, or create one there. Blocking; raises OSError.

        `founding` is the initial membership of a new Raft group, and is on disk before this method
        returns. Pass None if the group already exists. A new log then starts as `recovering`, which
        means that it must catch up with the leader before its replica votes.
        """
        return run_steps(disk, cls.open_steps(disk, path, settings, wall_ms, founding))

    @classmethod
    def open_steps(
        cls, disk: Disk, path: str, settings: LogSettings, wall_ms: int, founding: bytes | None
    ) -> Steps[Log]:
        """Opens the log in steps, so that it can share syncs with other logs."""
        interval = settings.index_interval_bytes
        found = yield from recovery.open_log(disk, path, interval, wall_ms, founding)
        return cls(disk, path, settings, found)

    @property
    def disk(self) -> Disk:
        """The disk that holds the log, for the cleaner and the scrubber."""
        return self._disk

    @property
    def path(self) -> str:
        """The folder of the log."""
        return self._path

    # ------------------------------------------------------------------------------------ writing

    def append(self, buf: Buffer) -> None:
        """Appends a whole batch or internal entry, whose offset and term are already set.

        The log takes ownership of the buffer, so the caller must not modify it.
        """
        self._append(buf, batch.parse_header(buf))

    def append_internal(self, kind: InternalKind, term: int, content: bytes, wall_ms: int) -> int:
        """Build and append an internal entry, and return its index."""
        layout = self._layout
        index = layout.next_index
        buf = batch.build_internal(
            base_offset=layout.next_offset,
            leader_epoch=term,
            index=index,
            internals=layout.offsets.count + 1,
            kind=kind,
            content=content,
            timestamp_ms=wall_ms,
        )
        self._append(buf, batch.parse_header(buf))
        return index

    def _append(self, buf: Buffer, header: BatchHeader) -> None:
        assert self.corrupt is None, "a corrupt log is read-only"
        assert not self.is_lent, "cannot append while the native extension writes the log"
        layout = self._layout
        if layout.must_roll(header, self.settings.segment_bytes, self.settings.segment_ms):
            self._unsealed.append(layout.roll())
        self.append_in_place(buf, header)

    def append_in_place(self, buf: Buffer, header: BatchHeader) -> None:
        """Appends an entry that the native extension has written to the active segment. The segment
        is not rolled, whatever its size.
        """
        assert header.size == len(buf), "the buffer must hold exactly one whole entry"
        layout = self._layout
        place = layout.place(header, buf)
        self._cache.append(
            Entry(
                first_index=place.index,
                last_index=layout.next_index - 1,
                base_offset=place.offset,
                next_offset=layout.next_offset,
                segment=layout.active,
                position=place.position,
                data=memoryview(buf),
            )
        )
        self._bytes_since_checkpoint += header.size
        if header.attributes & (batch.CONTROL | batch.TRANSACTIONAL):
            self.has_urgent_entry = True

    def truncate_after(self, index: int) -> None:
        """Remove all entries after `index`. `index` must be the last index of an entry, or
        `first_index - 1`."""
        layout = self._layout
        assert self.corrupt is None, "a corrupt log is read-only"
        assert self.first_index - 1 <= index <= self.last_index, "the position is outside the log"
        assert not self.is_lent, "cannot truncate while the native extension writes the log"
        if index == self.last_index:
            return
        segment = layout.segment_of_index(index + 1)
        position = self._position_of(segment, index + 1)
        self._reindex(segment, position, index)
        dropped = layout.cut(index, position)
        assert layout.active is segment, "the truncated segment must now be the active segment"
        self._cache.truncate_after(index)
        self._unsealed = [known for known in self._unsealed if known not in dropped]
        if segment not in self._unsealed:
            segment.sealed = False
            self._files.keep(segment)
            self._unsealed = [segment]
        if self._extra_index > index:
            self._extra_index, self._extra = self.first_index - 1, b""
        self._synced_index = min(self._synced_index, index)
        self._schedule_cut(PendingTruncation(index, segment, position, dropped))

    def _position_of(self, segment: Segment, index: int) -> int:
        """Returns the file position of the entry that begins at `index`."""
        entry = self._cache.entry_of_index(index) if self._cache.covers_index(index) else None
        if entry is not None:
            assert entry.first_index == index, "the index must be at a batch boundary"
            return entry.position
        for found in self._old_entries(segment, index, 0):
            assert found.place.index == index, "the index must be at a batch boundary"
            return found.place.position
        raise AssertionError(f"no entry at index {index}")

    def _reindex(self, segment: Segment, position: int, last_index: int) -> None:
        """Truncate the sparse index at `position`, and re-add the batches that follow the last
        remaining index entry."""
        place = self._files.writable_index(segment).cut(position)
        if place is None:
            return
        for first_index, header, data in self.walk(place.index, self.settings.index_interval_bytes):
            if first_index > last_index:
                break
            note(segment, place, header, data)
            place = follow(place, header)

    def checkpoint(self, index: int, extra: bytes) -> None:
        """Write a checkpoint with the next job.

        `extra` is the replica's state at `index`, such as its producer state. That index should be
        committed, because a truncation below `index` discards `extra`. A checkpoint is due every 64
        MB or 5 s, which bounds the time of a recovery.
        """
        assert self.first_index - 1 <= index <= self.last_index, "the position is outside the log"
        self._extra_index = index
        self._extra = extra
        self._wants_checkpoint = True
        if index == self.last_index and self.start_offset == self.next_offset:
            self.roll()  # all records are deleted, so roll to let the active segment be deleted too
        self._trim_front()

    def finish_recovery(self) -> None:
        """Record that the log again has every entry that this replica ever acknowledged.

        `recovering` stays true until the next job has written this change to disk.
        """
        if self._layout.recovering and not self._ends_recovery:
            self._ends_recovery = self._wants_checkpoint = True

    @property
    def checkpoint_index(self) -> int:
        """The index that `checkpoint_extra` describes; first_index - 1 when there is none."""
        return max(self._extra_index, self.first_index - 1)

    @property
    def checkpoint_extra(self) -> bytes:
        return self._extra

    @property
    def bytes_since_checkpoint(self) -> int:
        """The bytes appended since the last checkpoint, which a recovery would have to copy."""
        return self._bytes_since_checkpoint

    def advance_start(self, offset: int) -> None:
        """Advance the log start offset, after the Raft entry that requests this has committed.

        The next job writes a checkpoint and then deletes the segments that lie entirely before
        `offset`. That includes the active segment, once it has been rolled.

        Call `checkpoint` in the same event loop iteration, to save the producer state of the
        deleted entries. Segments with entries after the checkpoint's index are kept, because those
        entries may be uncommitted.
        """
        assert self.start_offset <= offset <= self.next_offset, "the position is outside the log"
        assert not self.is_lent, "cannot move the start while the native extension writes the log"
        self._layout.advance_start(offset)
        self._wants_checkpoint = True
        self._trim_front()

    def roll(self) -> None:
        """Start a new segment unless the active segment has no records. The next job seals the old
        segment."""
        assert not self.is_lent, "cannot roll while the native extension writes the log"
        layout = self._layout
        if layout.segments and layout.may_roll:
            self._unsealed.append(layout.roll())
            self._wants_checkpoint = True

    def put_state(self, index: int, content: bytes) -> None:
        """Store the state machine's snapshot at the committed `index`.

        Call this method before the `advance_start` or `reset` that deletes the entries that the
        snapshot replaces. The next job then writes the snapshot before it deletes anything.
        """
        self._state = (index, content)
        self._has_new_state = True

    def reset(self, prefix: Prefix, extra: bytes = b"") -> None:
        """Drop all entries and begin after `prefix`. `extra` is the replica's state at that point.

        The reset takes effect in memory immediately, and the next job writes it atomically. Until
        that job is done, no entry counts as synced.
        """
        assert self.corrupt is None, "a corrupt log is read-only"
        assert not self.is_lent, "cannot install a snapshot during a loan to the native extension"
        self._reset_state()
        self._layout.restart_after(prefix)
        self._synced_index = self._on_disk_index = -1
        self._extra_index, self._extra = prefix.index, extra
        known = checkpoints.from_layout(self._layout, prefix.index, extra)
        self._reset = Reset(checkpoints.encode(structs.replace(known, sweeping=True)))
        self._wants_checkpoint = True

    def swap(self, cleaned: CleanerResult) -> bool:
        """Replace old segments with their compacted versions. A job renames the files later.

        Returns False if an old segment has left the log meanwhile, or the new files cannot be
        opened. The log is then unchanged, and a job removes the new files.
        """
        assert not self.swapping, "the previous compaction must have finished"
        handles = self._open_cleaned(cleaned)
        if handles is None:
            for new in cleaned.segments:
                self._strays += [new.segment_file, new.index_file]
            return False
        for new, handle in zip(cleaned.segments, handles, strict=True):
            segment = _make_compacted_segment(new, handle)
            self._layout.swap(segment, new.replaces)
            for old in new.replaces:
                self._files.remove(old)
            also = [old.base_offset for old in new.replaces[1:]]
            self._swaps.append((segment, checkpoints.Swap(new.base_offset, also)))
        self._layout.clean_to = max(self._layout.clean_to, cleaned.clean_to)
        self._cache.drop_below(cleaned.clean_to, self.synced_index)
        self._wants_checkpoint = True
        return True

    def _open_cleaned(self, cleaned: CleanerResult) -> list[int] | None:
        replaced = [old for new in cleaned.segments for old in new.replaces]
        if self.failed is not None or any(old not in self._layout.segments for old in replaced):
            return None
        handles: list[int] = []
        try:
            for new in cleaned.segments:
                handles.append(self._disk.open(f"{self._path}/{new.segment_file}"))
        except OSError:
            for handle in handles:
                close_quietly(self._disk, handle)
            return None
        return handles

    def close(self) -> None:
        """Write pending changes and a checkpoint, free preallocated space, and close. Blocking.

        No job may be running. If the log has failed, is corrupt, or is still being written by the
        native extension, this method closes the files without writing. Recovery finds the
        extension's appends at the next start.
        """
        is_borrowed = self.is_lent or self._lent_write_runs
        if self.corrupt is None and self.failed is None and not is_borrowed:
            if self._job is not None:
                self.job_done(self._job)
            if self._on_disk_index != self.last_index or self._cut:
                self._wants_checkpoint = True
            while (job := self.take_job()) is not None:
                job.run()
                self.job_done(job)
            self._trim()
        self._close_files()

    def _trim(self) -> None:
        active = self._layout.active if self._layout.segments else None
        if active is None or active.allocated <= active.size:
            return
        self._files.prepare(active)
        assert active.handle is not None, "`prepare` must have opened the file"
        self._disk.truncate(active.handle, active.size)
        self._disk.sync(active.handle)
        active.allocated = active.size


def _make_compacted_segment(cleaned: CleanedSegment, handle: int) -> Segment:
    size = cleaned.size
    return Segment(
        base_offset=cleaned.base_offset,
        base_index=cleaned.base_index,
        index=cleaned.index,
        size=size,
        handed=size,
        written=size,
        allocated=size,
        handle=handle,
        index_entries=len(cleaned.index),
        sealed=True,
        has_file=True,
        moving=True,
        first_timestamp=cleaned.replaces[0].first_timestamp,
    )
