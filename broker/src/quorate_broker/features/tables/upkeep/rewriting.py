"""This module removes rows from a table by writing their files again, and it merges files.

Iceberg's delete files would keep the value in the store, and some readers ignore them. All work
goes in steps, so its memory does not depend on the size of a file. Read next: `sweeping`.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Iterable, Sequence

import pyarrow as pa
import pyarrow.compute as pc
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema

from quorate_broker.features.tables.iceberg import parquet
from quorate_broker.features.tables.iceberg.table import OpenTable
from quorate_broker.features.tables.upkeep.rules import rows as row_rules

STEP_BYTES = 8 << 20
"""A step of new keys needs several times this memory, and one pass over the keys of the table."""

Finder = Callable[[pa.Table], pa.ChunkedArray]


class Rewrite:
    """A rewrite marks rows, and then writes each of their files once. `schema` may be a new one."""

    def __init__(self, table: OpenTable, turn: asyncio.Lock, schema: Schema | None = None) -> None:
        self._table = table
        self._turn = turn
        self._schema = schema
        self._marks: dict[DataFile, pa.ChunkedArray] = {}

    def read(self, file: DataFile, columns: Sequence[str] | None) -> AsyncIterator[pa.Table]:
        return self._table.read(file, columns, self._schema)

    async def mark(self, files: Iterable[DataFile], columns: Sequence[str], find: Finder) -> None:
        """`find` gets only these columns, and is true for the rows to mark."""
        for file in files:
            chunks = []
            async with self._turn:
                async for rows in parquet.gather(self.read(file, columns), STEP_BYTES):
                    chunks += (await asyncio.to_thread(find, rows)).chunks
            marks = pa.chunked_array(chunks, pa.bool_())
            if pc.any(marks).as_py():
                self._marks[file] = pc.or_(marks, self._marks.get(file, marks))

    async def mark_replaced(
        self, files: Sequence[DataFile], new: Iterable[DataFile], spared: row_rules.Spared | None
    ) -> None:
        """The tombstones in the `new` files are marked, and so are the rows that these replace."""
        described = (
            row_rules.describe_keys(rows)
            for file in new
            async for rows in self.read(file, row_rules.NEWEST_COLUMNS)
        )
        async for keys in parquet.gather(described, STEP_BYTES):
            newest = await asyncio.to_thread(row_rules.select_newest, keys)
            find = functools.partial(row_rules.find_replaced, newest, spared)
            await self.mark(files, row_rules.KEY_COLUMNS, find)

    async def write(self) -> tuple[list[DataFile], list[DataFile]]:
        """The result lists the new files, and the files that they replace."""
        added = []
        for file, marks in self._marks.items():
            if not pc.all(marks).as_py():
                async with self._turn:
                    added.append(await self._table.write(self._filter(file, marks), self._schema))
        return list(filter(None, added)), list(self._marks)

    async def _filter(self, file: DataFile, marks: pa.ChunkedArray) -> AsyncIterator[pa.Table]:
        start = 0
        async for rows in self.read(file, None):
            yield rows.filter(pc.invert(marks.slice(start, rows.num_rows)))
            start += rows.num_rows


async def merge(table: OpenTable, files: Iterable[DataFile]) -> list[DataFile]:
    merged = await table.write(rows for file in files async for rows in table.read(file))
    return [merged] if merged else []
