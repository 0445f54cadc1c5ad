"""Walks over the records of a batch, and checks that they are well formed and in offset order.

This code runs for every produced record, so it is written for speed. `_skip_usual` skips records of
the most common shape in one loop over the bytes, and stops at any other record. `_read_record` then
parses that record in full, even if it spans two chunks. Only `_read_record` reports errors in a
record. With the native extension, `_skip_natively` replaces `_skip_usual`. Only one chunk is in
memory at a time: keys, values and headers are skipped by their length. Next: `partition.admission`,
which decides what may be written.

Source: https://kafka.apache.org/documentation/#record; Kafka's DefaultRecord.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from quorate_broker.core.wire.records import RecordError
from quorate_broker.shared import native

INT_BYTES = 5
LONG_BYTES = 10
"""The maximum lengths of 32-bit and 64-bit varints that Kafka's clients accept."""
STEP = 2_000
"""The number of records, or of headers that `_read_record` passes, between two calls of `pause`.
Walking over that many takes one or two milliseconds."""

Chunk = bytes | bytearray | memoryview
Pause = Callable[[], object]


class InvalidRecordError(RecordError):
    """The record at `index` in the batch is malformed."""

    def __init__(self, index: int, reason: str) -> None:
        super().__init__(f"record {index}: {reason}")
        self.index = index


class Walk:
    """The position of a walk, and a summary of the records that it has passed."""

    __slots__ = (
        "at",
        "buf",
        "chunks",
        "greatest_delta",
        "has_keyless",
        "headers",
        "in_order",
        "index",
        "least_delta",
        "left",
        "pause",
    )

    def __init__(self, chunks: Iterable[Chunk], begin: int, pause: Pause | None = None) -> None:
        self.pause = pause
        self.headers = 0
        """The headers that `_read_record` has passed since it has last paused."""
        self.chunks = iter(chunks)
        self.buf: Chunk = next(self.chunks, b"")
        self.at = begin
        self.index = 0
        """The index of the next record."""
        self.left = 0
        """The remaining bytes of the record that `_read_record` is reading."""
        self.least_delta = 1 << 63
        """The smallest timestamp delta so far."""
        self.greatest_delta = -1 << 63
        self.has_keyless = False
        self.in_order = True
        """Whether the offset deltas are 0, 1, 2 and so on."""

    def next_chunk(self) -> bool:
        """Advance to the next chunk. Returns False if there is none."""
        self.buf = b""
        self.at = 0
        while not self.buf:
            chunk = next(self.chunks, None)
            if chunk is None:
                return False
            self.buf = chunk
        return True

    def skipped(
        self, at: int, index: int, least_delta: int, greatest_delta: int, has_keyless: bool
    ) -> None:
        """Advance to position `at`, and add the skipped records to the summary."""
        self.at = at
        self.index = index
        self.least_delta = min(self.least_delta, least_delta)
        self.greatest_delta = max(self.greatest_delta, greatest_delta)
        self.has_keyless = self.has_keyless or has_keyless


def walk(
    chunks: Iterable[Chunk],
    count: int,
    begin: int = 0,
    pause: Pause | None = None,
    natively: bool = False,
) -> Walk:
    """Walks over `count` records. Raises RecordError if one is malformed, or if bytes remain.

    `chunks` are the bytes of the records, split at any positions. The records start at `begin` in
    the first chunk. `pause` is called between two steps, so that a thread can release the GIL.
    """
    seen = Walk(chunks, begin, pause)
    while seen.index < count:
        _advance(seen, min(count, seen.index + STEP), natively)
        if pause is not None and seen.index < count:
            pause()
    _end(seen)
    return seen


def locate(buf: Chunk, begin: int, indexes: range, natively: bool) -> slice:
    """Find the bytes of adjacent records. The first of all is at `begin`. Raises RecordError."""
    seen = Walk((buf,), begin)
    _advance(seen, indexes.start, natively)
    start = seen.at
    _advance(seen, indexes.stop, natively)
    return slice(start, seen.at)


