"""Renders a record as one line of JSON. This module does no I/O."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Literal

import msgspec

from quorate_broker.proxy.payload import Format, Refusal
from quorate_broker.proxy.reading.gateway import Partition
from quorate_broker.wire.records import Record

Render = Callable[[Partition, int, int, Record], bytes]
"""Takes a record's partition, offset and timestamp, and the record. May raise Refusal."""
Encoding = Literal["json", "text", "base64"]
NOT_JSON = 40801

_encode = msgspec.json.Encoder().encode  # encodes bytes as base64


class _Header(msgspec.Struct, omit_defaults=True, gc=False):
    key: str
    value: object
    value_encoding: Encoding | None = None


class _Record(msgspec.Struct, omit_defaults=True, gc=False):
    topic: str
    partition: int
    offset: int
    timestamp: int
    key: object
    value: object
    headers: list[_Header] | None = None
    key_encoding: Encoding | None = None
    value_encoding: Encoding | None = None


def plain(encoding: Encoding) -> Render:
    """Render every record. A part that does not fit `encoding` is marked with the one it has."""
    return functools.partial(_render_plain, encoding)


def v2(form: Format) -> Render:
    """Render records in a v2 format, in which the values of headers are always base64."""
    return functools.partial(_render_v2, "json" if form is Format.JSON else "base64")


def _render_plain(
    encoding: Encoding, partition: Partition, offset: int, at_ms: int, record: Record
) -> bytes:
    key, key_encoding = _convert(record.key, encoding)
    value, value_encoding = _convert(record.value, encoding)
    headers = _headers(record, "text" if encoding == "json" else encoding)
    return _encode(
        _Record(*partition, offset, at_ms, key, value, headers, key_encoding, value_encoding)
    )


def _render_v2(
    encoding: Encoding, partition: Partition, offset: int, at_ms: int, record: Record
) -> bytes:
    key, key_encoding = _convert(record.key, encoding)
    value, value_encoding = _convert(record.value, encoding)
    # A key that is text becomes a JSON string, because JSON values commonly have such keys.
    if value_encoding or key_encoding == "base64":
        raise Refusal(
            NOT_JSON,
            f"the record at offset {offset} of {partition.topic}/{partition.number} is not JSON: "
            f"read it as {Format.BINARY}",
        )
    return _encode(_Record(*partition, offset, at_ms, key, value, _headers(record, "base64")))


def _headers(record: Record, encoding: Encoding) -> list[_Header] | None:
    if not record.headers:
        return None
    return [
        _Header(
            name.encode(errors="surrogateescape").decode(errors="replace"),
            *_convert(value, encoding),
        )
        for name, value in record.headers
    ]


def _convert(data: bytes | None, wanted: Encoding) -> tuple[object, Encoding | None]:
    """Return the JSON form of the data, and its encoding if that is not the wanted one."""
    if data is None or wanted == "base64":
        return data, None
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return data, "base64"
    if wanted == "text":
        return text, None
    try:
        return msgspec.Raw(msgspec.json.format(data, indent=-1)), None
    except (msgspec.DecodeError, RecursionError):
        return text, "text"
