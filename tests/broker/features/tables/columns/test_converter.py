"""Records as rows: every type of each format, evolution, limits, and records that do not fit."""

from __future__ import annotations

import asyncio
import datetime
import io
import json
import math
import random
import re
import uuid
from decimal import Decimal
from typing import Any

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.schema import index_by_id

from quorate_broker.features.registry.calls import Call, Caller, Reply
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.schemas import framing, json_text, requests, shapes
from quorate_broker.features.registry.schemas.engine import InProcessEngine
from quorate_broker.features.registry.schemas.model import InvalidSchemaError, Schema, SchemaType
from quorate_broker.features.tables.columns import (
    arrays,
    bulk_avro,
    bulk_json,
    evolution,
    layout,
    reading,
)
from quorate_broker.features.tables.columns.converter import (
    Converter,
    TooLargeError,
    UnavailableError,
    count_step,
)
from quorate_broker.interfaces.client.reader import Fetched
from quorate_testkit.broker.cases import typed_records
from quorate_testkit.broker.harnesses.registry import avro

UTC = datetime.UTC
PLACE = (layout.PARTITION, layout.OFFSET, layout.TIMESTAMP, layout.HEADERS)
NAMES = (layout.SCHEMA_ID, layout.TYPE)
GUID = uuid.UUID(int=7)


class Table:
    """A table of the topic `t`, and the answers of its registry."""

    def __init__(self, engine: InProcessEngine | None = None) -> None:
        self.answers: dict[str, Any] = {}
        self.schemas: list[Schema] = []
        self.refusal: Reply | None = None
        self.calls = 0
        self.engine = engine or InProcessEngine()
        self.converter = Converter(RegistryClient(self, Caller()), self.engine)
        self.schema = layout.BASE
        self.records: list[Fetched] = []
        self.files: list[pa.Table] = []

    async def answer(self, caller: Caller, call: Call) -> Reply:
        self.calls += 1
        found = self.answers.get("/".join(call.path))
        if self.refusal or found is None:
            return self.refusal or Reply.refusing(RegistryError(40403, "no"))
        return Reply(200, json.dumps(found).encode())

    def register(self, schema: Schema, subject: str = "t-value") -> int:
        self.schemas.append(schema)
        number = len(self.schemas)
        references = []
        for at, imported in enumerate(schema.dependencies):
            name = f"import-{number}-{at}"
            answer = {"schema": imported.text, "schemaType": schema.type}
            self.answers[f"subjects/{name}/versions/1"] = answer
            references.append({"name": imported.name, "subject": name, "version": 1})
        versions = self.answers.setdefault(f"subjects/{subject}/versions", [])
        versions.append(len(versions) + 1)
        answer = {"id": number, "schema": schema.text, "schemaType": schema.type}
        self.answers[f"schemas/ids/{number}"] = answer = answer | {"references": references}
        for version in versions[-1], "latest":
            path = f"subjects/{subject}/versions/{version}"
            self.answers[path] = answer | {"version": versions[-1]}
        return number

    def avro(self, text: str, *values: object, subject: str = "t-value") -> list[bytes]:
        number = self.register(Schema(SchemaType.AVRO, text), subject)
        parsed = fastavro.parse_schema(json.loads(text))
        outputs = [io.BytesIO() for _ in values]
        for output, value in zip(outputs, values, strict=True):
            fastavro.schemaless_writer(output, parsed, value)
        return [framing.join(number, output.getvalue()) for output in outputs]

    def protobuf(self, text: str, *values: object, syntax: str = "proto3") -> list[bytes]:
        schema = Schema(SchemaType.PROTOBUF, f'syntax = "{syntax}"; {text}')
        documents = [json.dumps(value).encode() for value in values]
        payloads = asyncio.run(self.engine.encode(schema, documents))
        assert all(isinstance(payload, bytes) for payload in payloads), payloads
        number = self.register(schema)
        return [framing.join(number, payload) for payload in payloads]

    def json(self, subject: str = "t-value", /, **properties: object) -> int:
        typed = {
            name: {"type": kind} if isinstance(kind, str) else kind
            for name, kind in properties.items()
        }
        text = json.dumps({"type": "object", "properties": typed})
        return self.register(Schema(SchemaType.JSON, text), subject)

    def append(self, *values: bytes | Fetched | None) -> pa.Table:
        """Also writes and reads Parquet, and compares the whole table with its records."""
        records = [
            value if isinstance(value, Fetched) else record(value, offset=offset)
            for offset, value in enumerate(values, len(self.records))
        ]
        done = asyncio.run(self.converter.convert("t", records, self.schema))
        done.rows.validate(full=True)
        assert done.rows.schema.equals(layout.to_arrow(done.schema), check_metadata=True)
        assert (done.schema is self.schema) == (done.schema == self.schema)
        for field_id, field in index_by_id(self.schema).items():
            assert done.schema.find_field(field_id).name == field.name
        self.schema = done.schema
        self.records += records
        file = pa.BufferOutputStream()
        pq.write_table(done.rows, file)
        self.files.append(pq.read_table(pa.BufferReader(file.getvalue())))
        assert self.compare(self.rows) == {}
        return done.rows

    def add(self, *values: bytes | Fetched | None) -> list[dict[str, Any]]:
        return show(self.append(*values))

    @property
    def rows(self) -> pa.Table:
        return pa.concat_tables(layout.conform(file, self.schema) for file in self.files)

    @property
    def types(self) -> dict[str, str]:
        added = self.schema.fields[len(layout.BASE.fields) :]
        return {field.name: str(field.field_type) for field in added}

    def compare(self, rows: pa.Table) -> dict[int, str]:
        return asyncio.run(self.converter.compare("t", self.records, rows, self.schema))


