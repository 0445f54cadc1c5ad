"""A sweep expires the old snapshots of a table, and deletes the objects that nobody needs.

`rules.history` decides, and says why that is safe. Read next: `leftovers`.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple

from pyiceberg.table.snapshots import Snapshot

from quorate_broker.features.tables.iceberg.files import RESTORE_FILE
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable
from quorate_broker.features.tables.rules.policy import Times
from quorate_broker.features.tables.shapes import MAX_MESSAGE_CHARACTERS
from quorate_broker.features.tables.upkeep import ownership
from quorate_broker.features.tables.upkeep.rules import history
from quorate_broker.features.tables.upkeep.rules.history import name_of
from quorate_broker.shared.object_store.store import ObjectStore, walk

PARALLEL_DELETIONS = 4
"""A few requests hide the store's latency, and leave its connections to the other tables."""

Commit = Callable[[Change], Awaitable[None]]


class Listing(NamedTuple):
    sizes: dict[str, int]
    """The table's folder had objects with these names and sizes before the sweep."""
    needed: set[str]
    """The table needs the files with these names, which no writer ever changes."""


async def sweep(table: OpenTable, commit: Commit, now_ms: int, times: Times) -> Listing:
    anchor, expired = history.plan_expiry(table.metadata, now_ms - times.query_ms)
    listed = [stored async for stored in walk(table.files.store, table.prefix)]
    await ownership.check(table)
    # Another program may have committed an old file while this table was idle.
    stored_now = await table.catalog.load(table.name)
    if stored_now is None or stored_now.location != table.metadata_location:
        raise CommitFailed(f"another writer or program has changed table {table.name}")
    written_ms = {name_of(stored.key): stored.modified_ms for stored in listed}
    released: set[str] = set()
    if not all(history.is_own(name) for name in written_ms.keys() - {history.MARKER}):
        released = await list_used(table, expired)
    if expired:
        await commit(Change(expired=[snapshot.snapshot_id for snapshot in expired]))
    used = {name_of(table.metadata_location), history.MARKER, *history.list_named(table.metadata)}
    used |= await list_used(table, history.list_to_read(table.metadata, anchor))
    if anchor is not None and (anchor_ms := written_ms.get(name_of(anchor.manifest_list))):
        unused = (stored for stored in listed if name_of(stored.key) not in used)
        garbage, has_young_data = history.plan_sweep(unused, anchor_ms, now_ms, released)
        await delete_all(table.files.store, garbage)
        if has_young_data and anchor.snapshot_id == table.metadata.current_snapshot_id:
            await commit(Change(is_rewrite=True))  # the next anchor of an idle table
    sizes = {name_of(stored.key): stored.size for stored in listed}
    return Listing(sizes, used - {history.MARKER})


async def find_damage(table: OpenTable, listing: Listing) -> str:
    """Return why a query would fail or get wrong rows, as far as a listing shows it."""
    for file in await table.data_files():
        size = listing.sizes.get(name_of(file.file_path))
        if f"/{table.prefix}" in file.file_path and size != file.file_size_in_bytes:
            what = "is missing" if size is None else "was changed"
            return f"the file {file.file_path} {what}: {RESTORE_FILE}"[:MAX_MESSAGE_CHARACTERS]
    return ""


async def list_used(table: OpenTable, snapshots: Iterable[Snapshot]) -> set[str]:
    """Return the names of the manifest lists, manifests and files of these snapshots."""
    used = set()
    for snapshot in snapshots:
        used.add(name_of(snapshot.manifest_list))
        for manifest in await table.manifests(snapshot):
            if (name := name_of(manifest.manifest_path)) not in used:
                used.add(name)
                entries = await table.entries(manifest)
                used.update(name_of(entry.data_file.file_path) for entry in entries)
    return used


async def delete_all(store: ObjectStore, keys: Iterable[str]) -> None:
    for some in itertools.batched(keys, PARALLEL_DELETIONS, strict=False):
        await asyncio.gather(*map(store.delete, some))
