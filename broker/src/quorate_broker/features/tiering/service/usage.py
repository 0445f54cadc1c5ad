"""Asks the leaders which records of their partitions are on disk, and which are in the store.

A broker that does not answer in time is left out. Read next: `tiering.routes`.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.tiering.shapes import TieredPartition, Usage
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared.config import DynamicConfig

TIMEOUT_MS = 2_000

_Found = dict[str, dict[int, TieredPartition]]


TIERED_USAGE = Method[Sequence[str], _Found]("tiered-usage", TIMEOUT_MS)


class TieredUsage:
    """Both sides of the call `TIERED_USAGE`, whose request has the names of topics."""

    def __init__(
        self,
        dynamic_config: DynamicConfig,
        peers: Peers,
        calls: Calls,
        controller: Controller,
        replica_manager: ReplicaManager,
    ) -> None:
        self._dynamic_config = dynamic_config
        self._peers = peers
        self._calls = calls
        self._controller = controller
        self._replica_manager = replica_manager

    async def of_cluster(self, topics: Sequence[str]) -> Usage:
        found = self.of_broker(topics)
        others = self._controller.image.brokers.keys() - {self._peers.me.node_id}
        alive = filter(self._peers.alive, sorted(others))
        for led in (await self._calls.ask_all(alive, TIERED_USAGE, topics)).received.values():
            for name, partitions in led.items():
                found.setdefault(name, {}).update(partitions)
        return found

    def of_broker(self, topics: Sequence[str]) -> _Found:
        """Describe the partitions that this broker leads."""
        found: _Found = {}
        for topic in filter(None, map(self._controller.image.topics.get, topics)):
            uploads = topic.effective_config(self._dynamic_config.current).uploads
            for index in range(len(topic.partitions)):
                partition = self._replica_manager.get(topic.id, index)
                if partition is not None and partition.is_leader:
                    found.setdefault(topic.name, {})[index] = _describe(index, partition, uploads)
        return found


def _describe(index: int, partition: Partition, uploads: bool) -> TieredPartition:
    state = partition.state
    log = partition.log
    waiting = log.sealed_segments(log.uploaded_offset, log.next_offset) if uploads else ()
    return {
        "partition": index,
        "start_offset": state.start_offset,
        "local_start_offset": state.local_start_offset,
        "remote_end_offset": max(state.start_offset, state.remote.next_offset),
        "end_offset": state.high_watermark,
        "local_bytes": state.size_bytes,
        "remote_bytes": state.remote.size_bytes,
        "pending_bytes": sum(segment.size for segment, _ in waiting),
        "objects": state.remote.objects,
    }
