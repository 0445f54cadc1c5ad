"""Reads Avro's binary encoding. Read next: `writer`, which takes what this module prints.

A schema is compiled to one function for each of its types, once for all of its records. The
library's reader is not used, because it does not report a union's branch.
"""

from __future__ import annotations

import contextlib
import enum
import math
import struct
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

from quorate_broker.features.registry.schemas import numbers
from quorate_broker.features.registry.schemas.avro import decimals, logical_times, writer
from quorate_broker.features.registry.schemas.avro.names import RECORDS, short_name, type_name
from quorate_broker.features.registry.schemas.model import MAX_DEPTH
from quorate_broker.features.registry.schemas.parsed import RecordError
from quorate_broker.features.registry.schemas.values import TYPE_KEY, Branch, Time, Value
from quorate_broker.shared.text import counted

FREE_VALUES = 20_000
VALUES_PER_BYTE = 10
"""The maximum number of decoded values per byte of payload. A null takes no bytes, so a tiny record
could otherwise contain billions of values."""
_SHIFTS = tuple(range(7, 70, 7))
"""Where the further bytes of an integer belong. It has at most ten bytes."""
_SHORT = tuple((byte >> 1) ^ -(byte & 1) for byte in range(0x80))
_FLOAT = struct.Struct("<f")
_DOUBLE = struct.Struct("<d")
_HALVES = "surrogatepass"
"""JavaScript's library writes half of an emoji as if it were a character."""
_OBJECTS = ("map", *RECORDS)
_UNMISTAKABLE = ("null", "boolean", "array", *_OBJECTS)
"""The JSON of these types is never that of a number or a string."""


class View(enum.Enum):
    """What the reader makes of a payload."""

    PRINTED = enum.auto()
    """JSON that names a union's branch only where the writer would choose another one."""
    TAGGED = enum.auto()
    """Avro's own JSON encoding."""
    TYPED = enum.auto()
    """The values of `schemas.values`."""
    CHECKED = enum.auto()
    """Nothing of use. The reader converts no value, and is as strict as Java's decoder."""


class Input:
    """A payload, and how much of it has been read."""

    __slots__ = ("at", "data", "depth", "path", "values_left")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0
        self.depth = 0
        self.values_left = FREE_VALUES + VALUES_PER_BYTE * len(data)
        self.path: list[str] = []
        """After an error, the names of the fields that were being read."""

    def take(self, size: int) -> bytes:
        at = self.at
        data = self.data[at : at + size]
        if len(data) != size:
            raise ValueError(f"expected {size} bytes, but it has {len(self.data) - at} left")
        self.at = at + size
        return data

    def read_long(self) -> int:
        data = self.data
        at = self.at
        try:
            byte = data[at]
            if byte < 0x80:
                self.at = at + 1
                return _SHORT[byte]
            number = byte - 0x80
            for shift in _SHIFTS:
                at += 1
                byte = data[at]
                if byte < 0x80:
                    self.at = at + 1
                    number += byte << shift
                    return (number >> 1) ^ -(number & 1)
                number += (byte - 0x80) << shift
        except IndexError:
            raise ValueError("it ends within a value") from None
        raise ValueError("an integer has more than 10 bytes")

    def read_float(self) -> float:
        number: float = _FLOAT.unpack(self.take(_FLOAT.size))[0]
        return number

    def read_double(self) -> float:
        number: float = _DOUBLE.unpack(self.take(_DOUBLE.size))[0]
        return number

    def read_bytes(self) -> bytes:
        return self.take(self.read_long())

    def read_string(self) -> str:
        size = self.read_long()
        data = self.data[self.at : self.at + size]
        if len(data) != size:
            self.take(size)  # explains it
        self.at += size
        return data.decode("utf-8", _HALVES)

    def read_utf8(self) -> bytes | str:
        """Return a string's checked bytes, or what `read_string` makes of any others."""
        size = self.read_long()
        at = self.at
        data = self.data[at : at + size]
        if len(data) != size:
            self.take(size)  # explains it
        self.at = at + size
        try:
            data.decode()
        except UnicodeDecodeError:
            return data.decode("utf-8", _HALVES)
        return data

    def choose(self, choices: list[Any]) -> Any:
        index = self.read_long()
        if not 0 <= index < len(choices):
            raise ValueError(f"the index {index} of a union or enum is out of range")
        return choices[index]

    def enter(self, count: int) -> None:
        """Begin a record, or a block of an array or a map, that has `count` values."""
        if self.depth > MAX_DEPTH:
            raise RecordError(f"the record is nested more than {MAX_DEPTH} levels deep")
        self.depth += 1
        self.values_left -= count
        if self.values_left < 0:
            raise RecordError(f"the record declares more than {VALUES_PER_BYTE} values per byte")

    def elements(self) -> Iterator[int]:
        while count := self.read_long():
            if count < 0:  # the block's size follows
                self.read_long()
            self.enter(abs(count))
            yield from range(abs(count))
            self.depth -= 1


