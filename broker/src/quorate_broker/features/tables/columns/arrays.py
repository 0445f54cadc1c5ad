"""Builds Arrow arrays from the cells of many records, one column at a time.

Arrow's own conversion would take `true` for the number 1, and a string for a list of characters.
So each column's types are checked first. Only a column with an unexpected type is converted value
by value. A *cell* is the value of one field in one record.
"""

from __future__ import annotations

import bisect
import contextlib
import functools
import itertools
from collections.abc import Iterator, Sequence
from decimal import Decimal
from types import NoneType
from typing import Any, NamedTuple

import pyarrow as pa

from quorate_broker.features.registry.schemas import json_text, numbers, shapes
from quorate_broker.features.registry.schemas.model import shorten
from quorate_broker.features.registry.schemas.shapes import Holds, Shape
from quorate_broker.features.registry.schemas.values import has_surrogate

MAX_CELLS = 4_000_000
"""One call builds at most this many values. Nulls count, because they take memory in Arrow."""
_UNITS = {3: "ms", 6: "us"}
"""Arrow's unit for a timestamp with this many decimal places."""
_QUOTED_CHARACTERS = 80


class _Scalar(NamedTuple):
    arrow: pa.DataType
    types: tuple[type, ...]
    """The types of cell that Arrow converts exactly, or refuses."""


_SCALARS = {
    Holds.BOOLEAN: _Scalar(pa.bool_(), (bool,)),
    Holds.INT: _Scalar(pa.int32(), (int,)),
    Holds.LONG: _Scalar(pa.int64(), (int,)),
    Holds.FLOAT: _Scalar(pa.float32(), (float,)),
    Holds.DOUBLE: _Scalar(pa.float64(), (float, int)),
    Holds.DECIMAL: _Scalar(pa.large_string(), (str,)),
    Holds.STRING: _Scalar(pa.large_string(), (str,)),
    Holds.BYTES: _Scalar(pa.large_binary(), (bytes,)),
    Holds.DATE: _Scalar(pa.date32(), (int,)),
    Holds.INSTANT: _Scalar(pa.timestamp("us", "UTC"), (int,)),
    Holds.LOCAL: _Scalar(pa.timestamp("us"), (int,)),
    Holds.JSON: _Scalar(pa.large_string(), (bytes,)),
}

_Misfits = dict[int, str]


class TooManyCellsError(Exception):
    """The records need more than `MAX_CELLS`."""


class Built(NamedTuple):
    array: pa.Array
    misfits: _Misfits
    """Why the records at these positions do not fit. Their entries in `array` are incomplete."""
    rests: Sequence[bytes | None]
    """For each record, JSON with what its columns lack or round."""


class Bulk(NamedTuple):
    """What `bulk_avro` or `bulk_json` has read."""

    array: pa.Array
    """It has an entry for each record that is not `left`."""
    left: list[int]
    """The indexes of the records that must be read one by one."""


def from_cells(records: Sequence[shapes.Cells], shape: Shape) -> Built:
    """Build the array of decoded Avro or Protobuf records. Raises TooManyCellsError."""
    misfits: _Misfits = {}
    cells = [record.cell for record in records]
    array = _Builder(is_json=False).build(cells, shape, "", misfits)
    return Built(array, misfits, [record.rest for record in records])


def from_json(documents: Sequence[Any], shape: Shape) -> Built:
    """Build the array of parsed JSON documents. Raises TooManyCellsError."""
    misfits: _Misfits = {}
    builder = _Builder(is_json=True)
    array = builder.build(documents, shape, "", misfits)
    rests: list[bytes | None] = [None] * len(documents)
    for at, document in enumerate(documents if builder.has_rest else ()):
        rest = None if at in misfits else shapes.find_rest(document, shape, _is_rounded)
        if rest is not None:
            rests[at] = json_text.write_record(rest)
    return Built(array, misfits, rests)


