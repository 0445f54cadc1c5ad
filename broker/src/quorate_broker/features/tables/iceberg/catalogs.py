"""What a table needs from its catalog. Read next: `built_in`, `external`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from pyiceberg.schema import Schema
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.update import TableRequirement, TableUpdate

from quorate_broker.features.tables.iceberg.files import TableError


class CommitFailed(TableError):
    """Another commit came first, or the outcome is unknown. Delete nothing, and load the table."""


class TableName(NamedTuple):
    """A table belongs to the id of its topic, and is shown under the topic's name."""

    topic_id: str
    topic: str
    former_topic: str = ""
    """An external catalog still has this name if no writer has seen the topic while deleted."""

    def __str__(self) -> str:
        return self.topic


class Stored(NamedTuple):
    """One version of a table."""

    location: str
    """The location of the metadata file."""
    metadata: TableMetadata


class Catalog(Protocol):
    """No method repeats a change on a newer version of the table."""

    async def load(self, name: TableName) -> Stored | None: ...

    async def create(
        self, name: TableName, location: str, schema: Schema, properties: Mapping[str, str]
    ) -> Stored:
        """Create an empty table. Raises CommitFailed if the table exists."""
        ...

    async def commit(
        self,
        name: TableName,
        base: Stored,
        requirements: tuple[TableRequirement, ...],
        updates: tuple[TableUpdate, ...],
    ) -> Stored:
        """Apply the updates if the table meets the requirements. Raises CommitFailed."""
        ...

    async def set_visible(self, name: TableName, is_visible: bool) -> None:
        """Hide the table of a deleted topic, or show it again. A missing table is no error."""
        ...

    async def drop(self, name: TableName, base: Stored) -> None:
        """Remove the table from the catalog. Its files stay."""
        ...
