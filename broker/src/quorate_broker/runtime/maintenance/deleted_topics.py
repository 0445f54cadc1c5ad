"""Decides when the files of deleted topics are purged (deleted permanently).

A deleted topic can be restored until it is purged. There are three reasons for a purge:

- `topic.delete.retention.ms` has passed. The cluster leader (Kafka's controller) purges the topic.
- Deleted topics take more than 10% of a broker's disk. That broker keeps as many of the most
  recently deleted topics as fit, and purges the others.
- A broker runs low on disk space. That broker purges the oldest deleted topics before it deletes
  any records of existing topics.

Only the first reason applies to tiered topics, because a purge also deletes their objects.

A purge is a record in the cluster's metadata. When a broker applies that record, it deletes its
files of the topic (`maintenance.replica_reconciler`). No broker deletes the files without such a
record, so a deleted topic can be restored either completely or not at all. Read next:
`core.metadata.topics.deleted_topics`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import uuid
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import DeletedTopic
from quorate_broker.core.metadata.topics import tiered_topics
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import waiting
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.maintenance.deleted_topics")

CHECK_INTERVAL_S = 1.0
DISK_SHARE_DIVISOR = 10
"""The files of deleted topics may take at most a tenth of a disk."""
PURGE_TIMEOUT_S = 5.0
"""How long `free` waits for the cluster leader to commit a purge."""
DELETION_TIMEOUT_S = 5.0
"""How long `free` waits after a purge until the local files are deleted."""

Folder = tuple[uuid.UUID, int]


def find_expired(
    deleted: Mapping[uuid.UUID, DeletedTopic], now_ms: int, retention_ms: int
) -> list[uuid.UUID]:
    """Return the topics that were deleted at least `retention_ms` ago, outside a drill."""
    expired = (one.topic for one in deleted.values() if one.deleted_ms + retention_ms <= now_ms)
    return [topic.id for topic in expired if not topic.hides_source]


def list_local(deleted: Mapping[uuid.UUID, DeletedTopic]) -> list[uuid.UUID]:
    """Return the topics that may be purged to free disk space, oldest first."""
    topics = (one.topic for one in deleted.values())
    return [one.id for one in topics if not (tiered_topics.is_tiered(one) or one.hides_source)]


def choose_oldest(
    deleted: Iterable[uuid.UUID], sizes: Mapping[uuid.UUID, int], wanted_bytes: int
) -> list[uuid.UUID]:
    """Choose deleted topics, oldest first, until their sizes add up to `wanted_bytes` or no topic
    is left. Topics without files on this disk are skipped."""
    chosen: list[uuid.UUID] = []
    for topic_id in deleted:
        if wanted_bytes <= 0:
            break
        if sizes.get(topic_id):
            chosen.append(topic_id)
            wanted_bytes -= sizes[topic_id]
    return chosen


def find_surplus(
    deleted: Iterable[uuid.UUID], sizes: Mapping[uuid.UUID, int], limit_bytes: int
) -> list[uuid.UUID]:
    """Return the deleted topics to purge so that the rest fits into `limit_bytes`. The most
    recently deleted topics are kept.

    A topic that exceeds the limit on its own is purged and does not count towards the limit.
    """
    surplus: list[uuid.UUID] = []
    for topic_id in reversed([*deleted]):
        size = sizes.get(topic_id, 0)
        if size > limit_bytes:
            surplus.append(topic_id)
        else:
            limit_bytes -= size
    return surplus


@dataclass(eq=False, kw_only=True)
class DeletedTopicFiles:
    """Purges deleted topics in the background task `run`. `folders` lists the partition directories
    of the deleted topics on this broker."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    controller: Controller
    replica_manager: ReplicaManager
    disks: Disks
    datadir: DataDir
    disk_space: DiskSpaceMonitor
    folders: Collection[Folder]

    def __post_init__(self) -> None:
        self._sizes: dict[Folder, int] = {}
        """The size of each directory. It is measured only once, because nothing writes there."""

    async def run(self) -> None:
        await waiting.every(CHECK_INTERVAL_S, self.purge_due)

    async def purge_due(self) -> None:
        """Purge the deleted topics that have expired, or that exceed this disk's limit."""
        deleted = self.controller.image.deleted_topics
        if not (deleted or self._sizes):
            return
        if self.controller.leads:
            retention_ms = self.dynamic_config.current.topic_delete_retention_ms
            expired = find_expired(deleted, self.clock.expiry_ms(), retention_ms)
            await self._purge(expired, "topic.delete.retention.ms has passed")
        sizes = await self._measure()
        if self.disk_space.total_bytes:
            limit_bytes = self.disk_space.total_bytes // DISK_SHARE_DIVISOR
            surplus = find_surplus(list_local(deleted), sizes, limit_bytes)
            await self._purge(surplus, "files of deleted topics took more than a tenth of the disk")

    async def free(self, wanted_bytes: int) -> int:
        """Purge deleted topics, oldest first, until `wanted_bytes` are freed or no deleted topic is
        left.

        Returns the number of bytes freed, which is 0 if there was nothing to purge.
        """
        sizes = await self._measure()
        chosen = choose_oldest(
            list_local(self.controller.image.deleted_topics), sizes, wanted_bytes
        )
        try:
            async with asyncio.timeout(PURGE_TIMEOUT_S):
                if not await self._purge(chosen, "disk space is short"):
                    chosen = []
        except TimeoutError:
            # There is no cluster leader, so the caller must find other data to delete.
            chosen = []
        going = {*chosen, *self._find_purged()}
        await self.replica_manager.changes.until(
            lambda: going.isdisjoint(topic_id for topic_id, _ in self.folders), DELETION_TIMEOUT_S
        )
        return sum(sizes.get(topic_id, 0) for topic_id in going)

    def _find_purged(self) -> set[uuid.UUID]:
        """Return the purged topics whose files are still being deleted, which can take a while."""
        image = self.controller.image
        here = {topic_id for topic_id, _ in self.folders}
        return here - image.deleted_topics.keys() - image.topics_by_id.keys()

    async def _measure(self) -> dict[uuid.UUID, int]:
        """Return the size of each deleted topic on this disk, in bytes."""
        folders = tuple(self.folders)
        new = [one for one in folders if one not in self._sizes]
        # Measuring fails if a topic has just been purged or restored. The next call tries again.
        with contextlib.suppress(OSError):
            measure = lambda: [self.datadir.group_bytes(*one) for one in new]  # noqa: E731
            measured = await self.disks.call(measure) if new else []
            self._sizes.update(zip(new, measured, strict=True))
        self._sizes = {one: size for one, size in self._sizes.items() if one in self.folders}
        found: dict[uuid.UUID, int] = {}
        for (topic_id, _), size in self._sizes.items():
            found[topic_id] = found.get(topic_id, 0) + size
        return found

    async def _purge(self, topic_ids: list[uuid.UUID], why: str) -> bool:
        """Purge the topics, and return whether that succeeded. After a failure, the next check
        retries."""
        if not topic_ids:
            return False
        deleted = self.controller.image.deleted_topics
        names = [deleted[one].topic.name for one in topic_ids if one in deleted]
        command = commands.PurgeTopics(tuple(map(str, topic_ids)))
        try:
            await self.controller.command(command)
        except KafkaError as error:
            log.info("Files of deleted topics cannot be removed yet: %s", error.message or error)
            return False
        for name in names:
            log.info(
                "topic %s: permanently deleted because %s; it can no longer be restored", name, why
            )
        return True
