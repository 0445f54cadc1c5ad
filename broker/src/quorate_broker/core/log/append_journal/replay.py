"""Replays the append journal, the partitions' shared write-ahead log, after a crash.

The broker replays the journal before it opens any log, so `recovery` finds every acknowledged batch
in its segment. Each block was synced before the next one was written. A gap before a valid block is
therefore corruption. An invalid last block is a torn write, or damage to acknowledged records.
"""

from __future__ import annotations

import errno
import itertools
import logging
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field

from quorate_broker.core.log.append_journal import blocks
from quorate_broker.core.log.append_journal.blocks import Block, Record
from quorate_broker.core.log.disk import Disk, Unsynced
from quorate_broker.core.log.errors import UnreadableError
from quorate_broker.core.log.recovery import distrust
from quorate_broker.core.log.recovery.scan import data_end
from quorate_broker.core.log.segments.files import opened
from quorate_broker.core.log.suspicion import Suspicion

log = logging.getLogger("quorate_broker.log.append_journal.replay")

_OPEN_SEGMENTS = 256
_PAGE_BYTES = 4096


@dataclass(slots=True)
class Contents:
    """The contents of a journal. `files` lists the paths of its files, oldest first."""

    files: list[str] = field(default_factory=list)
    segments: dict[str, list[Record]] = field(default_factory=dict)
    """The records to replay, by the path of their segment."""
    damage: str | None = None
    """A description of the damage, or None. After damage, any log may lack acknowledged records."""
    invalid_end: tuple[str, int] | None = None
    """The file and position at which an invalid last block follows, or None."""


def read_journal(disk: Disk, root: str) -> Contents:
    """Reads the journal of the data directory `root`, if there is one. Raises OSError."""
    contents = Contents()
    folder = f"{root}/{blocks.FOLDER}"
    expected: int | None = None
    for name in disk.listdir(folder) if disk.exists(folder) else ():
        if (token := blocks.parse_token(name)) is None:
            continue
        path = f"{folder}/{name}"
        try:
            found, invalid_at = _read_blocks(disk, path, token, expected)
        except UnreadableError as error:
            contents.damage = str(error)
            found = list(blocks.find_blocks(_read_what_is_left(disk, path), token))
            invalid_at = None
        if invalid_at is not None:
            contents.invalid_end = (path, invalid_at)
        for block in found:
            is_first = not contents.files and block.position == 0
            if not is_first and block.sequence != expected:
                contents.damage = f"{path}: a block is missing before position {block.position}"
            expected = block.sequence + 1
            for record in block.records:
                _add_record(contents, f"{root}/groups/{record.segment}", record)
        contents.files.append(path)
    return contents


def _add_record(contents: Contents, path: str, record: Record) -> None:
    if record.data:
        contents.segments.setdefault(path, []).append(record)
    else:
        contents.segments.pop(path, None)


def _read_blocks(
    disk: Disk, path: str, token: int, expected: int | None
) -> tuple[list[Block], int | None]:
    """Returns the blocks of a file, and their end if an invalid block follows. The end is read
    twice, because a faulty read of the last block would look like a torn write."""
    with opened(disk, path) as handle:
        # The last block may end in zeros, and the second read covers two more blocks.
        used = data_end(disk, handle, 0) + 3 * blocks.MAX_BLOCK_BYTES
        content = disk.pread(handle, min(used, disk.size(handle)), 0)
        valid = list(blocks.find_blocks(content, token))
        end = valid[-1].end if valid else 0
        size = 2 * blocks.MAX_BLOCK_BYTES
        if disk.pread(handle, size, end) != content[end : end + size]:
            raise OSError(
                errno.EIO, f"the disk returned different data in two reads after byte {end}", path
            )
    sequence = valid[-1].sequence + 1 if valid else expected
    return valid, end if blocks.has_invalid_end(content, token, end, sequence) else None


def _read_what_is_left(disk: Disk, path: str) -> bytes:
    """Returns the content of a file, with zeros in the place of its unreadable pages."""
    content = bytearray()
    with suppress(UnreadableError), opened(disk, path) as handle:
        for at in range(0, disk.size(handle), _PAGE_BYTES):
            try:
                content += disk.pread(handle, _PAGE_BYTES, at)
            except UnreadableError:
                content += bytes(_PAGE_BYTES)
    return bytes(content)


def restore_segments(disk: Disk, contents: Contents, may_be_stale: bool) -> None:
    """Writes the records to their segments and syncs them.

    A record is written even if the segment already appears to contain it, because after a failed
    sync the kernel may return pages that never reached the disk.

    `may_be_stale` means that the journal is damaged or older than the segments. The journal could
    then contain records that the log has since truncated. With this flag, a record therefore only
    fills in missing (zero) data, and never overwrites anything else.

    An unreadable segment is skipped, and its log becomes suspect.
    """
    paths = filter(disk.exists, contents.segments)
    while some := list(itertools.islice(paths, _OPEN_SEGMENTS)):
        with ExitStack() as files:
            handles = []
            for path in some:
                try:
                    handles.append(handle := files.enter_context(opened(disk, path)))
                    write = _fill_holes if may_be_stale else _write_runs
                    write(disk, handle, contents.segments[path])
                except UnreadableError as error:
                    log.error("%s. The append journal cannot restore this segment", error)
                    distrust.mark_logs(disk, [path.rpartition("/")[0]], Suspicion())
            disk.sync_all([Unsynced(handles, error_handle=next(iter(handles), None))])


def _fill_holes(disk: Disk, handle: int, records: list[Record]) -> None:
    for record in records:
        if _only_fills_holes(disk, handle, record):
            disk.pwrite(handle, [record.data], record.position)


def _write_runs(disk: Disk, handle: int, records: list[Record]) -> None:
    """Writes each run of adjacent records with one call."""
    gaps = [at for at in range(1, len(records)) if records[at].position != records[at - 1].end]
    for begin, end in itertools.pairwise([0, *gaps, len(records)]):
        disk.pwrite(handle, [each.data for each in records[begin:end]], records[begin].position)


def _only_fills_holes(disk: Disk, handle: int, record: Record) -> bool:
    found = int.from_bytes(disk.pread(handle, len(record.data), record.position), "little")
    return not found & ~int.from_bytes(record.data, "little")


def remove_files(disk: Disk, paths: list[str]) -> None:
    """Delete the journal files, oldest first.

    A newer file may cancel records of an older file, so a crash must not leave only the older one.
    """
    for path in paths:
        disk.unlink(path)
        disk.sync_dir(path.rpartition("/")[0])
