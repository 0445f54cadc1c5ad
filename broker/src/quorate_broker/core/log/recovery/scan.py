"""Scans the part of a segment after the last checkpoint, which a crash may have left incomplete.

`valid_runs` yields entries as long as they are valid and contiguous. `inspect_rest` examines the
bytes after them. Those may be unused space, an interrupted (torn) write, or damage that is followed
by a valid batch. Read next: `recovery`, which acts on the results.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from crc32c import crc32c

from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.segments.index import BatchLocation
from quorate_broker.core.log.segments.reader import (
    explain_invalid_entry,
    is_at,
)
from quorate_broker.core.wire import batch, ranges
from quorate_broker.core.wire.batch import HEADER_SIZE, BatchHeader

_STEP = 1 << 20
_MIN_STEP = 16 << 10
SECTOR = 512
"""The unit that a disk writes atomically."""
_NOTHING = bytes(SECTOR)
_MAGIC_AT = 16
_CHECKED_FROM = 21
"""The position in a batch at which the bytes that its CRC covers begin."""
_MAGIC_BYTE = bytes([batch.MAGIC])


@dataclass(frozen=True, slots=True)
class SegmentTail:
    """Describes the bytes after the last valid entry."""

    torn_bytes: int
    """The length up to the last non-zero byte. Zeros are preallocated space."""
    valid_at: int | None
    """The position of the first valid batch after the invalid bytes, or None."""
    is_hole: bool = False
    """Whether the first invalid header never reached the disk. Producers cannot cause this,
    because no header consists of zeros."""
    may_be_hole: bool = False
    """Whether a sector before `valid_at` has only zeros. It is unwritten, or part of a record."""
    only_batch: BatchHeader | None = None
    """The header of the invalid batch, if all invalid bytes belong to that one batch."""


def data_end(disk: Disk, handle: int, begin: int) -> int:
    """Returns a position after which the file has only zeros.

    The position is an estimate: it may be up to a quarter farther from `begin` than the end of the
    data, or 16 KiB if that is more.

    Call this function before reading the file. It looks for holes (never written ranges), and the
    kernel stops reporting a range as a hole once that range is in the page cache.
    """
    end = disk.size(handle)
    step = _MIN_STEP
    while begin + step < end:
        if disk.next_data(handle, begin + step) is None:
            end = begin + step
            break
        step *= 2
    for finer in (step // 4, step // 8):
        if finer >= _MIN_STEP and disk.next_data(handle, end - finer) is None:
            end -= finer
    return end


def valid_runs(
    disk: Disk, handle: int, place: BatchLocation, term: int, end: int | None = None
) -> Iterator[tuple[BatchLocation, ranges.Run]]:
    """Yields runs with their places, starting at `place`, as long as they are valid and in order.

    The scan also stops if the term decreases, or if an entry begins at or after `end` (see
    `data_end`; default: the end of the file).
    """
    end = disk.size(handle) if end is None else end
    while (begin := place.position) < end:
        rest = memoryview(disk.pread(handle, min(_STEP, end - begin), begin))
        run = ranges.walk(rest, ranges.VERIFIED)
        if not run.batches and not _is_whole(rest):  # the entry may be larger than the chunk
            rest = memoryview(read_entry(disk, handle, begin))
            run = ranges.walk(rest, ranges.VERIFIED)
        while run.batches:
            if run.term < term or not is_at(place, run):
                return
            yield place, run
            place = place.after(run)
            term = run.term
            rest = rest[len(run.data) :]
            run = ranges.walk(rest, ranges.VERIFIED)
        if place.position == begin or _is_whole(rest):
            return


def _is_whole(chunk: memoryview) -> bool:
    """Whether a chunk begins with a complete entry, which need not be valid."""
    header = _header(chunk, 0)
    return header is not None and header.size <= len(chunk)


def is_invalid_on_disk(disk: Disk, handle: int, place: BatchLocation, term: int) -> bool:
    """Whether two reads of the entry at `place` return the same invalid bytes.

    Two invalid results alone prove nothing, because both reads could have been faulty.
    """
    first, second = (read_entry(disk, handle, place.position) for _ in range(2))
    return first == second and not _is_entry(first, place, term)


def read_entry(disk: Disk, handle: int, position: int) -> bytes:
    """Reads one entry of any size. If the entry's header is invalid, returns only the header."""
    front = disk.pread(handle, HEADER_SIZE, position)
    header = _header(memoryview(front), 0)
    if header is None or position + header.size > disk.size(handle):
        return front
    return disk.pread(handle, header.size, position)


def _is_entry(content: bytes, place: BatchLocation, term: int) -> bool:
    data = memoryview(content)
    header = _header(data, 0)
    if header is None or header.size != len(data) or header.leader_epoch < term:
        return False
    return _is_in_sequence(place, header, data)


def _header(chunk: memoryview, at: int) -> BatchHeader | None:
    if len(chunk) - at < HEADER_SIZE:
        return None
    try:
        return batch.parse_header(chunk, at)
    except batch.BatchError:
        return None


