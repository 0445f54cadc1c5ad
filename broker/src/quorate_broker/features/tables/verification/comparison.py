"""Compares one snapshot of a table with its log, in both directions.

First each row is compared with the record at its offset, and then each record must have a row.
Whatever cannot be read is an error, and never counts as equal. Read next: `tally`.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable

import pyarrow as pa

from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.columns.converter import Converter, count_step
from quorate_broker.features.tables.iceberg.files import TableError
from quorate_broker.features.tables.iceberg.table import TableVersion
from quorate_broker.features.tables.log_reader import LogReader
from quorate_broker.features.tables.verification.tally import (
    Difference,
    Example,
    Omission,
    PartitionTally,
    Verdict,
)
from quorate_broker.interfaces.client import offsets
from quorate_broker.interfaces.client.gateway import Gateway, Partition, Positions
from quorate_broker.interfaces.client.history import Change, History, Kind
from quorate_broker.interfaces.client.reader import Fetched, Reader
from quorate_broker.interfaces.client.tracker import Start, Tracker
from quorate_broker.shared import waiting

WAIT_MS = 500
"""The `max_wait_ms` of a fetch, as in Kafka's consumer. The comparison reads no future records."""

Progress = Callable[[str, float], None]


async def compare(
    table: TableVersion,
    gateway: Gateway,
    converter: Converter,
    is_compacted: bool,
    progress: Progress,
) -> Verdict:
    """Compare all rows. Raises TableError, and the errors of brokers, store and registry."""
    async with waiting.task_group() as tasks:
        tracker = Tracker(Start(), History(_refuse_change))
        with contextlib.closing(LogReader(gateway, tracker, tasks.create_task)) as reader:
            log = _Log(gateway, tracker, reader)
            await log.open(table)
            return await _Comparison(table, log, converter, is_compacted).run(progress)


def _refuse_change(change: Change) -> None:
    if change.kind is not Kind.OUT_OF_RANGE:  # the rows are then before the log's start
        raise TableError(f"{change.message} during the comparison")


class _Log:
    def __init__(self, gateway: Gateway, tracker: Tracker, reader: Reader) -> None:
        self._gateway = gateway
        self._tracker = tracker
        self._reader = reader
        self.partitions: list[Partition] = []

    async def open(self, table: TableVersion) -> None:
        topic = table.name.topic
        await self._tracker.follow(self._gateway, [topic])
        cluster_id = (await self._gateway.retry(lambda: self._gateway.metadata([]))).cluster_id
        position = table.position
        topic_id = str(self._tracker.ids.get(topic))
        if (position.cluster_id, position.topic_id) != (cluster_id, topic_id):
            raise TableError(
                f"the table does not belong to the topic that now has the name {topic}"
            )
        count = len(self._tracker.topics[topic].leaders)
        self.partitions = [Partition(topic, number) for number in range(count)]
        self._tracker.assign(self.partitions)

    async def find(self, at: int) -> Positions:
        return await offsets.find(self._gateway, self.partitions, at, read_committed=True)

    async def read(self, starts: Positions, ends: Positions) -> AsyncIterator[list[Fetched]]:
        """Yield the committed records of these ranges, and perhaps some later ones."""
        gateway = self._gateway
        positions = self._tracker.positions
        positions.clear()
        self._tracker.seek(dict.fromkeys(self.partitions, 0) | starts)
        moved_ms = gateway.clock.monotonic_ms()
        while unread := {one for one in starts if positions[one] < ends[one]}:
            before = dict(positions)
            records = await self._reader.poll(WAIT_MS, positions.keys() - unread)
            await self._tracker.follow(gateway, list(self._tracker.topics))
            if positions != before:
                yield records
                moved_ms = gateway.clock.monotonic_ms()
            elif gateway.clock.monotonic_ms() - moved_ms > gateway.retry_ms:
                raise TableError(
                    f"{min(unread)} returns nothing at offset {positions[min(unread)]}"
                )


