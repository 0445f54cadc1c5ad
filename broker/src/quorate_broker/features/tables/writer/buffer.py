"""Holds the uncommitted records of a table, within one budget for all tables.

Records wait until they fill a row group, and are then compressed into a data file in memory. A file
reaches the store only just before its commit, so a sweep never meets one that is still needed. If
the budget is exceeded, each table that holds at least the average compresses its records or commits
its files. Read next: `feed`.
"""

from __future__ import annotations

import asyncio

from pyiceberg.manifest import DataFile

from quorate_broker.features.tables.columns.converter import Converter, TooLargeError, count_step
from quorate_broker.features.tables.iceberg import parquet
from quorate_broker.features.tables.iceberg.table import FILE_BYTES, OpenTable
from quorate_broker.features.tables.writer import late_schemas
from quorate_broker.interfaces.client.reader import Fetched

MAX_FILES = 16
"""Each change of the schema begins a new file. A commit is due after this many."""


class Budget:
    """Half of the memory is for buffers, and half for the records that are being fetched."""

    def __init__(self, total_bytes: int) -> None:
        self._half_bytes = total_bytes // 2
        self.held: dict[object, int] = {}
        """The bytes of each open buffer."""

    @property
    def poll_bytes(self) -> int:
        return self._half_bytes // max(1, len(self.held))

    def must_give_way(self, size: int) -> bool:
        """Whether the buffers exceed their half, and one of `size` holds at least the average."""
        total = sum(self.held.values())
        return total > self._half_bytes and size * sum(map(bool, self.held.values())) >= total


class Buffer:
    def __init__(
        self, table: OpenTable, converter: Converter, budget: Budget, late: late_schemas.LateSchemas
    ) -> None:
        self.schema = table.metadata.schema()
        """The schema that the rows need."""
        self._table = table
        self._converter = converter
        self._budget = budget
        self._late = late
        self._records: list[Fetched] = []
        self._record_bytes = 0
        self._files: list[parquet.FileWriter] = []
        self._account()

    @property
    def is_empty(self) -> bool:
        return not (self._records or self._files)

    @property
    def is_full(self) -> bool:
        """Whether the table must commit before its interval has passed."""
        size = self._file_bytes
        if size >= FILE_BYTES or len(self._files) >= MAX_FILES:
            return True
        return size > self._record_bytes and self._budget.must_give_way(size + self._record_bytes)

    @property
    def _file_bytes(self) -> int:
        return sum(file.size for file in self._files)

    def close(self) -> None:
        del self._budget.held[self]

    async def add(self, records: list[Fetched], size: int) -> None:
        """Add the records, and empty their list, so that compressing them frees their memory."""
        self._records += records
        records.clear()
        self._record_bytes += size
        is_crowded = self._budget.must_give_way(self._account())
        if self._record_bytes >= parquet.ROW_GROUP_BYTES or is_crowded:
            await self._compress()

    async def write(self) -> list[DataFile]:
        """Write all records to the store."""
        await self._compress()
        written = [await self._table.finish(file) for file in self._files]
        self._files = []
        self._account()
        return [file for file in written if file is not None]

    async def _compress(self) -> None:
        count = len(self._records)
        while self._records:
            try:
                await self._add_row_group(min(count, count_step(self.schema)))
            except TooLargeError as error:
                count = error.count
        self._record_bytes = 0
        self._account()

    async def _add_row_group(self, count: int) -> None:
        table = self._table
        done = await self._converter.convert(
            table.name.topic,
            self._records[:count],
            self.schema,
            last_column_id=table.metadata.last_column_id,
        )
        if done.lacks_schemas and self._late.may_arrive(self._records[:count]):
            del done
            await asyncio.sleep(late_schemas.RETRY_S)
            return
        del self._records[:count]
        if not self._files or done.schema is not self.schema:
            self._files.append(parquet.FileWriter(done.schema))
        self.schema = done.schema
        self._files[-1].add(done.rows)

    def _account(self) -> int:
        """Tell the budget this buffer's size, and return it."""
        self._budget.held[self] = self._record_bytes + self._file_bytes
        return self._budget.held[self]
