"""Builds one replica from a backup, for a new cluster or for a topic in a running cluster.

A replica is complete once its term is in the vote journal. An interrupted replica continues with
the batches that it lacks. Read next: `log_builder`.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import itertools
import uuid
from bisect import bisect_right
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import msgspec

from quorate_broker.core.log.log import LogSettings
from quorate_broker.core.log.remote_log import UNUSED, RemoteLog
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.raft.messages import HardState
from quorate_broker.core.raft.quorum_recovery import TERMS_PER_RECOVERY
from quorate_broker.core.wire.batch import Buffer
from quorate_broker.features.backups.rules import restored_changelogs, restored_gaps
from quorate_broker.features.backups.rules.formats import BackupError, Extent, PartitionContents
from quorate_broker.features.backups.rules.restored_groups import GroupChanges, RestoredGroups
from quorate_broker.features.backups.service import tiered_restore
from quorate_broker.features.backups.service.log_builder import LogBuilder
from quorate_broker.features.tiering.rules import keys
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.shared.object_store.store import ObjectStore, StoreError


class Replica(NamedTuple):
    """A replica to restore. The records before `local_start_offset` go to the object store."""

    contents: PartitionContents
    voters: tuple[Member, ...]
    settings: LogSettings
    local_start_offset: int = 0
    distance: int = 0
    """By how much the offsets grow. See `restored_changelogs`."""

    @property
    def topic_id(self) -> uuid.UUID:
        return uuid.UUID(self.contents.topic_id)

    @property
    def group(self) -> str:
        return group_name(self.topic_id, self.contents.index)

    @property
    def term(self) -> int:
        """A Raft term above all leader epochs that the old cluster's clients may have seen, even
        after the backup."""
        return self.contents.leader_epoch + TERMS_PER_RECOVERY


class Ports(NamedTuple):
    """`fetch` returns a verified extent. `report` receives a replica's restored bytes."""

    fetch: Callable[[Extent], Awaitable[Buffer]]
    own_store: Callable[[], ObjectStore]
    report: Callable[[Replica, int], None]


class ReplicaRestorer:
    """All methods raise BackupError, StoreError and OSError, and may then be called again."""

    def __init__(self, resources: BrokerResources, ports: Ports, wall_ms: int) -> None:
        self._resources = resources
        self._disks = resources.disks
        self._ports = ports
        self._wall_ms = wall_ms

    async def restore_records(self, replica: Replica) -> None:
        async def fill(builder: LogBuilder) -> None:
            offset = await self._disks.call(lambda: builder.begin(start, end, remote))
            await self._download(replica, offset, builder.append)

        filled = restored_gaps.add_fillers(replica.contents)
        replica = replica._replace(
            contents=restored_changelogs.move_partition(filled, replica.distance),
            local_start_offset=replica.local_start_offset + replica.distance,
        )
        start = replica.contents.start_offset
        end = replica.contents.end_offset
        remote = UNUSED
        if start < replica.local_start_offset:
            uploaded = await self._restore_remote(replica)
            if uploaded.next_offset > start:
                start = uploaded.next_offset
                remote = uploaded
        await self._build(replica, fill)

    async def restore_groups(self, replica: Replica, changes: GroupChanges) -> None:
        def write(builder: LogBuilder) -> None:
            builder.begin(0, 0)
            epoch = replica.contents.leader_epoch
            builder.append(b"".join(groups.batches(changes.topics, epoch, self._wall_ms)))

        groups = RestoredGroups()
        await self._download(replica, 0, groups.replay)
        groups.adjust(changes)
        await self._build(replica, lambda builder: self._disks.call(lambda: write(builder)))

    async def restore_snapshot(self, replica: Replica, content: bytes) -> None:
        def write(builder: LogBuilder) -> None:
            builder.begin(1, 1)
            builder.put_snapshot(content, replica.term)

        await self._build(replica, lambda builder: self._disks.call(lambda: write(builder)))

    async def _build(self, replica: Replica, fill: Callable[[LogBuilder], Awaitable[None]]) -> None:
        disk = self._resources.environment.disk
        path = self._resources.datadir.group_path(replica.topic_id, replica.contents.index)
        settings = dataclasses.replace(replica.settings, preallocate_bytes=0)
        builder = await self._disks.call(
            lambda: LogBuilder(disk, path, settings, replica.voters, self._wall_ms)
        )
        reset = replica.contents.sequence_resets, replica.contents.reset_offset
        try:
            await fill(builder)
            await self._disks.call(lambda: builder.finish(replica.term, *reset))
        except BackupError, StoreError, OSError:
            await self._disks.call(builder.abandon)
            raise
        await store_term(self._resources, replica.group, replica.term)

    async def _restore_remote(self, replica: Replica) -> RemoteLog:
        resources = self._resources
        end = replica.local_start_offset
        contents = msgspec.structs.replace(replica.contents, local_start_offset=end)
        sizes = list(itertools.accumulate((one.size for one in contents.extents), initial=0))

        def report(offset: int) -> None:
            done = bisect_right(contents.extents, offset, key=lambda extent: extent.next_offset)
            self._ports.report(replica, sizes[done])

        store = self._ports.own_store()
        fetch = functools.partial(self._fetch, replica)
        ports = tiered_restore.Ports(store, self._disks, fetch, report)
        folder = keys.partition_folder(resources.peers.cluster_id, replica.topic_id, contents.index)
        rank = [one.node_id for one in replica.voters].index(resources.settings.node_id)
        return await tiered_restore.TieredRestore(ports, contents, folder, self._wall_ms).run(rank)

    async def _download(
        self, replica: Replica, offset: int, consume: Callable[[Buffer], None]
    ) -> None:
        """Pass the verified extents from `offset` on to `consume`, which runs in a thread."""
        size = 0
        for extent in replica.contents.extents:
            if extent.next_offset > offset:
                await self._disks.call(
                    functools.partial(consume, await self._fetch(replica, extent))
                )
            size += extent.size
            self._ports.report(replica, size)

    async def _fetch(self, replica: Replica, extent: Extent) -> Buffer:
        """Return the batches of an extent, as the replica stores them."""
        if restored_gaps.is_filler(extent):
            filler = restored_gaps.Filler(extent)
            for earlier in restored_gaps.list_before(replica.contents, extent):
                batches = await self._fetch(replica, earlier)
                await self._disks.call(functools.partial(filler.replay, batches))
            return filler.build(self._wall_ms)
        if not (distance := replica.distance):
            return await self._ports.fetch(extent)
        stored = await self._ports.fetch(restored_changelogs.move_extent(extent, -distance))
        return await self._disks.call(lambda: restored_changelogs.move_batches(stored, distance))


async def store_term(resources: BrokerResources, group: str, term: int) -> None:
    stored = asyncio.Event()
    resources.disks.put_hard_state(group, HardState(term), stored.set)
    await stored.wait()
