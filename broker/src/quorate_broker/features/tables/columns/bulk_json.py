"""Reads many JSON records at once with Arrow's parser, which makes no Python objects.

That parser refuses an undeclared or repeated field and a value of another type, but it rounds
numbers, and does not know where a record ends. So the usual parser also passes over each record,
and looks only at its doubles. Like `bulk_avro`, this module reports no errors: it leaves all
records that are near an unusual one. Read next: `arrays`, which takes those.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import json as arrow_json

from quorate_broker.features.registry.schemas import json_text
from quorate_broker.features.registry.schemas.model import MAX_RECORD_BYTES
from quorate_broker.features.registry.schemas.shapes import Holds, Shape
from quorate_broker.features.tables.columns import arrays

MIN_RECORDS = 400
"""For fewer records, starting Arrow's parser takes longer than it saves."""
PIECE_RECORDS = 4_096
"""So many records are read together, or left together."""
_FIELD_BYTES = 4
"""Records with fewer bytes for each column lack most fields. `arrays` shares their nulls."""
_EXACT_INTEGERS = float(1 << 53)
_NEGATIVE_ZERO = -(1 << 63)
_CACHED_SHAPES = 16
"""Producers can register any number of schemas, so only the latest ones keep their parsers."""


def decode(payloads: Sequence[bytes], shape: Shape) -> arrays.Bulk | None:
    """Return None if all payloads are left."""
    if len(payloads) < MIN_RECORDS or shape.holds is not Holds.STRUCT:
        return None
    if (read := _compile(shape)) is None or not _fits(payloads, shape):
        return None
    pieces = []
    left: list[int] = []
    for start in range(0, len(payloads), PIECE_RECORDS):
        piece = payloads[start : start + PIECE_RECORDS]
        if (array := read(piece)) is not None:
            pieces.append(array)
        else:
            left += range(start, start + len(piece))
    return arrays.Bulk(pa.concat_arrays(pieces), left) if pieces else None


def _fits(payloads: Sequence[bytes], shape: Shape) -> bool:
    """Arrow's parser has no limits, and makes a null for each field that an object lacks."""
    sizes = list(map(len, payloads))
    cells = len(payloads) * arrays.count_nulls(shape)
    if max(sizes) > MAX_RECORD_BYTES or cells * _FIELD_BYTES > sum(sizes):
        return False
    width = _find_widest_item(shape)
    if cells + width * sum(sizes) // 2 <= arrays.MAX_CELLS:  # an item takes at least two bytes
        return True
    data = b"".join(payloads)
    return cells + width * (data.count(b",") + data.count(b"[")) <= arrays.MAX_CELLS


def _find_widest_item(shape: Shape) -> int:
    own = arrays.count_nulls(shape.children[0]) if shape.holds is Holds.LIST else 0
    return max([own, *map(_find_widest_item, shape.children)])


@functools.lru_cache(maxsize=_CACHED_SHAPES)
def _compile(shape: Shape) -> Callable[[Sequence[bytes]], pa.Array | None] | None:
    try:
        schema = pa.schema(_describe(shape).fields)
        outline = msgspec.json.Decoder(_outline(shape), float_hook=json_text.read_double)
    except ValueError:  # msgspec also refuses some characters in a field's name
        return None
    options = arrow_json.ParseOptions(explicit_schema=schema, unexpected_field_behavior="error")

    def read(payloads: Sequence[bytes]) -> pa.Array | None:
        data = b"\n".join(payloads)
        in_one_block = arrow_json.ReadOptions(use_threads=False, block_size=len(data) + 1)
        try:
            rows = arrow_json.read_json(pa.BufferReader(data), in_one_block, options)
            for payload in payloads:
                outline.decode(payload)
            (array,) = rows.to_struct_array().chunks
            return _adopt(array, shape)
        except pa.ArrowException, ValueError, ArithmeticError, RecursionError:
            return None

    return read


def _describe(shape: Shape) -> pa.DataType:
    """Return the type for Arrow's parser. Raises ValueError for what it cannot read."""
    match shape.holds:
        case Holds.STRUCT:
            return pa.struct([(child.name, _describe(child)) for child in shape.children])
        case Holds.LIST:
            return pa.list_(_describe(shape.children[0]))
        case Holds.BOOLEAN | Holds.LONG | Holds.DOUBLE | Holds.STRING:
            return arrays.find_type(shape)
    raise ValueError(shape.holds)


def _outline(shape: Shape) -> Any:
    """Return the type for msgspec. It passes over each field that has no double."""
    if shape.holds is Holds.LIST:
        return list[_outline(shape.children[0]) | None]  # type: ignore[misc]
    if shape.holds is not Holds.STRUCT:
        return Any
    kept = {f"f{at}": child for at, child in enumerate(shape.children) if _has_double(child)}
    fields = [(key, _outline(child) | None, None) for key, child in kept.items()]
    names = {key: child.name for key, child in kept.items()}
    return msgspec.defstruct("Outline", fields, rename=names, gc=False)


def _has_double(shape: Shape) -> bool:
    return shape.holds is Holds.DOUBLE or any(map(_has_double, shape.children))


def _adopt(array: pa.Array, shape: Shape) -> pa.Array:
    """Return the array with the type of `arrays`. Raises ValueError if a double may be wrong."""
    is_null = array.is_null() if array.null_count else None
    if shape.holds is Holds.STRUCT:
        fields = [_adopt(array.field(at), child) for at, child in enumerate(shape.children)]
        return arrays.join_fields(fields, is_null)
    if shape.holds is Holds.LIST:
        items = _adopt(array.values, shape.children[0])
        return pa.LargeListArray.from_arrays(array.offsets.cast(pa.int64()), items, mask=is_null)
    if shape.holds is Holds.DOUBLE and array.null_count < len(array):
        # The outline checks no integers. A large one may have been rounded, and `-0` is 0.
        is_large = pc.max(pc.abs(array)).as_py() >= _EXACT_INTEGERS
        if is_large or pc.min(array.view(pa.int64())).as_py() == _NEGATIVE_ZERO:
            raise ValueError(shape.name)
    return array
