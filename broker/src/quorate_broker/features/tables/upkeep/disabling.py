"""A table stores since when it is disabled, so its wait outlasts a writer. Read next: `removal`."""

from __future__ import annotations

from quorate_broker.features.tables.iceberg.table import Change, OpenTable
from quorate_broker.features.tables.upkeep import ownership

DISABLED_MS = "quorate.disabled-ms"


async def note(table: OpenTable, now_ms: int) -> int:
    """The result is the wall-clock time at which a writer first saw that the table is disabled. A
    time in the future comes from a wrong clock, and is replaced."""
    stored = table.metadata.properties.get(DISABLED_MS, "")
    if stored.isdecimal() and int(stored) <= now_ms:
        return int(stored)
    await ownership.commit(table, Change(properties={DISABLED_MS: str(now_ms)}))
    return now_ms


async def call_off(table: OpenTable) -> None:
    """A table that is enabled again gets the whole wait the next time."""
    if table.metadata.properties.get(DISABLED_MS):
        await ownership.commit(table, Change(properties={DISABLED_MS: ""}))