def record(
    value: bytes | None, key: bytes | None = None, headers: Any = (), offset: int = 0, ms: int = 5
) -> Fetched:
    return Fetched("t", 3, offset, ms, key, value, headers)


def show(rows: pa.Table) -> list[dict[str, Any]]:
    """Leaves out the nulls, and the columns that every typed record has."""
    listed = rows.drop_columns([*PLACE, *NAMES]).to_pylist(maps_as_pydicts="strict")
    return [{name: value for name, value in row.items() if value is not None} for row in listed]


def logical(kind: str, name: str, /, **more: object) -> dict[str, object]:
    return {"type": kind, "logicalType": name, **more}


def is_error(row: dict[str, Any], raw: bytes, reason: str) -> bool:
    return row.keys() == {"_raw", "_error"} and row["_raw"] == raw and reason in row["_error"]


def test_records_without_a_schema_keep_their_bytes_and_place() -> None:
    table = Table()
    headers = (("a", b"1"), ("a", None), ("\udcff", b""))
    values = [b'{"id": 1}', b"", (7).to_bytes(8), b"\1" * 20]
    rows = table.append(record(b"\xff", b"k", headers, 9), record(None, b"k", ms=-1), *values)
    assert table.schema is layout.BASE
    assert rows[layout.VALUE].to_pylist() == [b"\xff", None, *values]
    assert layout.find_tombstones(rows).to_pylist() == [False, True, *[False] * 4]
    first, second, *_ = rows.select(PLACE).to_pylist()
    assert list(first.values())[:3] == [3, 9, datetime.datetime.fromtimestamp(0.005, UTC)]
    assert [tuple(header.values()) for header in first["_headers"]] == [
        *headers[:2],
        ("\\xff", b""),
    ]
    assert second["_timestamp"] is None
    assert table.add() == []


def test_a_timestamp_that_iceberg_cannot_hold_is_named_in_an_error_row() -> None:
    (row,) = Table().add(record(b"v", ms=1 << 62))
    assert is_error(row, b"v", str(1 << 62))


NODE = json.loads(avro("Node", n="int", next=["null", "Node"]))
MOMENT = datetime.datetime(2026, 1, 2, 3, 4, 5, 678000, UTC)
LOCAL = MOMENT.replace(tzinfo=None)
TINY = Decimal("1e-38")
AVRO_TYPES = {
    # The type, a value, the column's type, and the cell if it differs from the value.
    "boolean": ("boolean", False, "boolean"),
    "int": ("int", -(2**31), "int"),
    "long": ("long", 2**63 - 1, "long"),
    "float": ("float", 0.5, "float"),
    "double": ("double", -math.inf, "double"),
    "string": ("string", "é\0😀", "string"),
    "bytes": ("bytes", b"\xff", "binary"),
    "fixed": ({"type": "fixed", "name": "Two", "size": 2}, b"ab", "binary"),
    "enum": ({"type": "enum", "name": "Size", "symbols": ["S", "L"]}, "L", "string"),
    "nullable": (["string", "null"], "", "string"),
    "array": ({"type": "array", "items": ["null", "int"]}, [1, None], "list<int>"),
    "map": ({"type": "map", "values": "long"}, {"a": 1}, "map<string, long>"),
    "date": (logical("int", "date"), MOMENT.date(), "date"),
    "millis": (logical("long", "timestamp-millis"), MOMENT, "timestamptz"),
    "local": (logical("long", "local-timestamp-micros"), LOCAL, "timestamp"),
    "debezium": (
        {"type": "long", "connect.name": "io.debezium.time.Timestamp"},
        *(1_767_323_045_678, "timestamp", LOCAL),
    ),
    "nanos": (logical("long", "timestamp-nanos"), 2**62 + 1, "long"),
    "clock": (logical("int", "time-millis"), LOCAL.time(), "string", "03:04:05.678"),
    "uuid": (logical("string", "uuid"), GUID, "string", str(GUID)),
    "uuid16": (logical("fixed", "uuid", name="Id", size=16), GUID.bytes, "string", str(GUID)),
    "money": (
        logical("bytes", "decimal", precision=4, scale=2),
        Decimal("-99.99"),
        "decimal(4, 2)",
    ),
    "tiny": (logical("bytes", "decimal", precision=38, scale=38), TINY, "decimal(38, 38)"),
    "huge": (logical("bytes", "decimal", precision=50), Decimal(10**45), "string", str(10**45)),
    "empty": (json.loads(avro("Empty")), {}, "string", "{}"),
}


