"""Finds the columns for the fields of a schema, and adds or widens those that a table lacks.

Columns are only appended, and a field takes the first one that fits. So a record has the same row
in every later schema of its table. If a column's name does not tell which field it holds, its
description does. The table's schema is therefore the only state.
"""

from __future__ import annotations

import collections
import itertools
import json
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
from pyiceberg import types
from pyiceberg.schema import Schema, index_by_id
from pyiceberg.types import IcebergType, NestedField

from quorate_broker.features.registry.schemas.shapes import Holds, Shape
from quorate_broker.features.tables.columns import layout

MAX_COLUMNS = 2_000
"""Nested columns count too. Each column takes memory in every row, even if it is null."""
MAX_NAME_CHARACTERS = 200

_OWN = frozenset(field.name for field in layout.BASE.fields)
_RESERVED = frozenset(
    # Engines refuse a table that has a column with the name of one of Iceberg's metadata columns.
    {"_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_change_type"}
    | {"_change_ordinal", "_commit_snapshot_id", "_last_updated_sequence_number"}
)
_UNUSABLE = re.compile(r"[.\x00-\x1f]|\A\Z")
_ORIGIN = re.compile(r'(The|JSON of the) (key|field ".*")')
_KEY_ORIGINS = ("The key", "JSON of the key")
_SCALARS: dict[Holds, IcebergType] = {
    Holds.BOOLEAN: types.BooleanType(),
    Holds.INT: types.IntegerType(),
    Holds.LONG: types.LongType(),
    Holds.FLOAT: types.FloatType(),
    Holds.DOUBLE: types.DoubleType(),
    Holds.STRING: types.StringType(),
    Holds.JSON: types.StringType(),
    Holds.BYTES: types.BinaryType(),
    Holds.DATE: types.DateType(),
    Holds.INSTANT: types.TimestamptzType(),
    Holds.LOCAL: types.TimestampType(),
}
_WIDER: dict[type, type] = {types.IntegerType: types.LongType, types.FloatType: types.DoubleType}


class TooManyColumnsError(Exception):
    """The table would have more than `MAX_COLUMNS`."""


class Placed(NamedTuple):
    schema: Schema
    """The given schema itself, unless it had to grow."""
    columns: dict[str, pa.Array]


def place(
    schema: Schema, last_column_id: int, shape: Shape, array: pa.Array, *, is_key: bool
) -> Placed:
    """Find the table's columns for an array that `arrays` has built. Raises TooManyColumnsError."""
    if is_key:
        wanted = [_Wanted(layout.KEY_FIELDS, _describe(shape, "key"), shape, array.type)]
        arrays = [array]
    elif shape.holds is Holds.STRUCT:
        wanted = _list_fields(shape, array.type)
        arrays = array.flatten()
    else:
        wanted = [_want(shape.named("value"), array.type)]
        arrays = [array]
    ids = itertools.count(max(last_column_id, schema.highest_field_id) + 1)
    reserved = _RESERVED if is_key else _RESERVED | {layout.KEY_FIELDS}
    fields, named = _place_fields(wanted, schema.fields, ids, reserved)
    if fields != schema.fields:
        schema = Schema(
            *fields, schema_id=schema.schema_id, identifier_field_ids=schema.identifier_field_ids
        )
        if (count := len(index_by_id(schema))) > MAX_COLUMNS:
            raise TooManyColumnsError(
                f"the table would have {count:,} columns, but the limit is {MAX_COLUMNS:,}"
            )
    pairs = zip(named, arrays, strict=True)
    return Placed(schema, {field.name: column.view(field.type) for field, column in pairs})


def list_key_columns(schema: Schema) -> list[str]:
    return [field.name for field in schema.fields if field.doc in _KEY_ORIGINS]


class _Wanted(NamedTuple):
    """A field that needs a column. `origin` is the description that identifies that column."""

    name: str
    origin: str
    shape: Shape
    arrow: pa.DataType


def _list_fields(shape: Shape, arrow: pa.DataType) -> list[_Wanted]:
    return [_want(child, field.type) for child, field in zip(shape.children, arrow, strict=True)]


def _want(shape: Shape, arrow: pa.DataType) -> _Wanted:
    return _Wanted(shape.name, _describe(shape, _quote_field(shape.name)), shape, arrow)


def _quote_field(name: str) -> str:
    return f"field {json.dumps(name)}"


def _describe(shape: Shape, what: str) -> str:
    """Return a column's origin. JSON and strings have one type, but must not share a column."""
    while shape.holds in (Holds.LIST, Holds.MAP):
        shape = shape.children[0]
    return f"JSON of the {what}" if shape.holds is Holds.JSON else f"The {what}"


