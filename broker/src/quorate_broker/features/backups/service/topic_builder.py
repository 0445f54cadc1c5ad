"""Builds this broker's replicas of the topics that are restored into the running cluster.

The replica reconciler puts such a replica into `BackupHolds.unrestored` instead of opening it.
Until the replica is complete it does not vote, so a partition has a leader only when a majority has
all its records. A replica that comes late copies the leader's log, and needs no backup.
Read next: `replica_restore`.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import msgspec

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.records import TopicSource
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.features.backups.restored_retention import RestoredRetention
from quorate_broker.features.backups.rules import formats, restored_producers, restored_space
from quorate_broker.features.backups.rules.formats import BackupError, Extent, PartitionContents
from quorate_broker.features.backups.rules.restored_space import InStore
from quorate_broker.features.backups.service import messages, replica_restore
from quorate_broker.features.backups.service.replica_restore import Replica, ReplicaRestorer
from quorate_broker.features.backups.store import leases, reading
from quorate_broker.runtime.feature_ports import BackupHolds
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.runtime.settings.component_settings import topic_log
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.object_store.store import ObjectStore, StoreError

log = logging.getLogger("quorate_broker.node.backups.topic_builder")

RETRY_S = 5.0
KEPT_FREE_DIVISOR = 10
"""A restore leaves a tenth of the free space to the other topics."""


@dataclass(eq=False, kw_only=True)
class TopicBuilder:
    """Restores one topic at a time. `is_short` returns whether the disk is running out of space."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    random: Random
    controller: Controller
    leaders: Leaders
    replica_manager: ReplicaManager
    disks: Disks
    holds: BackupHolds
    resources: BrokerResources
    store: ObjectStore
    retention: RestoredRetention
    is_short: Callable[[], bool]

    def __post_init__(self) -> None:
        self._restored: dict[uuid.UUID, dict[int, int]] = {}
        """The restored bytes of each partition."""
        self._errors: dict[uuid.UUID, str] = {}
        self._building: uuid.UUID | None = None

    async def describe(self, topic_id: str) -> messages.TopicProgress:
        topic = self.controller.image.topics_by_id.get(uuid.UUID(topic_id)) if topic_id else None
        if topic is None:
            free = await self.disks.call(self.resources.datadir.free_bytes)
            return messages.TopicProgress(free_bytes=free - free // KEPT_FREE_DIVISOR)
        return messages.TopicProgress(
            restored_bytes=sum(self._restored.get(topic.id, {}).values()),
            expiring_records=self.retention.count_expiring(topic)["records"],
            is_building=self._building == topic.id,
            error=self._errors.get(topic.id, ""),
        )

    async def run(self) -> None:
        """Work until no replica is left. Every failure is reported and retried."""
        while topic_ids := sorted({topic_id for topic_id, _ in self.holds.unrestored}):
            for topic_id in topic_ids:
                self._building = topic_id
                try:
                    await self._restore_topic(topic_id)
                except (BackupError, StoreError, OSError) as error:
                    message = f"broker {self.dynamic_config.current.node_id}: {error}"
                    if message != self._errors.get(topic_id):
                        log.warning(
                            "The restore of the topic with id %s waits: %s", topic_id, error
                        )
                    self._errors[topic_id] = message
                    await asyncio.sleep(RETRY_S)
                else:
                    self._errors.pop(topic_id, None)
        self._building = None
        known = self.controller.image.topics_by_id
        self._restored = {one: sizes for one, sizes in self._restored.items() if one in known}

    async def _restore_topic(self, topic_id: uuid.UUID) -> None:
        indexes = sorted(index for one, index in self.holds.unrestored if one == topic_id)
        indexes = [index for index in indexes if not await self._skip(topic_id, index)]
        topic = self.controller.image.topics_by_id.get(topic_id)
        if not indexes or topic is None or (source := topic.source) is None:
            return
        async with leases.hold(self.store, leases.Kind.RESTORE, self.random, self.clock.wall_ms):
            stored = await self._load(source)
            fetch = functools.partial(self._fetch, topic_id)
            ports = replica_restore.Ports(fetch, lambda: self.store, self._count)
            restorer = ReplicaRestorer(self.resources, ports, source.wall_ms)
            for index in indexes:
                if not await self._skip(topic_id, index):
                    await restorer.restore_records(
                        self._describe_replica(topic, source, stored[index])
                    )
                    self.holds.unrestored.discard((topic_id, index))
        log.info(
            "topic %s: the replicas of this broker are restored from backup %s",
            topic.name,
            source.backup,
        )

    async def _skip(self, topic_id: uuid.UUID, index: int) -> bool:
        """Leave a replica to the reconciler if its topic is deleted, or its group already runs."""
        group = group_name(topic_id, index)
        topic = self.controller.image.topics_by_id.get(topic_id)
        if topic is not None:
            has_started = topic.partitions[index].founders is None
            if not has_started and self.leaders.get(group).leader_id == NO_LEADER:
                return False
            await self.replica_manager.remove(topic_id, index)
            # With a term but no log, the replica catches up with the leader before it votes.
            await replica_restore.store_term(self.resources, group, 1)
        self.holds.unrestored.discard((topic_id, index))
        return True

    async def _load(self, source: TopicSource) -> dict[int, PartitionContents]:
        manifest = await reading.read_manifest(self.store, source.backup)
        if manifest is None or manifest.contents_sha256 != source.contents_sha256:
            raise BackupError(
                f"the backup {source.backup} is no longer in the store: delete the topic, and "
                "restore it from another backup"
            )
        contents = await reading.read_contents(self.store, manifest)
        return {one.index: one for one in contents.partitions if one.topic_id == source.topic_id}

    def _describe_replica(
        self, topic: Topic, source: TopicSource, stored: PartitionContents
    ) -> Replica:
        settings = self.dynamic_config.current
        in_store = InStore.of(source.has_object_store, source.uploads_all)
        return Replica(
            # The new topic counts its own resets, and no client has the ids of its producers.
            msgspec.structs.replace(
                stored, topic_id=str(topic.id), sequence_resets=0, reset_offset=0
            ),
            topic.partitions[stored.index].voters,
            topic_log(settings, topic.effective_config(settings)),
            restored_space.local_start(stored, source.uploads_all, in_store),
        )

    def _count(self, replica: Replica, size: int) -> None:
        self._restored.setdefault(replica.topic_id, {})[replica.contents.index] = size

    async def _fetch(self, topic_id: uuid.UUID, extent: Extent) -> bytearray:
        def convert() -> bytearray:
            formats.check_extent(extent, data)
            return restored_producers.renumber(data)

        if topic_id not in self.controller.image.topics_by_id:
            raise BackupError("the topic was deleted")
        if self.is_short():
            raise BackupError("the disk is nearly full: free some space, or delete the topic")
        data = await reading.fetch_extent(self.store, extent)
        converted = await self.disks.call(convert, WorkQueue.UPLOADS)
        self._errors.pop(topic_id, None)
        return converted
