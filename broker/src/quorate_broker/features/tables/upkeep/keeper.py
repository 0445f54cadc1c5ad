"""The keeper makes each commit of a table, and does the work between the commits.

    with new rows        give a compacted topic one row for each key
    after some commits   remove the rows that the topic has lost, and merge small files
    at an interval       expire snapshots, and sweep

Nothing is remembered that a restart could lose: the table and the store say what is left to do.
Read next: `rewriting`, `sweeping`.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace
from pyiceberg.manifest import DataFile

from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg.table import Change, OpenTable, bounds
from quorate_broker.features.tables.rules import policy
from quorate_broker.features.tables.rules.policy import Horizon
from quorate_broker.features.tables.shapes import TableSettings, Wanted
from quorate_broker.features.tables.upkeep import ownership, rewriting, sweeping
from quorate_broker.features.tables.upkeep.leftovers import Leftovers, Problem
from quorate_broker.features.tables.upkeep.rewriting import Rewrite
from quorate_broker.features.tables.upkeep.rules import history, merges
from quorate_broker.features.tables.upkeep.rules import rows as row_rules
from quorate_broker.features.tables.upkeep.rules.catching_up import CatchingUp
from quorate_broker.shared.clock import Clock

COMPACTED = "quorate.compacted"
"""This property is `true` if the table has one row for each key. It is `ENDED` from the end of the
topic's compaction until the table is compared with the log."""
ENDED = "ended"
COMPLETE_MS = "quorate.complete-ms"
"""This property has `CatchingUp.complete_ms`."""
SPARED_FROM = "quorate.spared-from"
"""This property lists the offsets from which a drill's records have spared an archive's rows."""
PAUSE_FACTOR = 10
"""Work that grows with the table pauses for this many times as long as it has taken, so that it
needs about a tenth of the writer's time."""
MAX_MERGES = 8
"""After this many merges, which write at most 256 MiB, new rows get their turn."""


class Tools(NamedTuple):
    """The tables of one writer share these."""

    clock: Clock
    leftovers: Leftovers
    read_log: Callable[[Wanted, Mapping[int, int]], AsyncIterator[row_rules.Stretch]]
    turn: asyncio.Lock
    """The tables take turns with each file, so that they need the memory for only one."""