def _is_in_sequence(place: BatchLocation, header: BatchHeader, data: memoryview) -> bool:
    try:
        return explain_invalid_entry(place, header, data) is None
    except batch.BatchError:
        return False


def inspect_rest(disk: Disk, handle: int, begin: int, end: int, least_offset: int) -> SegmentTail:
    """Inspects all bytes from `begin` to `end` (see `data_end`), and skips holes.

    A batch is valid if its CRC matches and it begins at or after `least_offset`. Older batches are
    leftovers from before a truncation.
    """
    last_byte = begin
    valid_at = None
    invalid = _read_invalid_headers(disk, handle, begin, least_offset)
    at = begin
    while at < end and (data_at := disk.next_data(handle, at)) is not None:
        # Start one header early, because a header's leading zeros may lie inside the hole. Also
        # read one header beyond the step, so that a header on the boundary is not missed.
        window = min(max(at, data_at - HEADER_SIZE), end)
        chunk = disk.pread(handle, min(_STEP, end - window) + HEADER_SIZE, window)
        if chunk != bytes(len(chunk)):
            last_byte = max(last_byte, window + len(chunk.rstrip(b"\0")))
            valid = (
                position
                for position, header in _find_headers(chunk, window, least_offset)
                if not _is_record_content(disk, handle, invalid, position, header)
                and _has_valid_crc(disk, handle, position, header)
            )
            valid_at = next(valid, None) if valid_at is None else valid_at
        at = window + min(_STEP, len(chunk))
    first = invalid.get(begin)
    if valid_at is None:
        is_alone = first is not None and last_byte <= begin + first.size
        return SegmentTail(last_byte - begin, None, only_batch=first if is_alone else None)
    return SegmentTail(
        last_byte - begin,
        valid_at,
        is_hole=_has_hole(disk, handle, begin, _find_header_end(begin, valid_at), least_offset),
        may_be_hole=_has_hole(disk, handle, begin, valid_at, least_offset),
    )


def _find_header_end(begin: int, limit: int) -> int:
    """Returns the end of the sector that has the last byte of the header at `begin`."""
    return min(limit, -(-(begin + HEADER_SIZE) // SECTOR) * SECTOR)


def _read_invalid_headers(
    disk: Disk, handle: int, position: int, offset: int
) -> dict[int, BatchHeader]:
    """Returns the consecutive batches that continue the log but fail their CRC, by position."""
    found = {}
    while header := _header(memoryview(disk.pread(handle, HEADER_SIZE, position)), 0):
        if header.base_offset != offset or _has_valid_crc(disk, handle, position, header):
            break
        found[position] = header
        position = position + header.size
        offset = header.next_offset
    return found


def _is_record_content(
    disk: Disk, handle: int, invalid: dict[int, BatchHeader], position: int, header: BatchHeader
) -> bool:
    """Whether the header at `position` is part of a record in one of the `invalid` batches.

    A real batch seems to lie inside its predecessor if the predecessor's length is damaged. The
    predecessor's CRC then matches the bytes up to `position`.
    """
    for begin, outer in invalid.items():
        if begin <= position < begin + outer.size:
            checked = begin + _CHECKED_FROM
            if header.base_offset != outer.next_offset or position < begin + HEADER_SIZE:
                return True
            return crc32c(disk.pread(handle, position - checked, checked)) != outer.crc
    return False


def _has_hole(disk: Disk, handle: int, begin: int, end: int, next_offset: int) -> bool:
    """Whether a sector between two positions has only zeros, as unwritten space does."""
    # A batch header can itself begin with zeros. Build the expected start of the next batch (its
    # offset and a non-zero length), so that those zeros are not mistaken for a hole.
    written = next_offset.to_bytes(8, "big") + b"\0\0\0\1" + bytes(SECTOR)
    position = begin
    while position < end:
        border = min(end, (position // _STEP + 1) * _STEP)
        chunk = disk.pread(handle, border - position, position)
        first = -position % SECTOR  # the number of bytes up to the next sector boundary
        if first <= len(chunk) and chunk[:first] == bytes(first) != written[:first]:
            return True
        for at in range(first, len(chunk) - SECTOR + 1, SECTOR):
            if chunk[at : at + SECTOR] == _NOTHING:
                return True
        position = border
    return False


def _find_headers(chunk: bytes, begin: int, least_offset: int) -> Iterator[tuple[int, BatchHeader]]:
    """Yields whatever looks like a header, with its position. The chunk was read at `begin`."""
    view = memoryview(chunk)
    at = chunk.find(_MAGIC_BYTE, _MAGIC_AT)
    while at >= 0:
        header = _header(view, at - _MAGIC_AT)
        if header is not None and header.base_offset >= least_offset:
            yield begin + at - _MAGIC_AT, header
        at = chunk.find(_MAGIC_BYTE, at + 1)


def _has_valid_crc(disk: Disk, handle: int, position: int, header: BatchHeader) -> bool:
    if position + header.size > disk.size(handle):
        return False
    return batch.verify_crc(disk.pread(handle, header.size, position), header)