Read = Callable[[Input], Value]


def read_whole(read: Read, payload: bytes) -> Value:
    """Raises RecordError."""
    source = Input(payload)
    try:
        value = read(source)
        if extra := len(payload) - source.at:
            raise ValueError(f"it has {counted(extra, 'byte')} after its last value")
    except ValueError as error:
        problem = f"the record does not match its Avro schema: {error}"
        raise RecordError(problem, source.path) from None
    return value


def walk_union(branches: list[Read]) -> Read:
    return lambda source: source.choose(branches)(source)


def walk_array(item: Read) -> Read:
    return lambda source: [item(source) for _ in source.elements()]


def walk_map(item: Read) -> Read:
    return lambda source: {source.read_string(): item(source) for _ in source.elements()}


class Reader:
    def __init__(self, root: Any, view: View) -> None:
        self._view = view
        self._is_json = view in (View.PRINTED, View.TAGGED)
        self._records: dict[int, Read] = {}
        self.root = self.compile(root)
        if root.type == "bytes":  # Confluent's serializers omit the length in this case
            self.root = self._binary(root, lambda source: source.take(len(source.data)))

    def read(self, payload: bytes) -> Value:
        """Raises RecordError."""
        return read_whole(self.root, payload)

    def compile(self, schema: Any) -> Read:
        match schema.type:
            case "record" | "error":
                return self._records.get(id(schema)) or self._record(schema)
            case "union":
                branches = [self._branch(schema.schemas, at) for at in range(len(schema.schemas))]
                return walk_union(branches)
            case "array":
                return walk_array(self.compile(schema.items))
            case "map":
                return walk_map(self.compile(schema.values))
        return self._scalar(schema)

    def _record(self, schema: Any) -> Read:
        """The fields are compiled with the first value, because they may refer to the record."""
        fields: list[tuple[str, Read]] = []

        def read(source: Input) -> Value:
            if not fields:
                fields.extend([(one.name, self.compile(one.type)) for one in schema.fields])
            source.enter(len(fields))
            record = {}
            try:
                for name, read_field in fields:
                    record[name] = read_field(source)
            except ValueError:
                source.path.insert(0, name)
                raise
            source.depth -= 1
            return record

        self._records[id(schema)] = read
        return read

    def _branch(self, branches: list[Any], index: int) -> Read:
        read = self.compile(branches[index])
        name = type_name(branches[index])
        if branches[index].type == "null" or self._view is View.CHECKED:
            return read
        if self._view is View.TAGGED:
            return lambda source: {name: read(source)}
        if self._view is View.PRINTED:
            return _name_if_needed(branches, index, read)
        has_choice = sum(one.type != "null" for one in branches) > 1
        return (lambda source: Branch(name, read(source))) if has_choice else read

    def _scalar(self, schema: Any) -> Read:
        match schema.type:
            case "null":
                return lambda source: None
            case "boolean":
                return lambda source: source.take(1) == b"\1"
            case "int" | "long":
                return self._integer(schema)
            case "float" | "double":
                return self._real(_FLOAT if schema.type == "float" else _DOUBLE)
            case "string":
                return Input.read_string
            case "enum":
                symbols = list(schema.symbols)
                return lambda source: source.choose(symbols)
            case "fixed":
                size = schema.size
                return self._binary(schema, lambda source: source.take(size))
        return self._binary(schema, Input.read_bytes)

    def _integer(self, schema: Any) -> Read:
        kind = schema.type
        if self._view is View.CHECKED:
            return lambda source: _check_range(kind, source.read_long())
        if self._view is not View.TYPED:
            return Input.read_long
        if unit := logical_times.find_unit(schema):
            return lambda source: Time(unit[0], source.read_long(), unit[1])
        return lambda source: _widen(source.read_long())

    def _real(self, layout: struct.Struct) -> Read:
        if self._view is View.CHECKED:
            return lambda source: source.take(layout.size)
        is_json = self._is_json
        size = layout.size

        def read(source: Input) -> Value:
            (number,) = layout.unpack(source.take(size))
            if layout is _FLOAT:
                number = numbers.shorten_single(number)
            return numbers.to_json(number) if is_json and not math.isfinite(number) else number

        return read

    def _binary(self, schema: Any, read: Read) -> Read:
        if self._view is View.CHECKED:
            return read
        if self._view is View.TYPED:
            return lambda source: _type_binary(schema, read(source))
        if self._view is View.TAGGED:
            return lambda source: decimals.to_string(schema, read(source))
        return lambda source: _print_binary(schema, read(source))


