"""Finds the lowest offsets that any consumer group has committed for the given topics.

A group's offsets are stored by its coordinator, which leads a partition of `__consumer_offsets`.
This module therefore asks every broker that leads a partition of that topic. If any coordinator
does not answer, the whole lookup fails, because a partial result could cause unread records to be
deleted. Next: `groups.offsets`.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Mapping

import msgspec

from quorate_broker.core.groups.commands import FindReadOffsets
from quorate_broker.interfaces.kafka.context import Context
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.coordinators.groups import OFFSETS_TOPIC
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.shared.errors import ErrorCode, KafkaError

METHOD = "read-offsets"
TIMEOUT_MS = 2_000

LowestOffsets = dict[tuple[str, int], int]
"""The lowest offset that any group has committed, by topic and partition."""


class Request(msgspec.Struct, frozen=True):
    """A request for the committed offsets of some topics. `topics` maps their names to their
    ids."""

    topics: dict[str, uuid.UUID]


class Reply(msgspec.Struct, frozen=True):
    """The lowest committed offsets that the coordinators on one broker know."""

    partitions: tuple[int, ...]
    """The partitions of `__consumer_offsets` whose groups are included."""
    lowest: tuple[tuple[str, int, int], ...]
    """The lowest offsets, as (topic, partition, offset)."""


async def serve(context: Context, body: bytes) -> bytes:
    """Report offsets to another broker. Raises KafkaError COORDINATOR_LOAD_IN_PROGRESS."""
    asked = msgspec.msgpack.decode(body, type=Request)
    return msgspec.msgpack.encode(await _find_here(context, asked))


async def _find_here(context: Context, asked: Request) -> Reply:
    found = await context.coordinate_all(FindReadOffsets(asked.topics))
    return Reply(
        tuple(one.partition_index for one in found),
        tuple((*where, offset) for one in found for where, offset in one.lowest.items()),
    )


async def find(
    parts: BrokerComponents, context: Context, topics: Mapping[str, uuid.UUID]
) -> LowestOffsets:
    """Return the lowest committed offsets. Raises KafkaError if a coordinator is unavailable."""
    offsets_topic = parts.controller.image.topics.get(OFFSETS_TOPIC)
    if offsets_topic is None:  # no group has ever committed
        return {}
    indexes = range(len(offsets_topic.partitions))
    leaders = {parts.leaders.get(group_name(offsets_topic.id, i)).leader_id for i in indexes}
    asked = Request(dict(topics))
    replies = await asyncio.gather(*(_ask(parts, context, one, asked) for one in sorted(leaders)))
    missing = {*indexes}.difference(*(reply.partitions for reply in replies))
    if missing:
        text = f"partition {min(missing)} of {OFFSETS_TOPIC} has no coordinator at the moment"
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)
    found: LowestOffsets = {}
    for reply in replies:
        for topic, partition, offset in reply.lowest:
            found[topic, partition] = min(offset, found.get((topic, partition), offset))
    return found


async def _ask(parts: BrokerComponents, context: Context, node_id: int, asked: Request) -> Reply:
    if node_id == parts.settings.node_id:
        return await _find_here(context, asked)
    if node_id == -1:
        text = f"a partition of {OFFSETS_TOPIC} has no leader"
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)
    body = msgspec.msgpack.encode(asked)
    try:
        answer = await parts.peers.request(node_id, METHOD, body, timeout_ms=TIMEOUT_MS)
    except (PeerLost, TimeoutError) as error:
        text = f"broker {node_id}, a coordinator of consumer groups, does not answer"
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, text) from error
    return msgspec.msgpack.decode(answer, type=Reply)
