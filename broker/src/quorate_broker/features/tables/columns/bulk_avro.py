"""Decodes many Avro records at once, one field at a time, with Arrow's compute functions.

All payloads lie in one buffer, and a *cursor* has a position in each. A step reads the same field
at all positions, so Python's work depends on the schema, and not on the number of records.

This module reports no errors. It *gives up* a record that is malformed or unusual, by moving its
position beyond its end. Positions never return from there, so a record is decoded if its position
finally equals its end. The schema worker reads all others, and explains what is wrong with them.
Read next: `arrays`, which builds the same arrays from the worker's cells.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Sequence

import pyarrow as pa
import pyarrow.compute as pc

from quorate_broker.features.registry.schemas.model import MAX_RECORD_BYTES
from quorate_broker.features.registry.schemas.shapes import NULL_BRANCH, Holds, Shape
from quorate_broker.features.tables.columns import arrays

MIN_RECORDS = 400
"""A step costs about as much as the worker needs for this many values. It is also the number of
lists for which a further item is worth a step."""
MAX_STEPS = 4_000
"""This bounds the time on the event loop. A record gets at most one value in each step, so it also
stays below the worker's `FREE_VALUES`."""
MAX_ITEMS = 128
"""Each item of a list takes steps, so the worker is faster for longer ones, such as embeddings."""
MAX_BYTES = 64 << 20
"""All payloads together. A position must fit into 31 bits."""
_CELL_BYTES = 8
_VARINT_BYTES = 10
_DECIMAL_BYTES = 16
_PADDING = bytes(_VARINT_BYTES + 1)
"""An integer may be read from the position after the last record's end."""


class _UnsuitedError(Exception):
    """The records would take too much time or memory, or the worker is faster."""


def decode(payloads: Sequence[bytes], shape: Shape) -> arrays.Bulk | None:
    """Return None if the worker must read all payloads."""
    if len(payloads) < MIN_RECORDS or not _is_described(shape):
        return None
    sizes = pa.array(list(map(len, payloads)), pa.int64())
    ends = pc.cumulative_sum(sizes)
    if ends[-1].as_py() > MAX_BYTES or pc.max(sizes).as_py() > MAX_RECORD_BYTES:
        return None
    cursor = _Cursor(pa.py_buffer(b"".join([*payloads, _PADDING])), pc.subtract(ends, sizes), ends)
    try:
        array = _Walk().read(cursor, shape)
    except _UnsuitedError:
        return None
    is_decoded = pc.equal(cursor.at, ends)
    if not is_decoded.false_count:
        return arrays.Bulk(array, [])
    left = pc.indices_nonzero(pc.invert(is_decoded)).to_pylist()
    return arrays.Bulk(array.filter(is_decoded), left)


def _is_described(shape: Shape) -> bool:
    return shape.avro is not None and all(map(_is_described, shape.children))


@functools.lru_cache(maxsize=256)
def _long(number: int | None) -> pa.Scalar:
    """Arrow takes longer to convert a Python number than to add it to thousands of values."""
    return pa.scalar(number, pa.int64())


@functools.cache
def _bits(number: int) -> pa.Scalar:
    return pa.scalar(number, pa.uint64())