def _advance(seen: Walk, until: int, natively: bool) -> None:
    skip = _skip_natively if natively else _skip_usual
    while seen.index < until:
        skip(seen, until)
        if seen.index < until:
            _read_record(seen)


def each_record(
    chunks: Iterable[Chunk], count: int, pause: Pause | None = None
) -> Iterator[tuple[int, bool]]:
    """Like `walk` but slower; yields (timestamp delta, whether it has a key) for each record."""
    seen = Walk(chunks, 0, pause)
    for _ in range(count):
        yield _read_record(seen)
    _end(seen)


def sizes(chunks: Iterable[Chunk], count: int) -> Iterator[int]:
    """Yields the length of each record of a batch that `walk` has accepted."""
    seen = Walk(chunks, 0)
    for _ in range(count):
        seen.left = INT_BYTES
        size = seen.left = _read_varint(seen, INT_BYTES)
        _skip(seen, size)
        yield size


def _end(seen: Walk) -> None:
    if seen.at < len(seen.buf) or seen.next_chunk():
        raise RecordError(f"there are bytes after the last of {seen.index} records")


# ------------------------------------------------------------------------------ the usual records


def _skip_natively(seen: Walk, until: int) -> None:
    """Skip records up to index `until`, as long as they are valid and within this chunk."""
    found = native.extension.skip_records(seen.buf, seen.at, seen.index, until)
    seen.skipped(found.at, found.index, found.least_delta, found.greatest_delta, found.has_keyless)


def _skip_usual(seen: Walk, until: int) -> None:  # noqa: C901 - a call would double the cost
    """Skip records up to index `until`, but stop at the first unusual record. A record is unusual
    if it spans chunks, has 8 KiB or more, is out of order, or predates the base timestamp."""
    buf = seen.buf
    at = seen.at
    first = 2 * seen.index  # numbers stay zigzag-encoded (doubled)
    offset = first
    time = -1  # the previous record's delta
    greatest = 0
    keyless = False
    try:
        for offset in range(first, 2 * min(until, _MAX_USUAL), 2):
            size = buf[at]
            if size < 128:
                pos = at + 2  # after the attributes
                stop = at + 1 + (size >> 1)
            else:
                size += (buf[at + 1] << 7) - 128
                pos = at + 3
                stop = at + 2 + (size >> 1)
                if size > 16383:  # a varint of more than two bytes
                    break
            delta = buf[pos]
            if delta > 127:
                pos += 1
                delta += (buf[pos] << 7) - 128
            if delta != time:
                if delta & 1 or delta > 16383:
                    break
                time = delta
                if delta > greatest:
                    greatest = delta
            number = buf[pos + 1]
            if number < 128:
                length = buf[pos + 2]
                pos += 3
            else:
                pos += 2
                number += (buf[pos] << 7) - 128
                if number > 16383:
                    pos += 1
                    number += (buf[pos] << 14) - 16384
                length = buf[pos + 1]
                pos += 2
            if number != offset:
                break
            if length == 1:  # zigzag for -1: the key is null
                keyless = True
            else:
                if length > 127:
                    length += (buf[pos] << 7) - 128
                    pos += 1
                if length & 1 or length > 16383:
                    break
                pos += length >> 1
            length = buf[pos]
            if length != 1:
                if length > 127:
                    pos += 1
                    length += (buf[pos] << 7) - 128
                if length & 1 or length > 16383:
                    break
                pos += length >> 1
            pos += 1
            if buf[pos]:  # the header count, which is the last byte if there are no headers
                pos = _skip_usual_headers(buf, pos)
            if pos + 1 != stop or size & 1:
                break
            at = stop
        else:
            offset += 2
    except IndexError:
        pass  # the record continues in the next chunk, or is malformed
    if at > seen.at:
        seen.skipped(at, offset >> 1, 0, greatest >> 1, keyless)


_MAX_USUAL = 1 << 20
"""The record index at which `_skip_usual` stops, because offset deltas then take four bytes."""


