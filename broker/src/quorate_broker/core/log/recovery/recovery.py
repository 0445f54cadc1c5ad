"""Opens a log, and recovers its *tail*: the data that was written after the last checkpoint.

1. The checkpoint records what was synced. The segments that it lists must exist and have at least
   the recorded size.
2. From the checkpoint on, entries are scanned as long as they are complete and contiguous.
3. If the scan stops at invalid bytes, they are a write that a crash interrupted (a torn write), or
   damage to acknowledged entries. If a valid batch follows, the log is corrupt and is left
   untouched (`_may_cut` has the exceptions). Otherwise the two causes look the same, so the bytes
   are moved to a separate file, and a replicated log is marked as suspect (`distrust`).
4. The tail is copied to a new segment file and synced, and the old file is truncated at the
   checkpoint. Syncing the old file would not be enough: after a failed sync, the page cache can
   hold data that the kernel will never write. If the tail is large, many logs are being opened, or
   there is no space for a copy, the tail stays in place instead. It is synced and evicted from the
   page cache before step 2, so that the scan reads the disk itself.

Recovery does not move the checkpoint. The next regular checkpoint, a few seconds later, covers the
tail. For a new log, recovery creates only the checkpoint file.

After a power cut in any of these steps, recovery starts again at step 1 and reaches the same
result. `open_log` is called by `log.Log.open`, before the replica votes, acknowledges or serves.
Next: `jobs`.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from enum import StrEnum

from msgspec import structs

from quorate_broker.core.log import checkpoint as checkpoints
from quorate_broker.core.log import statefile
from quorate_broker.core.log.batched_sync import Steps, replace_file_steps
from quorate_broker.core.log.disk import FULL, Disk, Unsynced
from quorate_broker.core.log.errors import CorruptLogError, UnreadableError
from quorate_broker.core.log.recovery import distrust
from quorate_broker.core.log.recovery.scan import (
    SegmentTail,
    data_end,
    inspect_rest,
    is_invalid_on_disk,
    valid_runs,
)
from quorate_broker.core.log.segments.control_state import ControlState
from quorate_broker.core.log.segments.entries import Entry
from quorate_broker.core.log.segments.files import (
    COPY,
    apply_swaps,
    load_or_rebuild_index,
    opened,
    sweep,
)
from quorate_broker.core.log.segments.index import BatchLocation
from quorate_broker.core.log.segments.layout import Layout, Segment, segment_name
from quorate_broker.core.log.suspicion import COPIED, Suspicion
from quorate_broker.core.wire import batch, ranges
from quorate_broker.core.wire.batch import HEADER_SIZE

log = logging.getLogger("quorate_broker.log.recovery.recovery")

_STEP = 1 << 20
MAX_COPY_BYTES = 64 << 10
"""A larger tail stays in place, if it is in one file and can be evicted from the page cache."""


class RecoveryEvent(StrEnum):
    """Rare steps of a recovery. The report names them, so that a simulator can check that its runs
    cover every step."""

    JOB_FINISHED = "job finished at the start"
    COPIED_BEFORE = "tail copied before"
    HOLE_CUT = "hole cut"
    PARTS_JOINED = "parts joined"
    KEPT_IN_PLACE = "tail kept in its place"


@dataclass(frozen=True, slots=True)
class Group:
    """What recovery needs to know about the log's Raft group."""

    founding: bytes | None
    """The initial membership of a new group. If it is None, a new log is marked as recovering and
    must catch up with the leader."""
    is_replicated: Callable[[bytes], bool] = lambda _: False
    """Returns whether a membership has other voters, which can repair this log."""
    is_copy: bool = False
    """Whether the data directory is a copy, which may be older than this replica."""
    is_one_of_many: bool = False
    """Whether so many logs are being opened that even small tails should stay in place."""


@dataclass(frozen=True, slots=True)
class RecoveryReport:
    """The findings of a recovery. A `corrupt` log is read-only, and its replica does not vote,
    campaign or serve.
    """

    torn_bytes: int = 0
    tail_bytes: int = 0  # the size of the valid entries after the checkpoint
    copied_bytes: int = 0  # the size of the tail that was copied to a new file
    scanned_batches: int = 0
    events: frozenset[RecoveryEvent] = frozenset()
    corrupt: str | None = None
    unreadable: UnreadableError | None = None
    """The failed read, if that is why the log is `corrupt`."""
    wall_ms: int = 0


