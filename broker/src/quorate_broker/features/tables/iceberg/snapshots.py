"""Reads manifests, and writes those of a new snapshot. Read next: `table`.

A commit rewrites the manifests that list a removed file, and merges small ones. So its cost does
not depend on the number of earlier commits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from pyiceberg import manifest as manifests
from pyiceberg.manifest import (
    DataFile,
    ManifestContent,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestFile,
)
from pyiceberg.schema import Schema
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.snapshots import (
    Operation,
    Snapshot,
    SnapshotSummaryCollector,
    Summary,
    update_snapshot_summaries,
)
from pyiceberg.typedef import IcebergBaseModel

from quorate_broker.features.tables.iceberg.files import Files, MemoryFiles, TableError
from quorate_broker.features.tables.iceberg.position import Position

SMALL_MANIFEST_FILES = 200
"""A manifest with this many files is no longer merged, which bounds the work of a merge."""
MAX_SMALL_MANIFESTS = 16
"""Each commit adds a manifest that every query must read. A commit that finds this many small ones
merges them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """What one commit does. All parts take effect together."""

    added: Sequence[DataFile] = ()
    removed: Sequence[DataFile] = ()
    position: Position | None = None
    schema: Schema | None = None
    properties: Mapping[str, str] = field(default_factory=dict)
    expired: Collection[int] = ()
    """The ids of the snapshots to remove."""
    is_rewrite: bool = False
    """Whether the table keeps its rows. Such a change has a snapshot even if it has no files."""

    @property
    def has_snapshot(self) -> bool:
        return bool(self.added or self.removed or self.position or self.is_rewrite)

    @property
    def operation(self) -> Operation:
        if self.is_rewrite:
            return Operation.REPLACE
        if not self.removed:
            return Operation.APPEND
        return Operation.OVERWRITE if self.added else Operation.DELETE


def make[T: IcebergBaseModel](kind: type[T], **fields: object) -> T:
    """Build a model of pyiceberg. Type checkers know only its fields' aliases, with hyphens."""
    return kind.model_validate(fields)


async def read_manifests(files: Files, snapshot: Snapshot | None) -> list[ManifestFile]:
    if snapshot is None:
        return []
    location = snapshot.manifest_list
    memory = MemoryFiles({location: await files.read(location)})
    return list(manifests.read_manifest_list(memory.new_input(location)))


async def read_entries(
    files: Files, manifest: ManifestFile, discard_deleted: bool = True
) -> list[ManifestEntry]:
    memory = MemoryFiles({manifest.manifest_path: await files.read(manifest.manifest_path)})
    return await asyncio.to_thread(manifest.fetch_manifest_entry, memory, discard_deleted)


@dataclass(frozen=True, slots=True)
class Manifests:
    """This class reads manifests, except those that it knows from the commits that wrote them.

    It knows the last snapshot's list, and that list's small manifests that only add files. None of
    these files ever changes, and both are known by their locations.
    """

    files: Files
    lists: Mapping[str, Sequence[ManifestFile]] = field(default_factory=dict)
    entries: Mapping[str, Sequence[ManifestEntry]] = field(default_factory=dict)

    async def read_list(self, snapshot: Snapshot | None) -> Sequence[ManifestFile]:
        known = self.lists.get(snapshot.manifest_list) if snapshot else None
        return known or await read_manifests(self.files, snapshot)

    async def read_entries(self, manifest: ManifestFile) -> Sequence[ManifestEntry]:
        return self.entries.get(manifest.manifest_path) or await read_entries(self.files, manifest)


async def write_snapshot(
    known: Manifests, metadata: TableMetadata, change: Change, position: Position
) -> tuple[Snapshot, Manifests]:
    """Write the files of the snapshot that follows the current one, and return what they hold."""
    kept, rewritten = await _split_manifests(known, metadata, change)
    memory = MemoryFiles()
    draft = _Draft(metadata, change, memory)
    snapshot, listed = await asyncio.to_thread(draft.build, kept, rewritten, position)
    for location, content in memory.contents.items():
        await known.files.write(location, content)
    paths = known.entries.keys() & {manifest.manifest_path for manifest in kept}
    entries = {path: known.entries[path] for path in paths}
    if change.added and not rewritten and _is_small(listed[0]):
        entries[listed[0].manifest_path] = [_add(file, snapshot) for file in change.added]
    return snapshot, Manifests(known.files, {snapshot.manifest_list: listed}, entries)


def _add(data_file: DataFile, snapshot: Snapshot) -> ManifestEntry:
    """Return the entry that a reader finds for a file that the snapshot has added."""
    return ManifestEntry.from_args(
        status=ManifestEntryStatus.ADDED,
        snapshot_id=snapshot.snapshot_id,
        sequence_number=snapshot.sequence_number,
        file_sequence_number=snapshot.sequence_number,
        data_file=data_file,
    )


