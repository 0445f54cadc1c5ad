"""Reads and rewrites the records of a stored batch in bounded memory, whatever the batch holds.

A batch of one megabyte can decompress to 128 MiB, in millions of records or in a single one, and a
header of two bytes takes a hundred in memory. So a reader gets the records in short *steps*, and
states how much memory one record may take. It gets a larger record as an `Outline`, and can then
read that record in `pieces`.

The functions take the decompressed bytes as *chunks*, which may end anywhere (`batch.unpack`). They
raise RecordError when they reach a malformed record, and pass on the errors of the chunks.
"""

from __future__ import annotations

import hashlib
import io
import itertools
import sys
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Literal, NamedTuple

import msgspec

from quorate_broker.core.wire import records
from quorate_broker.core.wire.records import HEADER_BYTES, Headers, Record, RecordError

RECORD_BYTES = 8 << 20
"""The memory that a broker usually allows for one decoded record."""
SHOWN_HEADERS = 10_000
"""A reader that renders or searches each header on a broker's event loop decodes at most so many of
one record. They take about 20 ms, without a pause."""
KEY_BYTES = 64 << 10
"""A longer key is identified by its digest. `native/src/compaction/entry.rs` has the same limit."""
STEP_RECORDS = 250
STEP_BYTES = 256 << 10
"""A step ends with the record that reaches one of these limits."""
_SMALL_BYTES = 4 << 10
"""A record up to this size is always decoded."""
_VARINT_BYTES = 10
_STEP_SKIPPED = 2_000
_STEP_HEADERS = 500
"""A record can have millions of headers, so a reader pauses after this many."""

type _Paused[T] = Generator[None, None, T]
"""Work that yields after each chunk that it has consumed."""


class Outline(msgspec.Struct, frozen=True):
    """What is known of a record that is too large to decode. Its headers were not checked."""

    key_id: bytes | None
    """The result of `identify` for the key."""
    has_value: bool
    timestamp_delta: int
    offset_delta: int
    size: int

    def explain(self, max_bytes: int, max_headers: int | None = None) -> str:
        """Return the reason for an error message, which names the record before it."""
        what = f"{self.size:,} bytes" if self.size > max_bytes else "too many headers"
        limit = f"{max_bytes:,} bytes, with {HEADER_BYTES} per header"
        if max_headers is not None:
            limit += f", and {max_headers:,} headers"
        return f"it has {what}; the limit is {limit}"


Field = Literal["key", "value", "header name", "header value"]


class Piece(NamedTuple):
    """A part of a field. A field of up to `KEY_BYTES` is one piece, also if it is null or empty."""

    field: Field
    size: int
    """The size of the whole field, or -1 if it is null."""
    start: int
    data: bytes

    @property
    def is_last(self) -> bool:
        return self.start + len(self.data) >= self.size


class ShortHeaders(NamedTuple):
    """Whole headers that follow each other. As pieces, they would take ten times as long."""

    headers: Headers


Part = Piece | ShortHeaders | None
"""None allows a pause while earlier records are passed."""


def identify(key: bytes) -> bytes:
    """Return at most `KEY_BYTES` that stand for a key."""
    return key if len(key) <= KEY_BYTES else hashlib.sha256(key).digest()


def read(chunks: Iterable[bytes], count: int, max_bytes: int) -> Iterator[Record | Outline]:
    """Yield each record. On the event loop, use `in_steps`."""
    return itertools.chain.from_iterable(in_steps(chunks, count, max_bytes))


def in_steps(
    chunks: Iterable[bytes],
    count: int,
    max_bytes: int,
    skipped: int = 0,
    max_headers: int = sys.maxsize,
) -> Iterator[list[Record | Outline]]:
    """Yield the records in lists, each after little work. Within a large record, they are empty,
    and so they are within the first `skipped` records, of which only the lengths are read.

    A record with more than `max_headers`, which must be at least 2,048, becomes an outline.
    """
    source = _Source(chunks)
    for _ in source.skip(skipped):
        yield []
    count -= skipped
    step: list[Record | Outline] = []
    step_bytes = 0
    usual_bytes = max(_SMALL_BYTES, min(max_bytes, STEP_BYTES - 1))
    while count:  # a huge count is harmless: each iteration consumes a byte or raises
        room = min(count, STEP_RECORDS - len(step))
        usual, size = source.split(room, STEP_BYTES - step_bytes, usual_bytes)
        step += usual
        count -= len(usual)
        if not usual:
            size = source.begin_record()
            if size >= STEP_BYTES and step:
                yield step
                step = []
                step_bytes = 0
            record: Record | Outline
            if size <= _SMALL_BYTES:
                record = source.decode_small()
            else:
                reading = _read_large(source, max_bytes, max_headers)
                record = yield from _with_empty_steps(reading, size)
            step.append(record)
            count -= 1
            if isinstance(record, Record):
                size += HEADER_BYTES * len(record.headers)
        step_bytes += size
        if len(step) == STEP_RECORDS or step_bytes >= STEP_BYTES:
            yield step
            step = []
            step_bytes = 0
    source.end()
    if step:
        yield step


