"""One open table: its version, its files, and the commit that makes each record one row.

A commit requires the snapshot that was loaded. New rows always begin at that snapshot's position,
so of two writers with the same records only one succeeds. Nothing here reloads a table behind its
caller's back, or repeats a commit. Read next: `position`, `snapshots`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import AsyncIterable, AsyncIterator, Iterator, Sequence

import msgspec
import pyarrow as pa
from pyiceberg.manifest import DataFile, ManifestContent, ManifestEntry, ManifestFile
from pyiceberg.schema import Schema
from pyiceberg.table import update
from pyiceberg.table.refs import MAIN_BRANCH, SnapshotRefType
from pyiceberg.table.snapshots import Snapshot

from quorate_broker.features.tables.iceberg import parquet, snapshots
from quorate_broker.features.tables.iceberg.catalogs import Catalog, CommitFailed, Stored, TableName
from quorate_broker.features.tables.iceberg.files import Files, TableError
from quorate_broker.features.tables.iceberg.position import Position, find_position
from quorate_broker.features.tables.iceberg.snapshots import Change, make

__all__ = [
    "Change",
    "CommitFailed",
    "OpenTable",
    "TableError",
    "TableName",
    "TableVersion",
    "bounds",
]

FILE_PREFIX = "quorate-"
"""The writer's data files begin with this, so that a sweep knows them from another program's."""
FILE_BYTES = 64 << 20
"""A data file is built in memory, so the writer commits it when it has this size."""
PROPERTIES = {
    "format-version": "2",
    "write.metadata.previous-versions-max": "1",
    # These make other programs write their files as the writer does, without bounds for values.
    "write.metadata.metrics.default": "counts",
    **{f"write.metadata.metrics.column.{name}": "full" for name in parquet.BOUNDED},
    "write.target-file-size-bytes": str(FILE_BYTES),
    "write.parquet.row-group-size-bytes": str(parquet.ROW_GROUP_BYTES),
}


class TableVersion:
    """A version of a table, for reading."""

    def __init__(self, files: Files, name: TableName, stored: Stored) -> None:
        self.files = files
        self.name = name
        self.prefix = files.key(stored.metadata.location).rstrip("/") + "/"
        """The keys of the table's objects begin with it."""
        self._known = snapshots.Manifests(files)
        self._adopt(stored)

    def _adopt(self, stored: Stored) -> None:
        self.position = find_position(stored.metadata)
        self.stored = stored
        self.metadata = stored.metadata
        self.metadata_location = stored.location

    async def manifests(self, snapshot: Snapshot | None = None) -> list[ManifestFile]:
        """Read the manifests of a snapshot from the store, by default of the current one."""
        snapshot = snapshot or self.metadata.current_snapshot()
        return await snapshots.read_manifests(self.files, snapshot)

    async def entries(
        self, manifest: ManifestFile, discard_deleted: bool = True
    ) -> list[ManifestEntry]:
        return await snapshots.read_entries(self.files, manifest, discard_deleted)

    async def data_files(self, snapshot: Snapshot | None = None) -> list[DataFile]:
        """Return a snapshot's data files. Raises TableError if it also has delete files."""
        found = []
        for manifest in await self._known.read_list(snapshot or self.metadata.current_snapshot()):
            entries = await self._known.read_entries(manifest)
            if entries and manifest.content != ManifestContent.DATA:
                raise TableError(
                    f"another program has added delete files to table {self.name}: let it rewrite "
                    "the data files, and remove the delete files"
                )
            found += [entry.data_file for entry in entries]
        return found

    def read(
        self,
        data_file: DataFile,
        columns: Sequence[str] | None = None,
        schema: Schema | None = None,
    ) -> AsyncIterator[pa.Table]:
        """Yield a file's rows in steps, by default in the current schema."""
        schema = schema or self.metadata.schema()
        if columns is not None:
            schema = Schema(*map(schema.find_field, columns))
        key = self.files.key(data_file.file_path)
        return parquet.read(self.files, key, data_file.file_size_in_bytes, schema)


