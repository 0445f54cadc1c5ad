"""Describes the records of a schema as nested columns, for the tables of topics.

A *shape* is a column's type. A *cell* is a record's value in that column: None, a plain value, a
list for a struct or a list, or a dict for a map. Whatever fits no column, such as a type that
contains itself, is one cell with the JSON that the reader prints. Read next: `avro.cells`.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Callable
from typing import Any

import msgspec

MAX_FIELDS = 1_000
"""The fields of one schema that get a column, including the nested ones."""
MAX_LEVELS = 16
MAX_PRECISION = 38
NULL_BRANCH = -1


class Holds(enum.StrEnum):
    BOOLEAN = "boolean"
    INT = "int"
    LONG = "long"
    FLOAT = "float"
    DOUBLE = "double"
    DECIMAL = "decimal"
    """The cell has the digits as text."""
    STRING = "string"
    BYTES = "bytes"
    DATE = "date"
    INSTANT = "timestamp"
    LOCAL = "local timestamp"
    JSON = "JSON"
    STRUCT = "object"
    LIST = "array"
    MAP = "map"
    """Its keys are strings."""


class AvroEncoding(msgspec.Struct, frozen=True, omit_defaults=True):
    """How Avro encodes a column's values, for a reader that does not parse the schema."""

    type: str
    """The name of the type in Avro. Only a union with a choice is a `union`."""
    size: int | None = None
    """The size of a `fixed`."""
    symbols: str = ""
    """The symbols of an enum, with spaces between them."""
    branches: tuple[int, ...] = ()
    """For each branch of a union, `NULL_BRANCH`, or its number among the other branches."""


class Shape(msgspec.Struct, frozen=True, dict=True, omit_defaults=True):
    holds: Holds
    children: tuple[Shape, ...] = ()
    """The fields of a struct, or the one shape of the items of a list or a map."""
    precision: int = 0
    scale: int = 0
    """The digits after the point of a decimal, or of a timestamp's seconds."""
    name: str = ""
    """The name of the field that has this shape, or of a whole Avro record's type."""
    alias: str = ""
    """Protobuf's JSON name."""
    is_utf8: bool = False
    """Whether a string's cell has its checked bytes, which need no conversion on their way."""
    avro: AvroEncoding | None = None
    """None also if the cell is not simply the value, but a text that describes it."""

    def encoded_as(self, avro: AvroEncoding) -> Shape:
        return msgspec.structs.replace(self, avro=avro)

    def named(self, name: str, alias: str = "") -> Shape:
        return msgspec.structs.replace(self, name=name, alias=alias)

    @functools.cached_property
    def by_key(self) -> dict[str, Shape]:
        """The fields of a struct, by their keys in the record's JSON."""
        return {child.alias or child.name: child for child in self.children}


JSON = Shape(Holds.JSON)
STRING = Shape(Holds.STRING)
UTF8 = Shape(Holds.STRING, is_utf8=True)


class Cells(msgspec.Struct, array_like=True, gc=False):
    """One record."""

    name: str
    """The name of its Avro type or Protobuf message, if it has one."""
    cell: Any
    rest: bytes | None = None
    """The JSON of `find_rest`, if there is any."""


class Room:
    """Limits the columns of one schema. Its types can refer to each other in so many ways that a
    short schema would have billions."""

    def __init__(self) -> None:
        self._fields_left = MAX_FIELDS

    def take(self, fields: int, kind: object, enclosing: tuple[object, ...]) -> bool:
        """Return whether a struct, list or map gets its columns. Parquet has no empty struct."""
        is_recursive = any(outer is kind for outer in enclosing)
        if is_recursive or len(enclosing) >= MAX_LEVELS or not 0 < fields <= self._fields_left:
            return False
        self._fields_left -= fields
        return True


def find_rest(value: Any, shape: Shape, is_inexact: Callable[[Any, Holds], bool]) -> Any:
    """Return the parts of a record's JSON that its cells lack or round, each at its own place.
    Return None if there are none."""
    if value is None or shape.holds is Holds.JSON:
        return None
    if not shape.children:
        return value if is_inexact(value, shape.holds) else None
    if shape.holds is Holds.LIST:
        items = [find_rest(item, shape.children[0], is_inexact) for item in value]
        return items if any(item is not None for item in items) else None
    rest = {}
    for key, item in value.items():
        child = shape.children[0] if shape.holds is Holds.MAP else shape.by_key.get(key)
        if child is None:
            rest[key] = item
        elif (inner := find_rest(item, child, is_inexact)) is not None:
            rest[key] = inner
    return rest or None
