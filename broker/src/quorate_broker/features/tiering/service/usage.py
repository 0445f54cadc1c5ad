"""Asks the leaders which records of their partitions are on disk, and which are in the store.

A broker that does not answer in time is left out. Read next: `tiering.routes`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

import msgspec

from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.tiering.shapes import TieredPartition, Usage
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.shared.errors import KafkaError

METHOD = "tiered-usage"
TIMEOUT_MS = 2_000

_Found = dict[str, dict[int, TieredPartition]]


def serve(parts: BrokerComponents, body: bytes) -> bytes:
    return msgspec.msgpack.encode(of_broker(parts, msgspec.msgpack.decode(body, type=list[str])))


async def of_cluster(parts: BrokerComponents, topics: Sequence[str]) -> Usage:
    found = of_broker(parts, topics)
    body = msgspec.msgpack.encode(topics)

    async def ask(node_id: int) -> None:
        with contextlib.suppress(PeerLost, TimeoutError, KafkaError):
            answer = await parts.peers.request(node_id, METHOD, body, timeout_ms=TIMEOUT_MS)
            for name, partitions in msgspec.msgpack.decode(answer, type=_Found).items():
                found.setdefault(name, {}).update(partitions)

    async with asyncio.TaskGroup() as tasks:
        for node_id in parts.controller.image.brokers:
            if node_id != parts.settings.node_id and parts.peers.alive(node_id):
                tasks.create_task(ask(node_id))
    return found


def of_broker(parts: BrokerComponents, topics: Sequence[str]) -> _Found:
    """Describe the partitions that this broker leads."""
    found: _Found = {}
    for topic in filter(None, map(parts.controller.image.topics.get, topics)):
        uploads = topic.effective_config(parts.settings).uploads
        for index in range(len(topic.partitions)):
            partition = parts.replica_manager.get(topic.id, index)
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