@dataclass(frozen=True, slots=True)
class Recovered:
    """The initial state of a `log.Log`. `checkpoint` is the checkpoint on disk, which may be older
    than `layout`."""

    layout: Layout
    checkpoint: checkpoints.Checkpoint | None
    state: tuple[int, bytes] | None
    report: RecoveryReport
    tail: Sequence[Entry] = ()
    """The first entries after the checkpoint, so that the replica need not read them again."""


@dataclass(slots=True)
class _Source:
    """A file with data after the checkpoint. The valid part runs from `begin` to `end`."""

    base_offset: int
    begin: int
    handle: int
    end: int = 0
    data_end: int | None = None  # the file has only zeros after this position
    segment: Segment | None = None  # the segment that received its valid entries
    rest: SegmentTail | None = None  # the invalid bytes after `end`, if there are any


@dataclass(frozen=True, slots=True)
class _Copy:
    """A copy that is about to replace a segment's file, or has just replaced it."""

    segment: Segment
    parts: list[_Source]
    handle: int


def open_log(
    disk: Disk, path: str, index_interval: int, wall_ms: int, group: Group
) -> Steps[Recovered]:
    """Recover the log in folder `path`, or create one there. Blocking; raises OSError."""
    recovery = _Recovery(disk, path, index_interval, group)
    corrupt = None
    unreadable = None
    try:
        try:
            yield from recovery.run()
        except OSError as error:
            if error.errno not in FULL:
                raise
            recovery = _Recovery(disk, path, index_interval, group, is_full=True)
            yield from recovery.run()
    except CorruptLogError as error:
        corrupt = f"{path}: {error}"
    except UnreadableError as error:
        corrupt = str(error)
        unreadable = error
    report = RecoveryReport(
        torn_bytes=recovery.torn_bytes,
        tail_bytes=0 if corrupt else recovery.tail_bytes,
        copied_bytes=0 if corrupt else recovery.copied_bytes,
        scanned_batches=recovery.scanned_batches,
        events=frozenset(recovery.events),
        corrupt=corrupt,
        unreadable=unreadable,
        wall_ms=wall_ms,
    )
    return Recovered(recovery.layout, recovery.known, recovery.state, report, recovery.tail)


