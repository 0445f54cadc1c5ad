"""ElectLeaders (43): return partitions to their preferred leaders. Source: KIP-183, KIP-460.

This is a leadership transfer rather than an election: the preferred replica takes over once it has
all entries. Unclean elections are rejected. A replica that lacks acknowledged records can become
leader only through `quorate recover`, which applies to the whole cluster.
Next: `Context.transfer_leadership`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security.principal import Operation
from quorate_broker.core.wire.messages import elect_leaders as messages
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.failures import top_level
from quorate_broker.interfaces.kafka.security.permissions import is_allowed_on_cluster
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

_PREFERRED = 0
_UNCLEAN = 1
_MAX_CONCURRENT_TRANSFERS = 16

TopicPartition = tuple[str, int]


async def handle(
    context: Context, call: Call, request: messages.ElectLeadersRequest
) -> messages.ElectLeadersResponse:
    if not is_allowed_on_cluster(context, call, Operation.ALTER):
        return messages.ElectLeadersResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    if request.election_type not in (_PREFERRED, _UNCLEAN):
        return messages.ElectLeadersResponse(error_code=ErrorCode.INVALID_REQUEST)
    places = list(_requested_partitions(context, request))
    gate = asyncio.Semaphore(_MAX_CONCURRENT_TRANSFERS)

    async def elect(place: TopicPartition) -> KafkaError | None:
        async with gate:
            return await _try_election(context, request.election_type, place)

    errors = await pacing.gather(elect, places)
    answers: dict[str, list[messages.PartitionResult]] = {}
    async for (name, index), error in pacing.paced(zip(places, errors, strict=True)):
        code = 0 if error is None else error.code
        if request.topic_partitions is None and code == ErrorCode.ELECTION_NOT_NEEDED:
            # If the request is for all partitions, omit those that need no election, as Kafka does.
            continue
        answers.setdefault(name, []).append(
            messages.PartitionResult(
                partition_id=index,
                error_code=code,
                error_message=None if error is None else error.message,
            )
        )
    return messages.ElectLeadersResponse(
        replica_election_results=[
            messages.ReplicaElectionResult(topic=name, partition_result=results)
            for name, results in answers.items()
        ]
    )


failed = top_level(messages.ElectLeadersResponse)


def _requested_partitions(
    context: Context, request: messages.ElectLeadersRequest
) -> Iterator[TopicPartition]:
    if request.topic_partitions is not None:
        for asked in request.topic_partitions:
            for index in asked.partitions:
                yield asked.topic, index
        return
    for topic in context.image.topics.values():
        for partition in topic.partitions:
            yield topic.name, partition.index


async def _try_election(context: Context, kind: int, place: TopicPartition) -> KafkaError | None:
    """Elect the preferred replica; return the error, or None if it is now the leader."""
    name, index = place
    topic = context.image.topics.get(name)
    if topic is None:
        return KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such topic as {name}")
    if not 0 <= index < len(topic.partitions):
        return KafkaError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such partition as {name}-{index}"
        )
    try:
        await _elect(context, kind, topic, index)
    except KafkaError as error:
        return error.detach()
    return None


async def _elect(context: Context, kind: int, topic: Topic, index: int) -> None:
    lead = context.leader(topic.id, index)
    leader_id = lead.leader_id if lead.leader_id in context.live_brokers else -1
    preferred = topic.partitions[index].wanted[0].node_id
    if kind != _PREFERRED:
        if leader_id != -1:
            raise KafkaError(ErrorCode.ELECTION_NOT_NEEDED, "The partition has a leader.")
        raise KafkaError(
            ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
            "Only a replica that has every acknowledged record can lead. When most disks are "
            "permanently lost, use quorate recover to continue with the remaining disks.",
        )
    if leader_id == preferred:
        raise KafkaError(
            ErrorCode.ELECTION_NOT_NEEDED, "The preferred replica is already the leader."
        )
    if leader_id == -1 or preferred not in lead.isr or preferred not in context.live_brokers:
        raise KafkaError(
            ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
            f"The preferred leader was not available. Broker {preferred} is not in sync, or the "
            "partition has no leader that can transfer the leadership.",
        )
    await context.transfer_leadership(topic.id, index, preferred)