@dataclasses.dataclass(slots=True)
class _Cursor:
    """At most one position in each record, in the order of the records."""

    data: pa.Buffer
    at: pa.Array
    ends: pa.Array

    def __len__(self) -> int:
        return len(self.at)

    def select(self, mask: pa.Array) -> _Cursor:
        return _Cursor(self.data, self.at.filter(mask), self.ends.filter(mask))

    def require(self, is_usual: pa.Array) -> None:
        """Give up the records for which this is false."""
        if is_usual.false_count:
            self.at = pc.if_else(is_usual, self.at, pc.add(self.ends, _long(1)))

    def limit(self, numbers: pa.Array, least: int, most: int) -> pa.Array:
        """Give up the records whose number is out of range, and replace that number."""
        fits = pc.and_(pc.greater_equal(numbers, _long(least)), pc.less_equal(numbers, _long(most)))
        self.require(fits)
        return pc.if_else(fits, numbers, _long(least)) if fits.false_count else numbers

    def read_longs(self) -> pa.Array:
        octets = pa.Array.from_buffers(pa.uint8(), self.data.size, [None, self.data])
        at = pc.min_element_wise(self.at, pc.add(self.ends, _long(1)))
        byte = octets.take(at).cast(pa.uint64())
        number = pc.bit_wise_and(byte, _bits(0x7F))
        for shift in range(7, 7 * _VARINT_BYTES, 7):
            if pc.max(byte).as_py() < 0x80:
                break
            goes_on = pc.shift_right(byte, _bits(7))
            at = pc.add(at, goes_on.view(pa.int64()))
            byte = pc.multiply(octets.take(at).cast(pa.uint64()), goes_on)
            low_bits = pc.bit_wise_and(byte, _bits(0x7F))
            number = pc.bit_wise_or(number, pc.shift_left(low_bits, _bits(shift)))
        else:  # the tenth byte has room for one bit
            at = pc.if_else(pc.less_equal(byte, _bits(1)), at, self.ends)
        self.at = pc.add(at, _long(1))
        signs = pc.negate(pc.bit_wise_and(number, _bits(1)).view(pa.int64()))
        return pc.bit_wise_xor(pc.shift_right(number, _bits(1)).view(pa.int64()), signs)

    def take(self, sizes: pa.Array | pa.Scalar) -> pa.Array:
        """Return the next bytes of each record, or null if it has too few."""
        fits = pc.and_(
            pc.greater_equal(sizes, _long(0)), pc.less_equal(sizes, pc.subtract(self.ends, self.at))
        )
        starts = pc.min_element_wise(self.at, self.ends)
        self.at = pc.add(starts, pc.if_else(fits, sizes, _long(0)))
        # As offsets of 32 bits, the starts and the ends cut the buffer into values and gaps.
        cuts = pc.bit_wise_or(starts, pc.shift_left(self.at, _long(32)))
        count = 2 * len(self) - 1
        pieces = pa.Array.from_buffers(pa.binary(), count, [None, cuts.buffers()[1], self.data])
        self.require(fits)
        return pieces.take(pc.if_else(fits, pa.arange(0, count, 2), _long(None)))

    def read_bytes(self, size: int | None) -> pa.Array:
        return self.take(self.read_longs() if size is None else _long(size))

    def read_strings(self) -> pa.Array:
        found = self.read_bytes(None)
        try:
            return found.cast(pa.large_string())
        except pa.ArrowInvalid:
            is_text = pa.array(list(map(_is_text, found.to_pylist())), pa.bool_())
        self.require(is_text)
        return _spread(found.filter(is_text).cast(pa.large_string()), is_text)