async def _split_manifests(
    known: Manifests, metadata: TableMetadata, change: Change
) -> tuple[list[ManifestFile], list[ManifestEntry]]:
    """Return the manifests that stay, and the entries of the others."""
    listed = await known.read_list(metadata.current_snapshot())
    live = [one for one in listed if one.has_added_files() or one.has_existing_files()]
    merges = change.is_rewrite or sum(map(_is_small, live)) >= MAX_SMALL_MANIFESTS
    missing = set(change.removed)
    kept = []
    rewritten: list[ManifestEntry] = []
    for manifest in live:
        is_merged = merges and _is_small(manifest)
        entries: Sequence[ManifestEntry] = ()
        if manifest.content == ManifestContent.DATA and (is_merged or missing):
            entries = await known.read_entries(manifest)
        found = missing.intersection(entry.data_file for entry in entries)
        missing -= found
        if is_merged or found:
            rewritten += entries
        else:
            kept.append(manifest)
    if missing:
        raise TableError(f"cannot remove {missing.pop().file_path}, which is not in the table")
    return kept, rewritten


def _is_small(manifest: ManifestFile) -> bool:
    count = (manifest.added_files_count or 0) + (manifest.existing_files_count or 0)
    return manifest.content == ManifestContent.DATA and count < SMALL_MANIFEST_FILES


def _drop_bounds(entry: ManifestEntry) -> ManifestEntry:
    """Remove the bounds of a deleted file. Those of another program may be erased values."""
    file = entry.data_file
    bare = DataFile.from_args(
        content=file.content,
        file_path=file.file_path,
        file_format=file.file_format,
        partition=file.partition,
        record_count=file.record_count,
        file_size_in_bytes=file.file_size_in_bytes,
    )
    return ManifestEntry.from_args(
        status=entry.status,
        snapshot_id=entry.snapshot_id,
        sequence_number=entry.sequence_number,
        file_sequence_number=entry.file_sequence_number,
        data_file=bare,
    )


class _Draft:
    """Encodes a snapshot in memory."""

    def __init__(self, metadata: TableMetadata, change: Change, memory: MemoryFiles) -> None:
        self._metadata = metadata
        self._change = change
        self._memory = memory
        self._schema = change.schema or metadata.schema()
        self._id = metadata.new_snapshot_id()

    def build(
        self, kept: list[ManifestFile], rewritten: list[ManifestEntry], position: Position
    ) -> tuple[Snapshot, list[ManifestFile]]:
        """Return the snapshot and its manifests, of which a new one is the first."""
        metadata = self._metadata
        parent = metadata.current_snapshot()
        parent_id = parent.snapshot_id if parent else None
        number = metadata.next_sequence_number()
        new = [self._write_manifest(rewritten)] if rewritten or self._change.added else []
        output = self._memory.new_output(f"{metadata.location}/metadata/snap-{self._id}.avro")
        with manifests.write_manifest_list(2, output, self._id, parent_id, number, "deflate") as to:
            listed = [to.prepare_manifest(manifest) for manifest in new + kept]
            to.add_manifests(listed)
        snapshot = make(
            Snapshot,
            snapshot_id=self._id,
            parent_snapshot_id=parent_id,
            sequence_number=number,
            manifest_list=output.location,
            summary=self._summarize(parent, position),
            schema_id=self._schema.schema_id,
        )
        return snapshot, listed

    def _write_manifest(self, rewritten: list[ManifestEntry]) -> ManifestFile:
        removed = set(self._change.removed)
        spec = self._metadata.spec()
        output = self._memory.new_output(f"{self._metadata.location}/metadata/{self._id}-m0.avro")
        with manifests.write_manifest(2, spec, self._schema, output, self._id, "deflate") as to:
            for data_file in self._change.added:
                to.add(
                    ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, data_file=data_file)
                )
            for entry in rewritten:
                if entry.data_file in removed:
                    to.delete(_drop_bounds(entry))
                else:
                    to.existing(entry)
        return to.to_manifest_file()

    def _summarize(self, parent: Snapshot | None, position: Position) -> Summary:
        collector = SnapshotSummaryCollector()
        for data_file in self._change.added:
            collector.add_file(data_file, self._schema)
        for data_file in self._change.removed:
            collector.remove_file(data_file, self._schema)
        # pyiceberg adds up the totals for every operation but `replace`.
        counts = Summary(Operation.OVERWRITE, **collector.build(), **position.encode())
        totals = update_snapshot_summaries(counts, parent.summary if parent else None)
        return Summary(self._change.operation, **totals.additional_properties)
