"""Only one of two clusters with the same id may write a table, as after a copy of their volumes.

The cluster that commits first keeps the table. The other one neither commits nor deletes. It learns
of its rival by comparing something that both clusters share with something of its own:

    catalog     shared                                          the cluster's own
    built-in    a *marker* in the folder names a snapshot       the catalog has that snapshot
    external    each commit stores a new *token* in the table   the brokers got that token before

Read next: `keeper`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

import msgspec
from pyiceberg.schema import Schema
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.update import SetPropertiesUpdate, TableRequirement, TableUpdate

from quorate_broker.features.tables.iceberg.built_in import BuiltInCatalog
from quorate_broker.features.tables.iceberg.catalogs import Catalog, Stored, TableName
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable, TableError
from quorate_broker.features.tables.upkeep.rules.history import MARKER
from quorate_broker.shared.object_store.store import ObjectNotFoundError

TOKEN = "quorate.token"


class NotOwner(TableError):
    """Another cluster has committed to the table."""


class Tokens(Protocol):
    """The brokers store the last tokens of each table, by topic id."""

    async def announce(self, topic_id: str, tokens: tuple[str, ...]) -> None: ...

    async def list_announced(self, topic_id: str) -> Collection[str]: ...


class SharedCatalog:
    """This class wraps an external catalog, and changes no table that another cluster keeps."""

    def __init__(self, catalog: Catalog, tokens: Tokens, new_id: Callable[[], object]) -> None:
        self._catalog = catalog
        self._tokens = tokens
        self._new_id = new_id
        self._own: dict[str, str] = {}
        """The brokers need not be asked again for these tokens, by topic id."""

    async def load(self, name: TableName) -> Stored | None:
        return await self._catalog.load(name)

    async def create(
        self, name: TableName, location: str, schema: Schema, properties: Mapping[str, str]
    ) -> Stored:
        return await self._catalog.create(name, location, schema, properties)

    async def commit(
        self,
        name: TableName,
        base: Stored,
        requirements: tuple[TableRequirement, ...],
        updates: tuple[TableUpdate, ...],
    ) -> Stored:
        """The present token is announced again, so that failed commits cannot displace it."""
        await self.check(name, base)
        token = str(self._new_id())
        present = base.metadata.properties.get(TOKEN)
        await self._tokens.announce(name.topic_id, (present, token) if present else (token,))
        if not present and token not in await self._tokens.list_announced(name.topic_id):
            raise CommitFailed(f"the brokers do not know table {name} yet")
        updates = *updates, SetPropertiesUpdate(updates={TOKEN: token})
        stored = await self._catalog.commit(name, base, requirements, updates)
        self._own[name.topic_id] = token
        return stored

    async def set_visible(self, name: TableName, is_visible: bool) -> None:
        stored = await self.load(name)
        if stored is not None and await self._is_own(name, stored):
            await self._catalog.set_visible(name, is_visible)

    async def drop(self, name: TableName, base: Stored) -> None:
        if await self._is_own(name, base):
            await self._catalog.drop(name, base)
        self._own.pop(name.topic_id, None)

    async def check(self, name: TableName, stored: Stored) -> None:
        if not await self._is_own(name, stored):
            raise NotOwner(
                f"table {name} has commits that this cluster does not know, so its volumes were "
                f"copied or restored. If the other cluster is gone, remove the property {TOKEN} "
                "from the table. Otherwise, set table.enable=false, and give the writer another "
                "store and namespace before you enable the table again"
            )

    async def _is_own(self, name: TableName, stored: Stored) -> bool:
        """The brokers forget old tokens, so an outdated version raises CommitFailed."""
        token = stored.metadata.properties.get(TOKEN)
        if not token or token == self._own.get(name.topic_id):
            return True
        if token in await self._tokens.list_announced(name.topic_id):
            self._own[name.topic_id] = token
            return True
        now = await self.load(name)
        if now is None or now.metadata.properties.get(TOKEN) != token:
            raise CommitFailed(f"another writer has changed table {name}")
        return False


class _Marker(msgspec.Struct, frozen=True, rename="kebab"):
    sequence_number: int
    snapshot_id: int

    def is_unknown_to(self, metadata: TableMetadata) -> bool:
        """A marker may be behind, because a writer may stop between its commit and the marker."""
        return self.sequence_number >= metadata.next_sequence_number() or any(
            snapshot.snapshot_id != self.snapshot_id
            for snapshot in metadata.snapshots
            if snapshot.sequence_number == self.sequence_number
        )


async def check(table: OpenTable) -> None:
    """This raises NotOwner, or CommitFailed if only another writer of this cluster was faster."""
    if isinstance(table.catalog, SharedCatalog):
        await table.catalog.check(table.name, table.stored)
    elif isinstance(table.catalog, BuiltInCatalog):
        await _check_marker(table)


async def _check_marker(table: OpenTable) -> None:
    key = table.prefix + MARKER
    try:
        marker = msgspec.json.decode(await table.files.store.get(key), type=_Marker)
    except ObjectNotFoundError:
        return
    except msgspec.DecodeError:
        raise TableError(f"{table.files.location(key)} is damaged: delete it") from None
    if not marker.is_unknown_to(table.metadata):
        return
    stored = await table.catalog.load(table.name)
    if stored is None or not marker.is_unknown_to(stored.metadata):
        raise CommitFailed(f"another writer has changed table {table.name}")
    raise NotOwner(
        f"{table.metadata.location} has commits that this cluster does not know, so its volumes "
        "were copied or restored. Set table.enable=false. Before you enable the table again, give "
        "the writer another store, or delete that folder if the other cluster is gone"
    )


async def commit(table: OpenTable, change: Change) -> None:
    """This raises what `check` and `OpenTable.commit` raise."""
    await check(table)
    await table.commit(change)
    snapshot = table.metadata.current_snapshot()
    if snapshot is not None and isinstance(table.catalog, BuiltInCatalog):
        marker = _Marker(snapshot.sequence_number or 0, snapshot.snapshot_id)
        await table.files.store.put(table.prefix + MARKER, msgspec.json.encode(marker))