def outlines(chunks: Iterable[bytes], count: int) -> Iterator[Record]:
    """Yield each record with the id of its key, no headers, and an empty or null value."""
    for record in read(chunks, count, KEY_BYTES):
        if isinstance(record, Record):
            key_id = record.key  # it is short enough to be its own id
            has_value = record.value is not None
        else:
            key_id = record.key_id
            has_value = record.has_value
        value = b"" if has_value else None
        yield Record(key_id, value, (), record.timestamp_delta, record.offset_delta)


def pieces(chunks: Iterable[bytes], offset_delta: int) -> Iterator[Part]:
    """Yield the fields of one record in their order."""
    return LargeRecords(chunks).pieces(offset_delta)


class LargeRecords:
    """Reads several records of a batch in `pieces`, in the order of their offsets, in one pass."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._source = _Source(chunks)

    def pieces(self, offset_delta: int) -> Iterator[Part]:
        source = self._source
        while True:
            yield from source.feed(source.left, len)
            source.begin_record()
            if source.read_deltas()[1] == offset_delta:
                break
        yield from _read_field(source, "key")
        yield from _read_field(source, "value")
        count = source.read_varint()
        while count > 0:
            if short := source.read_short_headers(min(count, _STEP_HEADERS)):
                yield ShortHeaders(short)
            else:
                yield from _read_field(source, "header name")
                yield from _read_field(source, "header value")
            count -= len(short) or 1


def _read_field(source: _Source, field: Field) -> Iterator[Piece]:
    size = source.read_varint()
    first = b"".join(source.take(min(max(size, 0), KEY_BYTES)))
    yield Piece(field, size, 0, first)
    start = len(first)
    for data in source.take(max(size - start, 0)):
        yield Piece(field, size, start, data)
        start += len(data)


Change = Callable[[int, int, int], tuple[int, int] | None]
"""Takes the index, the timestamp delta and the offset delta of a record. Returns its new deltas, or
None to leave it out."""


def rewrite(chunks: Iterable[bytes], count: int, change: Change) -> Iterator[bytes]:
    """Yield the changed records as chunks. Keys, values and headers are copied, and not checked."""
    source = _Source(chunks)
    output = bytearray()
    for index in range(count):
        source.begin_record()
        deltas = change(index, *source.read_deltas())
        if deltas is not None:
            output += records.encode_start(*deltas, source.left)
        for piece in source.take(source.left):
            if deltas is not None:
                output += piece
            if len(output) >= STEP_BYTES:
                yield bytes(output)
                output.clear()
    source.end()
    yield bytes(output)


def _with_empty_steps[T](work: _Paused[T], size: int) -> Generator[list[Record | Outline], None, T]:
    while True:
        try:
            next(work)
        except StopIteration as stop:
            result: T = stop.value
            return result
        if size >= STEP_BYTES:
            yield []


def _read_large(source: _Source, max_bytes: int, max_headers: int) -> _Paused[Record | Outline]:
    size = source.left
    if size > max_bytes:
        return (yield from _read_outline(source))
    collected = io.BytesIO()
    yield from source.feed(size, collected.write)
    fields = collected.getvalue()
    max_headers = min(max_headers, (max_bytes - size) // HEADER_BYTES)
    try:
        return records.decode_at(fields, 0, size, max_headers)
    except records.TooManyHeadersError:
        again = _Source([fields])
        again.left = size
        return (yield from _read_outline(again))


def _read_outline(source: _Source) -> _Paused[Outline]:
    size = source.left
    timestamp_delta, offset_delta = source.read_deltas()
    key_size = source.read_varint()
    key_id = None
    if key_size > KEY_BYTES:
        digest = hashlib.sha256()
        yield from source.feed(key_size, digest.update)
        key_id = digest.digest()
    elif key_size >= 0:
        key_id = b"".join(source.take(key_size))
    value_size = source.read_varint()
    if value_size >= source.left:  # the number of headers must follow
        raise RecordError("a field reaches beyond its record")
    yield from source.feed(source.left, len)
    return Outline(key_id, value_size >= 0, timestamp_delta, offset_delta, size)


class _Source:
    """A position in the chunks."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._buffer = b""
        self._at = 0
        self.left = 0
        """The unread bytes of the current record."""

    def begin_record(self) -> int:
        """Read the length of the next record."""
        self.left = _VARINT_BYTES
        self.left = self.read_varint()
        if self.left < 0:
            raise RecordError(f"invalid record length: {self.left}")
        return self.left

    def end(self) -> None:
        self._fill(1)
        if self._at < len(self._buffer):
            raise RecordError("bytes after the last record")

    def split(self, count: int, max_bytes: int, max_record_bytes: int) -> tuple[list[Record], int]:
        """Apply `records.split` to the current chunk. Return the records and their memory."""
        self._fill(1)
        found, self._at, size = records.split(
            self._buffer, self._at, count, max_bytes, max_record_bytes
        )
        return found, size

    def skip(self, count: int) -> _Paused[None]:
        """Pass over so many records."""
        while count:
            passed = self._skip_short(min(count, _STEP_SKIPPED))
            if not passed:
                yield from self.feed(self.begin_record(), len)
            count -= passed or 1
            yield

    def _skip_short(self, count: int) -> int:
        """Pass over records of this chunk whose length takes two bytes at most, and count them."""
        buffer = self._buffer
        at = self._at
        passed = 0
        while passed < count and at + 1 < len(buffer):
            length = buffer[at]
            end = at + 1
            if length >= 0x80:
                length += (buffer[end] - 1) * 0x80
                end += 1
            end += length // 2  # zigzag encoding, in which an odd number is negative
            if length & 1 or length >= 0x4000 or end > len(buffer):
                break
            at = end
            passed += 1
        self._at = at
        return passed

    def decode_small(self) -> Record:
        """Decode the whole record."""
        size = self.left
        if self._at + size > len(self._buffer):
            self._fill(size)
            if size > len(self._buffer):
                raise RecordError("a record reaches beyond its batch")
        self._at += size
        return records.decode_at(self._buffer, self._at - size, self._at, size)

    def read_deltas(self) -> tuple[int, int]:
        """Read the start of a record, and return its timestamp delta and offset delta."""
        for _ in self.take(1):  # attributes, unused in v2
            pass
        return self.read_varint(), self.read_varint()

    def read_short_headers(self, count: int) -> Headers:
        """Decode up to `count` headers of this chunk whose lengths take one byte."""
        buffer = self._buffer
        at = self._at
        end = min(len(buffer), at + self.left)
        found = []
        while count and at < end and not (length := buffer[at]) & 0x81:
            value_at = at + 1 + length // 2  # zigzag encoding, in which 1 stands for null
            if value_at >= end or ((length := buffer[value_at]) & 0x81 and length != 1):
                break
            if (after := value_at + 1 + length // 2) > end:
                break
            name = buffer[at + 1 : value_at].decode("utf-8", "surrogateescape")
            found.append((name, None if length == 1 else buffer[value_at + 1 : after]))
            at = after
            count -= 1
        self.left -= at - self._at
        self._at = at
        return tuple(found)

    def read_varint(self) -> int:
        if self._at + _VARINT_BYTES > len(self._buffer):
            self._fill(_VARINT_BYTES)
        try:
            value, end = records.read_varint(self._buffer, self._at)
        except IndexError:
            raise RecordError("a record reaches beyond its batch") from None
        self.left -= end - self._at
        self._at = end
        if self.left < 0:
            raise RecordError("a field reaches beyond its record")
        return value

    def take(self, size: int) -> Iterator[bytes]:
        """Yield the next bytes of the record in pieces."""
        if size > self.left:
            raise RecordError("a field reaches beyond its record")
        self.left -= size
        while size:
            self._fill(1)
            piece = self._buffer[self._at : self._at + min(size, STEP_BYTES)]
            if not piece:
                raise RecordError("a record reaches beyond its batch")
            self._at += len(piece)
            size -= len(piece)
            yield piece

    def feed(self, size: int, consume: Callable[[bytes], object]) -> _Paused[None]:
        for piece in self.take(size):
            consume(piece)
            yield

    def _fill(self, size: int) -> None:
        """Make `size` bytes available, unless the chunks end before."""
        if self._at + size <= len(self._buffer):
            return
        self._buffer = self._buffer[self._at :]
        self._at = 0
        while len(self._buffer) < size and (chunk := next(self._chunks, None)) is not None:
            self._buffer += chunk
