"""Arranges what `reader` reads as the cells of `schemas.shapes`."""

from __future__ import annotations

import collections
import itertools
import uuid
from decimal import Decimal
from typing import Any

import msgspec

from quorate_broker.features.registry.schemas import json_text, shapes, times
from quorate_broker.features.registry.schemas.avro import decimals, logical_times, reader
from quorate_broker.features.registry.schemas.avro.names import RECORDS, short_name, type_name
from quorate_broker.features.registry.schemas.avro.reader import Input, Read, Reader, View
from quorate_broker.features.registry.schemas.model import MAX_RECORD_BYTES
from quorate_broker.features.registry.schemas.shapes import AvroEncoding, Holds, Shape
from quorate_broker.features.registry.schemas.values import (
    MICROSECOND_NS,
    MILLISECOND_NS,
    TimeKind,
    Value,
)

_PLAIN = {
    "null": Holds.JSON,
    "boolean": Holds.BOOLEAN,
    "enum": Holds.STRING,
}
_TIMESTAMPS = {TimeKind.INSTANT: Holds.INSTANT, TimeKind.LOCAL: Holds.LOCAL}
_SCALES = {MILLISECOND_NS: 3, MICROSECOND_NS: 6}
_UUID_BYTES = 16
_SYMBOL_CHARACTERS = 64 << 10
"""A shape lists symbols up to this length. Each of a thousand fields can refer to a large enum."""

_Column = tuple[Shape, Read]
_Enclosing = tuple[object, ...]