class _Recovery:
    def __init__(
        self,
        disk: Disk,
        path: str,
        index_interval: int,
        group: Group,
        is_full: bool = False,
    ) -> None:
        self.disk = disk
        self.is_full = is_full
        """Whether the disk has no space for copies."""
        self.is_in_place = is_full
        """Whether the tail is read back from the disk instead of being copied."""
        self.group = group
        self.path = path
        self.names: list[str] = []
        """The names of the files in the folder when the recovery started."""
        self.layout = Layout(index_interval)
        self.known: checkpoints.Checkpoint | None = None
        self.state: tuple[int, bytes] | None = None
        self.tail: list[Entry] = []
        self.torn_bytes = 0
        self.tail_bytes = 0
        self.copied_bytes = 0
        self.scanned_batches = 0
        self.events: set[RecoveryEvent] = set()

    def run(self) -> Steps[None]:
        self.names = self._listed()
        known = checkpoints.load(self.disk, self.path, self.group.founding)
        if known is None:
            if any(name.endswith(".log") or name == statefile.NAME for name in self.names):
                raise CorruptLogError("there is data but no checkpoint")
            yield from self._begin()
            return
        # Even a corrupt log has the layout of its checkpoint, which names the other replicas.
        self.layout = checkpoints.to_layout(known, self.layout.index_interval)
        self.known = known
        if statefile.NAME in self.names:
            self._load_state()
        if known.swaps or known.sweeping:
            self.known = yield from self._finish_job(known)
            self.names = self.disk.listdir(self.path)
        bases = [int(name[:-4]) for name in self.names if name.endswith(".log")]
        self._check_known(set(bases))
        with ExitStack() as files:
            if self.is_full:
                self._remove_copies()
            sources = self._sources(bases, files)
            if self.is_full:
                yield from self._drop_pages(sources)
            elif len(sources) == 1 and (self.group.is_one_of_many or self._is_large(sources[0])):
                self.is_in_place = yield from self._drop_pages(sources)
            for number, source in enumerate(sources):
                self._scan(source, sources[number + 1 :])
            yield from self._prepare_cuts(sources)
            if self.is_in_place:
                yield from self._settle_in_place(sources)
            else:
                yield from self._settle(sources, files)
            self._load_index(sources)
        sweep(self.disk, self.path, self.names, self._live_base_offsets())

    def _listed(self) -> list[str]:
        try:
            return self.disk.listdir(self.path)
        except FileNotFoundError:
            self.disk.mkdirs(self.path)
            return []

    def _load_state(self) -> None:
        """Loads the snapshot. A log that still has all its records can do without one."""
        try:
            self.state = statefile.load(self.disk, self.path)
        except (CorruptLogError, UnreadableError) as error:
            if self.layout.start_offset > 0:
                raise
            log.warning("%s: %s. The log replaces this snapshot. Check the disk", self.path, error)
            self.disk.unlink(f"{self.path}/{statefile.NAME}")

    def _begin(self) -> Steps[None]:
        """Write a new log's first checkpoint, before any segment exists."""
        self.layout.control = ControlState((-1, self.group.founding or b""))
        self.layout.recovering = self.group.founding is None
        self.known = checkpoints.from_layout(self.layout, -1, b"")
        yield from self._suspect(COPIED) if self.group.is_copy else self._write(self.known)

    def _finish_job(self, known: checkpoints.Checkpoint) -> Steps[checkpoints.Checkpoint]:
        """Complete the file deletions and renames that the checkpoint lists as unfinished."""
        self.disk.sync_dir(self.path)  # the checkpoint is visible, but may not be durable yet
        if known.sweeping:
            kept = {facts.base_offset for facts in known.segments}
            sweep(self.disk, self.path, self.names, kept)
        apply_swaps(self.disk, self.path, known.swaps)
        known = structs.replace(known, swaps=[], sweeping=False)
        yield from self._write(known)
        self.events.add(RecoveryEvent.JOB_FINISHED)
        return known

    def _write(self, known: checkpoints.Checkpoint) -> Steps[None]:
        return replace_file_steps(self.disk, self.path, checkpoints.NAME, checkpoints.encode(known))

    # ---------------------------------------------------------------------- required files

    def _check_known(self, bases: set[int]) -> None:
        for segment in self.layout.segments:
            if segment.base_offset not in bases:
                raise CorruptLogError(f"{segment.name} is gone")
            segment.allocated = self.disk.size_of(f"{self.path}/{segment.name}")
            if segment.allocated < segment.size:
                raise CorruptLogError(f"{segment.name} is shorter than what was synced")

    def _sources(self, bases: list[int], files: ExitStack) -> list[_Source]:
        """Opens the files that may have entries after the checkpoint."""
        segments = self.layout.segments
        first, last = (segments[0].base_offset, segments[-1].base_offset) if segments else (-1, -1)
        strange = {base for base in bases if first < base < last} - self._live_base_offsets()
        if strange:
            raise CorruptLogError(f"{segment_name(min(strange))} does not belong to this log")
        # If the checkpoint lists no segment, older files are leftovers of retention.
        least = last + 1 if segments else self.layout.next_offset
        begins = [(last, segments[-1].size)] if segments else []
        begins += [(base, 0) for base in sorted(bases) if base >= least]
        return [_Source(base, begin, self._opened(base, files)) for base, begin in begins]

    def _opened(self, base_offset: int, files: ExitStack) -> int:
        return files.enter_context(opened(self.disk, f"{self.path}/{segment_name(base_offset)}"))

    # --------------------------------------------------------------------- scanning the tail

    def _is_large(self, source: _Source) -> bool:
        return self._find_data_end(source) - source.begin > MAX_COPY_BYTES

    def _find_data_end(self, source: _Source) -> int:
        if source.data_end is None:
            source.data_end = data_end(self.disk, source.handle, source.begin)
        return source.data_end

    def _scan(self, source: _Source, later: list[_Source]) -> None:
        layout = self.layout
        handle = source.handle
        source.end = source.begin
        if later and self._was_copied(source, later[0]):
            self.events.add(RecoveryEvent.COPIED_BEFORE)
            return
        end = self._find_data_end(source)
        in_line = source.begin > 0 or source.base_offset == layout.next_offset
        if layout.segments and source.base_offset == layout.active.base_offset:
            in_line = True
        start = BatchLocation(layout.next_offset, layout.next_index, source.begin)
        if in_line:
            for place, run in valid_runs(self.disk, handle, start, layout.terms.last, end):
                self._place(source, place, run)
        rest = inspect_rest(self.disk, handle, source.end, end, layout.next_offset)
        if rest.torn_bytes:
            self._confirm_invalid(source)
            source.rest = rest
        if rest.valid_at is not None and not (in_line and not later and self._may_cut(rest)):
            raise CorruptLogError(
                f"{segment_name(source.base_offset)}: bad bytes at {source.end}, but a valid "
                f"batch after them at {rest.valid_at}"
            )
        if rest.valid_at is not None:
            self.events.add(RecoveryEvent.HOLE_CUT)
        self.tail_bytes += source.end - source.begin
        self.torn_bytes += rest.torn_bytes

    def _place(self, source: _Source, place: BatchLocation, run: ranges.Run) -> None:
        if source.segment is None:
            source.segment = self._target(source)
        layout = self.layout
        rest = run.data
        position = layout.active.size
        if run.batches == 1:
            layout.place(batch.parse_header(rest), rest)
        else:
            while rest:
                rest = rest[len(layout.place_run(rest).data) :]
        source.end = place.position + len(run.data)
        self.scanned_batches += run.batches
        if self.group.is_one_of_many and self.tail_bytes + source.end - source.begin <= _STEP:
            extent = place.index, layout.next_index - 1, run.base_offset, run.next_offset
            self.tail.append(Entry(*extent, source.segment, position, run.data, run.last_at))

    def _may_cut(self, rest: SegmentTail) -> bool:
        """Whether the newest segment may be cut, although a valid batch follows the invalid bytes.

        Disks write sectors in any order, so a torn write can have a hole. Zeros within a batch
        prove nothing, though, because a record may contain them. Such a log is cut only if other
        replicas can decide whether the entries were committed.
        """
        return rest.is_hole or (rest.may_be_hole and self._is_replicated)

    @property
    def _is_replicated(self) -> bool:
        _, members = self.layout.control.membership_at(self.layout.next_index - 1)
        return self.group.is_replicated(members)

    def _confirm_invalid(self, source: _Source) -> None:
        """Reads the invalid bytes again, so that a faulty read does not truncate valid data."""
        layout = self.layout
        place = BatchLocation(layout.next_offset, layout.next_index, source.end)
        if not is_invalid_on_disk(self.disk, source.handle, place, layout.terms.last):
            name = f"{self.path}/{segment_name(source.base_offset)}"
            raise OSError(
                errno.EIO,
                f"the disk returned different data in two reads at byte {source.end}",
                name,
            )

    def _was_copied(self, source: _Source, later: _Source) -> bool:
        """Whether this tail was already copied to the next file. That happens when a power cut
        interrupts step 4 of the module docstring."""
        if source.begin == 0 or later.base_offset != self.layout.next_offset:
            return False
        mine = self.disk.pread(source.handle, HEADER_SIZE, source.begin)
        return mine == self.disk.pread(later.handle, HEADER_SIZE, 0) and any(mine)

    def _target(self, source: _Source) -> Segment:
        """Returns the segment for this source's entries. A tail gets a new segment."""
        segments = self.layout.segments
        if segments and (
            self.layout.next_offset == segments[-1].base_offset
            or (self.is_in_place and source.base_offset == segments[-1].base_offset)
        ):
            self._load(segments[-1], source)
            # Reuse the last segment: it has no records yet, or the tail stays in place.
            return segments[-1]
        return self.layout.roll()

    def _load_index(self, sources: list[_Source]) -> None:
        """Loads the index of the active segment, unless that index was just built."""
        if self.layout.segments and self.layout.active.index is None:
            self._load(self.layout.active, sources[0])

    def _load(self, segment: Segment, source: _Source) -> None:
        assert segment.base_offset == source.base_offset, "the source must be this segment's file"
        segment.handle = source.handle
        load_or_rebuild_index(self.disk, self.path, segment, self.layout)
        segment.handle = None

    # ------------------------------------------------------------- cutting off invalid bytes

    def _prepare_cuts(self, sources: list[_Source]) -> Steps[None]:
        """Marks the log as suspect and saves the invalid bytes, before anything is truncated."""
        for source in sources:
            if source.rest is None:
                continue
            consequence = "If the disk damaged them, acknowledged records may be missing"
            if self._is_replicated:
                yield from self._suspect(Suspicion(self._find_former_end(source.rest)))
                consequence = "The replica gets any committed records from its leader again"
            name = f"{self.path}/{segment_name(source.base_offset)}"
            whereabouts = yield from self._keep(name, source, source.rest)
            log.warning(
                "%s: truncating %d bytes at position %d (offset %d), which are a torn write or "
                "damaged. %s. %s",
                name,
                source.rest.torn_bytes,
                source.end,
                self.layout.next_offset,
                consequence,
                whereabouts,
            )

    def _find_former_end(self, rest: SegmentTail) -> tuple[int, int] | None:
        """Returns the term and last index of the only invalid batch. No CRC confirms its header, so
        each of the two values must agree with a second source."""
        header = rest.only_batch
        term = self.layout.terms.last
        if header is None or header.is_internal or header.leader_epoch != term:
            return None
        if header.count != header.last_offset_delta + 1:
            return None
        return term, self.layout.next_index + header.last_offset_delta

    def _suspect(self, suspicion: Suspicion) -> Steps[None]:
        assert self.known is not None
        self.known = distrust.add_suspicion(self.known, suspicion)
        self.layout.recovering = True
        self.layout.suspicion = self.known.suspicion or None
        return self._write(self.known)

    def _keep(self, name: str, source: _Source, rest: SegmentTail) -> Steps[str]:
        """Saves the invalid bytes, and returns a sentence that says where they are."""
        end = source.end + rest.torn_bytes
        try:
            kept = yield from distrust.keep_bytes(self.disk, name, source.handle, source.end, end)
        except OSError as error:
            # A full disk tears writes, and the log must open before retention can free any space.
            is_only_copy = rest.valid_at is not None and not self._is_replicated
            if error.errno not in FULL or is_only_copy:
                raise
            return "The disk is too full to keep the bytes"
        return f"The bytes are kept in {kept}"

    # ------------------------------------------------------------------ making it durable

    def _settle(self, sources: list[_Source], files: ExitStack) -> Steps[None]:
        error_handle = sources[0].handle if sources else None
        copies = [
            self._copy(segment, parts, files)
            for segment in self.layout.segments
            if (parts := [source for source in sources if source.segment is segment])
        ]
        if copies:
            yield Unsynced([copy.handle for copy in copies], error_handle=error_handle)
        for copy in copies:
            self._install_copy(copy)
        yield Unsynced(
            folders=[self.path], error_handle=error_handle
        )  # also makes a failed job's renames and deletions durable
        copied = {copy.segment.base_offset for copy in copies}
        # Each copy has replaced the old file with the same name. Files that the log no longer needs
        # are deleted later.
        staying = self._live_base_offsets() - copied
        rests = [source for source in sources if source.base_offset in staying]
        for source in rests:
            self._cut(source)
        if rests:
            yield Unsynced([source.handle for source in rests], error_handle=error_handle)
        for segment in self.layout.segments[:-1]:
            segment.sealed = True

    def _remove_copies(self) -> None:
        """Removes the copies that could not be finished."""
        for name in self.names:
            if name.endswith(COPY):
                self.disk.unlink(f"{self.path}/{name}")
        self.names = [name for name in self.names if not name.endswith(COPY)]

    def _drop_pages(self, sources: list[_Source]) -> Steps[bool]:
        """Evicts the tails from the page cache. Returns whether the scan will read the disk itself.

        Pages that a failed sync left in memory look valid, but are not on disk. Rewriting them in
        place is unsafe, because a power cut could then damage synced data.
        """
        handles = [source.handle for source in sources]
        # The name of an earlier copy must be durable before its original is truncated.
        yield Unsynced(handles, [self.path], error_handle=next(iter(handles), None))
        is_evicted = True
        for source in sources:
            is_evicted &= self.disk.drop_pages(source.handle, source.begin)
            source.data_end = None
        return is_evicted

    def _settle_in_place(self, sources: list[_Source]) -> Steps[None]:
        """Keeps each tail in the file where it was found, and truncates any torn write after it."""
        kept = self._live_base_offsets()
        staying = [source for source in sources if source.base_offset in kept]
        # Preallocated space is kept if possible, because the next write would allocate it again.
        must_truncate = self.is_full or self.torn_bytes > 0
        for source in staying:
            if must_truncate:
                self.disk.truncate(source.handle, source.end)
            segment = self.layout.segment_of_offset(source.base_offset)
            segment.has_file = True
            segment.handed = segment.written = segment.size
            segment.allocated = segment.size if must_truncate else self.disk.size(source.handle)
            self.events.add(RecoveryEvent.KEPT_IN_PLACE)
        if staying and must_truncate:
            yield Unsynced([source.handle for source in staying], error_handle=staying[0].handle)
        for segment in self.layout.segments[:-1]:
            segment.sealed = True

    def _copy(self, segment: Segment, parts: list[_Source], files: ExitStack) -> _Copy:
        """Copy the scanned parts, and any earlier data of the segment, to a new file.

        There is normally one part. A tail that holds only Raft's internal entries covers no
        offsets. Segments are named after their first offset, so the copy of that tail would get the
        same name as the next file. The tail and that file are then merged.
        """
        name = f"{self.path}/{segment.name}{COPY}"
        writing = files.enter_context(opened(self.disk, name, create=True))
        self.disk.truncate(writing, 0)  # an unfinished earlier copy may exist
        if len(parts) > 1:
            self.events.add(RecoveryEvent.PARTS_JOINED)
        size = 0
        for source in parts:
            begin = 0 if source.base_offset == segment.base_offset else source.begin
            size = self._copy_part(writing, size, source, begin)
        assert size == segment.size, "the copy must contain all entries of the segment"
        return _Copy(segment, parts, writing)

    def _install_copy(self, copy: _Copy) -> None:
        self._verify(copy)
        segment = copy.segment
        name = f"{self.path}/{segment.name}"
        self.disk.rename(name + COPY, name)
        self.copied_bytes += segment.size
        segment.index_entries = 0
        segment.has_file = True
        segment.handed = segment.written = segment.allocated = segment.size

    def _verify(self, copy: _Copy) -> None:
        """Verifies the copy. It replaces the original, so it must not contain bytes from a faulty
        read.

        If the original is invalid at the same position, the log is corrupt. The earlier scan can
        miss this corruption, because it reads only the data after the checkpoint.
        """
        segment = copy.segment
        sound = self._valid_until(copy.handle, segment)
        if sound == segment.size:
            return
        own = [part for part in copy.parts if part.base_offset == segment.base_offset]
        if any(
            sound < part.begin and self._valid_until(part.handle, segment) == sound for part in own
        ):
            raise CorruptLogError(f"{segment.name}: bad bytes at {sound}, in data that was synced")
        name = f"{self.path}/{segment.name}{COPY}"
        raise OSError(
            errno.EIO,
            f"the recovered copy of the segment failed verification at byte {sound}",
            name,
        )

    def _valid_until(self, handle: int, segment: Segment) -> int:
        """Returns the position up to which the file holds valid entries of the segment."""
        end = BatchLocation(segment.base_offset, segment.base_index, 0)
        terms = self.layout.terms
        for place, run in valid_runs(self.disk, handle, end, 0, segment.size):
            if {terms.at(place.index), terms.at(place.index + run.indexes - 1)} != {run.term}:
                break
            end = place.after(run)
        return end.position

    def _copy_part(self, writing: int, at: int, source: _Source, begin: int) -> int:
        for position in range(begin, source.end, _STEP):
            size = min(_STEP, source.end - position)
            chunk = self.disk.pread(source.handle, size, position)
            self.disk.pwrite(writing, [chunk], at)
            at += len(chunk)
        return at

    def _cut(self, source: _Source) -> None:
        """Truncate the old file at the checkpoint.

        This is done even if the file seems to end there, because after a failed sync the disk may
        differ from the page cache.
        """
        self.disk.truncate(source.handle, source.begin)
        self.layout.segment_of_offset(source.base_offset).allocated = source.begin

    def _live_base_offsets(self) -> set[int]:
        return {segment.base_offset for segment in self.layout.segments}