def test_each_avro_type_has_an_exact_column() -> None:
    table = Table()
    text = avro(**{name: case[0] for name, case in AVRO_TYPES.items()})
    rows = table.append(*table.avro(text, {name: case[1] for name, case in AVRO_TYPES.items()}))
    assert table.types == {name: case[2] for name, case in AVRO_TYPES.items()}
    assert show(rows) == [{name: (case[3:] or case[1:])[0] for name, case in AVRO_TYPES.items()}]
    assert rows.select(NAMES).to_pylist() == [{"_schema_id": 1, "_type": "Order"}]


def test_many_avro_records_get_the_rows_of_few_and_only_odd_ones_reach_the_worker() -> None:
    sent: list[bytes] = []

    class Watched(InProcessEngine):
        async def _execute(self, request: requests.Request) -> requests.Reply:
            sent.extend(getattr(request, "payloads", ()))
            return await super()._execute(request)

    table = Table(Watched())
    texts = ("clock", "uuid16", "huge", "empty")
    cases = {name: case for name, case in AVRO_TYPES.items() if name not in texts}
    text = avro(**{name: case[0] for name, case in cases.items()})
    usual = {name: case[1] for name, case in cases.items()}
    good, long = table.avro(text, usual, usual | {"array": [1] * 5})
    few = table.append(good, good[:-1], None, long)
    sent.clear()
    order = [*[0] * bulk_avro.MIN_RECORDS, 1, 2, 3, 0]
    many = table.append(*(table.records[at] for at in order))
    assert many.equals(few.take(order))
    assert set(sent) == {good[5:-1], long[5:]}


def test_a_database_may_have_times_outside_of_a_day() -> None:
    table = Table()
    text = avro(at={"type": "long", "connect.name": "io.debezium.time.MicroTime"})
    times = {"24:00:00": 86_400_000_000, "-838:59:59.000001": -3_020_399_000_001}
    rows = table.add(*table.avro(text, *({"at": count} for count in times.values())))
    assert rows == [{"at": written} for written in times]


def test_a_union_has_a_field_for_each_branch_and_a_recursion_ends_in_json() -> None:
    table = Table()
    chain = {"n": 1, "next": {"n": 2, "next": {"n": 3, "next": None}}}
    values = [{"u": 5}, {"u": ("long", 5)}, {"u": None}, {"u": chain}]
    rows = table.add(*table.avro(avro(u=["null", "int", "long", NODE]), *values))
    none = {"int": None, "long": None, "Node": None}
    node = {"n": 1, "next": '{"n":2,"next":{"n":3,"next":null}}'}
    assert rows == [
        *({"u": none | {"int": 5}}, {"u": none | {"long": 5}}),
        *({}, {"u": none | {"Node": node}}),
    ]


def test_a_value_that_is_not_a_record_is_one_column() -> None:
    table = Table()
    number = table.register(Schema(SchemaType.AVRO, '"bytes"'))
    rows = table.append(*table.avro('["null", "string"]', "a", None), framing.join(number, b"\4"))
    assert show(rows) == [{"value_2": "a"}, {}, {"value": b"\4"}]
    assert not any(layout.find_tombstones(rows).to_pylist())