class _Walk:
    def __init__(self) -> None:
        self._steps = 0
        self._values = 0
        self._cells = 0

    def read(self, cursor: _Cursor, shape: Shape) -> pa.Array:
        assert shape.avro is not None
        if not (branches := shape.avro.branches):
            return self._read_value(cursor, shape)
        self._count_step(cursor)
        self._spend(len(cursor) * arrays.count_nulls(shape))
        indexes = cursor.limit(cursor.read_longs(), 0, len(branches) - 1)
        chosen = pa.array(branches, pa.int64()).take(indexes)
        if shape.avro.type != "union":
            return self._read_branch(cursor, shape, pc.equal(chosen, _long(0)))
        children = [
            self._read_branch(cursor, child, pc.equal(chosen, _long(at)))
            for at, child in enumerate(shape.children)
        ]
        return arrays.join_fields(children, pc.equal(chosen, _long(NULL_BRANCH)))

    def _count_step(self, cursor: _Cursor) -> None:
        self._steps += 1
        self._values += len(cursor)
        self._spend(len(cursor))
        if self._steps > MAX_STEPS or 2 * self._values < self._steps * MIN_RECORDS:
            raise _UnsuitedError

    def _spend(self, cells: int) -> None:
        self._cells += cells
        if self._cells > arrays.MAX_CELLS:
            raise _UnsuitedError

    def _read_branch(self, cursor: _Cursor, shape: Shape, is_chosen: pa.Array) -> pa.Array:
        if not is_chosen.false_count:
            return self._read_value(cursor, shape)
        if not is_chosen.true_count:
            return pa.nulls(len(cursor), arrays.find_type(shape))
        inner = cursor.select(is_chosen)
        values = self._read_value(inner, shape)
        cursor.at = pc.replace_with_mask(cursor.at, is_chosen, inner.at)
        return _spread(values, is_chosen)

    def _read_value(self, cursor: _Cursor, shape: Shape) -> pa.Array:
        assert shape.avro is not None
        self._count_step(cursor)
        if shape.holds is Holds.STRUCT:
            return arrays.join_fields([self.read(cursor, child) for child in shape.children], None)
        if shape.children:
            return self._read_collections(cursor, shape)
        if shape.avro.type != "enum":
            return _read_scalars(cursor, shape, shape.avro.size)
        symbols = shape.avro.symbols.split()
        self._spend(len(cursor) * max(map(len, symbols)) // _CELL_BYTES + len(symbols))
        indexes = cursor.limit(cursor.read_longs(), 0, len(symbols) - 1)
        return pa.array(symbols, pa.large_string()).take(indexes)

    def _read_collections(self, cursor: _Cursor, shape: Shape) -> pa.Array:
        """Each round reads one more item of the lists or maps that have not ended."""
        going = dataclasses.replace(cursor)
        owners = pa.arange(0, len(cursor))
        left = pa.repeat(_long(0), len(cursor))
        rounds: list[tuple[pa.Array, ...]] = []
        ended: list[tuple[pa.Array, ...]] = []
        while True:
            self._count_step(going)
            left = _begin_blocks(going, left)
            has_item = pc.and_(pc.greater(left, _long(0)), pc.less_equal(going.at, going.ends))
            if has_item.true_count < MIN_RECORDS:
                going.require(pc.invert(has_item))
                ended.append((owners, going.at))
                break
            if has_item.false_count:
                has_ended = pc.invert(has_item)
                ended.append((owners.filter(has_ended), going.at.filter(has_ended)))
                going = going.select(has_item)
                owners = owners.filter(has_item)
                left = left.filter(has_item)
            keys = [going.read_strings().fill_null("")] if shape.holds is Holds.MAP else []
            rounds.append((owners, *keys, self.read(going, shape.children[0])))
            left = pc.subtract(left, _long(1))
        owners, positions = map(pa.concat_arrays, zip(*ended, strict=True))
        cursor.at = positions.take(pc.inverse_permutation(owners))
        if not rounds:
            return pa.repeat(pa.scalar([], arrays.find_type(shape)), len(cursor))
        return _gather(cursor, *map(pa.concat_arrays, zip(*rounds, strict=True)))


def _begin_blocks(cursor: _Cursor, left: pa.Array) -> pa.Array:
    """Where a block has no item `left`, read the next one's count. A negative count is unusual."""
    is_due = pc.equal(left, _long(0))
    if is_due.true_count:
        due = cursor.select(is_due)
        counts = due.limit(due.read_longs(), 0, MAX_ITEMS)
        cursor.at = pc.replace_with_mask(cursor.at, is_due, due.at)
        left = pc.replace_with_mask(left, is_due, counts)
    return left


def _gather(cursor: _Cursor, owners: pa.Array, *columns: pa.Array) -> pa.Array:
    """Build the lists from their items, or the maps from their keys and items."""
    order = pc.sort_indices(owners)  # the sort is stable
    owners = owners.take(order)
    columns = tuple(column.take(order) for column in columns)
    offsets = pc.search_sorted(owners, pa.arange(0, len(cursor) + 1))
    if len(columns) == 1:
        return pa.LargeListArray.from_arrays(offsets.cast(pa.int64()), *columns)
    # The worker decides what a map with a repeated key holds.
    keys = columns[0].dictionary_encode().indices.cast(pa.int64())
    pairs, counts = pc.bit_wise_or(pc.shift_left(owners, _long(32)), keys).value_counts().flatten()
    repeating = pc.shift_right(pairs.filter(pc.greater(counts, _long(1))), _long(32))
    cursor.require(pc.invert(pc.is_in(pa.arange(0, len(cursor)), repeating)))
    return pa.MapArray.from_arrays(offsets.cast(pa.int32()), *columns)


def _read_scalars(cursor: _Cursor, shape: Shape, size: int | None) -> pa.Array:
    kind = arrays.find_type(shape)
    match shape.holds:
        case Holds.STRING:
            return cursor.read_strings()
        case Holds.BYTES:
            return cursor.read_bytes(size).cast(kind)
        case Holds.BOOLEAN:
            return pc.equal(cursor.read_bytes(1), b"\1")
        case Holds.FLOAT | Holds.DOUBLE:
            return cursor.read_bytes(kind.byte_width).cast(pa.binary(kind.byte_width)).view(kind)
        case Holds.DECIMAL:
            return _read_decimals(cursor, kind, size)
    limit = arrays.find_limit(shape)
    numbers = cursor.limit(cursor.read_longs(), -limit, limit - 1)
    return arrays.convert_integers(numbers, shape)


def _read_decimals(cursor: _Cursor, kind: pa.DataType, size: int | None) -> pa.Array:
    limit = 10**kind.precision
    numbers = [
        int.from_bytes(data, signed=True) if data and len(data) <= _DECIMAL_BYTES else limit
        for data in cursor.read_bytes(size).to_pylist()
    ]
    cursor.require(pa.array([-limit < number < limit for number in numbers], pa.bool_()))
    data = b"".join([number.to_bytes(_DECIMAL_BYTES, "little", signed=True) for number in numbers])
    return pa.Array.from_buffers(kind, len(numbers), [None, pa.py_buffer(data)])


def _spread(values: pa.Array, mask: pa.Array) -> pa.Array:
    """Put the values where the mask is true, and nulls between them."""
    indexes = pc.cumulative_sum(mask.cast(pa.int64()), start=_long(-1))
    return values.take(pc.if_else(mask, indexes, _long(None)))


def _is_text(data: bytes | None) -> bool:
    return data is not None and data.decode(errors="replace").encode() == data
