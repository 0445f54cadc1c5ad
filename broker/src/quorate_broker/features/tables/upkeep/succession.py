"""An archive continues the table of the topic that its own topic has replaced.

A mirror replaces a topic by a new copy to discard some records, such as those of a drill. The copy
has another id, and therefore another table. That table takes the rows that both topics share, in
its first commit. `rules.wanted` keeps the old table until then. Read next: `keeper`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pyarrow.compute as pc
from msgspec.structs import replace
from pyiceberg.manifest import DataFile

from quorate_broker.features.tables.iceberg.position import Position
from quorate_broker.features.tables.iceberg.table import Change, OpenTable, TableName
from quorate_broker.features.tables.shapes import Wanted
from quorate_broker.features.tables.upkeep import keeper, ownership, removal, sweeping
from quorate_broker.features.tables.upkeep.rewriting import Rewrite
from quorate_broker.features.tables.upkeep.rules import rows as row_rules
from quorate_broker.shared.object_store.store import walk


async def replay_drill(table: OpenTable, wanted: Wanted, turn: asyncio.Lock) -> None:
    """A failover may keep a drill's records. The table then reads them again, so that they replace
    the rows that they have spared. It keeps the rows that the log cannot give it again."""
    noted = table.metadata.properties.get(keeper.SPARED_FROM)
    if not noted or wanted.drill_starts:
        return
    old = table.position
    log_starts = {at: log.start_offset or 0 for at, log in enumerate(wanted.partitions)}
    ends = [
        min(max(int(start), log_starts.get(at, 0)), old.offsets.get(at, 0))
        for at, start in enumerate(noted.split(","))
    ]
    rewrite = Rewrite(table, turn)
    await rewrite.mark(
        await table.data_files(),
        row_rules.PLACE_COLUMNS,
        lambda rows: pc.invert(row_rules.find_before(ends, rows)),
    )
    added, removed = await rewrite.write()
    position = old.rewind(ends)
    properties = {keeper.SPARED_FROM: ""}
    change = Change(added=added, removed=removed, position=position, properties=properties)
    await ownership.commit(table, change)


async def take_over(table: OpenTable, wanted: Wanted, turn: asyncio.Lock) -> bool:
    """The result is False while the table has to wait, because its topic is still being filled."""
    for predecessor in () if table.position.offsets else wanted.predecessors:
        name = TableName(predecessor.topic_id, wanted.topic)
        old = await OpenTable.open(table.catalog, table.files, name)
        if old is None or not old.position.offsets or removal.is_begun(old):
            continue
        ends = _choose_ends(old.position, predecessor.shared_ends, wanted)
        if ends is None:
            return False
        await _delete_abandoned(table)
        await ownership.commit(table, await _copy(old, table, ends, turn))
        break
    return True


def _choose_ends(old: Position, shared_ends: Sequence[int], wanted: Wanted) -> list[int] | None:
    """The rows before the returned offsets are copied. The log must have reached these offsets."""
    if len(wanted.partitions) < len(shared_ends):
        return None
    ends = []
    for index, (shared, log) in enumerate(zip(shared_ends, wanted.partitions, strict=False)):
        end = min(shared, old.offsets.get(index, 0))
        if log.start_offset is None or log.end_offset is None or log.end_offset < end:
            return None
        # Discarded records may have replaced some rows, which the log then has to bring back.
        ends.append(min(end, log.start_offset) if old.compacted.get(index, 0) > end else end)
    return ends


async def _delete_abandoned(table: OpenTable) -> None:
    """Each failed attempt leaves a copy. After a new snapshot, no writer can commit such files."""
    if keys := [one.key async for one in walk(table.files.store, f"{table.prefix}data/")]:
        expired = [snapshot.snapshot_id for snapshot in table.metadata.snapshots]
        await ownership.commit(table, Change(is_rewrite=True, expired=expired))
        await sweeping.delete_all(table.files.store, keys)


async def _copy(old: OpenTable, new: OpenTable, ends: Sequence[int], turn: asyncio.Lock) -> Change:
    schema = old.metadata.schema()
    added: list[DataFile | None] = []
    for file in await old.data_files():
        shared = (rows.filter(row_rules.find_before(ends, rows)) async for rows in old.read(file))
        async with turn:
            added.append(await new.write(shared, schema))
    position = replace(old.position.rewind(ends), topic_id=new.position.topic_id)
    known = old.metadata.properties
    properties = {key: known[key] for key in (keeper.COMPACTED, keeper.COMPLETE_MS) if key in known}
    files = list(filter(None, added))
    return Change(added=files, position=position, schema=schema, properties=properties)