@pytest.mark.parametrize(
    ("kind", "payload", "reason"),
    [
        ("string", b"\x08a", "expected 4 bytes, but it has 1 left, in the field x"),
        ("string", b"\0\0", "1 byte after its last value"),
        ("string", b"\x06\xed\xa0\xbd", "half of a surrogate pair"),
        ("string", b"\2\xff", "invalid start byte, in the field x"),
        ("string", b"\1", "expected -1 bytes"),
        ("int", framing.write_zigzag(2**31), "x has 2147483648, which does not fit the type int"),
        ("long", b"\xff" * 9 + b"\x7f", "schema 1"),
        (logical("long", "timestamp-millis"), framing.write_zigzag(2**63 - 1), "type timestamp"),
        (logical("bytes", "decimal", precision=2), b"\2\x64", "more than its 2 digits"),
        ({"type": "array", "items": "null"}, framing.write_zigzag(2**40), "values per byte"),
    ],
)
def test_a_bad_avro_record_is_an_error_row_between_good_ones(
    kind: object, payload: bytes, reason: str
) -> None:
    table = Table()
    number = table.register(Schema(SchemaType.AVRO, avro(x=kind)))
    good, bad = framing.join(number, b"\0"), framing.join(number, payload)
    before, row, after = table.add(good, bad, good)
    assert is_error(row, bad, reason), row
    assert before.keys() == after.keys() == {"x"}


IMPORTS = "".join(
    f'import "{name}.proto";'
    for name in (
        *(f"google/protobuf/{name}" for name in ("timestamp", "duration", "wrappers", "struct")),
        *("google/protobuf/any", "google/type/date", "google/type/timeofday"),
        "confluent/type/decimal",
    )
)
ORDER = f"""package shop; {IMPORTS}
message Order {{
  uint64 big = 1; uint32 small = 2; optional int32 maybe = 3; bytes data = 4; Size size = 5;
  oneof paid {{ string card = 6; bool cash = 7; }}
  map<int32, Line> lines = 8; repeated float ratios = 9; Order parent = 10;
  google.protobuf.Timestamp placed_at = 11; google.protobuf.Duration pause = 12;
  google.protobuf.Int64Value count = 13; google.protobuf.Struct free = 14;
  google.protobuf.Any any = 15; google.type.Date day = 16; google.type.TimeOfDay opens = 17;
  confluent.type.Decimal total = 18;
}}
message Line {{ string sku = 1; }} enum Size {{ S = 0; L = 1; }}"""
UNSET = {"big": 0, "small": 0, "data": b"", "size": "S", "lines": {}, "ratios": []}


def test_each_protobuf_type_has_an_exact_column() -> None:
    table = Table()
    same = {"big": 2**64 - 1, "small": 2**32 - 1, "maybe": 0, "size": "L", "cash": False}
    same |= {"lines": {"-1": {"sku": "a"}}, "ratios": [0.5], "count": 0, "opens": "08:30:00"}
    given = {"data": "/w==", "placed_at": "2026-01-02T03:04:05.678Z", "pause": "-1.000000001s"}
    given |= {"free": {"a": [None]}, "day": "2026-01-02", "total": 19.99}
    given |= {"any": {"@type": "x/shop.Line", "sku": "b"}}
    values = same | given, {"size": 7, "parent": {}}, {"@type": "shop.Line", "sku": "c"}
    rows = table.append(*table.protobuf(ORDER, *values))
    full, empty, line = show(rows)
    assert full == same | {
        "data": b"\xff",
        "placed_at": MOMENT,
        "pause": Decimal("-1.000000001"),
        "free": '{"a":[null]}',
        "day": MOMENT.date(),
        "total": "19.99",
        "any": '{"@type":"x/shop.Line","sku":"b"}',
    }
    assert json.loads(empty.pop("parent"))["size"] == "S"
    assert (empty, line) == (UNSET | {"size": "7"}, {"sku": "c"})
    assert rows[layout.TYPE].to_pylist() == ["shop.Order", "shop.Order", "shop.Line"]
    assert (table.types["big"], table.types["small"]) == ("decimal(20, 0)", "long")


def test_what_protobuf_columns_lack_or_round_is_in_the_rest() -> None:
    table = Table()
    exact = "2026-01-02T03:04:05.678000999Z"
    unknown = {"@bytes": "+AEB"}
    values = {"placed_at": exact}, unknown | {"lines": {"1": unknown, "2": {}}}
    rounded, newer = table.add(*table.protobuf(ORDER, *values))
    assert (rounded["placed_at"], json.loads(rounded["_rest"])) == (MOMENT, {"placedAt": exact})
    assert json.loads(newer["_rest"]) == unknown | {"lines": {"1": unknown}}
    text = (
        "message M { extensions 1 to 9; optional int32 a = 10; } extend M { optional bool e = 1; }"
    )
    (row,) = table.add(*table.protobuf(text, {"[e]": True}, syntax="proto2"))
    assert row == {"_rest": '{"[e]":true}'}