def _find_origin(field: NestedField) -> str:
    """Return which field a column holds. A description from another program is ignored."""
    if field.doc and _ORIGIN.fullmatch(field.doc):
        return field.doc
    return f"The {_quote_field(field.name)}"


def _place_fields(
    wanted: Sequence[_Wanted],
    existing: Sequence[NestedField],
    ids: Iterator[int],
    reserved: frozenset[str] = frozenset(),
) -> tuple[tuple[NestedField, ...], list[pa.Field]]:
    """Return the struct's fields, and the name and type of each wanted one in Arrow."""
    fields = list(existing)
    positions = collections.defaultdict(list)
    for at, field in enumerate(fields):
        if not (reserved and field.name in _OWN):
            positions[_find_origin(field)].append(at)
    taken = {*reserved, *(field.name.casefold() for field in fields)}
    named = []
    for name, origin, shape, arrow in wanted:
        fitting = [at for at in positions[origin] if _fits(shape, fields[at].field_type)]
        if fitting:
            field = fields[fitting[0]]
            kind, renamed = _grow(shape, arrow, field.field_type, ids)
            if kind is not field.field_type:
                fields[fitting[0]] = field.model_copy(update={"field_type": kind})
        else:
            free = _find_free_name(name, taken)
            taken.add(free.casefold())
            kind, renamed = _grow(shape, arrow, None, ids)
            doc = None if origin == f"The {_quote_field(free)}" else origin
            field = NestedField(next(ids), free, kind, required=False, doc=doc)
            fields.append(field)
        named.append(pa.field(field.name, renamed))
    return tuple(fields), named


def _find_free_name(name: str, taken: set[str]) -> str:
    """Return an unused name. Engines ignore case, and read a dot as a step into a struct."""
    name = _UNUSABLE.sub("_", name[:MAX_NAME_CHARACTERS])
    names = itertools.chain([name], (f"{name}_{number}" for number in itertools.count(2)))
    return next(free for free in names if free.casefold() not in taken)


def _fits(shape: Shape, kind: IcebergType) -> bool:
    match kind:
        case types.StructType():
            return shape.holds is Holds.STRUCT
        case types.ListType():
            return shape.holds is Holds.LIST and _fits(shape.children[0], kind.element_type)
        case types.MapType():
            return shape.holds is Holds.MAP and _fits(shape.children[0], kind.value_type)
    if shape.children:
        return False
    own = _to_iceberg(shape)
    return own == kind or _widens(own, kind) or _widens(kind, own)


def _widens(narrow: IcebergType, wide: IcebergType) -> bool:
    if isinstance(narrow, types.DecimalType) and isinstance(wide, types.DecimalType):
        return narrow.scale == wide.scale and narrow.precision < wide.precision
    return _WIDER.get(type(narrow)) is type(wide)


def _to_iceberg(shape: Shape) -> IcebergType:
    if shape.holds is Holds.DECIMAL:
        return types.DecimalType(shape.precision, shape.scale)
    return _SCALARS[shape.holds]


def _grow(
    shape: Shape, arrow: pa.DataType, kind: IcebergType | None, ids: Iterator[int]
) -> tuple[IcebergType, pa.DataType]:
    """Return a type that holds the shape, which is `kind` itself if that is enough. Also return
    Arrow's type with the names of the columns."""
    if shape.holds is Holds.STRUCT:
        existing = kind.fields if isinstance(kind, types.StructType) else ()
        fields, named = _place_fields(_list_fields(shape, arrow), existing, ids)
        if kind is None or fields != existing:
            kind = types.StructType(*fields)
        return kind, pa.struct(named)
    if shape.holds is Holds.LIST:
        old_list = kind if isinstance(kind, types.ListType) else None
        inner = old_list.element_type if old_list else None
        item, renamed = _grow(shape.children[0], arrow.value_type, inner, ids)
        if kind is None or item is not inner:
            element_id = old_list.element_id if old_list else next(ids)
            kind = types.ListType(element_id, item, element_required=False)
        return kind, pa.large_list(renamed)
    if shape.holds is Holds.MAP:
        old_map = kind if isinstance(kind, types.MapType) else None
        inner = old_map.value_type if old_map else None
        item, renamed = _grow(shape.children[0], arrow.item_type, inner, ids)
        if kind is None or item is not inner:
            key_id = old_map.key_id if old_map else next(ids)
            value_id = old_map.value_id if old_map else next(ids)
            kind = types.MapType(key_id, types.StringType(), value_id, item, value_required=False)
        return kind, pa.map_(arrow.key_type, renamed)
    own = _to_iceberg(shape)
    return (own if kind is None or _widens(kind, own) else kind), arrow