def _name_if_needed(branches: list[Any], index: int, read: Read) -> Read:
    """Return a function that names the branch if the writer could take its JSON for another one."""
    own = branches[index]
    name = type_name(own)
    tags = {tag for one in branches for tag in (type_name(one), short_name(type_name(one)))}
    has_rival = sum(one.type in _OBJECTS for one in branches) > 1

    def read_object(source: Input) -> Value:
        value = read(source)
        if not (has_rival or (len(value) == 1 and value.keys() <= tags)):
            return value
        return {name: value} if own.type == "map" else {TYPE_KEY: name, **value}

    def read_scalar(source: Input) -> Value:
        value = read(source)
        return (
            value if writer.choose_branch(branches, _as_parsed(value)) == index else {name: value}
        )

    if own.type in _OBJECTS:
        return read_object
    is_alone = sum(one.type not in _UNMISTAKABLE for one in branches) == 1
    return read if is_alone or own.type in _UNMISTAKABLE else read_scalar


def _as_parsed(value: object) -> object:
    """Return what the writer gets when it parses the value's JSON."""
    if isinstance(value, float):
        return Decimal(repr(value))
    return int(value) if isinstance(value, Decimal) and not value.as_tuple().exponent else value


def _print_binary(schema: Any, data: bytes) -> Value:
    number = decimals.to_number(schema, data)
    return decimals.to_string(schema, data) if number is None else number


def _type_binary(schema: Any, data: bytes) -> Value:
    if schema.props.get("logicalType") == "big-decimal":
        source = Input(data)
        with contextlib.suppress(ValueError, ArithmeticError):
            return numbers.from_unscaled(source.read_bytes(), source.read_long())
    number = decimals.to_number(schema, data)
    return data if number is None else number


def _widen(number: int) -> int | Decimal:
    """A damaged integer can have 70 bits, which MessagePack cannot carry."""
    return number if number.bit_length() < 64 or number == -(1 << 63) else Decimal(number)


def _check_range(kind: str, value: int) -> int:
    """Some writers let an integer exceed its type. Java's decoder then fails, or drops bits."""
    bits = writer.INTEGER_BITS[kind]
    if value >> (bits - 1) not in (0, -1):
        raise ValueError(f"a value of the type {kind} needs more than {bits} bits")
    return value
