"""The writer reaches an external REST catalog through pyiceberg's client.

That client blocks, so its calls run in threads. Read next: `upkeep.ownership`.
"""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import Callable, Mapping
from typing import Any, override

import requests
from pyiceberg import exceptions
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.io import FileIO
from pyiceberg.schema import Schema
from pyiceberg.table import Table
from pyiceberg.table.update import TableRequirement, TableUpdate
from pyiceberg.typedef import EMPTY_DICT, Properties

from quorate_broker.features.tables.iceberg.catalogs import CommitFailed, Stored, TableName
from quorate_broker.features.tables.iceberg.files import MemoryFiles, TableError
from quorate_broker.features.tables.iceberg.table import folder_of
from quorate_broker.shared.object_store.detached_threads import DetachedThreads

TIMEOUT_S = 30.0
"""A catalog gets as long for an answer as the brokers do."""
MAX_THREADS = 4
"""One slow call does not hold up all tables, and many tables do not flood the catalog."""


class _Client(RestCatalog):
    @override
    def _create_session(self) -> requests.Session:
        """pyiceberg's requests have no timeout."""
        session = super()._create_session()
        send = session.send

        def send_with_timeout(request: requests.PreparedRequest, **options: Any) -> Any:
            return send(request, **options | {"timeout": TIMEOUT_S})

        session.send = send_with_timeout  # type: ignore[method-assign]
        return session

    @override
    def _load_file_io(
        self, properties: Properties = EMPTY_DICT, location: str | None = None
    ) -> FileIO:
        """The writer uses its own store, whatever credentials the catalog offers."""
        return MemoryFiles()


class ExternalCatalog:
    """This class implements `catalogs.Catalog`. `properties` go to pyiceberg's REST catalog."""

    def __init__(self, properties: Mapping[str, Any], namespace: str, cluster_id: str) -> None:
        self._cluster_id = cluster_id
        self._hidden: set[str] = set()
        """The tables of these topic ids were last found under their hidden names."""
        self._properties = properties
        self._namespace = tuple(namespace.split("."))
        self._client: _Client | None = None
        self._threads = DetachedThreads("catalog", MAX_THREADS)

    async def load(self, name: TableName) -> Stored | None:
        table = await self._call(lambda client: self._find(client, name))
        return None if table is None else Stored(table.metadata_location, table.metadata)

    async def create(
        self, name: TableName, location: str, schema: Schema, properties: Mapping[str, str]
    ) -> Stored:
        def create(client: _Client) -> Table:
            if not client.namespace_exists(self._namespace):
                client.create_namespace_if_not_exists(self._namespace)
            identifier = self._identify(name, is_visible=True)
            table: Table = client.create_table(
                identifier, schema, location, properties={**properties}
            )
            return table

        table = await self._call(create)
        return Stored(table.metadata_location, table.metadata)

    async def commit(
        self,
        name: TableName,
        base: Stored,
        requirements: tuple[TableRequirement, ...],
        updates: tuple[TableUpdate, ...],
    ) -> Stored:
        def commit(client: _Client) -> Stored:
            identifier = self._identify(name, is_visible=name.topic_id not in self._hidden)
            table = Table(identifier, base.metadata, base.location, MemoryFiles(), client)
            response = client.commit_table(table, requirements, updates)
            return Stored(response.metadata_location, response.metadata)

        return await self._call(commit)

    async def set_visible(self, name: TableName, is_visible: bool) -> None:
        """A hidden table has another name, so that a new topic can have the former one."""

        def rename(client: _Client) -> None:
            table = self._find(client, name)
            if table is not None and table.name() != self._identify(name, is_visible):
                client.rename_table(table.name(), self._identify(name, is_visible))

        await self._call(rename)

    async def drop(self, name: TableName, base: Stored) -> None:
        def drop(client: _Client) -> None:
            if (table := self._find(client, name)) is not None:
                client.drop_table(table.name())

        await self._call(drop)

    def _identify(self, name: TableName, is_visible: bool) -> tuple[str, ...]:
        hidden = f"_deleted_{uuid.UUID(name.topic_id).hex}"
        return *self._namespace, name.topic if is_visible else hidden

    def _find(self, client: _Client, name: TableName) -> Table | None:
        """A table of another topic or cluster does not count, even if it has the name."""
        folder = "/" + folder_of(self._cluster_id, name.topic_id)
        hidden = self._identify(name, is_visible=False)
        former = [(*self._namespace, name.former_topic)] if name.former_topic else []
        for identifier in (self._identify(name, is_visible=True), hidden, *former):
            with contextlib.suppress(exceptions.NoSuchTableError):
                table: Table = client.load_table(identifier)
                if table.location().rstrip("/").endswith(folder):
                    note = self._hidden.add if identifier == hidden else self._hidden.discard
                    note(name.topic_id)
                    return table
        return None

    async def _call[T](self, call: Callable[[_Client], T]) -> T:
        def connect_and_call() -> T:
            self._client = self._client or _Client("external", **self._properties)
            return call(self._client)

        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, connect_and_call)
        except exceptions.TableAlreadyExistsError as error:
            raise CommitFailed(
                f"the catalog has another table with this name ({error}): rename or drop it, or "
                "give the writer another namespace"
            ) from None
        except (exceptions.CommitFailedException, exceptions.CommitStateUnknownException) as error:
            raise CommitFailed(f"the catalog has not confirmed a commit: {error}") from None
        except Exception as error:  # noqa: BLE001 - pyiceberg's errors have no common class
            problem = f"{type(error).__name__}: {error}"
            raise TableError(
                f"the catalog at {self._properties['uri']} failed: {problem}"
            ) from None
