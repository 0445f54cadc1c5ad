"""Converts the records of a topic to the rows of its table. Every record becomes one row.

records ─▶ reading ─▶ arrays ─▶ evolution ─▶ rows, and the schema that they need
"""

from __future__ import annotations

import contextlib
import functools
import itertools
from collections.abc import Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.schema import Schema

from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.decoding import UnavailableError
from quorate_broker.features.registry.schemas.engine import SchemaEngine
from quorate_broker.features.registry.schemas.worker import WorkerEngine
from quorate_broker.features.tables.columns import arrays, evolution, layout
from quorate_broker.features.tables.columns.reading import PartReader, Parts, Reading
from quorate_broker.features.tables.stand_ins import KeptHeaders
from quorate_broker.interfaces.client.reader import Fetched

__all__ = ["Converted", "Converter", "TooLargeError", "UnavailableError", "count_step"]

MAX_STEP_RECORDS = 8_192
"""Records are converted in steps on the event loop, and no other table advances during one."""
MAX_STEP_BYTES = 32 << 20
"""The rows of a step may take this much memory. Nulls count, so small records can reach it."""


class TooLargeError(Exception):
    """The rows need more than `MAX_STEP_BYTES`. This is never raised for a single record."""

    def __init__(self, count: int) -> None:
        self.count = count
        """About this many of the records fit."""


class Converted(NamedTuple):
    rows: pa.Table
    schema: Schema
    """The given schema itself, unless the rows need more."""
    lacks_schemas: bool
    """Whether a schema that the registry has yet to get could give a row other columns."""


