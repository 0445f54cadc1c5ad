"""Finds the schema's id in a record's key or value, in the format of Confluent's serializers.

The data starts with the byte 0 and a four-byte id, or with the byte 1 and a 16-byte GUID. Newer
serializers can move this prefix into a record header, together with Protobuf's message indexes.
"""

from __future__ import annotations

import collections
import io
import itertools
import uuid
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorate_broker.core.wire import records

KEY_HEADER = records.KEY_SCHEMA_HEADER
VALUE_HEADER = records.VALUE_SCHEMA_HEADER
_ID_MAGIC = b"\x00"
_ID_END = 5
_GUID_MAGIC = b"\x01"
_GUID_END = 17
_LAST_MAGIC = _GUID_MAGIC[0]
_MAX_INDEXES = 32
"""No schema has messages that are nested so deeply."""


@dataclass(frozen=True, slots=True)
class Framed:
    schema: int | uuid.UUID
    payload: bytes
    """The encoded data. For Protobuf, it starts with the message indexes."""


def split(
    data: bytes | None, headers: Iterable[tuple[str, bytes | None]] = (), *, is_key: bool = False
) -> Framed | None:
    """Return the schema's id and the payload, or None if the data names no schema."""
    if data is None:
        return None
    header = dict(headers).get(KEY_HEADER if is_key else VALUE_HEADER)
    if header and (prefix := _split_prefix(header)):
        return Framed(prefix.schema, prefix.payload + data)
    return _split_prefix(data)


def split_all(
    parts: Sequence[bytes | None], headers: Sequence[records.Headers], *, is_key: bool
) -> dict[int | uuid.UUID | None, dict[int, bytes]]:
    """Return the payloads of each schema by their positions, and under None the data that names no
    schema. Unlike `split`, it parses the usual prefix only once."""
    header = KEY_HEADER if is_key else VALUE_HEADER
    with_headers = itertools.compress(itertools.count(), headers)
    named = {at for at in with_headers for name, _ in headers[at] if name == header}
    found: dict[int | uuid.UUID | None, dict[int, bytes]] = collections.defaultdict(dict)
    by_prefix: dict[bytes, dict[int, bytes]] = {}
    for at, data in enumerate(parts):
        if data is None:
            continue
        if at not in named:
            if not data or data[0] > _LAST_MAGIC:
                found[None][at] = data
                continue
            if (payloads := by_prefix.get(data[:_ID_END])) is not None:
                payloads[at] = data[_ID_END:]
                continue
        frame = split(data, headers[at], is_key=is_key)
        found[frame.schema if frame else None][at] = frame.payload if frame else data
        if frame and isinstance(frame.schema, int):
            by_prefix[write_prefix(frame.schema)] = found[frame.schema]
    return found


def _split_prefix(data: bytes) -> Framed | None:
    if data[:1] == _ID_MAGIC and len(data) >= _ID_END:
        return Framed(int.from_bytes(data[1:_ID_END]), data[_ID_END:])
    if data[:1] == _GUID_MAGIC and len(data) >= _GUID_END:
        return Framed(uuid.UUID(bytes=bytes(data[1:_GUID_END])), data[_GUID_END:])
    return None


def split_indexes(payload: bytes) -> tuple[tuple[int, ...], int] | None:
    """Return the message indexes of a Protobuf payload, and the position after them. Return None
    if they are malformed. `protobuf.records` describes them."""
    if payload[:1] == b"\0":  # the first message
        return (0,), 1
    stream = io.BytesIO(payload)
    try:
        length = min(_read_index(stream), _MAX_INDEXES)
        return tuple(_read_index(stream) for _ in range(length)) or (0,), stream.tell()
    except ValueError:
        return None


def _read_index(stream: io.BytesIO) -> int:
    number = 0
    for shift in range(0, 35, 7):
        byte = stream.read(1)
        number |= (int.from_bytes(byte) & 0x7F) << shift
        if not byte or number & 1:  # an odd number is negative
            break
        if byte < b"\x80":
            return number >> 1
    raise ValueError(number)


def write_zigzag(number: int) -> bytes:
    """Return an integer of at most 64 bits as a message index, which is also Avro's encoding."""
    number = (number << 1) ^ (number >> 63)
    if 0 <= number <= 0x7F:
        return number.to_bytes()
    data = bytearray()
    while number > 0x7F:
        data.append(number & 0x7F | 0x80)
        number >>= 7
    data.append(number)
    return bytes(data)


def write_prefix(schema: int | uuid.UUID) -> bytes:
    if isinstance(schema, int):
        return _ID_MAGIC + schema.to_bytes(4)
    return _GUID_MAGIC + schema.bytes


def join(schema_id: int, payload: bytes) -> bytes:
    return write_prefix(schema_id) + payload
