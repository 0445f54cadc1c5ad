"""Renders a record as one line of JSON. This module does no I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

import msgspec

from quorate_broker.core.wire.records import Headers, Record
from quorate_broker.features.proxy.payload import Format, Refusal
from quorate_broker.features.registry.decoding import NO_SCHEMAS, Document, Part, Parts, Undecodable
from quorate_broker.interfaces.client.gateway import Partition

Render = Callable[[Partition, int, int, Record, Parts], bytes]
"""A function that renders a record. It takes the partition, the offset, the timestamp, the record,
and the parts that were decoded with a schema. It may raise Refusal."""
Encoding = Literal["json", "text", "base64", "schema"]
NOT_JSON = 40801
_LARGE_BYTES = 2 << 20
_NOT_ESCAPED = b"\t\n\r" + bytes(range(32, 256))
"""JSON needs six bytes for most other characters, so large data that has many is not text."""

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
    key_schema_id: int | None = None
    value_schema_id: int | None = None
    key_error: str | None = None
    value_error: str | None = None


def plain(encoding: Encoding) -> Render:
    """Return a renderer that accepts every record. Data that is not valid in `encoding` is rendered
    in another encoding, which the output names."""
    encoding = "json" if encoding == "schema" else encoding
    of_headers = "text" if encoding == "json" else encoding

    def render(
        partition: Partition, offset: int, at_ms: int, record: Record, parts: Parts
    ) -> bytes:
        value, value_encoding = convert(record.value, encoding)
        shown = _Record(partition.topic, partition.number, offset, at_ms, None, value)
        shown.value_encoding = value_encoding
        if record.key is not None:
            shown.key, shown.key_encoding = convert(record.key, encoding)
        if record.headers:
            shown.headers = convert_headers(record.headers, of_headers)
        if parts is not NO_SCHEMAS:
            _put_decoded(shown, parts)
        return _encode(shown)

    return render


def v2(form: Format) -> Render:
    """Render records in a v2 format, in which the values of headers are always base64."""
    if form.has_schema:
        return _render_v2_by_schema
    encodings: dict[Format, Encoding] = {Format.JSON: "json", Format.TEXT: "text"}
    encoding = encodings.get(form, "base64")

    def render(
        partition: Partition, offset: int, at_ms: int, record: Record, parts: Parts
    ) -> bytes:
        key, key_encoding = convert(record.key, encoding)
        value, value_encoding = convert(record.value, encoding)
        # A key that is text becomes a JSON string, because JSON values commonly have such keys.
        if value_encoding or key_encoding == "base64":
            raise Refusal(
                NOT_JSON,
                f"the record at offset {offset} of {partition.topic}/{partition.number} is not "
                f"{'JSON' if form is Format.JSON else 'UTF-8 text'}: read it as {Format.BINARY}",
            )
        return _encode(
            _Record(
                *partition, offset, at_ms, key, value, convert_headers(record.headers, "base64")
            )
        )

    return render


def _put_decoded(shown: _Record, parts: Parts) -> None:
    match parts.key:
        case Document(json, schema_id):
            shown.key = msgspec.Raw(json)
            shown.key_encoding = None
            shown.key_schema_id = schema_id
        case Undecodable(reason):
            shown.key_error = reason
    match parts.value:
        case Document(json, schema_id):
            shown.value = msgspec.Raw(json)
            shown.value_encoding = None
            shown.value_schema_id = schema_id
        case Undecodable(reason):
            shown.value_error = reason


def _render_v2_by_schema(
    partition: Partition, offset: int, at_ms: int, record: Record, parts: Parts
) -> bytes:
    def convert_part(name: str, data: bytes | None, part: Part) -> object:
        if isinstance(part, Document):
            return msgspec.Raw(part.json)
        text, other_encoding = convert(data, "text")
        if data is None or (name == "key" and part is None and not other_encoding):
            return text  # values with a schema commonly have keys without one
        problem = part or Undecodable(f"it has no schema id; read it as {Format.BINARY}")
        where = f"the {name} at offset {offset} of {partition.topic}/{partition.number}"
        raise Refusal(40301 if problem.is_denied else NOT_JSON, f"{where}: {problem.reason}")

    key = convert_part("key", record.key, parts.key)
    value = convert_part("value", record.value, parts.value)
    return _encode(
        _Record(*partition, offset, at_ms, key, value, convert_headers(record.headers, "base64"))
    )


def convert_headers(headers: Headers, encoding: Encoding) -> list[_Header] | None:
    """Return the JSON form of a record's headers."""
    if not headers:
        return None
    return [
        _Header(
            name.encode(errors="surrogateescape").decode(errors="replace"),
            *convert(value, encoding),
        )
        for name, value in headers
    ]


def convert(data: bytes | None, wanted: Encoding) -> tuple[object, Encoding | None]:
    """Return the JSON form of the data, and its encoding if that is not the wanted one."""
    if data is None or wanted == "base64":
        return data, None
    if len(data) > _LARGE_BYTES and 4 * len(data.translate(None, _NOT_ESCAPED)) > len(data):
        return data, "base64"
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return data, "base64"
    if wanted == "text":
        return text, None
    try:
        return msgspec.Raw(msgspec.json.format(data, indent=-1)), None
    except msgspec.DecodeError, RecursionError:
        return text, "text"