def count_step(schema: Schema) -> int:
    """Return how many records to convert at a time. However small a record is, its row takes memory
    in every column."""
    return min(MAX_STEP_RECORDS, arrays.MAX_CELLS // schema.highest_field_id)


class Converter:
    """Its methods raise UnavailableError while the registry does not answer, or denies access."""

    def __init__(self, registry: RegistryClient | None, engine: SchemaEngine | None = None) -> None:
        """`registry` is None if the cluster has none, so that no record has a schema."""
        self._engine = engine or WorkerEngine()
        self._reader = PartReader(registry, self._engine) if registry else None

    async def close(self) -> None:
        await self._engine.close()

    async def convert(
        self, topic: str, records: Sequence[Fetched], schema: Schema, *, last_column_id: int = 0
    ) -> Converted:
        """Return one row for each record, in the same order. Raises TooLargeError.

        New columns get ids above `last_column_id`, and above those of the schema.
        """
        headers = [record.headers for record in records]
        values = await self._read(Parts(topic, [record.value for record in records], headers))
        keys = await self._read(Parts(topic, [record.key for record in records], headers, True))
        placed = _place(records, keys, values, schema, last_column_id)
        size = placed.measure()
        if size > MAX_STEP_BYTES and len(records) > 1:
            raise TooLargeError(max(1, len(records) * MAX_STEP_BYTES // (2 * size)))
        rows = placed.build_rows(records)
        lacks_schemas = keys.lacks_schemas or values.lacks_schemas
        return Converted(rows, placed.schema, lacks_schemas)

    async def compare(
        self, topic: str, records: Sequence[Fetched], rows: pa.Table, schema: Schema
    ) -> dict[int, str]:
        """Return the position of each row that differs from its record, with a column's name.

        The registry may have changed since a row was written. So each record is read with the
        schema that its row names, or without one if the row names none.
        """
        rows = layout.conform(rows, schema)
        headers = [record.headers for record in records]
        ids = rows[layout.SCHEMA_ID].to_pylist()
        if self._reader is None and any(schema_id is not None for schema_id in ids):
            raise UnavailableError(f"the rows of {topic} have schemas, but no registry is known")
        typed = [None if ids[at] is None else record.value for at, record in enumerate(records)]
        values = await self._read(Parts(topic, typed, headers), ids)
        errors = enumerate(rows[layout.ERROR].to_pylist())
        values.errors |= {at: error for at, error in errors if error and ids[at] is None}
        key_columns = evolution.list_key_columns(schema)
        are_set = (rows[name].is_valid().to_pylist() for name in key_columns)
        keyed = {at for flags in are_set for at, is_set in enumerate(flags) if is_set}
        typed = [record.key if at in keyed else None for at, record in enumerate(records)]
        keys = await self._read(Parts(topic, typed, headers, True), [None] * len(records))
        # A row does not say which version has read a key of plain JSON, but `_key` has its bytes.
        unchecked = keyed.difference(keys.errors, *(group.positions for group in keys.groups))
        placed = _place(records, keys, values, schema, 0)
        expected = placed.build_rows(records)
        found = layout.conform(rows, placed.schema)
        differences: dict[int, str] = {}
        for name in found.column_names:
            for at in _find_unequal(found[name], expected[name]):
                if not (at in unchecked and name in key_columns):
                    differences.setdefault(at, name)
        return differences

    async def _read(self, parts: Parts, plain_ids: Sequence[int | None] = ()) -> Reading:
        return await self._reader.read(parts, plain_ids) if self._reader else Reading()


class _Piece(NamedTuple):
    """Some columns of the rows at `positions`."""

    positions: Sequence[int]
    columns: dict[str, pa.Array]


class _Placed(NamedTuple):
    schema: Schema
    pieces: list[_Piece]

    def measure(self) -> int:
        """Return the memory of the rows. The pieces need less, because they share their nulls."""
        return sum(array.nbytes for piece in self.pieces for array in piece.columns.values())

    def build_rows(self, records: Sequence[Fetched]) -> pa.Table:
        arrow = layout.to_arrow(self.schema)
        columns = layout.describe_records(records) | _merge(self.pieces, arrow, len(records))
        return layout.assemble(columns, arrow)


def _place(
    records: Sequence[Fetched], keys: Reading, values: Reading, schema: Schema, last_column_id: int
) -> _Placed:
    """Find the columns for the keys and values that were read, and extend the schema for them."""
    for at, record in enumerate(records):
        if isinstance(record.headers, KeptHeaders):
            values.errors[at] = record.headers.reason
        if abs(record.timestamp) > layout.LAST_TIMESTAMP_MS:
            values.errors.setdefault(at, f"the timestamp {record.timestamp} does not fit a table")
    pieces = []
    for group in values.groups:
        try:
            schema, columns = evolution.place(
                schema, last_column_id, group.shape, group.array, is_key=False
            )
        except evolution.TooManyColumnsError as error:
            values.fail(group.positions, f"cannot add the schema {group.schema_id}: {error}")
            continue
        count = len(group.positions)
        columns[layout.SCHEMA_ID] = layout.repeat(layout.SCHEMA_ID, group.schema_id, count)
        columns[layout.TYPE] = layout.repeat(layout.TYPE, group.name or None, count)
        columns[layout.REST] = layout.fill(layout.REST, group.rests)
        pieces.append(_Piece(group.positions, columns))
    pieces += _keep_bytes(records, pieces, values.errors)
    for group in keys.groups:
        with contextlib.suppress(evolution.TooManyColumnsError):  # `_key` has the bytes
            schema, columns = evolution.place(
                schema, last_column_id, group.shape, group.array, is_key=True
            )
            pieces.append(_Piece(group.positions, columns))
    return _Placed(schema, pieces)


def _keep_bytes(
    records: Sequence[Fetched], typed: Sequence[_Piece], errors: dict[int, str]
) -> list[_Piece]:
    """Return the error rows, and the values that have no schema."""
    pieces = []
    if errors:
        raw = layout.fill(layout.RAW, [records[at].value for at in errors])
        reasons = layout.fill(layout.ERROR, list(errors.values()))
        pieces.append(_Piece(list(errors), {layout.RAW: raw, layout.ERROR: reasons}))
    others: Sequence[int] = range(len(records))
    if any(len(piece.positions) == len(records) for piece in typed):
        others = ()
    elif typed or errors:
        others = sorted(set(others).difference(errors, *(piece.positions for piece in typed)))
    if others:
        contents = layout.fill(layout.VALUE, [records[at].value for at in others])
        pieces.append(_Piece(others, {layout.VALUE: contents}))
    return pieces


def _merge(pieces: Sequence[_Piece], schema: pa.Schema, count: int) -> dict[str, pa.Array]:
    """Return the columns that have a value, in the order of the records."""
    owners: dict[str, list[int]] = {}
    for index, piece in enumerate(pieces):
        for name, array in piece.columns.items():
            if array.null_count < len(array):
                owners.setdefault(name, []).append(index)

    @functools.cache
    def find_order(indexes: tuple[int, ...]) -> pa.Array | None:
        positions = list(itertools.chain.from_iterable(pieces[at].positions for at in indexes))
        if positions == list(range(count)):
            return None
        return pc.inverse_permutation(pa.array(positions, pa.int32()), max_index=count - 1)

    merged = {}
    for name, indexes in owners.items():
        chunks = [pieces[at].columns[name].cast(schema.field(name).type) for at in indexes]
        column = pa.chunked_array(chunks)
        order = find_order(tuple(indexes))
        merged[name] = column if order is None else column.take(order)
    return merged


def _find_unequal(found: pa.ChunkedArray, expected: pa.ChunkedArray) -> list[int]:
    if found.equals(expected):
        return []
    pairs = enumerate(zip(_show(found), _show(expected), strict=True))
    return [at for at, (shown, wanted) in pairs if shown != wanted]


def _show(column: pa.ChunkedArray) -> list[str]:
    """Return the values as texts. NaN is not equal to itself, and `datetime` ends with 9999."""
    return list(map(repr, column.cast(_without_times(column.type)).to_pylist()))


def _without_times(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(_without_times(field.type)) for field in kind])
    if pa.types.is_map(kind):
        return pa.map_(kind.key_type, _without_times(kind.item_type))
    if pa.types.is_large_list(kind):
        return pa.large_list(_without_times(kind.value_type))
    if pa.types.is_temporal(kind):
        return pa.int32() if pa.types.is_date(kind) else pa.int64()
    return kind
