"""The brokers' catalog. The writer builds each metadata file, and the brokers swap the pointer."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.schema import Schema
from pyiceberg.table.metadata import TableMetadata, TableMetadataUtil, new_table_metadata
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.table.update import TableRequirement, TableUpdate, update_table_metadata

from quorate_broker.features.tables.client import BrokerError, TablesClient
from quorate_broker.features.tables.iceberg.catalogs import CommitFailed, Stored, TableName
from quorate_broker.features.tables.iceberg.files import Files
from quorate_broker.features.tables.shapes import Pointer


class BuiltInCatalog:
    """Implements `catalogs.Catalog`."""

    def __init__(self, client: TablesClient, files: Files) -> None:
        self._client = client
        self._files = files

    async def load(self, name: TableName) -> Stored | None:
        pointer = await self._client.load(name.topic_id)
        if pointer is None:
            return None
        return Stored(pointer.metadata_location, TableMetadataUtil.parse_raw(pointer.metadata))

    async def create(
        self, name: TableName, location: str, schema: Schema, properties: Mapping[str, str]
    ) -> Stored:
        metadata = new_table_metadata(
            schema, UNPARTITIONED_PARTITION_SPEC, UNSORTED_SORT_ORDER, location, dict(properties)
        )
        return await self._swap(name, "", metadata)

    async def commit(
        self,
        name: TableName,
        base: Stored,
        requirements: tuple[TableRequirement, ...],
        updates: tuple[TableUpdate, ...],
    ) -> Stored:
        """Commit only if the pointer is still that of `base`, which implies all `requirements`."""
        metadata = await asyncio.to_thread(
            update_table_metadata, base.metadata, updates, metadata_location=base.location
        )
        return await self._swap(name, base.location, metadata)

    async def set_visible(self, name: TableName, is_visible: bool) -> None:
        """Do nothing, because the brokers hide the table of a deleted topic themselves."""

    async def drop(self, name: TableName, base: Stored) -> None:
        if not await self._client.drop(name.topic_id, base.location):
            raise CommitFailed(f"another writer has changed table {name}")

    async def _swap(self, name: TableName, expected: str, metadata: TableMetadata) -> Stored:
        number = metadata.next_sequence_number() - 1
        location = f"{metadata.location}/metadata/{number:05}-{self._files.new_id()}.metadata.json"
        text = metadata.model_dump_json()
        await self._files.write(location, text.encode())
        try:
            is_swapped = await self._client.swap(name.topic_id, expected, Pointer(location, text))
        except BrokerError as error:
            raise CommitFailed(f"the brokers have not confirmed a commit: {error}") from None
        if not is_swapped:
            raise CommitFailed(f"another writer has changed table {name}")
        return Stored(location, metadata)
