"""Delays a Metadata response to librdkafka until the running elections have ended.

Kafka replaces a leader in one step, whereas a Raft group has no leader during an election, even
in a planned transfer. If librdkafka first learns of a partition at that moment, it caches that the
partition has no leader, and fails every query for its offsets until the cache expires. Other
clients request the metadata again. Next: `api.cluster.metadata`.
"""

from __future__ import annotations

import asyncio
import uuid

from quorate_broker.api.context import PartitionContext
from quorate_broker.wire.messages.metadata import MetadataResponse

MAX_DELAY_MS = 500
"""The longest delay of a Metadata response. It counts from the start of the election, so a
partition that stays offline delays no later responses."""
_POLL_INTERVAL_S = 0.005

PartitionId = tuple[uuid.UUID, int]


def list_running(context: PartitionContext, response: MetadataResponse) -> list[PartitionId]:
    """Return the partitions of a response that are about to get a leader."""
    return [
        (topic.topic_id, one.partition_index)
        for topic in response.topics
        for one in topic.partitions
        if one.leader_id < 0 and _is_running(context, (topic.topic_id, one.partition_index))
    ]


async def wait(context: PartitionContext, partitions: list[PartitionId], deadline_ms: int) -> bool:
    """Return whether the elections ended before the deadline."""
    for partition in partitions:
        while _is_running(context, partition):
            await asyncio.sleep(_POLL_INTERVAL_S)
            if context.clock.monotonic_ms() >= deadline_ms:
                return False
    return True


def _is_running(context: PartitionContext, partition: PartitionId) -> bool:
    began_ms = context.leader(*partition).election_ms
    return began_ms is not None and context.clock.monotonic_ms() - began_ms < MAX_DELAY_MS