class OpenTable(TableVersion):
    """A table that can be changed. After each of its commits, it shows the new version."""

    def __init__(self, catalog: Catalog, files: Files, name: TableName, stored: Stored) -> None:
        super().__init__(files, name, stored)
        self.catalog = catalog

    @classmethod
    async def open(cls, catalog: Catalog, files: Files, name: TableName) -> OpenTable | None:
        stored = await catalog.load(name)
        return None if stored is None else cls(catalog, files, name, stored)

    @classmethod
    async def create(
        cls, catalog: Catalog, files: Files, name: TableName, schema: Schema, position: Position
    ) -> OpenTable:
        location = files.location(folder_of(position.cluster_id, name.topic_id))
        stored = await catalog.create(name, location, schema, PROPERTIES | position.encode())
        return cls(catalog, files, name, stored)

    async def reload(self) -> None:
        stored = await self.catalog.load(self.name)
        if stored is None or stored.metadata.table_uuid != self.metadata.table_uuid:
            raise CommitFailed(f"table {self.name} was dropped")
        self._adopt(stored)

    async def write(
        self, rows: pa.Table | AsyncIterable[pa.Table], schema: Schema | None = None
    ) -> DataFile | None:
        """Write one data file, unless there are no rows."""
        writer = parquet.FileWriter(schema or self.metadata.schema())
        if isinstance(rows, pa.Table):
            writer.add(rows)
        else:
            async for group in parquet.gather(rows, parquet.ROW_GROUP_BYTES):
                writer.add(group)
        return await self.finish(writer)

    async def finish(self, writer: parquet.FileWriter) -> DataFile | None:
        key = f"{self.prefix}data/{FILE_PREFIX}{self.files.new_id()}.parquet"
        return await writer.finish(self.files, self.files.location(key))

    async def commit(self, change: Change) -> None:
        """Apply a change to the version that was loaded. Raises CommitFailed."""
        metadata = self.metadata
        if metadata.format_version != 2 or len(metadata.partition_specs) > 1:
            raise TableError(
                f"another program has partitioned table {self.name}, or changed its format "
                "version: drop the table, so that the writer builds it again"
            )
        change = dataclasses.replace(change, schema=self._number_schema(change.schema))
        position = self._count_errors(change)
        snapshot = None
        if change.has_snapshot:
            written = await snapshots.write_snapshot(self._known, metadata, change, position)
            snapshot, self._known = written
        requirements = (
            update.AssertTableUUID(uuid=metadata.table_uuid),
            make(
                update.AssertRefSnapshotId,
                ref=MAIN_BRANCH,
                snapshot_id=metadata.current_snapshot_id,
            ),
            make(update.AssertCurrentSchemaId, current_schema_id=metadata.current_schema_id),
            make(update.AssertLastAssignedFieldId, last_assigned_field_id=metadata.last_column_id),
        )
        updates = tuple(_list_updates(change, snapshot, position))
        self._adopt(await self.catalog.commit(self.name, self.stored, requirements, updates))

    def _number_schema(self, schema: Schema | None) -> Schema | None:
        """Return the schema with a new id, or None if the table has it already."""
        if schema is None or schema == self.metadata.schema():
            return None
        highest = max(known.schema_id for known in self.metadata.schemas)
        return Schema(*schema.fields, schema_id=highest + 1)

    def _count_errors(self, change: Change) -> Position:
        """Return the position after a change, with the new number of error rows."""
        schema = self.metadata.schema()
        count = self.position.error_rows + parquet.count_errors(schema, change.added)
        count -= parquet.count_errors(schema, change.removed)
        return msgspec.structs.replace(change.position or self.position, error_rows=max(0, count))


def _list_updates(
    change: Change, snapshot: Snapshot | None, position: Position
) -> Iterator[update.TableUpdate]:
    if change.schema is not None:
        yield make(update.AddSchemaUpdate, schema_=change.schema)
        yield make(update.SetCurrentSchemaUpdate, schema_id=-1)
    if snapshot is not None:
        yield update.AddSnapshotUpdate(snapshot=snapshot)
        yield make(
            update.SetSnapshotRefUpdate,
            ref_name=MAIN_BRANCH,
            type=SnapshotRefType.BRANCH,
            snapshot_id=snapshot.snapshot_id,
        )
    yield update.SetPropertiesUpdate(updates={**change.properties, **position.encode()})
    for snapshot_id in change.expired:  # older catalogs accept only one id in each update
        yield make(update.RemoveSnapshotsUpdate, snapshot_ids=[snapshot_id])


def folder_of(cluster_id: str, topic_id: str) -> str:
    """Return the key of a table's folder. It has the cluster's id, because a restored cluster has
    the same topic ids as the original."""
    return f"{cluster_id}/{topic_id}"


def bounds(table: OpenTable, data_file: DataFile, column: str) -> tuple[int, int] | None:
    """Return the lowest and highest value of a column in `parquet.BOUNDED`, if the manifest has
    them. A timestamp is in microseconds."""
    field = table.metadata.schema().find_field(column)
    lower = (data_file.lower_bounds or {}).get(field.field_id)
    upper = (data_file.upper_bounds or {}).get(field.field_id)
    if lower is None or upper is None:
        return None
    return _decode_bound(lower), _decode_bound(upper)


def _decode_bound(encoded: bytes) -> int:
    return int.from_bytes(encoded, "little", signed=True)
