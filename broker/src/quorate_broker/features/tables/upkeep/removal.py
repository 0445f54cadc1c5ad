"""The writer removes a table that was disabled, or whose topic was purged.

The brokers forget the table last, and only when the store is known to keep none of its values, or
can never tell. So the status shows the table for as long as a writer may have something to delete.
Read next: `leftovers`.
"""

from __future__ import annotations

from quorate_broker.features.tables.iceberg.built_in import BuiltInCatalog
from quorate_broker.features.tables.iceberg.catalogs import Catalog, CommitFailed, TableName
from quorate_broker.features.tables.iceberg.files import Files
from quorate_broker.features.tables.iceberg.table import Change, OpenTable, folder_of
from quorate_broker.features.tables.rules import policy
from quorate_broker.features.tables.shapes import MAX_MESSAGE_CHARACTERS, TopicState, Wanted
from quorate_broker.features.tables.upkeep import disabling, ownership, sweeping
from quorate_broker.features.tables.upkeep.keeper import Tools
from quorate_broker.shared.object_store.store import walk

REMOVING = "quorate.removing"
"""A table with this property may have lost files. If it is enabled again, it is built anew."""


def is_begun(table: OpenTable) -> bool:
    return REMOVING in table.metadata.properties


class Removal:
    """An instance removes one table. Its wait for running queries begins when it is created."""

    def __init__(self, catalog: Catalog, files: Files, tools: Tools, cluster_id: str) -> None:
        self._catalog = catalog
        self._files = files
        self._tools = tools
        self._cluster_id = cluster_id
        self._next_ms = 0
        self.error = ""
        """This says why the store may keep values of the table, and what to do."""

    @property
    def is_due(self) -> bool:
        return self._tools.clock.monotonic_ms() >= self._next_ms

    async def run(self, wanted: Wanted) -> bool:
        """Return whether the table is gone. A disabled table first waits for running queries, and
        meanwhile it can be enabled again with all its rows."""
        now_ms = self._tools.clock.monotonic_ms()
        name = TableName(wanted.topic_id, wanted.topic)
        if wanted.location:
            self._files.key(wanted.location)  # raises if the files are in another store
        table = await OpenTable.open(self._catalog, self._files, name)
        if table is not None and not is_begun(table):
            try:
                await ownership.check(table)
            except ownership.NotOwner:
                await self._catalog.drop(name, table.stored)
                return True
            if wanted.state is TopicState.ENABLED:
                return True  # another writer has built it again
            if wanted.state is TopicState.DISABLED:
                wall_ms = self._tools.clock.wall_ms()
                waited_ms = wall_ms - await disabling.note(table, wall_ms)
                self._next_ms = now_ms - waited_ms + policy.choose_times(wanted.settings).query_ms
                if now_ms < self._next_ms:
                    return False
                await table.commit(Change(properties={REMOVING: "true"}))
        doubt = await self._delete_files(name, table)
        is_done = not doubt or wanted.state is TopicState.ENABLED  # its upkeep takes over
        # The brokers' catalog drops a table's report with it. Others cannot load it without files.
        if table is not None and (is_done or not isinstance(self._catalog, BuiltInCatalog)):
            await self._catalog.drop(name, table.stored)
        self.error = "" if is_done else _explain(doubt, wanted.topic)
        self._next_ms = now_ms + policy.Times().sweep_ms
        return is_done

    async def _delete_files(self, name: TableName, table: OpenTable | None) -> str:
        """Return why the store may still have values of the table, if it may."""
        prefix = folder_of(self._cluster_id, name.topic_id) + "/"
        keys = [stored.key async for stored in walk(self._files.store, prefix)]
        # Another writer may have finished the removal, and built the table again.
        stored = await self._catalog.load(name)
        if (stored and stored.location) != (table and table.metadata_location):
            raise CommitFailed(f"another writer has changed table {name}")
        await sweeping.delete_all(self._files.store, keys)
        return await self._tools.leftovers.remove_all(prefix)


def _explain(doubt: str, topic: str) -> str:
    advice = (
        "; the writer keeps trying. If you know that the store keeps nothing, or accept that it "
        f"does, run `quorate tables forget {topic}`"
    )
    return doubt[: MAX_MESSAGE_CHARACTERS - len(advice)] + advice
