"""Keeps one table up to date with its topic.

    open ─▶ upkeep ─▶ poll ─▶ buffer ─▶ commit ─▶ upkeep …

After any error, the feed discards what it holds, loads the table again, and reads from the position
that it finds there. That is right whether or not a failed commit has taken effect, and so is a
cancellation at any point. Read next: `source`, `buffer`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from quorate_broker.features.tables.client import TablesClient
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.columns.converter import Converter
from quorate_broker.features.tables.iceberg.catalogs import Catalog
from quorate_broker.features.tables.iceberg.files import REBUILD, Files, TableError
from quorate_broker.features.tables.iceberg.position import Position
from quorate_broker.features.tables.iceberg.table import (
    Change,
    CommitFailed,
    OpenTable,
    TableName,
    folder_of,
)
from quorate_broker.features.tables.shapes import LEFT_OVER, TableReport, TopicState, Wanted
from quorate_broker.features.tables.upkeep import disabling, ownership, removal, succession
from quorate_broker.features.tables.upkeep.keeper import Tools, Upkeep
from quorate_broker.features.tables.writer.buffer import Budget, Buffer
from quorate_broker.features.tables.writer.late_schemas import LateSchemas
from quorate_broker.features.tables.writer.problems import Problems
from quorate_broker.features.tables.writer.source import Source
from quorate_broker.interfaces.client.gateway import Gateway
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.text import counted

POLL_S = 1.0
"""A feed without records returns to its upkeep after this time, and sees whether it must end."""
STEADY_MS = 30_000
"""A table that is still behind counts as working after this long without an error."""
FIRST_INTERVAL_MS = 500
"""The time between commits doubles from here, so that the first rows appear at once."""
MAX_ABANDONED = 3
"""After this many failed commits in a row, an empty one must succeed before more files are written.
Each failure leaves its files behind, and no sweep can delete them until a commit succeeds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shared:
    """What the feeds of one writer have in common."""

    cluster_id: str
    clock: Clock
    gateway: Gateway
    files: Files
    catalog: Catalog
    client: TablesClient
    tools: Tools
    converter: Converter
    budget: Budget
    commit_interval_ms: int
    finish: asyncio.Event
    """When it is set, the feeds commit what they hold, and end."""
    report_soon: Callable[[], None]
    report_now: Callable[[], Awaitable[None]]


