"""Avro that is decoded in bulk has the values that the schema worker finds, or is left to it."""

from __future__ import annotations

import io
import json
import random
from decimal import Decimal
from typing import Any

import fastavro
import pyarrow as pa
import pytest

from quorate_broker.features.registry.schemas.avro import reader
from quorate_broker.features.registry.schemas.avro.schema import AvroSchema
from quorate_broker.features.registry.schemas.framing import write_zigzag
from quorate_broker.features.registry.schemas.model import Schema, SchemaType
from quorate_broker.features.tables.columns import arrays, bulk_avro, converter
from quorate_testkit.broker.cases import typed_records
from quorate_testkit.broker.harnesses.registry import avro

MANY = bulk_avro.MIN_RECORDS
LONGS = {"type": "array", "items": "long"}
LABELS = {"type": "map", "values": "int"}
SIZE = {"type": "enum", "name": "Size", "symbols": ["S", "L"]}
MILLIS = {"type": "long", "logicalType": "timestamp-millis"}
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 2, "scale": 1}


def parse(text: str) -> AvroSchema:
    return AvroSchema(Schema(SchemaType.AVRO, text))


def encode(text: str, value: object) -> bytes:
    fastavro.schemaless_writer(output := io.BytesIO(), json.loads(text), value)
    return output.getvalue()


def show(array: pa.Array) -> list[object]:
    """Returns comparable values, also for NaN and for times that `datetime` cannot hold."""
    return [repr(value) for value in array.cast(converter._without_times(array.type)).to_pylist()]


def decode(schema: AvroSchema, payloads: list[bytes]) -> list[int] | None:
    """Compares the decoded records with the worker's, and returns the indexes of the others."""
    shape = schema.find_shape("")
    decoded = bulk_avro.decode(payloads, shape)
    if decoded is None:
        return None
    left = set(decoded.left)
    cells = [schema.read_cells(one) for at, one in enumerate(payloads) if at not in left]
    assert {one.name for one in cells} <= {shape.name}
    expected = arrays.from_cells(cells, shape)
    decoded.array.validate(full=True)
    assert (expected.misfits, expected.array.type) == ({}, decoded.array.type)
    assert show(decoded.array) == show(expected.array)
    return decoded.left


def test_nested_records_need_no_worker() -> None:
    line = json.loads(avro("Line", size=["null", SIZE], total=MONEY, parts=LONGS))
    text = avro(
        id="long",
        note=["string", "null"],
        never=["null", LABELS],
        lines={"type": "array", "items": ["null", line]},
        labels=LABELS,
        empty=LONGS,
        either=["null", "boolean", "double", {"type": "fixed", "name": "Two", "size": 2}],
    )

    def make(number: int) -> dict[str, Any]:
        size = [None, "S", "L"][number % 3]
        line = {"size": size, "total": Decimal(number % 199 - 99) / 10, "parts": [number]}
        return {
            "id": (-3) ** (number % 40),
            "note": "é" * number if number % 5 else None,
            "never": None,
            "lines": [line, None, line][: number % 4],
            "labels": dict.fromkeys("ba"[: number % 3], number),
            "empty": [],
            "either": [None, True, False, number / 7, b"ab"][number % 5],
        }

    payloads = [encode(text, make(number)) for number in range(5 * MANY)]
    assert decode(parse(text), payloads) == []


