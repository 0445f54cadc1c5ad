"""The base class of the retention, compaction and scrubbing tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.shared import config, waiting

CHECK_INTERVAL_S = 5.0
"""The interval between checks for changed settings and new segments."""


class MaintenanceTask:
    """A task that periodically checks the logs of a broker."""

    def __init__(self, parts: BrokerComponents) -> None:
        self._parts = parts
        self._woken = asyncio.Event()

    @property
    def _settings(self) -> config.Settings:
        return self._parts.settings

    def wake(self) -> None:
        """Check the logs now."""
        self._woken.set()

    async def _wait(self, seconds: float | None = None) -> None:
        """Wait until the task is woken, or for `seconds`."""
        await waiting.at_most(seconds, self._woken.wait())
        self._woken.clear()

    def _is_pinned(self, partition: Partition) -> bool:
        """Whether a backup still has to read this log."""
        return partition.group in self._parts.backups.pinned_logs

    def _find_config(self, topic: Topic, partition: Partition) -> config.TopicConfig | None:
        """Returns the topic's current settings, or None unless they ask for compaction."""
        current = self._parts.controller.image.topics_by_id.get(topic.id)
        if current is None:
            return None
        found = current.effective_config(self._settings)
        # Removing a tombstone would bring back the older values in the object store.
        is_tiered = found.remote_storage_enable or partition.state.remote.spans
        return found if found.compacts and not is_tiered else None

    def _find_held_offset(self, partition: Partition) -> int:
        """Returns the offset up to which every replica has the log, or 0 if that is unknown."""
        if partition.is_leader:
            return partition.state.held_by_all
        return self._parts.leaders.held.get(partition.group, 0)

    def _local_partitions(self) -> Iterator[tuple[Topic, Partition]]:
        """Yield the local replicas that are online, with their topics."""
        replica_manager = self._parts.replica_manager
        for topic, info in self._parts.controller.image.list_partitions():
            partition = replica_manager.peek(topic.id, info.index)
            if partition is not None and not partition.is_stopped:
                yield topic, partition


def take_offline(partition: Partition, error: Exception) -> None:
    """Take a replica offline because of corrupt data or a disk failure."""
    if isinstance(error, CorruptLogError):
        error = CorruptReplica(str(error))
    partition.fail(error)
