"""JSON that is read in bulk has the values that the usual parser finds, or is left to it."""

from __future__ import annotations

import json
import random

import pytest

from quorate_broker.features.registry.schemas import json_text, shapes
from quorate_broker.features.registry.schemas.shapes import Holds, Shape
from quorate_broker.features.tables.columns import arrays, bulk_json

PIECE = 3
DOUBLE = Shape(Holds.DOUBLE)
LONG = Shape(Holds.LONG)


def struct(**fields: Shape) -> Shape:
    return Shape(Holds.STRUCT, tuple(shape.named(name) for name, shape in fields.items()))


LINE = struct(ok=Shape(Holds.BOOLEAN), ratios=Shape(Holds.LIST, (DOUBLE,)))
ORDER = struct(id=LONG, ms=DOUBLE, note=shapes.STRING, line=LINE, lines=Shape(Holds.LIST, (LINE,)))
USUAL = (
    b'{"id": -9223372036854775808, "ms": 0.30000000000000004, "note": "\\ud83d\\ude00\xc3\xa9\\n", '
    b'"line": {"ok": true}, "lines": [{"ratios": [1, null, 2.5e-3]}, null, {"ok": false}]}'
)


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_json, "MIN_RECORDS", 1)
    monkeypatch.setattr(bulk_json, "PIECE_RECORDS", PIECE)


def decode(payloads: list[bytes], shape: Shape = ORDER) -> list[int] | None:
    """Compares the records that were read with the usual ones, and returns the others' indexes."""
    decoded = bulk_json.decode(payloads, shape)
    if decoded is None:
        return None
    kept = [payload for at, payload in enumerate(payloads) if at not in decoded.left]
    expected = arrays.from_json(list(map(json_text.read_value, kept)), shape)
    decoded.array.validate(full=True)
    assert (expected.misfits, any(expected.rests)) == ({}, False)
    assert decoded.array.type == expected.array.type
    assert repr(decoded.array.to_pylist()) == repr(expected.array.to_pylist())
    return decoded.left


def test_records_with_declared_fields_are_read_in_bulk() -> None:
    others = [b"{}", b' {\n"id": -0, "line": null, "lines": []\r\n}\n', b'{"lines": null, "ms": 7}']
    assert decode([USUAL, *others, USUAL, USUAL, b'{"note": "\\u0000", "line": {}}']) == []


@pytest.mark.parametrize(
    "odd",
    [
        *([b"{} {}"], [b"{}\n{}", b""], [b'{"id":', b"1} {}"], [b" "], [b"null"], [b"[]"]),
        *([b"\xef\xbb\xbf{}"], [b'{"id": 1,}'], [b'{"id": 01}'], [b'{"ms": NaN}']),
        *([b'{"more": null}'], [b'{"line": {"more": 1}}'], [b'{"id": 1, "id": 2}']),
        *([b'{"id": "1"}'], [b'{"id": 1.5}'], [b'{"id": true}'], [b'{"id": 9223372036854775808}']),
        *([b'{"note": 1}'], [b'{"note": "\\udc00"}'], [b'{"note": "\xff"}'], [b'{"lines": {}}']),
        *([b'{"ms": -0}'], [b'{"ms": 1e-400}'], [b'{"ms": 1e400}'], [b'{"ms": -9007199254740993}']),
        [b'{"ms": 0.12345678901234567890123}'],
        [b'{"\\u006ds": 0.12345678901234567890123}'],
        [b'{"lines": [{"ratios": [0.12345678901234567890123]}]}'],
        [b'{"lines":' + b"[" * 50_000 + b"]" * 50_000 + b"}"],
    ],
    ids=lambda odd: repr(odd)[:50],
)
def test_an_odd_record_is_left_with_its_piece(odd: list[bytes]) -> None:
    payloads = [USUAL] * 3 * PIECE
    payloads[PIECE : PIECE + len(odd)] = odd
    assert decode(payloads) == list(range(PIECE, 2 * PIECE))


@pytest.mark.parametrize(
    "shape", [struct(x=shapes.JSON), struct(x=Shape(Holds.MAP, (LONG,))), struct(**{'"': DOUBLE})]
)
def test_a_column_that_a_library_cannot_read_is_left(shape: Shape) -> None:
    assert decode([b"{}".ljust(100)], shape) is None


def test_nulls_cannot_fill_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    wide = struct(**{f"f{at}": LONG for at in range(500)})
    assert decode([b"{}"], wide) is None
    shape = struct(items=Shape(Holds.LIST, (wide,)))
    few, many = (json.dumps({"items": [{}] * count}).encode() for count in (2, 10_000))
    assert decode([few.ljust(20_000)], shape) == []
    assert decode([many], shape) is None
    monkeypatch.setattr(bulk_json, "MAX_RECORD_BYTES", len(USUAL) - 1)
    assert decode([USUAL]) is None


def test_any_nesting_and_any_nulls_are_read() -> None:
    chance = random.Random(0)
    scalars = {Holds.BOOLEAN: False, Holds.LONG: 2**62, Holds.DOUBLE: 0.1, Holds.STRING: "é"}

    def make_shape(depth: int) -> Shape:
        if not depth or chance.random() < 0.2:
            return Shape(chance.choice(list(scalars)))
        if chance.random() < 0.5:
            return Shape(Holds.LIST, (make_shape(depth - 1),))
        return struct(
            **{name: make_shape(depth - 1) for name in chance.sample(["", "a.b", "é"], 2)}
        )

    def make(shape: Shape) -> object:
        if chance.random() < 0.2:
            return None
        if shape.holds is Holds.LIST:
            return [make(shape.children[0]) for _ in range(chance.randrange(3))]
        fields = chance.sample(shape.children, chance.randint(0, len(shape.children)))
        return scalars.get(shape.holds, {child.name: make(child) for child in fields})

    for _ in range(100):
        inner = make_shape(4)
        payloads = [json.dumps({"x": make(inner)}).encode().ljust(200) for _ in range(3 * PIECE)]
        assert decode(payloads, struct(x=inner)) == []


def test_a_damaged_record_is_left_or_has_the_usual_values() -> None:
    chance = random.Random(0)
    read = 0
    for _ in range(1_500):
        damaged = bytearray(USUAL)
        at = chance.randrange(len(damaged))
        damaged[at : at + chance.randrange(3)] = chance.choices(b'{}[]",:\\-.e019 \n\0\xc3', k=1)
        read += decode([bytes(damaged)]) == []
    assert read > 100
