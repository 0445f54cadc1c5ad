"""Encodes and decodes the records of a v2 batch, which use length prefixes and zigzag varints.

The produce and fetch paths do not use this module; `walker` validates produced records without
decoding them. Next: `batch`, which wraps records, and `record_stream`, which reads batches of any
size.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Sequence
from typing import Protocol

import msgspec

Headers = tuple[tuple[str, bytes | None], ...]
HEADER_BYTES = 128
"""The memory of a decoded header beyond its name and value."""

KEY_SCHEMA_HEADER = "__key_schema_id"
VALUE_SCHEMA_HEADER = "__value_schema_id"
SCHEMA_HEADERS = (KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER)
"""The headers in which Confluent's serializers can name the schemas of a record."""

_NULL = 1
"""The length -1, zigzag-encoded."""
_SHIFTS = tuple(range(7, 70, 7))
_SHORT = tuple((byte >> 1) ^ -(byte & 1) for byte in range(0x80))
"""The value of each varint of one byte."""
_LOW_BITS = tuple(-(1 << 20) if byte & 1 else (byte & 0x7F) >> 1 for byte in range(0x100))
"""What the first of two bytes adds to a varint. The sum is negative if the varint is."""
_ATTRIBUTES = b"\0"  # unused in v2
_NULL_FIELD = bytes([_NULL])
_KEPT_VARINTS = 8_192
_VARINTS: dict[int, bytes] = {}
"""The encodings of the numbers below `_KEPT_VARINTS` that have occurred so far."""


class RecordError(Exception):
    """The bytes are not valid records."""


class TooManyHeadersError(RecordError):
    """The record has more headers than its reader allows."""


class Record(msgspec.Struct, frozen=True):
    """A record; its deltas are relative to the batch's base timestamp and base offset."""

    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    timestamp_delta: int = 0
    offset_delta: int = 0


class Content(Protocol):
    """The parts of a record that do not depend on its place in a batch or a log."""

    @property
    def key(self) -> bytes | None: ...

    @property
    def value(self) -> bytes | None: ...

    @property
    def headers(self) -> Headers: ...


def may_name_schema(record: Record) -> bool:
    """A quick test, before a decoder is loaded. An id begins with the byte 0, and a GUID with 1."""
    if (record.value and record.value[0] <= 1) or (record.key and record.key[0] <= 1):
        return True
    return bool(record.headers) and any(name in SCHEMA_HEADERS for name, _ in record.headers)


def encode(records: Iterable[Record]) -> bytearray:
    """Encode the payload of a batch, numbering the offset deltas from 0 in the given order."""
    return _encode(((at, one.timestamp_delta, one) for at, one in enumerate(records)), 0)


def encode_timed(records: Sequence[Content], deltas: Sequence[int], base_delta: int) -> bytearray:
    """Like `encode`, with these timestamp deltas less `base_delta`."""
    return _encode(zip(range(len(records)), deltas, records, strict=True), base_delta)


def encode_in_place(records: Iterable[Record]) -> bytearray:
    """Encode the payload of a compacted batch, in which each record keeps its offset delta."""
    return _encode(((one.offset_delta, one.timestamp_delta, one) for one in records), 0)


def encode_start(timestamp_delta: int, offset_delta: int, rest_bytes: int) -> bytes:
    """Encode a record up to its key. The key, the value and the headers take `rest_bytes`."""
    fields = _ATTRIBUTES + _encode_varint(timestamp_delta) + _encode_varint(offset_delta)
    return _encode_varint(len(fields) + rest_bytes) + fields


def measure(record: Record) -> int:
    """Return the memory that the key, the value and the headers of a decoded record take."""
    size = len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += HEADER_BYTES + len(name) + len(value or b"")
    return size


def _encode(rows: Iterable[tuple[int, int, Content]], base_delta: int) -> bytearray:
    """Neighbors often have the same timestamp and the same headers, which are encoded once."""
    known = _VARINTS.get
    out = bytearray()
    last_delta = None
    headers = None
    start = end = b""
    for offset_delta, timestamp_delta, record in rows:
        if timestamp_delta != last_delta:
            last_delta = timestamp_delta
            start = _ATTRIBUTES + _encode_varint(timestamp_delta - base_delta)
        if record.headers is not headers:
            headers = record.headers
            end = _encode_headers(headers)
        key = record.key
        value = record.value
        fields = (
            start,
            known(offset_delta) or _encode_varint(offset_delta),
            _NULL_FIELD if key is None else (known(len(key)) or _encode_varint(len(key))) + key,
            _NULL_FIELD if value is None else known(len(value)) or _encode_varint(len(value)),
            value or b"",
            end,
        )
        body = b"".join(fields)
        out += known(len(body)) or _encode_varint(len(body))
        out += body
    return out


def _encode_headers(headers: Headers) -> bytes:
    fields = [_encode_varint(len(headers))]
    for name, value in headers:
        encoded = name.encode(errors="surrogateescape")
        fields += _encode_varint(len(encoded)), encoded
        fields += (_NULL_FIELD,) if value is None else (_encode_varint(len(value)), value)
    return b"".join(fields)


def decode(payload: bytes, count: int) -> list[Record]:
    """Decode `count` records. Raises RecordError if one is malformed, or if bytes remain."""
    found = []
    at = 0
    for _ in range(count):  # a huge count is harmless: each iteration consumes a byte or raises
        try:
            size, at = read_varint(payload, at)
        except IndexError as error:
            raise RecordError(f"not a record: {error}") from error
        if size < 0 or at + size > len(payload):
            raise RecordError("a record reaches beyond its batch")
        found.append(decode_at(payload, at, at + size, size))
        at += size
    if at != len(payload):
        raise RecordError("bytes after the last record")
    return found


