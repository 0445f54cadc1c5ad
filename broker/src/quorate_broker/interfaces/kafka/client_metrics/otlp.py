"""Decodes the metrics that clients send in the OpenTelemetry protocol (OTLP).

    MetricsData -> ResourceMetrics -> ScopeMetrics -> Metric -> Gauge | Sum -> NumberDataPoint

These are Protocol Buffers messages, which consist of numbered fields in any order. Clients send
gauges and sums; the decoder skips histograms and fields that it does not need. The decoder is
written by hand, so that a broker needs neither OpenTelemetry's generated classes nor the memory of
the `protobuf` library for client metrics. Next: `collector`. Source:
opentelemetry/proto/metrics/v1/metrics.proto.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass

MAX_SAMPLES = 5_000
"""The limit on the samples of one client."""
_VARINT = 0
_FIXED64 = 1
_BYTES = 2
_FIXED32 = 5
_SIZES = {_FIXED64: 8, _FIXED32: 4}
_DOUBLE = struct.Struct("<d")
_INT64 = struct.Struct("<q")
_MAX_VARINT = 10

Value = int | memoryview
Fields = Iterator[tuple[int, Value]]


class MalformedMetrics(ValueError):
    """The payload is not valid OTLP metrics."""


class TooManySamples(Exception):
    """The payload has more than `MAX_SAMPLES` samples."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One value of one metric."""

    name: str
    """The name that the client sent, such as `org.apache.kafka.producer.record.send.total`."""
    labels: tuple[tuple[str, str], ...]
    value: float
    is_counter: bool
    doc: str


def read(data: bytes) -> tuple[Sample, ...]:
    """Decodes all samples of a payload. Raises MalformedMetrics, TooManySamples."""
    found: list[Sample] = []
    try:
        for sample in _data(memoryview(data)):
            found.append(sample)
            if len(found) > MAX_SAMPLES:
                raise TooManySamples
    except (struct.error, UnicodeDecodeError, IndexError) as error:
        raise MalformedMetrics(f"invalid OTLP metrics: {error}") from error
    return tuple(found)


def _data(data: memoryview) -> Iterator[Sample]:
    for resource_metrics in _messages(data, 1):
        resource: tuple[tuple[str, str], ...] = ()
        scopes = []
        for number, value in _fields(resource_metrics):
            if number == 1:
                resource = _labels(_message(value), 1)
            elif number == 2:
                scopes.append(_message(value))
        for scope in scopes:
            for metric in _messages(scope, 2):
                yield from _metric(metric, resource)


def _metric(metric: memoryview, resource: tuple[tuple[str, str], ...]) -> Iterator[Sample]:
    name = doc = ""
    points: list[memoryview] = []
    is_counter = False
    for number, value in _fields(metric):
        if number == 1:
            name = _text(value)
        elif number == 2:
            doc = _text(value)
        elif number == 5:
            points += _messages(_message(value), 1)
        elif number == 7:
            for inner, content in _fields(_message(value)):
                if inner == 1:
                    points.append(_message(content))
                elif inner == 3:
                    is_counter = bool(content)
    for point in points:
        labels = (*resource, *_labels(point, 7))
        yield Sample(name, labels, _number(point), is_counter, doc)


def _number(point: memoryview) -> float:
    found = 0.0
    for number, value in _fields(point):
        if number == 4:
            found = _DOUBLE.unpack(_message(value))[0]
        elif number == 6:
            found = _INT64.unpack(_message(value))[0]
    return found


def _labels(message: memoryview, field: int) -> tuple[tuple[str, str], ...]:
    """Return the attributes in the given field of a message, except those with list values."""
    found = []
    for attribute in _messages(message, field):
        key = ""
        text = None
        for number, value in _fields(attribute):
            if number == 1:
                key = _text(value)
            elif number == 2:
                text = _attribute(_message(value))
        if text is not None:
            found.append((key, text))
    return tuple(found)


def _attribute(value: memoryview) -> str | None:
    for number, content in _fields(value):
        match number:
            case 1:
                return _text(content)
            case 2:
                return "true" if content else "false"
            case 3 if isinstance(content, int):
                return str(content - (1 << 64) if content >> 63 else content)
            case 4:
                return str(_DOUBLE.unpack(_message(content))[0])
    return None


def _messages(message: memoryview, field: int) -> Iterator[memoryview]:
    return (_message(value) for number, value in _fields(message) if number == field)


def _message(value: Value) -> memoryview:
    if isinstance(value, int):
        raise MalformedMetrics("invalid OTLP metrics: expected a message, found a number")
    return value


def _text(value: Value) -> str:
    return str(_message(value), "utf-8")


def _fields(message: memoryview) -> Fields:
    """The number and value of each field."""
    at = 0
    while at < len(message):
        tag, at = _varint(message, at)
        kind = tag & 7
        if kind == _VARINT:
            value, at = _varint(message, at)
            yield tag >> 3, value
            continue
        if kind == _BYTES:
            size, at = _varint(message, at)
        elif kind in _SIZES:
            size = _SIZES[kind]
        else:
            raise MalformedMetrics(f"invalid OTLP metrics: unknown field type {kind}")
        if size > len(message) - at:
            raise MalformedMetrics("invalid OTLP metrics: a field is truncated")
        yield tag >> 3, message[at : at + size]
        at += size


def _varint(message: memoryview, at: int) -> tuple[int, int]:
    """Decode a varint (seven bits per byte, lowest first); return its value and end position."""
    number = 0
    for position in range(_MAX_VARINT):
        byte = message[at + position]
        number |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return number & ((1 << 64) - 1), at + position + 1
    raise MalformedMetrics("invalid OTLP metrics: a number is too long")
