"""Writes and reads the data files of a table, one row group at a time.

A manifest gets bounds only for `BOUNDED`. The bound of another column would be a value of a record,
and would outlive the record's erasure.

The work runs on the event loop, in steps. In threads, all tables would hold their decoded rows at
once, and each thread would keep its own free memory. Read next: `snapshots`.
"""

from __future__ import annotations

import io
import mmap
from collections.abc import AsyncIterable, AsyncIterator, Collection

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyiceberg import conversions
from pyiceberg.io import pyarrow as arrow
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.schema import Schema, visit_with_partner
from pyiceberg.typedef import Record
from pyiceberg.types import PrimitiveType

from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg.files import REBUILD, Files, TableError
from quorate_broker.shared.pacing import Pacer

BOUNDED = (layout.PARTITION, layout.OFFSET, layout.TIMESTAMP)
ROW_GROUP_BYTES = 8 << 20
"""The size of a row group before its compression. A reader or a writer holds one at a time."""
DICTIONARY_BYTES = 128 << 10
"""Each row group tries a dictionary for each column, and gives it up at this size. Arrow's default
of 1 MiB would hash an eighth of all values that never repeat."""
TAIL_BYTES = 256 << 10
"""A file's last bytes are read first. They hold most footers, or all of a small file."""


async def gather(parts: AsyncIterable[pa.Table], step_bytes: int) -> AsyncIterator[pa.Table]:
    """Joins small parts until they have `step_bytes`."""
    held = []
    size = 0
    async for rows in parts:
        held.append(rows)
        size += rows.nbytes
        if size >= step_bytes:
            yield pa.concat_tables(held)
            held = []
            size = 0
    if held:
        yield pa.concat_tables(held)


class FileWriter:
    """Builds one data file in memory."""

    def __init__(self, schema: Schema) -> None:
        self.schema = schema
        self._arrow_schema = arrow.schema_to_pyarrow(schema)
        self._content = io.BytesIO()
        self._writer = pq.ParquetWriter(
            self._content,
            self._arrow_schema,
            compression="zstd",
            dictionary_pagesize_limit=DICTIONARY_BYTES,
            store_decimal_as_integer=True,
        )
        self._rows = 0
        self._nulls = {
            field.field_id: 0 for field in schema.fields if field.field_type.is_primitive
        }
        self._extremes: dict[str, list[int]] = {name: [] for name in BOUNDED}

    @property
    def size(self) -> int:
        return self._content.tell()

    def add(self, rows: pa.Table) -> None:
        """Add one row group."""
        if not rows.num_rows:
            return
        if not rows.schema.equals(self._arrow_schema):
            rows = rows.cast(self._arrow_schema)
        self._writer.write_table(rows)
        self._rows += rows.num_rows
        for field, column in zip(self.schema.fields, rows.columns, strict=True):
            if field.field_id in self._nulls:
                self._nulls[field.field_id] += column.null_count
        for name, extremes in self._extremes.items():
            found = pc.min_max(rows[name].cast(pa.int64())).as_py()
            extremes += [value for value in found.values() if value is not None]

    async def finish(self, files: Files, location: str) -> DataFile | None:
        """Write the file to the store, unless it has no rows."""
        self._writer.close()
        if not self._rows:
            return None
        lower = {}
        upper = {}
        for name, extremes in self._extremes.items():
            field = self.schema.find_field(name)
            if extremes and isinstance(field.field_type, PrimitiveType):
                lower[field.field_id] = conversions.to_bytes(field.field_type, min(extremes))
                upper[field.field_id] = conversions.to_bytes(field.field_type, max(extremes))
        content = self._content.getvalue()
        await files.write(location, content)
        data_file = DataFile.from_args(
            content=DataFileContent.DATA,
            file_path=location,
            file_format=FileFormat.PARQUET,
            partition=Record(),
            record_count=self._rows,
            file_size_in_bytes=len(content),
            value_counts=dict.fromkeys(self._nulls, self._rows),
            null_value_counts=self._nulls,
            lower_bounds=lower,
            upper_bounds=upper,
        )
        data_file.spec_id = 0
        return data_file


def count_errors(schema: Schema, data_files: Collection[DataFile]) -> int:
    """Return the number of rows with an error, as far as the manifests count them."""
    column = schema.find_field(layout.ERROR).field_id
    return sum(
        file.record_count - (file.null_value_counts or {}).get(column, file.record_count)
        for file in data_files
    )


async def read(files: Files, key: str, size: int, schema: Schema | None) -> AsyncIterator[pa.Table]:
    """Yield the rows of a file with the columns of `schema`, or with the file's own columns."""
    try:
        async for rows in _read(files, key, size, schema):
            yield rows
    except pa.ArrowException, OSError:  # their messages can quote values
        raise TableError(
            f"the data file {files.location(key)} is damaged: put it back, or {REBUILD}"
        ) from None


async def _read(
    files: Files, key: str, size: int, schema: Schema | None
) -> AsyncIterator[pa.Table]:
    tail = await files.store.get_range(key, max(0, size - TAIL_BYTES), TAIL_BYTES)
    footer_bytes = int.from_bytes(tail[-8:-4], "little") + 8
    if len(tail) < footer_bytes < size:
        tail = await files.store.get_range(key, size - footer_bytes, footer_bytes)
    footer = pq.read_metadata(pa.BufferReader(tail))
    stored = footer.schema.to_arrow_schema()
    columns = _choose_columns(stored, schema)
    pacer = Pacer()
    for number in range(footer.num_row_groups):
        group = footer.row_group(number)
        content: bytes | memoryview | mmap.mmap = tail
        if len(tail) < size:
            start, end = _find_range(group, columns)
            content = mmap.mmap(-1, size)  # only the pages of this row group take memory
            content[start:end] = await files.store.get_range(key, start, end - start)
        step = max(1, group.num_rows * ROW_GROUP_BYTES // max(1, group.total_byte_size))
        reader = pq.ParquetFile(pa.BufferReader(content), metadata=footer)
        for batch in reader.iter_batches(step, [number], columns, use_threads=False):
            await pacer.pause()
            yield _project(pa.Table.from_batches([batch]), schema)


def _choose_columns(stored: pa.Schema, schema: Schema | None) -> list[str] | None:
    """Return the names that the wanted columns have in a file, or None for all columns."""
    if schema is None:
        return None
    wanted = {field.field_id for field in schema.fields}
    names = [field.name for field in stored if int(field.metadata[b"PARQUET:field_id"]) in wanted]
    return None if len(names) == len(stored) else names


def _find_range(group: pq.RowGroupMetaData, columns: list[str] | None) -> tuple[int, int]:
    """Return the start and the end of the bytes that hold these columns of a row group."""
    chunks = map(group.column, range(group.num_columns))
    ranges = [
        (chunk.dictionary_page_offset or chunk.data_page_offset, chunk.total_compressed_size)
        for chunk in chunks
        if not columns or chunk.path_in_schema.startswith(tuple(columns))
    ]
    return min(ranges)[0], sum(max(ranges))


def _project(rows: pa.Table, schema: Schema | None) -> pa.Table:
    """Match the columns by their field ids. A column that the file lacks is null."""
    if schema is None:
        return rows
    wanted = arrow.schema_to_pyarrow(schema)
    if rows.schema.equals(wanted, check_metadata=True):
        return rows
    stored = arrow.pyarrow_to_schema(rows.schema)
    visitor = arrow.ArrowProjectionVisitor(stored)
    columns = visit_with_partner(schema, rows.to_batches()[0], visitor, arrow.ArrowAccessor(stored))
    return pa.Table.from_struct_array(columns).cast(wanted)