@pytest.mark.parametrize("place", [0, 7, MANY])
@pytest.mark.parametrize(
    ("kind", "usual", "odd"),
    [
        ("string", b"\2a", b""),
        ("string", b"\2a", b"\x08a"),
        ("string", b"\2a", b"\0\0"),
        ("string", b"\2a", b"\1"),
        ("string", b"\2a", write_zigzag(2**63 - 1)),
        ("string", b"\2a", b"\2\xff"),
        ("string", b"\2a", b"\x06\xed\xa0\xbd"),
        ("long", b"\2", b"\x80"),
        ("long", b"\2", b"\xff" * 9 + b"\2"),
        ("long", b"\2", b"\x80" * 10 + b"\0"),
        ("int", b"\2", write_zigzag(2**31)),
        ("double", bytes(8), bytes(7)),
        ("boolean", b"\2", b""),
        (MILLIS, b"\2", write_zigzag(2**63 // 1000 + 1)),
        (MONEY, b"\2\x9d", b"\2\x64"),
        (MONEY, b"\2\x9d", b"\x22" + b"\x7f" * 17),
        (SIZE, b"\2", b"\4"),
        (["null", "int"], b"\0", b"\1"),
        (["long", "int"], b"\2\2", b"\4\2"),
        (LONGS, b"\2\2\2\4\0", b"\1\2\2\0"),
        (LONGS, b"\2\2\0", b"\4\2\2\0"),
        (LONGS, b"\2\2\0", write_zigzag(2**40)),
        (LABELS, b"\4\2a\2\2b\4\0", b"\4\2a\2\2a\4\0"),
        (LABELS, b"\2\2a\2\0", b"\2\2\xff\2\0"),
    ],
)
def test_an_odd_record_is_left_and_its_neighbours_are_decoded(
    kind: object, usual: bytes, odd: bytes, place: int
) -> None:
    payloads = [usual] * MANY
    payloads.insert(place, odd)
    assert decode(parse(avro(x=kind)), payloads) == [place]


@pytest.mark.parametrize(
    ("text", "payload"),
    [
        ('"bytes"', b"\2a"),
        (avro(x={"type": "int", "logicalType": "time-millis"}), b"\2"),
        (avro(x=["null", "Order"]), b"\0"),
        (avro(x=SIZE | {"symbols": ["a b.c"]}), b"\0"),
        (avro(x=SIZE | {"symbols": ["a" * 100_000]}), b"\0"),
    ],
    ids=["without a length", "text of a number", "recursion", "odd symbol", "huge symbol"],
)
def test_a_column_that_is_not_its_encoded_value_needs_the_worker(text: str, payload: bytes) -> None:
    assert decode(parse(text), [payload] * MANY) is None


def test_long_lists_are_left_before_their_items_are_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_avro, "MAX_STEPS", 3)
    text = json.dumps(LONGS)
    payloads = [encode(text, [0] * (bulk_avro.MAX_ITEMS + 1))] * MANY
    assert decode(parse(text), payloads) == list(range(MANY))


def test_time_and_memory_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    assert bulk_avro.MAX_STEPS <= reader.FREE_VALUES
    schema = parse(json.dumps(LONGS))
    payloads = [b"\x14" + bytes(11)] * MANY
    assert decode(schema, payloads) == []
    assert decode(schema, payloads[1:]) is None
    for module, limit, value in [
        (bulk_avro, "MAX_STEPS", 15),
        (bulk_avro, "MAX_BYTES", 10 * MANY),
        (bulk_avro, "MAX_RECORD_BYTES", 10),
        (arrays, "MAX_CELLS", 10 * MANY),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(module, limit, value)
            assert decode(schema, payloads) is None, limit
    long_symbols = parse(json.dumps({"type": "array", "items": SIZE | {"symbols": ["a" * 60_000]}}))
    assert decode(long_symbols, payloads) is None


def test_generated_and_damaged_records_have_the_values_of_the_worker(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(bulk_avro, "MIN_RECORDS", 1)
    decoded = 0
    for seed in range(40):
        chance = random.Random(seed)
        sample = typed_records.make_avro(chance)
        payloads = [*sample.payloads]
        for payload in map(bytearray, sample.payloads * 3):
            at = chance.randrange(len(payload))
            payload[at : at + chance.randrange(3)] = chance.randbytes(chance.randrange(3))
            payloads.insert(chance.randrange(len(payloads)), bytes(payload))
        if (left := decode(AvroSchema(sample.schema), payloads)) is not None:
            decoded += len(payloads) - len(left)
    assert decoded > 20 * typed_records.RECORDS
