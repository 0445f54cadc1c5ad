"""Scrubbing: verifies a log's segments in the background.

The aim is to find corruption while the other replicas still have intact copies. Usage:

    scrub = Scrub(log)                           on the event loop; reads no file
    while scrub.step(1 << 20) is not None: ...   in a disk thread, at the caller's pace
    scrub.is_current(damage)                     on the event loop, before acting on damage

The scrub checks each segment's length, and the CRC, offset and term of every batch. It also checks
every index entry: its CRC, its file position, and its checksum of the batch headers. A damaged
index is harmless, because it is rebuilt on its next use, but it is still reported. Damage is
returned as a `Damage` object, not raised. The caller must handle `OSError`.

The active segment can be truncated meanwhile, so only the batches of its written part are checked.
The checkpoint and the snapshot are read only at a start. `find_damaged_files` checks them while the
log can still write them again. Next: `segments.reader`.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from dataclasses import dataclass

from quorate_broker.core.log import checkpoint, statefile
from quorate_broker.core.log.disk import Disk, read_expendable, read_whole
from quorate_broker.core.log.errors import CorruptLogError, UnreadableError
from quorate_broker.core.log.log import Log
from quorate_broker.core.log.segments.files import opened
from quorate_broker.core.log.segments.index import IndexTail, SparseIndex
from quorate_broker.core.log.segments.layout import Segment, index_name
from quorate_broker.core.log.segments.reader import SegmentFile, SegmentReader


@dataclass(frozen=True, slots=True)
class Damage:
    """Data that reads back differently from how it was written."""

    segment: Segment
    what: str
    """A sentence for the administrator that names the file, the position and the problem."""
    harmless: bool = False
    """Whether only the index is damaged. An index can be rebuilt from its segment."""


@dataclass(frozen=True, slots=True)
class _Target:
    """A segment as it was when the scrub was planned."""

    segment: Segment
    size: int
    index_entries: int | None
    """The number of entries in the index file, or None if the next checkpoint will write that file.

    An index that was rebuilt, for example after a crash, exists only in memory until then.
    """
    tail: IndexTail


class Scrub:
    """A pass over a log's segments. Call `step` in a disk thread, one call at a time."""

    def __init__(self, log: Log, *, includes_active: bool = False) -> None:
        """Plans the scrub on the event loop, without reading any file."""
        self._log = log
        self._disk: Disk = log.disk
        self._path = log.path
        self._terms = log.terms.copy()
        self._step_end = 0
        self._interval = log.settings.index_interval_bytes
        self._targets = [
            _Target(segment, segment.size, _index_entries(segment), segment.index_tail)
            for segment in log.segments
            if segment.sealed and not segment.moving
        ]
        self._last_entry = log.last_index, log.last_term
        self._active = None
        if includes_active and log.segments and not log.segments[-1].sealed:
            self._active = active = log.segments[-1]
            if size := min(active.size, active.written):
                self._targets.append(_Target(active, size, None, active.index_tail))
        self.bytes_total = sum(target.size for target in self._targets)
        self.bytes_read = 0
        self._walk = self._all()

    def is_current(self, damage: Damage) -> bool:
        """Whether the log still has the damaged segment.

        Call it on the event loop. If the result is False, ignore the damage: retention, compaction
        or a reset has removed the file meanwhile, or a new leader has truncated it.
        """
        index, term = self._last_entry
        if damage.segment is self._active and self._log.term_at(index) != term:
            return False
        return any(damage.segment is known for known in self._log.segments)

    def step(self, budget_bytes: int) -> list[Damage] | None:
        """Read about `budget_bytes` more bytes. Returns the damage found, or None at the end."""
        found: list[Damage] = []
        self._step_end = self.bytes_read + budget_bytes
        for damage in self._walk:
            if damage is not None:
                found.append(damage)
            if self.bytes_read >= self._step_end:
                return found
        return found or None

    def _all(self) -> Iterator[Damage | None]:
        for target in self._targets:
            segment = target.segment
            try:
                yield from self._check_segment(target)
            except CorruptLogError as error:
                yield Damage(segment, str(error))
            except FileNotFoundError:
                yield Damage(segment, f"{segment.name} is gone")

    def _check_segment(self, target: _Target) -> Iterator[Damage | None]:
        """Yields the damage in one segment. It also yields None after each read, so that `step`
        can stop there."""
        segment = target.segment
        index = self._index(target)
        if index is None and target.index_entries is not None:
            name = index_name(segment.base_offset)
            yield Damage(segment, f"{name}: an entry is damaged or missing", harmless=True)
        with opened(self._disk, f"{self._path}/{segment.name}") as handle:
            read = functools.partial(self._disk.pread, handle)
            reader = SegmentReader(SegmentFile(segment, target.size, self._terms, read), index)
            while entries := reader.read(self._step_end - self.bytes_read):
                self.bytes_read += sum(len(entry.data) for entry in entries)
                yield None
        if index is not None and reader.due < len(index):
            position = index.entry(reader.due).position
            what = f"does not match the index: it ends before byte {position}"
            yield Damage(segment, f"{segment.name} {what}")
        elif index is not None and reader.header_crc != target.tail.header_crc:
            what = f"batch headers before byte {segment.size} have a wrong checksum"
            yield Damage(segment, f"{segment.name}: {what}")

    def _index(self, target: _Target) -> SparseIndex | None:
        if target.index_entries is None:
            return None
        name = f"{self._path}/{index_name(target.segment.base_offset)}"
        data = read_expendable(self._disk, name) or b""
        return SparseIndex.decode(data, target.index_entries, self._interval, target.tail)


def find_damaged_files(disk: Disk, path: str, has_snapshot: bool) -> dict[str, str]:
    """Returns what is wrong with a log's checkpoint and snapshot, by file name. Blocking."""
    found = {}
    for file in (checkpoint, statefile) if has_snapshot else (checkpoint,):
        try:
            file.decode(read_whole(disk, f"{path}/{file.NAME}"))
        except (CorruptLogError, UnreadableError, FileNotFoundError) as error:
            found[file.NAME] = str(error)
    return found


def _index_entries(segment: Segment) -> int | None:
    is_behind = segment.index is not None and segment.index_entries < len(segment.index)
    return None if is_behind else segment.index_entries