class _Comparison:
    def __init__(
        self, table: TableVersion, log: _Log, converter: Converter, is_compacted: bool
    ) -> None:
        self._table = table
        self._log = log
        self._converter = converter
        self._is_compacted = is_compacted
        self._verdict = Verdict()
        self._reached = {one: table.position.offsets.get(one.number, 0) for one in log.partitions}
        compacted = table.position.compacted
        self._tallies = {
            one: PartitionTally(
                one.number, offset, is_compacted, self._verdict, compacted.get(one.number, 0)
            )
            for one, offset in self._reached.items()
        }
        self._starts: Positions = {}
        self._ends: Positions = {}

    async def run(self, progress: Progress) -> Verdict:
        self._starts = await self._log.find(offsets.EARLIEST)
        self._ends = await self._log.find(offsets.LATEST)
        files = await self._table.data_files()
        step = count_step(self._table.metadata.schema())
        for done, file in enumerate(files):
            progress("Comparing the rows", done / len(files))
            async for rows in self._table.read(file):
                for start in range(0, rows.num_rows, step):
                    await self._compare_rows(rows.slice(start, step))
        for partition in self._log.partitions:
            progress("Looking for missing rows", partition.number / len(self._tallies))
            await self._compare_records(partition)
        omitted = self._verdict.omitted
        omitted[Omission.SKIPPED] = self._table.position.skipped_offsets
        for partition, end in self._ends.items():
            first = max(self._reached[partition], self._starts[partition])
            omitted[Omission.AFTER_TABLE] += max(0, end - first)
        return self._verdict

    async def _compare_rows(self, rows: pa.Table) -> None:
        wanted = self._index_rows(rows)
        starts = {one: max(min(listed), self._starts[one]) for one, listed in wanted.items()}
        ends = {one: min(max(listed) + 1, self._ends[one]) for one, listed in wanted.items()}
        by_number = {partition.number: listed for partition, listed in wanted.items()}
        records = []
        indexes = []
        async for found in self._log.read(starts, ends):
            for record in found:
                if (index := by_number[record.partition].pop(record.offset, None)) is not None:
                    records.append(record)
                    indexes.append(index)
        if records:
            schema = self._table.metadata.schema()
            topic = self._table.name.topic
            changed = await self._converter.compare(topic, records, rows.take(indexes), schema)
            self._verdict.compared += len(records)
            for at, column in changed.items():
                record = records[at]
                self._verdict.add(
                    Example(Difference.CHANGED, record.partition, record.offset, column)
                )
        if any(wanted.values()):
            self._starts = await self._log.find(offsets.EARLIEST)
        for partition, listed in wanted.items():
            for offset, index in listed.items():
                key = rows[layout.KEY][index].as_py()
                self._tallies[partition].add_unmatched(offset, key, self._starts[partition])

    def _index_rows(self, rows: pa.Table) -> dict[Partition, dict[int, int]]:
        """Return the index of each row that needs its record, by partition and offset."""
        wanted: dict[Partition, dict[int, int]] = {}
        places = zip(
            rows[layout.PARTITION].to_pylist(), rows[layout.OFFSET].to_pylist(), strict=True
        )
        for index, (number, offset) in enumerate(places):
            partition = Partition(self._table.name.topic, number)
            if partition not in self._tallies:
                self._verdict.add(Example(Difference.EXTRA, number, offset))
            elif self._tallies[partition].add_row(offset):
                wanted.setdefault(partition, {})[offset] = index
        return wanted

    async def _compare_records(self, partition: Partition) -> None:
        """Look for the row of each record. A compacted topic is read to its end, because a record
        after the table's position may explain why compaction has removed an earlier one."""
        end = min(self._reached[partition], self._ends[partition])
        if self._is_compacted:
            end = (await self._log.find(offsets.LATEST))[partition]
        tally = self._tallies[partition]
        async for records in self._log.read({partition: self._starts[partition]}, {partition: end}):
            tally.add_records(records)
        tally.finish()
