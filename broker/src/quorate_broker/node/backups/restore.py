"""Restores a backup on a founder (an initial broker of a new cluster), before it opens replicas.

    preparing -> downloading -> waiting (for the other founders) -> completed

The first seed broker chooses the backup. The choice is stored in the genesis, which is the initial
state that all founders share. Each founder then builds its own replicas. A replica is complete once
its term is in the vote journal, so a restarted broker continues with the remaining replicas. The
metadata log is written last. Until then there is no cluster, so no client can see a partial
restore.

Every failure is reported and retried, because an administrator may repair the store or the disk.
Read next: `log_builder`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import itertools
import logging
import uuid
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterator
from typing import NamedTuple, TypeVar

import msgspec

from quorate_broker import config
from quorate_broker.admin.backups import Restore
from quorate_broker.admin.shapes import format_time
from quorate_broker.backup import formats, leases, reading, restored_metadata
from quorate_broker.backup.cut import OFFSETS_TOPIC
from quorate_broker.backup.formats import BackupError, Contents, Extent, PartitionContents
from quorate_broker.backup.restored_groups import RestoredGroups
from quorate_broker.cluster import records, snapshot
from quorate_broker.cluster.genesis import Genesis, RestorePlan
from quorate_broker.cluster.records import Member
from quorate_broker.config import dynamic_config
from quorate_broker.errors import KafkaError
from quorate_broker.log.log import LogSettings
from quorate_broker.log.remote_log import UNUSED, RemoteLog
from quorate_broker.net.peers.peers import PeerLost
from quorate_broker.node import pod_info
from quorate_broker.node.backups import RESTORE_METHOD, tiered_restore
from quorate_broker.node.backups.log_builder import LogBuilder
from quorate_broker.node.replicas.replica_manager import METADATA_GROUP, METADATA_TOPIC, group_name
from quorate_broker.node.resources import BrokerResources
from quorate_broker.node.settings.component_settings import metadata_log, topic_log
from quorate_broker.object_store.store import ObjectStore, StoreError, StoreUnavailableError
from quorate_broker.raft.messages import HardState
from quorate_broker.raft.quorum_recovery import TERMS_PER_RECOVERY
from quorate_broker.tiering import keys

log = logging.getLogger(__name__)

RETRY_S = 5.0
POLL_S = 0.2
CONCURRENT_REPLICAS = 3

T = TypeVar("T")


class FounderStatus(msgspec.Struct, frozen=True):
    """The reply to another founder's request for the state of the restore."""

    rack: str
    is_downloaded: bool


class _Replica(NamedTuple):
    contents: PartitionContents
    topic_name: str
    voters: tuple[Member, ...]
    settings: LogSettings

    @property
    def group(self) -> str:
        return group_name(uuid.UUID(self.contents.topic_id), self.contents.index)

    @property
    def term(self) -> int:
        """A Raft term above all leader epochs that the old cluster's clients may have seen, even
        after the backup."""
        return self.contents.leader_epoch + TERMS_PER_RECOVERY

    @property
    def size(self) -> int:
        return sum(extent.size for extent in self.contents.extents)