def _skip_usual_headers(buf: Chunk, pos: int) -> int:
    """Skip a record's headers, and return the position of their last byte.

    Returns -1 if there are more than 63 headers, or if a header is not of the usual shape, for
    example because its name is long.
    """
    count = buf[pos]
    if count & 1 or count > 127:
        return -1
    pos += 1
    for _ in range(count >> 1):
        length = buf[pos]
        if length & 1 or length > 127:
            return -1
        pos += 1 + (length >> 1)
        length = buf[pos]
        if length > 127:
            pos += 1
            length += (buf[pos] << 7) - 128
        if length == 1:
            length = 0
        if length & 1 or length > 16383:
            return -1
        pos += 1 + (length >> 1)
    pos -= 1
    return pos if pos < len(buf) else -1


# ----------------------------------------------------------------------------------- any record


def _read_record(seen: Walk) -> tuple[int, bool]:
    """Reads the next record; returns its timestamp delta, and whether it has a key."""
    try:
        seen.left = INT_BYTES
        size = _read_varint(seen, INT_BYTES)
        if size < 0:
            raise RecordError(f"invalid record length: {size}")
        seen.left = size
        _skip(seen, 1)  # attributes, unused in v2
        time_delta = _read_varint(seen, LONG_BYTES)
        offset_delta = _read_varint(seen, INT_BYTES)
        has_key = _skip_field(seen)
        _skip_field(seen)
        _skip_headers(seen)
        if seen.left:
            raise RecordError(f"{seen.left} bytes after its last field")
    except RecordError as error:
        raise InvalidRecordError(seen.index, str(error)) from error
    seen.least_delta = min(seen.least_delta, time_delta)
    seen.greatest_delta = max(seen.greatest_delta, time_delta)
    seen.in_order = seen.in_order and offset_delta == seen.index
    seen.has_keyless = seen.has_keyless or not has_key
    seen.index += 1
    return time_delta, has_key


def _skip_headers(seen: Walk) -> None:
    count = _read_varint(seen, INT_BYTES)
    if not 0 <= count <= seen.left:  # each header takes two bytes or more
        raise RecordError(f"invalid header count: {count}")
    while count:
        if seen.headers == STEP:
            seen.headers = 0
            if seen.pause is not None:
                seen.pause()
        passed = _skip_short_headers(seen, min(count, STEP - seen.headers))
        if not passed:
            if not _skip_field(seen):
                raise RecordError("a header without a name")
            _skip_field(seen)
        seen.headers += passed or 1
        count -= passed or 1


def _skip_short_headers(seen: Walk, count: int) -> int:
    """Skips up to `count` headers of this chunk whose lengths take one byte, and counts them."""
    buf = seen.buf
    at = seen.at
    end = min(len(buf), at + seen.left)
    passed = 0
    while passed < count and at < end and not (length := buf[at]) & 0x81:
        value_at = at + 1 + (length >> 1)
        if value_at >= end or ((length := buf[value_at]) & 0x81 and length != 1):
            break
        if (after := value_at + 1 + (length >> 1)) > end:
            break
        at = after
        passed += 1
    seen.left -= at - seen.at
    seen.at = at
    return passed


def _skip_field(seen: Walk) -> bool:
    """Skips a length-prefixed field; returns False if the field is null."""
    size = _read_varint(seen, INT_BYTES)
    if size > 0:
        _skip(seen, size)
    return size >= 0


def _skip(seen: Walk, size: int) -> None:
    if size > seen.left:
        raise RecordError("a field reaches beyond its record")
    seen.left -= size
    while size > len(seen.buf) - seen.at:
        size -= len(seen.buf) - seen.at
        if not seen.next_chunk():
            raise RecordError("the batch ends within the record")
    seen.at += size


def _read_varint(seen: Walk, longest: int) -> int:
    value = 0
    for shift in range(0, 7 * longest, 7):
        _skip(seen, 1)
        byte = seen.buf[seen.at - 1]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1)
    raise RecordError(f"a number of more than {longest} bytes")