class _Builder:
    def __init__(self, *, is_json: bool) -> None:
        self._is_json = is_json
        self._cells_left = MAX_CELLS
        self._share_nulls = functools.cache(pa.nulls)
        self.has_rest = False

    def build(self, cells: Sequence[Any], shape: Shape, path: str, misfits: _Misfits) -> pa.Array:
        self._spend(len(cells))
        if not shape.children:
            return self._scalars(cells, shape, path, misfits)
        is_dict = shape.holds is Holds.MAP or (self._is_json and shape.holds is Holds.STRUCT)
        container = dict if is_dict else list
        mask = None
        if set(map(type, cells)) != {container}:
            for at, cell in enumerate(cells):
                if type(cell) not in (container, NoneType):
                    misfits.setdefault(at, _explain(cell, shape, path))
            mask = pa.array([type(cell) is not container for cell in cells], pa.bool_())
            is_positional = shape.holds is Holds.STRUCT and not is_dict
            blank: object = [None] * len(shape.children) if is_positional else container()
            cells = [cell if type(cell) is container else blank for cell in cells]
        if shape.holds is not Holds.STRUCT:
            return self._collections(cells, shape, path, misfits, mask)
        return join_fields(list(self._fields(cells, shape, path, misfits)), mask)

    def _spend(self, count: int) -> None:
        self._cells_left -= count
        if self._cells_left < 0:
            raise TooManyCellsError

    def _fields(
        self, structs: Sequence[Any], shape: Shape, path: str, misfits: _Misfits
    ) -> Iterator[pa.Array]:
        if structs and not self._is_json:
            for at, child in enumerate(shape.children):
                cells = [struct[at] for struct in structs]
                yield self.build(cells, child, f"{path}.{child.name}", misfits)
            return
        present = set().union(*structs)
        if not present <= shape.by_key.keys():
            self.has_rest = True
        for child in shape.children:
            if child.name in present:
                found = list(map(dict.get, structs, itertools.repeat(child.name)))
                yield self.build(found, child, f"{path}.{child.name}", misfits)
            else:
                self._spend(len(structs) * count_nulls(child))
                yield self._share_nulls(len(structs), find_type(child))

    def _collections(
        self, cells: Sequence[Any], shape: Shape, path: str, misfits: _Misfits, mask: pa.Array
    ) -> pa.Array:
        offsets = list(itertools.accumulate(map(len, cells), initial=0))
        firsts = list(itertools.chain.from_iterable(cells))
        inner: _Misfits = {}
        if shape.holds is Holds.LIST:
            items = self.build(firsts, shape.children[0], f"{path}[]", inner)
            array = pa.LargeListArray.from_arrays(offsets, items, mask=mask)
        else:
            keys = self.build(firsts, shapes.STRING, f"{path}[]", inner).fill_null("")
            contents = list(itertools.chain.from_iterable(map(dict.values, cells)))
            items = self.build(contents, shape.children[0], f"{path}[]", inner)
            array = pa.MapArray.from_arrays(offsets, keys, items, mask=mask)
        for at, reason in inner.items():
            misfits.setdefault(bisect.bisect_right(offsets, at) - 1, reason)
        return array

    def _scalars(
        self, cells: Sequence[Any], shape: Shape, path: str, misfits: _Misfits
    ) -> pa.Array:
        if shape.is_utf8 and any(cell is not None for cell in cells):
            return pa.array(cells, pa.large_binary()).view(pa.large_string())
        if self._is_json and shape.holds is Holds.JSON:
            cells = [None if cell is None else json_text.write_record(cell) for cell in cells]
        found = set(map(type, cells))
        if found == {NoneType}:
            return self._share_nulls(len(cells), find_type(shape))
        if found <= {NoneType, *_SCALARS[shape.holds].types}:
            with contextlib.suppress(pa.ArrowInvalid, OverflowError, UnicodeError):
                return _to_array(cells, shape)
        fitted = [None if cell is None else _fit(cell, shape) for cell in cells]
        for at, cell in enumerate(cells):
            if fitted[at] is None and cell is not None:
                misfits.setdefault(at, _explain(cell, shape, path))
            elif _is_rounded(cell, shape.holds):
                self.has_rest = True
        return _to_array(fitted, shape)