def test_bad_and_ambiguous_protobuf_records_are_error_rows() -> None:
    table = Table()
    (partial,) = table.protobuf(ORDER, {"day": {"month": 1}})
    text = """message A { map<string, int32> m = 1;
      message Scan { optional bytes data = 1; } message Note { optional string text = 1; } }"""
    table.protobuf(text, syntax="proto2")
    cases = {
        partial: "google.type.Date",
        framing.join(1, b"\0\x0a"): "do not decode",
        framing.join(1, b"\2\x7e"): "no message with the indexes",
        framing.join(2, b"\4\0\2\x0a\2hi"): "can be A.",
    }
    for row, (value, reason) in zip(table.add(*cases), cases.items(), strict=True):
        assert is_error(row, value, reason), row
    assert table.schema is layout.BASE


def test_json_has_columns_for_declared_types_and_the_rest_keeps_all_else() -> None:
    table = Table()
    line = {"properties": {"n": {"type": "integer"}, "again": {"$ref": "#/properties/line"}}}
    number = table.json(
        id="integer",
        ratio="number",
        ok="boolean",
        any={},
        line=line,
        note={"oneOf": [{"type": "null"}, {"type": "string", "format": "date"}]},
        mixed={"type": ["string", "integer"]},
        lines={"type": "array", "items": {"$ref": "#/properties/line"}},
        pair={"type": "array", "items": [{"type": "string"}, {"type": "integer"}]},
        labels={"type": "object", "additionalProperties": {"type": "string"}},
    )
    rows = table.add(
        b'{"id": 1, "ratio": 2, "ok": true, "any": "a", "note": "x", "mixed": 1, "pair": ["a", 1]}',
        framing.join(number, b'{"id": 1e3, "labels": {"a": "b"}, "line": {"again": {"n": 1}}}'),
        b'{"lines": [{"n": 1}, {"n": 2, "x": null}], "more": [0.10, 1e400, "\\ud83d"]}',
        b'\xef\xbb\xbf{"ratio": 0.12345678901234567890123, "id": 0, "id": 2}',
        b'{"ratio": 9007199254740993}',
    )
    assert rows == [
        {
            "id": 1,
            "ratio": 2,
            "ok": True,
            "any": '"a"',
            "note": "x",
            "mixed": "1",
            "pair": '["a",1]',
        },
        {"id": 1000, "labels": {"a": "b"}, "line": {"n": None, "again": '{"n":1}'}},
        {
            "lines": [{"n": 1, "again": None}, {"n": 2, "again": None}],
            "_rest": '{"lines":[null,{"x":null}],"more":[0.1,1E+400,"\\ud83d"]}',
        },
        {"id": 2, "ratio": 0.12345678901234568, "_rest": '{"ratio":0.12345678901234567890123}'},
        {"ratio": 2.0**53, "_rest": '{"ratio":9007199254740993}'},
    ]