class CellReader:
    """Its `root` is the function for `reader.read_whole`."""

    def __init__(self, root: Any) -> None:
        self._printer = Reader(root, View.PRINTED)
        self._typed = Reader(root, View.TYPED)
        self._room = shapes.Room()
        self._characters_left = _SYMBOL_CHARACTERS
        if root.type == "bytes":
            self.shape, self.root = self._binary(root, self._typed.root)
        else:
            self.shape, self.root = self._compile(root, ())

    def _compile(self, schema: Any, enclosing: _Enclosing) -> _Column:
        shape, read = self._choose_column(schema, enclosing)
        encoding = self._describe(schema, shape)
        return shape if encoding is None else shape.encoded_as(encoding), read

    def _describe(self, schema: Any, shape: Shape) -> AvroEncoding | None:
        if shape.holds is Holds.JSON:
            return None
        if schema.type == "union":
            numbers = itertools.count()
            branches = tuple(
                shapes.NULL_BRANCH if branch.type == "null" else next(numbers)
                for branch in schema.schemas
            )
            inner = shape.avro if next(numbers) == 1 else AvroEncoding("union")
            return inner and msgspec.structs.replace(inner, branches=branches)
        if schema.type == "enum":
            return self._describe_enum(schema.symbols)
        if shape.holds is Holds.STRING and schema.type != "string":
            return None
        if schema.type == "fixed":
            is_usable = 0 <= schema.size <= MAX_RECORD_BYTES
            return AvroEncoding("fixed", int(schema.size)) if is_usable else None
        return AvroEncoding(schema.type)

    def _describe_enum(self, symbols: list[str]) -> AvroEncoding | None:
        if self._characters_left < 0 or not all(map(str.isidentifier, symbols)):
            return None
        text = " ".join(symbols)
        self._characters_left -= len(text)
        return AvroEncoding("enum", symbols=text) if text and self._characters_left >= 0 else None

    def _choose_column(self, schema: Any, enclosing: _Enclosing) -> _Column:
        if schema.type in _PLAIN:
            return Shape(_PLAIN[schema.type]), self._typed.compile(schema)
        match schema.type:
            case "int" | "long":
                return _integer(schema)
            case "float":
                return Shape(Holds.FLOAT), Input.read_float
            case "double":
                return Shape(Holds.DOUBLE), Input.read_double
            case "string":
                return shapes.UTF8, Input.read_utf8
            case "bytes" | "fixed":
                return self._binary(schema, self._typed.compile(schema))
        if column := self._nest(schema, enclosing):
            return column
        read = self._printer.compile(schema)
        return shapes.JSON, lambda source: json_text.write_record(read(source))

    def _nest(self, schema: Any, enclosing: _Enclosing) -> _Column | None:
        if schema.type == "union":
            return self._union(schema, enclosing)
        count = len(schema.fields) if schema.type in RECORDS else 1
        if not self._room.take(count, schema, enclosing):
            return None
        enclosing = (*enclosing, schema)
        if schema.type in RECORDS:
            return self._record(schema, enclosing)
        if schema.type == "array":
            shape, item = self._compile(schema.items, enclosing)
            return Shape(Holds.LIST, (shape,)), reader.walk_array(item)
        shape, item = self._compile(schema.values, enclosing)
        return Shape(Holds.MAP, (shape,)), reader.walk_map(item)

    def _record(self, schema: Any, enclosing: _Enclosing) -> _Column:
        columns = {field.name: self._compile(field.type, enclosing) for field in schema.fields}
        names = list(columns)
        reads = [read for _, read in columns.values()]

        def read_record(source: Input) -> Value:
            source.enter(len(reads))
            cells: list[Value] = []
            try:
                for read in reads:
                    cells.append(read(source))
            except ValueError:
                source.path.insert(0, names[len(cells)])
                raise
            source.depth -= 1
            return cells

        children = tuple(shape.named(name) for name, (shape, _) in columns.items())
        return Shape(Holds.STRUCT, children), read_record

    def _union(self, schema: Any, enclosing: _Enclosing) -> _Column | None:
        """A union with a choice is a struct, of which only the branch's field is set."""
        choices = [branch for branch in schema.schemas if branch.type != "null"]
        reads: dict[int, Read] = {}
        if len(choices) == 1:
            shape, reads[id(choices[0])] = self._compile(choices[0], enclosing)
        elif self._room.take(len(choices), schema, enclosing):
            children = []
            for index, name in enumerate(_name_branches(choices)):
                child, read = self._compile(choices[index], (*enclosing, schema))
                children.append(child.named(name))
                reads[id(choices[index])] = _set_one(read, index, len(choices))
            shape = Shape(Holds.STRUCT, tuple(children))
        else:
            return None
        branches = [reads.get(id(branch), lambda _: None) for branch in schema.schemas]
        return shape, reader.walk_union(branches)

    def _binary(self, schema: Any, read: Read) -> _Column:
        logical_type = schema.props.get("logicalType")
        if decimals.is_decimal(schema) and schema.precision <= shapes.MAX_PRECISION:
            shape = Shape(Holds.DECIMAL, precision=schema.precision, scale=schema.scale)
            return shape, lambda source: _write_digits(read(source), shape)
        if decimals.is_decimal(schema) or logical_type == "big-decimal":
            return shapes.STRING, read
        if logical_type == "uuid" and schema.type == "fixed" and schema.size == _UUID_BYTES:
            return shapes.STRING, lambda source: str(uuid.UUID(bytes=read(source)))
        return Shape(Holds.BYTES), read


def _integer(schema: Any) -> _Column:
    """A timestamp in nanoseconds stays a number, because a table's timestamps would round it."""
    match logical_times.find_unit(schema):
        case (TimeKind.DATE, _):
            return Shape(Holds.DATE), Input.read_long
        case (TimeKind.TIME_OF_DAY, unit_ns):
            return shapes.STRING, lambda source: times.write_clock(source.read_long() * unit_ns)
        case (kind, unit_ns) if unit_ns in _SCALES:
            return Shape(_TIMESTAMPS[kind], scale=_SCALES[unit_ns]), Input.read_long
    return Shape(Holds.INT if schema.type == "int" else Holds.LONG), Input.read_long


def _write_digits(number: Decimal | bytes, shape: Shape) -> str:
    if isinstance(number, bytes) or number.adjusted() + shape.scale >= shape.precision:
        raise ValueError(f"a decimal has more than its {shape.precision} digits")
    return f"{number:f}"


def _name_branches(branches: list[Any]) -> list[str]:
    names = [type_name(branch) for branch in branches]
    counts = collections.Counter(map(short_name, names))
    return [short_name(name) if counts[short_name(name)] == 1 else name for name in names]


def _set_one(read: Read, index: int, count: int) -> Read:
    def read_branch(source: Input) -> Value:
        cells: list[Value] = [None] * count
        cells[index] = read(source)
        return cells

    return read_branch
