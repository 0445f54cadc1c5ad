"""Collects open transactions from the coordinators, or from a partition's leader.

A request fails if a coordinator is unavailable, because an incomplete list could hide the
transaction that blocks consumers. Read next: `admin.topics.transactions`, which has the
routes.
"""

from __future__ import annotations

import heapq
import itertools
import operator
from collections.abc import Iterable

import msgspec

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.transactions import commands, states
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.transactions.transaction import Transaction
from quorate_broker.interfaces.admin.http.responses import (
    MAX_PARTITIONS,
    MAX_TRANSACTIONS,
    OpenTransaction,
    PartitionTransaction,
)
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

METHOD = "admin-transactions"
TIMEOUT_MS = 5_000


class ListOpen(msgspec.Struct, frozen=True):
    """Asks for the transactions of a partition or, without a topic, for those of a coordinator."""

    topic: str | None = None
    index: int = 0


async def of_cluster(parts: BrokerComponents, context: BrokerContext) -> list[OpenTransaction]:
    """Return the oldest open transactions of all coordinators. Raises KafkaError."""
    topic = context.image.topics.get(TOPIC)
    if topic is None:
        return []
    found: list[OpenTransaction] = []
    for node_id in sorted({_leader(context, topic, one.index) for one in topic.partitions}):
        answer = await _ask(parts, context, node_id, ListOpen())
        found += msgspec.msgpack.decode(answer, type=list[OpenTransaction])
    return _oldest(found)


async def of_partition(
    parts: BrokerComponents, context: BrokerContext, name: str, index: int
) -> list[PartitionTransaction]:
    """Return a partition's open transactions in the order of their offsets. Raises KafkaError."""
    topic = context.image.topics.get(name)
    if topic is None or index >= len(topic.partitions):
        raise KafkaError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition kafka/{name}/{index}"
        )
    answer = await _ask(parts, context, _leader(context, topic, index), ListOpen(name, index))
    return msgspec.msgpack.decode(answer, type=list[PartitionTransaction])


async def serve(context: BrokerContext, body: bytes) -> bytes:
    """Respond to a `ListOpen` request. Raises KafkaError."""
    asked = msgspec.msgpack.decode(body, type=ListOpen)
    if asked.topic is not None:
        return msgspec.msgpack.encode(_list_in_partition(context, asked.topic, asked.index))
    command = commands.ListTransactions(states.ENDING | {states.State.ONGOING})
    lists = await context.transactions.coordinate_all(command)
    began_ms = operator.attrgetter("started_wall_ms")
    oldest = heapq.nsmallest(MAX_TRANSACTIONS, itertools.chain(*lists), key=began_ms)
    complete = await pacing.gather(context.transactions.complete_partitions, oldest)
    return msgspec.msgpack.encode([_describe(context, one) for one in complete])


def _oldest(found: Iterable[OpenTransaction]) -> list[OpenTransaction]:
    return heapq.nlargest(MAX_TRANSACTIONS, found, key=operator.itemgetter("age_ms"))


def _list_in_partition(context: BrokerContext, name: str, index: int) -> list[PartitionTransaction]:
    partition = lookup.find_leader(context, context.image.topics.get(name), index)
    producers = [one for one in partition.state.describe_producers() if one.first_offset >= 0]
    return [
        {
            "producer_id": {"id": producer.producer_id, "epoch": producer.epoch},
            "status": "ongoing",
            "lso_bound": producer.first_offset,
        }
        for producer in sorted(producers, key=lambda producer: producer.first_offset)[
            :MAX_TRANSACTIONS
        ]
    ]


def _describe(context: BrokerContext, transaction: Transaction) -> OpenTransaction:
    now_ms = context.clock.wall_ms()
    return {
        "transactional_id": transaction.transactional_id,
        "pid": {"id": transaction.producer.producer_id, "epoch": transaction.producer.epoch},
        "status": transaction.state.name.lower(),
        "timeout_ms": transaction.timeout_ms,
        "age_ms": max(0, now_ms - transaction.started_wall_ms),
        "staleness_ms": max(0, now_ms - transaction.changed_wall_ms),
        "coordinator_id": context.me,
        "partition_count": len(transaction.partitions),
        "partitions": [
            {"ns": "kafka", "topic": topic, "partition_id": index}
            for topic, index in heapq.nsmallest(MAX_PARTITIONS, transaction.partitions)
        ],
    }


def _leader(context: BrokerContext, topic: Topic, index: int) -> int:
    leader_id = context.leader(topic.id, index).leader_id
    if leader_id == NO_LEADER:
        raise KafkaError(
            ErrorCode.LEADER_NOT_AVAILABLE,
            f"cannot list transactions, because {topic.name}-{index} has no leader: try again",
        )
    return leader_id


async def _ask(
    parts: BrokerComponents, context: BrokerContext, node_id: int, asked: ListOpen
) -> bytes:
    body = msgspec.msgpack.encode(asked)
    if node_id == context.me:
        return await serve(context, body)
    try:
        return await parts.peers.request(node_id, METHOD, body, timeout_ms=TIMEOUT_MS)
    except (PeerLost, TimeoutError) as error:
        raise KafkaError(
            ErrorCode.NETWORK_EXCEPTION,
            f"cannot list transactions, because broker {node_id} does not respond: try again",
        ) from error