@pytest.mark.parametrize("prefix", [b"", framing.write_prefix(2)], ids=["plain", "with an id"])
def test_many_json_records_get_the_rows_of_few(
    prefix: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = Table()
    table.json(id="string")
    table.json(id="integer", ms="number")
    values = b'{"id": 1, "ms": 0.5}', b'{"id": "a"}', b'{"id": 2, "more": 3}', b"{"
    few = table.append(*(prefix + value for value in values), None)
    parsed: list[bytes] = []
    parse = json_text.read_value
    monkeypatch.setattr(json_text, "read_value", lambda data: parsed.append(data) or parse(data))
    order = [4, *[0] * bulk_json.PIECE_RECORDS, 1, 0, 2, 3]
    records = [table.records[at] for at in order]
    many = asyncio.run(table.converter.convert("t", records, table.schema)).rows
    assert many.equals(few.take(order))
    assert parsed == [values[at] for at in order[-4:]]


def test_json_of_another_type_is_never_converted() -> None:
    table = Table()
    tags = {"type": "array", "items": {"type": "string"}}
    labels = {"type": "object", "additionalProperties": {"type": "integer"}}
    table.json(id="integer", ratio="number", ok="boolean", tags=tags, labels=labels)
    cases = {
        b'{"id": "1"}': 'the field id has "1", which does not fit the type long',
        b'{"id": true}': "id has true",
        b'{"id": 1.5}': "id has 1.5",
        b'{"id": 9223372036854775808}': "id has 9223372036854775808",
        b'{"id": 1e999999}': "id has 1E+999999",
        b'{"ratio": 1e-400}': "ratio has 1E-400",
        b'{"ratio": false}': "ratio has false",
        b'{"ok": 1}': "ok has 1",
        b'{"tags": "abc"}': "the type array",
        b'{"tags": ["a", 2]}': "tags[] has 2",
        b'{"tags": ["\\ud83d"]}': "tags[] has",
        b'{"labels": {"\\ud83d": 1}}': "labels[] has",
        b'{"labels": [["a", 1]]}': "the type map",
        b"[1]": "the record has [1]",
        b'{"ratio": NaN}': "cannot read the record as JSON",
        b"{} {}": "cannot read the record as JSON",
        b'{"x": "\xff"}': "cannot read the record as JSON",
        b"": "cannot read the record as JSON",
        b'{"x":' + b"[" * 300 + b"]" * 300 + b"}": "nested more than",
        b"[" * 200_000: "nested more than",
    }
    good = {"id": 1, "tags": [], "labels": {"a": 1}}
    rows = table.add(*(value for bad in cases for value in (json.dumps(good).encode(), bad)))
    assert rows[::2] == [good] * len(cases)
    for row, (value, reason) in zip(rows[1::2], cases.items(), strict=True):
        assert is_error(row, value, reason), row


def test_plain_json_takes_the_newest_version_that_it_fits_and_keeps_its_row() -> None:
    table = Table()
    value = b'{"id": 1, "note": "a"}'
    assert table.add(value) == [{"_value": value}]
    table.json(id="integer")
    assert table.add(value) == [{"id": 1, "_rest": '{"note":"a"}'}]
    table.json(id="string", note="string")
    rows = table.append(b'{"id": "b", "note": "a"}', value, b'{"id": []}')
    assert rows[layout.SCHEMA_ID].to_pylist() == [2, 1, None]
    assert show(rows)[0] == {"id_2": "b", "note": "a"}
    assert "schema 2" in show(rows)[2]["_error"]


def test_a_schema_can_be_named_in_a_header_or_by_its_guid() -> None:
    table = Table()
    (value,) = table.avro(avro(id="int"), {"id": 0})
    table.answers[f"schemas/guids/{GUID}"] = table.answers["schemas/ids/1"]
    prefix = framing.write_prefix(GUID)
    named = [record(b"\0", headers=((framing.VALUE_HEADER, name),)) for name in (value[:5], prefix)]
    tombstone = record(None, headers=named[0].headers)
    assert table.add(*named, prefix + b"\0", tombstone) == [{"id": 0}] * 3 + [{}]


def test_a_key_keeps_its_bytes_and_gets_fields_if_it_has_a_schema() -> None:
    table = Table()
    (key,) = table.avro(avro("Key", id="int"), {"id": 4}, subject="t-key")
    (value,) = table.avro(avro(_key_fields="int"), {"_key_fields": 5})
    rows = table.add(record(value, key), record(None, key), record(value, key + b"x"))
    typed = {"_key": key, "_key_fields": {"id": 4}}
    assert rows == [typed | {"_key_fields_2": 5}, typed, {"_key": key + b"x", "_key_fields_2": 5}]
    swapped = table.rows.to_pydict() | {"_key_fields": [{"id": 4}, {"id": 9}, None]}
    assert table.compare(pa.table(swapped, table.rows.schema)) == {1: "_key_fields"}
    table.json("t-key", id="integer")
    assert table.add(record(None, b'{"id": 6}'))[0]["_key_fields"] == {"id": 6}


def test_columns_are_added_and_widened_and_a_changed_type_gets_its_own() -> None:
    table = Table()

    def version(digits: int, inner: dict[str, str], **fields: object) -> str:
        lines = {"type": "array", "items": json.loads(avro("Line", **inner))}
        return avro(**fields, total=logical("bytes", "decimal", precision=digits), lines=lines)

    first = {"id": 1, "ratio": 0.5, "note": "a", "gone": True, "total": 9, "lines": [{"n": 1}]}
    text = version(1, {"n": "int"}, id="int", ratio="float", note="string", gone="boolean")
    (old,) = table.avro(text, first | {"total": Decimal(9)})
    table.add(old)
    second = {"id": 2**40, "ratio": 0.1, "total": Decimal(99), "lines": [{"s": "b", "n": 2**40}]}
    inner = {"s": "string", "n": "long"}
    text = version(2, inner, note_2="int", note="int", ratio="double", id="long")
    (new,) = table.avro(text, second | {"note": 3, "note_2": 4})
    table.add(new, old, new)
    first["lines"] = [{"n": 1, "s": None}]
    assert show(table.rows) == [first, second | {"note_2": 4, "note_3": 3}] * 2
    kinds = [table.types[name] for name in ("id", "ratio", "total")]
    assert kinds == ["long", "double", "decimal(2, 0)"]
    assert table.schema.find_field("note_3").doc == 'The field "note"'


def test_a_string_and_json_do_not_share_a_column() -> None:
    table = Table()
    values = [framing.join(table.json(x=kind), b'{"x": "a"}') for kind in ("string", {})]
    assert table.add(*values, *values) == [{"x": "a"}, {"x_2": '"a"'}] * 2


def test_every_field_gets_a_name_that_engines_accept() -> None:
    table = Table()
    names = ["_offset", "_partition", "_RAW", "id", "ID", "id_2", "a.b", "a_b", "", "é ü"]
    value = json.dumps({name: at for at, name in enumerate(names)}).encode()
    table.json(**dict.fromkeys(names, "integer"))
    (row,) = table.add(value)
    expected = ["_offset_2", "_partition_2", "_RAW_2", "id", "ID_2", "id_2_2", "a_b", "a_b_2"]
    assert row == {name: at for at, name in enumerate([*expected, "_", "é ü"])}
    table.json(**dict.fromkeys(reversed(names), "integer"))
    assert table.add(value) == [row]


def test_new_columns_never_take_the_id_of_a_dropped_one() -> None:
    table = Table()
    records = list(map(record, table.avro(avro(id="int"), {"id": 1})))
    done = asyncio.run(table.converter.convert("t", records, layout.BASE, last_column_id=50))
    assert done.schema.find_field("id").field_id == 51


def test_what_is_too_wide_or_too_deep_stays_json(monkeypatch: pytest.MonkeyPatch) -> None:
    table = Table()
    kind, value = "int", 1
    for _ in range(shapes.MAX_LEVELS + 1):
        kind, value = {"type": "array", "items": kind}, [value]
    wide = {f"f{at}": "boolean" for at in range(shapes.MAX_FIELDS)}
    text = avro(deep=kind, wide=json.loads(avro("Wide", **wide)))
    (row,) = table.add(*table.avro(text, {"deep": value, "wide": dict.fromkeys(wide, True)}))
    assert json.loads(row["wide"]) == dict.fromkeys(wide, True)
    levels = shapes.MAX_LEVELS - 1
    assert json.dumps(row["deep"]) == "[" * levels + '"[[1]]"' + "]" * levels
    monkeypatch.setattr(evolution, "MAX_COLUMNS", len(index_by_id(table.schema)) + 1)
    (refused,) = table.avro(avro(a="int", b="int"), {"a": 1, "b": 2})
    rows = table.add(refused, *table.avro(avro(c="int"), {"c": 3}))
    assert is_error(rows[0], refused, "columns, but the limit is")
    assert rows[1] == {"c": 3}


def test_columns_that_no_record_has_share_their_memory() -> None:
    table = Table()
    table.json(**{f"f{at}": "string" for at in range(200)})
    rows = table.append(*[b'{"f7": "a"}', None] * 500)
    assert rows.get_total_buffer_size() < 20 * 8 * len(rows)


def test_a_wide_table_is_converted_in_smaller_steps() -> None:
    table = Table()
    table.json(**{f"f{at}": "string" for at in range(shapes.MAX_FIELDS)})
    asked = [record(b"{}")]
    schema = asyncio.run(table.converter.convert("t", asked, layout.BASE)).schema
    assert count_step(schema) * len(schema.fields) <= arrays.MAX_CELLS
    assert 0 < count_step(schema) < count_step(layout.BASE)


def test_the_nulls_in_a_list_count_towards_the_limits() -> None:
    table = Table()
    item = {"type": "object", "properties": {f"f{at}": {"type": "integer"} for at in range(500)}}
    table.json(items={"type": "array", "items": item})
    small, large = (json.dumps({"items": [{}] * count}).encode() for count in (1_000, 10_000))
    (row,) = table.add(large)
    assert is_error(row, large, "including the nulls")
    with pytest.raises(TooLargeError) as raised:
        table.append(*[small] * 20)
    assert 0 < raised.value.count <= 8


def test_only_the_record_that_exceeds_a_limit_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    class Limited(InProcessEngine):
        async def _execute(self, request: requests.Request) -> requests.Reply:
            if b"\x08bomb" in getattr(request, "payloads", ()):
                raise InvalidSchemaError("the request needs too much memory")
            return await super()._execute(request)

    monkeypatch.setattr(requests, "MAX_RESULT_BYTES", 100)
    monkeypatch.setattr(arrays, "MAX_CELLS", 10)
    table = Table(Limited())
    texts = ["a" * 40, "bomb", "b" * 40, "c" * 200, "d" * 40, "e" * 40]
    rows = table.add(*table.avro('"string"', *texts))
    assert [row.get("value") for row in rows] == [texts[0], None, texts[2], None, *texts[4:]]
    table.json(n={"type": "array", "items": {"type": "integer"}})
    lists = [[1] * 5, [2] * 20, [3] * 5]
    rows = table.add(*(json.dumps({"n": numbers}).encode() for numbers in lists))
    assert [row.get("n") for row in rows] == [lists[0], None, lists[2]]


@pytest.mark.parametrize("subject", ["t-value", "t-Order"])
def test_unknown_ids_do_not_hide_a_known_one(subject: str) -> None:
    table = Table()
    (good,) = table.avro(avro(id="int"), {"id": 1}, subject=subject)
    others = [*(framing.join(number, b"") for number in range(100, 150)), b"text"]
    *rows, last = table.add(*others, good)
    assert last == {"id": 1}
    if subject == "t-value":
        assert is_error(rows[0], others[0], "the registry has no schema 100")
        assert is_error(rows[-1], b"text", "the subject t-value has AVRO")
    else:
        assert rows == [{"_value": value} for value in others]
        assert table.calls <= reading.MAX_MISSES + 3


def test_a_schema_that_cannot_be_parsed_gives_error_rows() -> None:
    table = Table()
    values = [framing.join(table.register(Schema(kind, "{")), b"{}") for kind in SchemaType]
    for number, row in enumerate(table.add(*values), start=1):
        assert is_error(row, values[number - 1], f"cannot decode with schema {number}")


@pytest.mark.parametrize(
    "refusal",
    [
        *(Reply.refusing(RegistryError(code, "no")) for code in (50004, 429, 401, 40301, 404)),
        Reply(404, b"<html>"),
    ],
)
def test_a_registry_that_does_not_answer_decides_nothing(refusal: Reply) -> None:
    table = Table()
    number = table.json(id="integer")
    for value in b'{"id": 1}', framing.join(number, b'{"id": 1}'):
        table.refusal = refusal
        table.converter = Converter(RegistryClient(table, Caller()), table.engine)
        with pytest.raises(UnavailableError, match="the topic t"):
            table.add(value)
        table.refusal = None
        assert table.add(value) == [{"id": 1}]


def test_the_comparison_finds_a_change_in_any_column() -> None:
    table = Table()
    text = avro(ratio="double", at=logical("long", "timestamp-micros"))
    values = table.avro(text, {"ratio": math.nan, "at": 2**62}, {"ratio": 1.0, "at": 1})
    table.append(*values, b"bad", None)
    rows = table.rows
    for name, order, expected in [
        ("ratio", [1, 1, 2, 3], {0: "ratio"}),
        ("at", [0, 0, 2, 3], {1: "at"}),
        ("_offset", [0, 1, 2, 2], {3: "_offset"}),
        ("_raw", [0, 1, 3, 3], {2: "_raw"}),
        ("_error", [0, 1, 3, 3], {2: "_value"}),
        ("_schema_id", [0, 3, 2, 3], {1: "_value"}),
    ]:
        at = rows.column_names.index(name)
        changed = rows.set_column(at, rows.field(at), rows[name].take(order))
        assert table.compare(changed) == expected
    table.converter = Converter(None)
    with pytest.raises(UnavailableError, match="no registry"):
        table.compare(rows)


@pytest.mark.parametrize("format_name", typed_records.MAKERS)
def test_generated_schemas_and_damaged_records_never_stop_a_table(format_name: str) -> None:
    for seed in range(3):
        chance = random.Random(seed)
        table = Table()
        for _ in range(2):
            sample = typed_records.MAKERS[format_name](chance)
            number = table.register(sample.schema)
            damaged = [bytearray(payload) for payload in sample.payloads]
            for payload in damaged:
                payload[chance.randrange(len(payload))] = chance.randrange(256)
            payloads = [*sample.payloads, *map(bytes, damaged)]
            rows = table.append(*(framing.join(number, payload) for payload in payloads))
            # The generator makes values that no column holds: in JSON many, in Protobuf times.
            if format_name != "json":
                errors = rows[layout.ERROR].to_pylist()[: len(sample.payloads)]
                expected = re.compile("can be shop|(Timestamp|Duration) whose fields are out of")
                assert [error for error in errors if error and not expected.search(error)] == []