class Upkeep:
    """An upkeep belongs to one opened table. After an error, its owner opens the table again."""

    def __init__(self, table: OpenTable, tools: Tools) -> None:
        self._table = table
        self._tools = tools
        self._clock = tools.clock
        self._commits = 0
        """This many commits have followed the last look at the files."""
        self._horizon: Horizon | None = None
        self._oldest: dict[str, pa.Table] = {}
        """`select_oldest` has returned these rows for the files that retention had to read."""
        self._compaction_ms = 0
        self._next_trim_ms = self._next_sweep_ms = self._next_comparison_ms = 0
        self._compared: dict[int, int] = {}
        self._problem = Problem()
        self._damage = ""
        self._opened_ms = self._clock.wall_ms()
        self._compacting_ms = self._opened_ms
        """The topic may have been compacted until this time."""
        stored = table.metadata.properties.get(COMPLETE_MS, "")
        complete_ms = int(stored) if stored.isdecimal() else 0
        self._catching_up = CatchingUp(complete_ms if table.position.offsets else self._opened_ms)

    def choose_interval_ms(self, configured_ms: int, wanted: Wanted) -> int:
        """The result is the time between two commits of new rows."""
        if wanted.settings is None or not policy.compacts(wanted.settings):
            return configured_ms
        longest_ms = policy.choose_times(wanted.settings).commit_ms
        return min(max(configured_ms, PAUSE_FACTOR * self._compaction_ms), longest_ms)

    def find_problems(self, wanted: Wanted) -> tuple[str, str]:
        """The result is an error and a warning. Damage is an error, and so is a missed deadline."""
        if self._damage:
            return self._damage, ""
        if refs := history.list_other_refs(self._table.metadata):
            problem = Problem(
                f"the tag or branch {refs[0][:100]} keeps deleted rows: remove it", True
            )
        else:
            problem = self._problem
        if wanted.settings is None or not policy.compacts(wanted.settings):
            return "", problem.message
        behind_ms = self._clock.wall_ms() - max(self._catching_up.reached_ms, self._opened_ms)
        if behind_ms > policy.choose_times(wanted.settings).deadline_ms:
            return (
                f"the table is {behind_ms // 1000} s behind its topic, so erased values may miss "
                "their deadline: end any open transaction, or give the writer more CPU time"
            ), problem.message
        return (problem.message, "") if problem.keeps_data else ("", problem.message)

    async def commit(self, change: Change, wanted: Wanted) -> None:
        """This commits new rows, and raises what `ownership.commit` raises."""
        compacts = wanted.settings is not None and policy.compacts(wanted.settings)
        if compacts:
            change = await self._compact(change, wanted)
            position = change.position or self._table.position
            position = replace(position, compacted=position.offsets)
            change = dataclasses.replace(change, position=position)
        elif change.position is not None:
            position = replace(change.position, compacted=self._table.position.compacted)
            change = dataclasses.replace(change, position=position)
        has_ended = not compacts and self._was_compacted()
        properties = {
            **change.properties,
            COMPACTED: ENDED if has_ended else str(compacts).lower(),
            COMPLETE_MS: str(self._catching_up.complete_ms),
        }
        await self._commit(wanted, dataclasses.replace(change, properties=properties))
        self._commits += 1

    async def try_commit(self, wanted: Wanted) -> None:
        """This commits an empty snapshot, and raises what `ownership.commit` raises."""
        await self._commit(wanted, Change(is_rewrite=True))

    async def run(self, wanted: Wanted) -> None:
        """This does what is due. The table's owner must have no uncommitted file in the store."""
        if (settings := wanted.settings) is None:
            return
        now_ms = self._clock.wall_ms()
        offsets = self._table.position.offsets
        self._catching_up.observe(wanted, offsets, now_ms, settings.delete_retention_ms)
        is_sweep_due = self._clock.monotonic_ms() >= self._next_sweep_ms
        try:
            await self._rewrite(wanted, settings, is_sweep_due)
        finally:  # a rewrite that keeps failing leaves files behind
            if is_sweep_due:
                await self._sweep(wanted, settings)

    async def _rewrite(self, wanted: Wanted, settings: TableSettings, is_all_due: bool) -> None:
        if policy.compacts(settings) and self._table.position.offsets:
            if not self._is_compacted():
                await self.commit(Change(), wanted)
            await self._compare_with_log(wanted)
            self._compacting_ms = self._clock.wall_ms()
        elif self._was_compacted() and self._catching_up.reached_ms > self._compacting_ms:
            # The last tombstones have erased their values in the log, but are only rows here.
            await self._remove_missing(wanted, {COMPACTED: "false"})
        horizon = policy.find_horizon(wanted, settings, self._clock.wall_ms())
        if wanted.drill_starts:
            horizon = Horizon(())  # the drill's end undoes its trims
        is_trim_due = horizon != self._horizon and self._clock.monotonic_ms() >= self._next_trim_ms
        if is_all_due or is_trim_due:
            await self._remove_expired(wanted, horizon)
        if is_all_due or self._commits >= merges.MIN_FILES:
            await self._merge(wanted)

    async def _commit(self, wanted: Wanted, change: Change) -> None:
        table = self._table
        if not change.expired:
            query_ms = policy.choose_times(wanted.settings).query_ms
            expired = history.plan_thinning(table.metadata, query_ms)
            change = dataclasses.replace(change, expired=expired)
        await ownership.commit(table, change)

    def _is_compacted(self) -> bool:
        return self._table.metadata.properties.get(COMPACTED) == "true"

    def _was_compacted(self) -> bool:
        return self._table.metadata.properties.get(COMPACTED) in ("true", ENDED)

    async def _compact(self, change: Change, wanted: Wanted) -> Change:
        if self._is_compacted() and not change.added:
            return change
        started_ms = self._clock.monotonic_ms()
        files = [*await self._table.data_files(), *change.added]
        rewrite = Rewrite(self._table, self._tools.turn, change.schema)
        new = change.added if self._is_compacted() else files
        await rewrite.mark_replaced(files, new, spared := row_rules.choose_spared(wanted))
        added, replaced = await rewrite.write()
        self._compaction_ms = self._clock.monotonic_ms() - started_ms
        added += (file for file in change.added if file not in replaced)
        removed = [file for file in replaced if file not in change.added]
        noted = {SPARED_FROM: ",".join(map(str, spared.drill_starts))} if spared else {}
        properties = {**change.properties, **noted}
        return dataclasses.replace(change, added=added, removed=removed, properties=properties)

    async def _compare_with_log(self, wanted: Wanted) -> None:
        """If the writer may have missed a tombstone, the rows leave that the log no longer has."""
        started_ms = self._clock.monotonic_ms()
        offsets = self._table.position.offsets
        if not self._catching_up.has_doubt or started_ms < self._next_comparison_ms:
            return
        if offsets == self._compared:
            self._catching_up.settle()
            return
        await self._remove_missing(wanted, {COMPLETE_MS: str(self._catching_up.reached_ms)})
        self._catching_up.settle()
        self._compared = offsets
        self._next_comparison_ms = started_ms + policy.choose_times(wanted.settings).commit_ms

    async def _remove_missing(self, wanted: Wanted, properties: dict[str, str]) -> None:
        files = await self._table.data_files()
        rewrite = Rewrite(self._table, self._tools.turn)
        async for stretch in self._tools.read_log(wanted, self._table.position.offsets):
            find = functools.partial(row_rules.find_missing, stretch)
            await rewrite.mark(files, row_rules.PLACE_COLUMNS, find)
        added, removed = await rewrite.write()
        await self._commit(wanted, Change(added=added, removed=removed, properties=properties))

    async def _remove_expired(self, wanted: Wanted, horizon: Horizon) -> None:
        started_ms = self._clock.monotonic_ms()
        if any(horizon.starts):
            rewrite = Rewrite(self._table, self._tools.turn)
            files = await self._find_affected(await self._table.data_files(), horizon)
            find = functools.partial(row_rules.find_expired, horizon)
            await rewrite.mark(files, row_rules.PLACE_COLUMNS, find)
            added, removed = await rewrite.write()
            if removed:
                await self._commit(wanted, Change(added=added, removed=removed))
        self._horizon = horizon
        self._next_trim_ms = started_ms + PAUSE_FACTOR * (self._clock.monotonic_ms() - started_ms)

    async def _find_affected(self, files: Sequence[DataFile], horizon: Horizon) -> list[DataFile]:
        """A manifest's bounds span all partitions, so a file may have to be read once."""
        known = self._oldest
        self._oldest = {}
        affected = []
        for file in files:
            if not horizon.may_reach(self._read_bounds(file)):
                continue
            if (oldest := known.get(file.file_path)) is None:
                parts = self._table.read(file, row_rules.PLACE_COLUMNS)
                found = [row_rules.select_oldest(rows) async for rows in parts]
                if not found:
                    continue
                oldest = row_rules.select_oldest(pa.concat_tables(found))
            self._oldest[file.file_path] = oldest
            if pc.any(row_rules.find_expired(horizon, oldest)).as_py():
                affected.append(file)
        return affected

    def _read_bounds(self, file: DataFile) -> policy.Bounds:
        table = self._table
        field = table.metadata.schema().find_field(layout.TIMESTAMP)
        return policy.Bounds(
            bounds(table, file, layout.PARTITION),
            bounds(table, file, layout.OFFSET),
            bounds(table, file, layout.TIMESTAMP),
            has_all_timestamps=(file.null_value_counts or {}).get(field.field_id) == 0,
        )

    async def _merge(self, wanted: Wanted) -> None:
        def find_newest(file: DataFile) -> int:
            return max(bounds(self._table, file, layout.TIMESTAMP) or (0,))

        for _ in range(MAX_MERGES):
            files = sorted(await self._table.data_files(), key=find_newest)
            if not (chosen := merges.choose(files, lambda file: file.file_size_in_bytes)):
                self._commits = 0
                return
            async with self._tools.turn:
                added = await rewriting.merge(self._table, chosen)
            await self._commit(wanted, Change(added=added, removed=chosen, is_rewrite=True))
        self._commits = merges.MIN_FILES

    async def _sweep(self, wanted: Wanted, settings: TableSettings) -> None:
        times = policy.choose_times(settings)
        commit = functools.partial(self._commit, wanted)
        started_ms = self._clock.monotonic_ms()
        listing = await sweeping.sweep(self._table, commit, self._clock.wall_ms(), times)
        self._problem = await self._tools.leftovers.remove(
            self._table.prefix, lambda key: history.name_of(key) in listing.needed, times
        )
        self._next_sweep_ms = started_ms + times.sweep_ms
        self._damage = await sweeping.find_damage(self._table, listing)