class Feed:
    """Writes, hides or removes one table, as the state of its topic demands.

    Its owner keeps `wanted` current, and replaces the feed if the topic's name or state changes.
    """

    def __init__(self, wanted: Wanted, shared: Shared) -> None:
        self.wanted = wanted
        self._shared = shared
        self._name = TableName(wanted.topic_id, wanted.topic, wanted.former_topic)
        self._problems = Problems(f"Table {wanted.topic}", shared.clock)
        self._upkeep_problems = Problems(f"The upkeep of table {wanted.topic}", shared.clock)
        self._table: OpenTable | None = None
        self._keeper: Upkeep | None = None
        self._removal = removal.Removal(
            shared.catalog, shared.files, shared.tools, shared.cluster_id
        )
        self._next_upkeep_ms = 0
        self._location: str | None = None
        self._interval_ms = FIRST_INTERVAL_MS
        self._next_commit_ms = 0
        self._steady_ms = 0
        self._abandoned = 0
        self.offsets: dict[int, int] | None = None
        """The table has all committed records before these offsets."""

    def report(self) -> TableReport:
        table = self._table
        snapshot = table.metadata.current_snapshot() if table else None
        rows = snapshot.summary["total-records"] if snapshot and snapshot.summary else 0
        error, warning = self._keeper.find_problems(self.wanted) if self._keeper else ("", "")
        error = error or self._removal.error
        if not warning and table and (skipped := table.position.skipped_offsets):
            warning = f"the topic deleted {counted(skipped, 'offset')} before the table had them"
        return TableReport(
            topic_id=self.wanted.topic_id,
            location=self._location,
            offsets=self.offsets,
            rows=int(rows) if table and rows is not None else None,
            error_rows=table.position.error_rows if table else None,
            committed_ms=snapshot.timestamp_ms if snapshot else None,
            error=self._problems.message or self._upkeep_problems.message or error,
            warning=warning,
        )

    async def run(self) -> None:
        finish = self._shared.finish
        while not finish.is_set():
            try:
                await self._serve()
            except Exception as error:  # noqa: BLE001 - one table must not stop the others
                pause_s = self._problems.add(error)
            else:
                return
            self._shared.report_soon()
            await waiting.at_most(pause_s, finish.wait())

    async def _serve(self) -> None:
        if self.wanted.state is TopicState.ENABLED:
            table = await self._open()
            while not await succession.take_over(table, self.wanted, self._shared.tools.turn):
                await waiting.at_most(POLL_S, self._shared.finish.wait())
                if self._shared.finish.is_set():
                    return
            await succession.replay_drill(table, self.wanted, self._shared.tools.turn)
            await self._write(table)
        else:
            await self._shared.catalog.set_visible(self._name, is_visible=False)
            if self.wanted.state in LEFT_OVER:
                await self._remove()
            self._problems.clear()

    async def _remove(self) -> None:
        """Delete the table. `wanted` may be outdated, so ask the brokers before each attempt."""
        shared = self._shared
        while not shared.finish.is_set():
            if self._removal.is_due:
                listed = (await shared.client.list_wanted()).tables
                now = next((one for one in listed if one.topic_id == self._name.topic_id), None)
                if now is None:
                    return
                if now.state in LEFT_OVER and await self._removal.run(now):
                    await shared.client.drop(now.topic_id, "")
                    return
                self._problems.clear()
            await waiting.at_most(POLL_S, shared.finish.wait())

    async def _open(self) -> OpenTable:
        shared = self._shared
        start = Position(cluster_id=shared.cluster_id, topic_id=self._name.topic_id)
        await shared.catalog.set_visible(self._name, is_visible=True)
        table = await OpenTable.open(shared.catalog, shared.files, self._name)
        if table is not None and removal.is_begun(table):
            await self._removal.run(self.wanted)
            table = None
        if table is None:
            # The brokers must know the folder before it has a file, or nobody might remove it.
            self._location = shared.files.location(folder_of(start.cluster_id, start.topic_id))
            await shared.report_now()
            table = await OpenTable.create(
                shared.catalog, shared.files, self._name, layout.BASE, start
            )
        found = table.position
        if (found.cluster_id, found.topic_id) != (start.cluster_id, start.topic_id):
            raise TableError(
                f"the table has the records of topic {found.topic_id} in cluster "
                f"{found.cluster_id}: {REBUILD}"
            )
        await ownership.check(table)
        await disabling.call_off(table)
        self._table = table
        self._location = table.metadata.location
        return table

    async def _write(self, table: OpenTable) -> None:
        shared = self._shared
        async with waiting.task_group() as tasks, contextlib.AsyncExitStack() as opened:
            source = Source(shared.gateway, self._name.topic, table.position, tasks.create_task)
            opened.callback(source.close)
            await source.open()
            late = LateSchemas(lambda: self.wanted, shared.clock)
            buffer = Buffer(table, shared.converter, shared.budget, late)
            opened.callback(buffer.close)
            keeper = self._keeper = Upkeep(table, shared.tools)
            self.offsets = source.position.offsets
            self._steady_ms = shared.clock.monotonic_ms() + STEADY_MS
            shared.report_soon()
            while not shared.finish.is_set():
                await self._run_upkeep(keeper)  # first, so that failing rows cannot prevent it
                await self._step(keeper, source, buffer)
            if not buffer.is_empty:
                await self._commit(keeper, source, buffer)

    async def _run_upkeep(self, keeper: Upkeep) -> None:
        """A failure of the upkeep stops no new rows. Only after CommitFailed must the table be
        loaded again."""
        clock = self._shared.clock
        if clock.monotonic_ms() < self._next_upkeep_ms:
            return
        try:
            await keeper.run(self.wanted)
        except Exception as error:
            pause_s = self._upkeep_problems.add(error)
            self._next_upkeep_ms = clock.monotonic_ms() + int(1000 * pause_s)
            if isinstance(error, CommitFailed):
                raise
        else:
            self._upkeep_problems.clear()

    async def _step(self, keeper: Upkeep, source: Source, buffer: Buffer) -> None:
        shared = self._shared
        wait_s = POLL_S
        if not buffer.is_empty:
            wait_s = min(POLL_S, max(0, self._find_delay_ms()) / 1000)
        records, size = await source.poll(wait_s, shared.budget.poll_bytes)
        await buffer.add(records, size)
        has_moved = source.position.offsets != self.offsets
        if has_moved and (buffer.is_full or self._find_delay_ms() <= 0):
            await self._commit(keeper, source, buffer)
        if self._has_caught_up() or shared.clock.monotonic_ms() >= self._steady_ms:
            self._problems.clear()

    def _has_caught_up(self) -> bool:
        offsets = self.offsets or {}
        return all(
            partition.end_offset is not None and partition.end_offset <= offsets.get(number, 0)
            for number, partition in enumerate(self.wanted.partitions)
        )

    def _find_delay_ms(self) -> int:
        """Return the time until the next commit is due."""
        return self._next_commit_ms - self._shared.clock.monotonic_ms()

    async def _commit(self, keeper: Upkeep, source: Source, buffer: Buffer) -> None:
        shared = self._shared
        position = source.position
        if self._abandoned >= MAX_ABANDONED:
            await keeper.try_commit(self.wanted)
        added = await buffer.write()
        self._abandoned += 1
        await source.confirm()
        change = Change(added=added, position=position, schema=buffer.schema)
        await keeper.commit(change, self.wanted)
        self._abandoned = 0
        self.offsets = position.offsets
        self._interval_ms = min(2 * self._interval_ms, shared.commit_interval_ms)
        interval_ms = keeper.choose_interval_ms(self._interval_ms, self.wanted)
        self._next_commit_ms = shared.clock.monotonic_ms() + interval_ms
        shared.report_soon()
