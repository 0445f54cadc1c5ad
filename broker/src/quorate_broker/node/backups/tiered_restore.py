"""Restores the old records of a tiered partition into the object store instead of onto a disk.

Each extent of the backup becomes one data object of the new cluster. Names and contents depend only
on the backup, so it is harmless if two brokers write the same object. The first replica does the
work, and saves its progress in the store. The other replicas wait, and take over if the progress
stops. The running cluster later deletes the progress object, like any object that no log refers to.

Read next: `backup.restored_objects`.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from quorate_broker.backup import formats, restored_objects
from quorate_broker.backup.formats import Extent, PartitionContents
from quorate_broker.backup.restored_objects import Survey
from quorate_broker.log import remote_log
from quorate_broker.log.remote_log import RemoteLog, Span
from quorate_broker.node.disks import Disks
from quorate_broker.object_store.store import ObjectNotFoundError, ObjectStore
from quorate_broker.tiering import objects, tree
from quorate_broker.tiering.objects import Aborted

POLL_S = 1.0
TAKE_OVER_S = 60.0
"""The time without progress after which the second replica takes over. The third replica waits
twice as long."""
_CHECKSUM_BYTES = 32


class Ports(NamedTuple):
    """The I/O operations that the restore uses.

    `fetch` returns a verified extent. `report` receives the offset after the last restored record.
    """

    store: ObjectStore
    disks: Disks
    fetch: Callable[[Extent], Awaitable[bytes]]
    report: Callable[[int], None]


class TieredRestore:
    """Restores the records of one partition that precede its `local_start_offset`."""

    def __init__(
        self, ports: Ports, contents: PartitionContents, folder: str, wall_ms: int
    ) -> None:
        self._ports = ports
        self._contents = contents
        self._folder = folder
        self._progress_key = f"{folder}{0:020d}-restore.list"
        self._wall_ms = wall_ms
        self._surveys: dict[Extent, Survey] = {}

    async def run(self, rank: int) -> RemoteLog:
        """Return the complete remote log. `rank` is this broker's position among the replicas.
        Raises StoreError and BackupError; another call then continues the work."""
        remote = await self._wait_for_others(rank * TAKE_OVER_S)
        for number, extent in enumerate(self._contents.extents):
            if remote.next_offset < min(extent.next_offset, self._contents.local_start_offset):
                remote = await tree.fold(await self._copy(number, remote), self._save_list)
                content = remote.encode()
                await self._ports.store.put(self._progress_key, formats.checksum(content) + content)
                self._ports.report(remote.next_offset)
        return remote

    async def _wait_for_others(self, patience_s: float) -> RemoteLog:
        remote, idle_s = await self._load_progress(), 0.0
        while remote.next_offset < self._contents.local_start_offset and idle_s < patience_s:
            await asyncio.sleep(POLL_S)
            before, remote = remote, await self._load_progress()
            idle_s = idle_s + POLL_S if remote == before else 0.0
            self._ports.report(remote.next_offset)
        return remote

    async def _load_progress(self) -> RemoteLog:
        try:
            data = await self._ports.store.get(self._progress_key)
        except ObjectNotFoundError:
            data = b""
        content = data[_CHECKSUM_BYTES:]
        is_intact = formats.checksum(content) == data[:_CHECKSUM_BYTES]
        return remote_log.decode(content) if is_intact else RemoteLog(self._contents.start_offset)

    async def _copy(self, number: int, remote: RemoteLog) -> RemoteLog:
        extent, end_offset = self._contents.extents[number], self._contents.local_start_offset
        batches = await self._ports.fetch(extent)
        survey = self._surveys.pop(extent, None) or await self._survey(batches)
        aborted = survey.aborted + await self._find_late_aborts(number, survey)
        name = _name(extent.base_offset, 0, "batches")
        pieces, span = await self._ports.disks.call(
            lambda: objects.pack(
                name, [restored_objects.before(batches, end_offset)], aborted, self._wall_ms
            )
        )
        await self._ports.store.put(self._folder + name, *pieces)
        return remote.extended(span, survey.epochs.items())

    async def _find_late_aborts(self, number: int, survey: Survey) -> list[Aborted]:
        """Return the transactions that are open at the end of an extent and are aborted later."""
        extents, end_offset = self._contents.extents, self._contents.local_start_offset
        waiting = {producer: at for producer, at in survey.unfinished.items() if at < end_offset}
        aborted = []
        while waiting and (number := number + 1) < len(extents):
            extent = extents[number]
            if extent not in self._surveys:
                self._surveys[extent] = await self._survey(await self._ports.fetch(extent))
            for producer, marker in self._surveys[extent].first_markers.items():
                if (first_offset := waiting.pop(producer, None)) is not None and marker.is_abort:
                    aborted.append(Aborted(producer, first_offset, marker.offset))
        if waiting:
            raise formats.BackupError(
                f"the backup has a tiered transaction at offset {min(waiting.values())} that never "
                "ends: restore it into a cluster without object.store.url"
            )
        return aborted

    async def _survey(self, batches: bytes) -> Survey:
        return await self._ports.disks.call(functools.partial(restored_objects.survey, batches))

    async def _save_list(self, spans: Sequence[Span]) -> Span:
        name = _name(spans[0].base_offset, spans[0].height + 1, "list")
        data, span = objects.pack_list(name, spans)
        await self._ports.store.put(self._folder + name, data)
        return span


def _name(base_offset: int, height: int, kind: str) -> str:
    """Return an object name in the format of `tiering.keys`. The object's height in the tree
    replaces the random part, so that all brokers choose the same name."""
    return f"{base_offset:020d}-{height:016x}.{kind}"