def split(  # noqa: C901 - a call for each field would double the time
    payload: bytes, at: int, count: int, max_bytes: int, max_record_bytes: int
) -> tuple[list[Record], int, int]:
    """Decode up to `count` records from `at` on, in one loop that inlines the usual varints.

    The loop ends with the record that reaches `max_bytes` of memory. It stops before a record that
    is malformed, incomplete, or may need more than `max_record_bytes`; `decode_at` explains such a
    record. Returns the records, the position after them, and their memory.
    """
    found = []
    short = _SHORT
    low = _LOW_BITS
    start = at
    header_bytes = 0
    full_at = at + max_bytes
    with contextlib.suppress(IndexError, RecordError):
        for _ in range(count):
            if (byte := payload[at]) < 0x80:
                size = short[byte]
                field = at + 1
            elif (high := payload[at + 1]) < 0x80:
                size = low[byte] + high * 64
                field = at + 2
            else:
                size, field = read_varint(payload, at)
            if size < 0 or size > max_record_bytes:
                break
            end = field + size

            if (byte := payload[field + 1]) < 0x80:  # after the attributes
                timestamp_delta = short[byte]
                field += 2
            else:
                timestamp_delta, field = read_varint(payload, field + 1)

            if (byte := payload[field]) < 0x80:
                offset_delta = short[byte]
                field += 1
            elif (high := payload[field + 1]) < 0x80 and low[byte] >= 0:
                offset_delta = low[byte] + high * 64
                field += 2
            else:
                offset_delta, field = read_varint(payload, field)

            if (byte := payload[field]) == _NULL:
                key = None
                field += 1
            elif byte < 0x80 and (length := short[byte]) >= 0:
                field += 1 + length
                key = payload[field - length : field]
            else:
                key, field = _read_bytes(payload, field, end)

            if (byte := payload[field]) < 0x80 and (length := short[byte]) >= 0:
                field += 1 + length
                value: bytes | None = payload[field - length : field]
            elif byte >= 0x80 > (high := payload[field + 1]) and low[byte] >= 0:
                length = low[byte] + high * 64
                field += 2 + length
                value = payload[field - length : field]
            else:
                value, field = _read_bytes(payload, field, end)

            headers: Headers = ()
            if payload[field]:  # the header count is not zero
                most = (max_record_bytes - size) // HEADER_BYTES
                headers, field = _read_headers(payload, field, end, most)
                if field != end or end > len(payload):
                    break
                header_bytes += HEADER_BYTES * len(headers)
            elif field + 1 != end:
                break
            found.append(Record(key, value, headers, timestamp_delta, offset_delta))
            at = end
            if at + header_bytes >= full_at:
                break
    return found, at, at - start + header_bytes


def decode_at(payload: bytes, at: int, end: int, max_headers: int) -> Record:
    """Decode the record from `at` to `end`, which follows its length. Raises RecordError."""
    try:
        timestamp_delta, at = read_varint(payload, at + 1)
        offset_delta, at = read_varint(payload, at)
        key, at = _read_bytes(payload, at, end)
        value, at = _read_bytes(payload, at, end)
        headers: Headers = ()
        if payload[at]:  # the header count is not zero
            headers, at = _read_headers(payload, at, end, max_headers)
        else:
            at += 1
    except IndexError as error:
        raise RecordError(f"not a record: {error}") from error
    if at != end:
        raise RecordError("the record's length does not match its fields")
    return Record(key, value, headers, timestamp_delta, offset_delta)


def _read_headers(payload: bytes, at: int, end: int, max_headers: int) -> tuple[Headers, int]:
    count, at = read_varint(payload, at)
    if not 0 <= count <= end - at:
        raise RecordError("more headers than bytes")
    if count > max_headers:
        raise TooManyHeadersError(f"a record has {count:,} headers")
    headers = []
    for _ in range(count):
        name: bytes | None
        value: bytes | None
        if (byte := payload[at]) < 0x80 and (size := _SHORT[byte]) >= 0:
            at += 1 + size
            name = payload[at - size : at]
        else:
            name, at = _read_bytes(payload, at, end)
        if name is None:
            raise RecordError("a header without a name")
        if (byte := payload[at]) < 0x80 and (size := _SHORT[byte]) >= 0:
            at += 1 + size
            value = payload[at - size : at]
        else:
            value, at = _read_bytes(payload, at, end)
        if at > end:
            raise RecordError("a field reaches beyond its record")
        # A header's name may be invalid UTF-8, which `surrogateescape` preserves.
        headers.append((name.decode("utf-8", "surrogateescape"), value))
    return tuple(headers), at


def _encode_varint(number: int) -> bytes:
    if known := _VARINTS.get(number):
        return known
    out = bytearray()
    rest = number << 1 if number >= 0 else (-number << 1) - 1  # zigzag encoding
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    encoded = bytes(out)
    if 0 <= number < _KEPT_VARINTS:
        _VARINTS[number] = encoded
    return encoded


def read_varint(payload: bytes, at: int) -> tuple[int, int]:
    """Return the number and the position after it. Raises IndexError and RecordError."""
    byte = payload[at]
    if byte < 0x80:
        return (byte >> 1) ^ -(byte & 1), at + 1
    rest = byte & 0x7F
    for shift in _SHIFTS:
        at += 1
        byte = payload[at]
        rest |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (rest >> 1) ^ -(rest & 1), at + 1
    raise RecordError("a varint of more than ten bytes")


def _read_bytes(payload: bytes, at: int, end: int) -> tuple[bytes | None, int]:
    size, at = read_varint(payload, at)
    if size < 0:
        return None, at
    if at + size > end:
        raise RecordError("a field reaches beyond its record")
    return payload[at : at + size], at + size
