"""Converts CloudEvents from their HTTP protocol binding to their Kafka protocol binding.

An event keeps its content mode. In structured mode, the record's value is the whole event. In
binary mode, the value is the event's data, and the attributes are `ce_` headers. The extension
attribute `partitionkey` becomes the key. An invalid event in structured mode is stored as a flawed
record, without the header that would make consumers decode it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Annotated
from urllib.parse import unquote_to_bytes

import msgspec

from quorate_broker.core.wire.records import Headers
from quorate_broker.features.proxy.port import MAX_HEADERS, ProxyRecord
from quorate_broker.features.proxy.produce import flaws, json_values
from quorate_broker.features.proxy.produce.refusals import Reason
from quorate_broker.interfaces.web import json_splitter, json_text

_TRACING = ("ce-traceparent", "ce-tracestate")
STRUCTURED = "application/cloudevents+json"
BATCH = "application/cloudevents-batch+json"
_STRUCTURED_HEADERS = (("content-type", f"{STRUCTURED}; charset=UTF-8".encode()),)
_REQUIRED = ("ce-specversion", "ce-id", "ce-source", "ce-type")
_Text = Annotated[str, msgspec.Meta(min_length=1)]


class _Event(msgspec.Struct):
    specversion: _Text
    id: _Text
    source: _Text
    type: _Text
    partitionkey: msgspec.Raw = json_values.NULL


_decoder = msgspec.json.Decoder(_Event)


def is_binary(headers: Mapping[str, str]) -> bool:
    return any(name in headers for name in _REQUIRED)


def lasting_attributes(headers: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the attributes in HTTP headers, except those that each delivery may set anew."""
    names = (name for name in headers if name.startswith("ce-") and name not in _TRACING)
    return [(name, headers[name]) for name in sorted(names)]


def structured(body: bytes) -> Iterator[ProxyRecord | None]:
    """Yield the record of an event, or of each event in a batch."""
    if not body.strip():
        raise ValueError("it is empty: send a CloudEvent")
    for value in json_splitter.values(flaws.to_utf8(body), split_array=True):
        yield None if value is None else _judge(value)


def _judge(value: bytes) -> ProxyRecord:
    record = flaws.judge_json(value)
    try:
        event: _Event = json_text.decode(_decoder, value)
        key = json_values.to_key(bytes(event.partitionkey))
    except ValueError as error:
        return record if record.flaw else flaws.mark(record, Reason.INVALID_EVENT, str(error))
    headers = record.headers if record.flaw else _STRUCTURED_HEADERS
    return msgspec.structs.replace(record, key=key, headers=headers)


def binary(body: bytes, headers: Mapping[str, str]) -> Iterator[ProxyRecord]:
    """Yield the record of an event whose attributes are HTTP headers. Raises ValueError."""
    if missing := [name for name in _REQUIRED if not headers.get(name)]:
        raise ValueError(f"a CloudEvent in binary mode needs the header {missing[0]}")
    given = {
        f"ce_{name[3:]}": _unquote(value).encode("latin-1")
        for name, value in headers.items()
        if name.startswith("ce-")
    }
    found = {name: unquote_to_bytes(value) for name, value in given.items()}
    if content_type := headers.get("content-type"):
        found["content-type"] = given["content-type"] = content_type.encode("latin-1")
    if len(found) > MAX_HEADERS:
        raise ValueError(f"a CloudEvent can have {MAX_HEADERS} attributes, not {len(found)}")
    invalid = [name for name, value in found.items() if _as_utf8(value) != value]
    found |= {name: _as_utf8(given[name]) for name in invalid}
    record = ProxyRecord(found.get("ce_partitionkey"), body or None, headers=tuple(found.items()))
    if invalid:
        description = f"{invalid[0]} is not UTF-8, so it was read as Latin-1, and keeps its escapes"
        record = flaws.mark(record, Reason.INVALID_UTF8, description)
    yield record


def with_utf8_values(headers: Headers) -> Headers:
    """The Kafka binding requires UTF-8, and consumers decode every header of an event."""
    return tuple((name, value and _as_utf8(value)) for name, value in headers)


def _as_utf8(value: bytes) -> bytes:
    """Return valid UTF-8 unchanged, and convert anything else from HTTP's former charset."""
    try:
        value.decode()
    except UnicodeDecodeError:
        return value.decode("latin-1").encode()
    return value


def _unquote(value: str) -> str:
    is_quoted = len(value) > 1 and value[0] == value[-1] == '"'
    return re.sub(r"\\(.)", r"\1", value[1:-1]) if is_quoted else value
