"""The columns that every table has, and the rows of a table in Arrow's form."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Sequence

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg import types
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.schema import Schema, assign_fresh_schema_ids

from quorate_broker.core.wire.records import Headers
from quorate_broker.interfaces.client.reader import Fetched

PARTITION = "_partition_id"
"""Iceberg reserves the name `_partition`."""
OFFSET = "_offset"
TIMESTAMP = "_timestamp"
KEY = "_key"
HEADERS = "_headers"
VALUE = "_value"
SCHEMA_ID = "_schema_id"
TYPE = "_type"
REST = "_rest"
RAW = "_raw"
ERROR = "_error"
KEY_FIELDS = "_key_fields"
"""Only a table whose keys have a schema gets this column."""
TOMBSTONE_COLUMNS = (VALUE, SCHEMA_ID, RAW)

LAST_TIMESTAMP_MS = (1 << 63) // 1000 - 1
"""The latest time that fits a table, because Iceberg counts microseconds in 64 bits."""
_NO_TIMESTAMP = -1


def _build_base() -> Schema:
    ids = itertools.count(1)

    def field(name: str, kind: types.IcebergType, *, required: bool = False) -> types.NestedField:
        return types.NestedField(next(ids), name, kind, required=required)

    header = types.StructType(field("key", types.StringType()), field("value", types.BinaryType()))
    fields = Schema(
        field(PARTITION, types.IntegerType(), required=True),
        field(OFFSET, types.LongType(), required=True),
        field(TIMESTAMP, types.TimestamptzType()),
        field(KEY, types.BinaryType()),
        field(HEADERS, types.ListType(next(ids), header, element_required=False)),
        field(VALUE, types.BinaryType()),
        field(SCHEMA_ID, types.IntegerType()),
        field(TYPE, types.StringType()),
        field(REST, types.StringType()),
        field(RAW, types.BinaryType()),
        field(ERROR, types.StringType()),
    )
    return assign_fresh_schema_ids(fields)


BASE = _build_base()
"""The schema of a new table."""


def to_arrow(schema: Schema) -> pa.Schema:
    return schema_to_pyarrow(schema)


_ARROW_BASE = to_arrow(BASE)


def conform(rows: pa.Table, schema: Schema) -> pa.Table:
    """Return the rows in a later schema of their table."""
    return assemble(dict(zip(rows.column_names, rows.columns, strict=True)), to_arrow(schema))


def assemble(columns: dict[str, pa.Array], schema: pa.Schema) -> pa.Table:
    """Widen the columns to the schema. Whatever they lack is null."""
    count = len(next(iter(columns.values())))
    nulls = functools.cache(lambda kind: pa.nulls(count, kind))
    arrays = [
        columns[field.name].cast(field.type) if field.name in columns else nulls(field.type)
        for field in schema
    ]
    return pa.Table.from_arrays(arrays, schema=schema)


def find_tombstones(rows: pa.Table) -> pa.Array:
    value, schema_id, raw = (pc.is_null(rows[name]) for name in TOMBSTONE_COLUMNS)
    return pc.and_(pc.and_(value, schema_id), raw).combine_chunks()


def fill(name: str, values: Sequence[object]) -> pa.Array:
    """Return the values as an array with the type of the column `name` of `BASE`."""
    return pa.array(values, _ARROW_BASE.field(name).type)


def repeat(name: str, value: object, count: int) -> pa.Array:
    return pa.repeat(pa.scalar(value, _ARROW_BASE.field(name).type), count)


def describe_records(records: Sequence[Fetched]) -> dict[str, pa.Array]:
    """Return the columns that do not depend on the value."""
    microseconds = [
        record.timestamp * 1000
        if record.timestamp != _NO_TIMESTAMP and abs(record.timestamp) <= LAST_TIMESTAMP_MS
        else None
        for record in records
    ]
    try:
        headers = fill(HEADERS, [record.headers for record in records])
    except UnicodeEncodeError:
        headers = fill(HEADERS, [_escape_names(record.headers) for record in records])
    return {
        PARTITION: fill(PARTITION, [record.partition for record in records]),
        OFFSET: fill(OFFSET, [record.offset for record in records]),
        TIMESTAMP: fill(TIMESTAMP, microseconds),
        KEY: fill(KEY, [record.key for record in records]),
        HEADERS: headers,
    }


def _escape_names(headers: Headers) -> Headers:
    r"""Replace each byte of a name that is not UTF-8 with an escape, such as `\xff`."""
    return tuple(
        (name.encode(errors="surrogateescape").decode(errors="backslashreplace"), value)
        for name, value in headers
    )