def join_fields(children: Sequence[pa.Array], is_null: pa.Array | None) -> pa.Array:
    names = [str(at) for at in range(len(children))]  # `evolution` names them
    return pa.StructArray.from_arrays(children, names, mask=is_null)


def find_type(shape: Shape) -> pa.DataType:
    inner = list(map(find_type, shape.children))
    match shape.holds:
        case Holds.STRUCT:
            return pa.struct([(str(at), kind) for at, kind in enumerate(inner)])
        case Holds.LIST:
            return pa.large_list(*inner)
        case Holds.MAP:
            return pa.map_(pa.large_string(), *inner)
        case Holds.DECIMAL:
            return pa.decimal128(shape.precision, shape.scale)
    return _SCALARS[shape.holds].arrow


def count_nulls(shape: Shape) -> int:
    """Return the cells of one null. A null struct has a null in each field."""
    return 1 + sum(map(count_nulls, shape.children if shape.holds is Holds.STRUCT else ()))


def find_limit(shape: Shape) -> int:
    """Return the least integer that is too large for a column of integers, dates or times."""
    factor = 1000 if shape.scale == 3 else 1  # from milliseconds to microseconds
    bits: int = _SCALARS[shape.holds].arrow.bit_width
    return (1 << bits - 1) // factor


def convert_integers(counts: pa.Array, shape: Shape) -> pa.Array:
    """Return a column of integers, dates or times. Raises ArrowInvalid beyond its limit."""
    arrow = _SCALARS[shape.holds].arrow
    if shape.holds in (Holds.INSTANT, Holds.LOCAL):
        return counts.view(pa.timestamp(_UNITS[shape.scale], arrow.tz)).cast(arrow)
    return counts if shape.holds is Holds.LONG else counts.cast(pa.int32()).view(arrow)


def _to_array(cells: Sequence[Any], shape: Shape) -> pa.Array:
    arrow = _SCALARS[shape.holds].arrow
    if shape.holds is Holds.DECIMAL:
        return pa.array(cells, arrow).cast(find_type(shape))
    if shape.holds in (Holds.INSTANT, Holds.LOCAL):
        return convert_integers(pa.array(cells, pa.int64()), shape)
    return pa.array(cells, arrow)


def _fit(cell: Any, shape: Shape) -> Any:
    """Return the cell in a form that Arrow takes, or None."""
    scalar = _SCALARS[shape.holds]
    is_number = type(cell) in (int, float, Decimal)
    if is_number and shape.holds is Holds.DOUBLE:
        with contextlib.suppress(OverflowError):
            return numbers.to_float(cell)
        return None
    if is_number and int in scalar.types:
        limit = find_limit(shape)
        digits = Decimal(repr(cell)) if isinstance(cell, float) else cell
        return int(digits) if -limit <= digits < limit and digits == int(digits) else None
    if type(cell) not in scalar.types or (isinstance(cell, str) and has_surrogate(cell)):
        return None
    return cell


def _is_rounded(cell: Any, holds: Holds) -> bool:
    if holds is not Holds.DOUBLE:
        return False
    return isinstance(cell, Decimal) or (isinstance(cell, int) and float(cell) != cell)


def _explain(cell: Any, shape: Shape, path: str) -> str:
    place = f"the field {path.removeprefix('.')}" if path else "the record"
    shown = repr(cell) if isinstance(cell, bytes) else json_text.write_record(cell).decode()
    found = shorten(shown, _QUOTED_CHARACTERS)
    return shorten(f"{place} has {found}, which does not fit the type {shape.holds}")