class Restorer:
    """The restore of this broker. It reports its progress in `resources.view.restore`."""

    def __init__(self, resources: BrokerResources) -> None:
        self._resources = resources
        self._settings = resources.settings
        self._disks = resources.disks
        self._status: Restore = resources.view.restore
        self._status["state"] = "preparing"
        self._problems: dict[object, str] = {}
        self._restored: dict[str, int] = {}
        """The restored bytes of each Raft group."""
        self._topics: dict[uuid.UUID, str] = {}
        self._wall_ms = 0
        self._cluster_id = ""
        self._has_object_store = False

    @functools.cached_property
    def _store(self) -> ObjectStore:
        location, environment = self._settings.restore_store, self._resources.environment
        if location is None:
            raise BackupError("the cluster is being restored from a backup: set restore.store.url")
        return environment.open_store(location, environment.random)

    @functools.cached_property
    def _own_store(self) -> ObjectStore:
        location, environment = self._settings.object_store, self._resources.environment
        if location is None:
            raise BackupError("the backup has tiered topics: set object.store.url on all brokers")
        return environment.open_store(location, environment.random)

    def serve(self) -> bytes:
        """Return the encoded `FounderStatus` of this broker."""
        rack = pod_info.rack(self._settings, pod_info.read(self._settings.pod_info_dir), None)
        is_downloaded = self._status["state"] in ("waiting", "completed")
        return msgspec.msgpack.encode(FounderStatus(rack or "", is_downloaded))

    async def _ask(self, node_id: int) -> FounderStatus:
        try:
            is_me = node_id == self._settings.node_id
            peers = self._resources.peers
            body = self.serve() if is_me else await peers.request(node_id, RESTORE_METHOD, b"")
        except (PeerLost, TimeoutError) as error:
            raise BackupError(f"broker {node_id} does not respond") from error
        except KafkaError as error:
            raise BackupError(f"broker {node_id}: {error.message}") from error
        return msgspec.msgpack.decode(body, type=FounderStatus)

    def _report(self, task: object, problem: str) -> None:
        if problem and problem not in self._problems.values():
            log.error("The restore cannot continue, trying every %g s: %s", RETRY_S, problem)
        self._problems[task] = problem
        if not problem:
            del self._problems[task]
        self._status["error"] = next(iter(self._problems.values()), "")

    async def _retry(self, task: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                result = await task()
            except (BackupError, StoreError, OSError) as error:
                self._report(task, str(error))
                await asyncio.sleep(RETRY_S)
            else:
                self._report(task, "")
                return result

    # -- choosing the backup

    async def add_plan(self, genesis: Genesis) -> Genesis | None:
        """Add the restore plan to a new genesis. If that fails, wait briefly and return None."""
        try:
            plan = await self._plan(genesis.voters)
        except (BackupError, StoreError) as error:
            self._report(None, str(error))
            await asyncio.sleep(RETRY_S)
            return None
        return msgspec.structs.replace(genesis, restore=plan)

    async def _plan(self, founders: tuple[Member, ...]) -> RestorePlan:
        settings = self._settings
        manifest = await reading.choose(
            self._store,
            settings.restore_backup,
            settings.restore_before_ms,
            settings.restore_cluster_id,
        )
        contents = await reading.read_contents(self._store, manifest)
        level = records.known(settings.feature_level_known)
        restored_metadata.read(contents, settings.restore_topics, level)
        racks = {one.node_id: (await self._ask(one.node_id)).rack for one in founders}
        return RestorePlan(
            backup=manifest.name,
            contents_sha256=manifest.contents_sha256,
            cut_ms=manifest.cut_ms,
            wall_ms=self._resources.environment.clock.wall_ms(),
            topics=settings.restore_topics,
            racks=tuple(racks.items()) if all(racks.values()) else (),
            settings=tuple(dynamic_config.seeds(self._resources.dynamic_config.file).items()),
            has_bootstrap_users=bool(settings.bootstrap_users_location),
            has_object_store=settings.object_store is not None,
        )

    # -- restoring

    async def run(self, genesis: Genesis) -> None:
        """Restore the backup that the genesis names, unless this broker has already done so."""
        plan, peer = genesis.restore, self._resources.peers.me
        me = Member(peer.node_id, peer.incarnation)
        self._report(None, "")
        if plan is None:
            log.warning("restore.store.url is ignored, because the cluster was formed without it")
        if plan is None or me not in genesis.voters:
            self._status["state"] = "none"
            return
        self._status.update({"backup": plan.backup, "cut_at": format_time(plan.cut_ms)})
        if not self._is_complete(METADATA_GROUP):
            async with contextlib.AsyncExitStack() as stack:
                await self._retry(lambda: self._acquire_lease(stack))
                await self._restore(genesis, plan, me)
            log.info("Backup %s is restored", plan.backup)
        self._status["state"] = "completed"

    async def _acquire_lease(self, stack: contextlib.AsyncExitStack) -> None:
        source = self._resources.environment.random
        try:
            await stack.enter_async_context(leases.hold(self._store, leases.Kind.RESTORE, source))
        except StoreUnavailableError:
            raise
        except StoreError as error:
            log.warning("Delete no backup during the restore, which has no lease: %s", error)

    async def _restore(self, genesis: Genesis, plan: RestorePlan, me: Member) -> None:
        contents, old = await self._retry(lambda: self._load(plan))
        state = restored_metadata.derive(old, genesis, plan)
        self._wall_ms, self._has_object_store = plan.wall_ms, plan.has_object_store
        self._cluster_id = genesis.cluster_id
        self._topics = {uuid.UUID(topic.topic_id): topic.name for topic in state.topics}
        replicas = [one for one in self._list_replicas(state, contents) if me in one.voters]
        total = sum(one.size for one in replicas)
        self._status.update({"state": "downloading", "total_bytes": total})
        log.info("Restoring %d replicas (%d bytes) of backup %s", len(replicas), total, plan.backup)
        left = iter(replicas)
        async with asyncio.TaskGroup() as tasks:
            for _ in range(CONCURRENT_REPLICAS):
                tasks.create_task(self._restore_replicas(left))
        self._status["state"] = "waiting"
        log.info("All replicas of this broker are restored, waiting for the other brokers")
        for founder in genesis.voters:
            while not await self._has_downloaded(founder):  # noqa: ASYNC110 - another broker
                await asyncio.sleep(POLL_S)
        await self._retry(lambda: self._restore_metadata(state))

    async def _load(self, plan: RestorePlan) -> tuple[Contents, snapshot.State]:
        manifest = await reading.read_manifest(self._store, plan.backup)
        if manifest is None or manifest.contents_sha256 != plan.contents_sha256:
            raise BackupError(
                f"the backup {plan.backup} is no longer in the store: to restore another backup, "
                "start all brokers with empty data directories"
            )
        contents = await reading.read_contents(self._store, manifest)
        level = records.known(self._settings.feature_level_known)
        return contents, restored_metadata.read(contents, plan.topics, level)

    def _list_replicas(self, state: snapshot.State, contents: Contents) -> Iterator[_Replica]:
        restored = config.DynamicConfig(self._resources.dynamic_config.file)
        texts = state.settings.get(0, {})
        restored.restore(config.ClusterConfig(state.settings_version, texts, {}, state.defaults))
        stored = {(one.topic_id, one.index): one for one in contents.partitions}
        for topic in state.topics:
            effective = config.TopicConfig.resolve(restored.current, topic.config)
            settings = topic_log(restored.current, effective)
            for index, one in enumerate(topic.partitions):
                yield _Replica(stored[topic.topic_id, index], topic.name, one.voters, settings)

    async def _has_downloaded(self, founder: Member) -> bool:
        """Whether a founder has downloaded its replicas. A founder that has lost its disk counts as
        done, because it can only join the finished cluster as a new member."""
        if self._resources.peers.incarnation(founder.node_id) not in (None, founder.incarnation):
            return True
        try:
            return (await self._ask(founder.node_id)).is_downloaded
        except BackupError:
            return False

    # -- logs

    def _is_complete(self, group: str) -> bool:
        return self._disks.hard_state(group) != HardState()

    def _count(self, replica: _Replica, size: int) -> None:
        self._status["restored_bytes"] += size - self._restored.get(replica.group, 0)
        self._restored[replica.group] = size

    async def _restore_replicas(self, left: Iterator[_Replica]) -> None:
        for replica in left:
            if not self._is_complete(replica.group):
                is_groups = replica.topic_name == OFFSETS_TOPIC
                fill = self._fill_groups if is_groups else self._fill_records
                await self._retry(functools.partial(self._build, replica, fill))
            self._count(replica, replica.size)

    async def _restore_metadata(self, state: snapshot.State) -> None:
        async def fill(replica: _Replica, builder: LogBuilder) -> None:
            content = snapshot.encode(state)
            await self._disks.call(lambda: builder.begin(1, 1))
            await self._disks.call(lambda: builder.put_snapshot(content, replica.term))

        contents = PartitionContents(str(METADATA_TOPIC), 0, 1, 1, 0)
        await self._build(_Replica(contents, "", state.members, metadata_log(self._settings)), fill)

    async def _build(
        self, replica: _Replica, fill: Callable[[_Replica, LogBuilder], Awaitable[None]]
    ) -> None:
        disk, contents = self._resources.environment.disk, replica.contents
        path = self._resources.datadir.group_path(uuid.UUID(contents.topic_id), contents.index)
        settings = dataclasses.replace(replica.settings, preallocate_bytes=0)
        builder = await self._disks.call(
            lambda: LogBuilder(disk, path, settings, replica.voters, self._wall_ms)
        )
        try:
            await fill(replica, builder)
            await self._disks.call(lambda: builder.finish(replica.term))
        except OSError:
            await self._disks.call(builder.abandon)
            raise
        stored = asyncio.Event()
        self._disks.put_hard_state(replica.group, HardState(replica.term), stored.set)
        await stored.wait()

    async def _fill_records(self, replica: _Replica, builder: LogBuilder) -> None:
        start, end = replica.contents.start_offset, replica.contents.end_offset
        remote = UNUSED
        if self._has_object_store and start < replica.contents.local_start_offset:
            remote = await self._retry(lambda: self._restore_remote(replica))
            start = remote.next_offset
        offset = await self._disks.call(lambda: builder.begin(start, end, remote))
        await self._download(replica, offset, builder.append)

    async def _restore_remote(self, replica: _Replica) -> RemoteLog:
        contents = replica.contents
        sizes = list(itertools.accumulate((one.size for one in contents.extents), initial=0))

        def report(offset: int) -> None:
            done = bisect_right(contents.extents, offset, key=lambda one: one.next_offset)
            self._count(replica, sizes[done])

        def fetch(extent: Extent) -> Awaitable[bytes]:
            return self._retry(functools.partial(self._fetch, extent))

        ports = tiered_restore.Ports(self._own_store, self._disks, fetch, report)
        folder = keys.partition_folder(
            self._cluster_id, uuid.UUID(contents.topic_id), contents.index
        )
        rank = [one.node_id for one in replica.voters].index(self._settings.node_id)
        return await tiered_restore.TieredRestore(ports, contents, folder, self._wall_ms).run(rank)

    async def _fill_groups(self, replica: _Replica, builder: LogBuilder) -> None:
        def write() -> None:
            builder.begin(0, 0)
            epoch = replica.contents.leader_epoch
            builder.append(b"".join(groups.batches(self._topics, epoch, self._wall_ms)))

        groups = RestoredGroups()
        await self._download(replica, 0, groups.replay)
        await self._disks.call(write)

    async def _download(
        self, replica: _Replica, offset: int, consume: Callable[[bytes], None]
    ) -> None:
        """Pass the verified extents from `offset` on to `consume`, which runs in a thread."""
        size = 0
        for extent in replica.contents.extents:
            if extent.next_offset > offset:
                data = await self._retry(functools.partial(self._fetch, extent))
                await self._disks.call(functools.partial(consume, data))
            size += extent.size
            self._count(replica, size)

    async def _fetch(self, extent: Extent) -> bytes:
        data = await reading.fetch_extent(self._store, extent)
        await self._disks.call(lambda: formats.check_extent(extent, data))
        return data
