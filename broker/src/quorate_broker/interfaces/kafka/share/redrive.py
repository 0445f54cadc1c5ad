"""Delivers finished records to their share group again, on an administrator's request.

The request is a ShareAcknowledge with Quorate's own type `REDRIVE`, so it needs the same ACLs as a
reset of the group's offsets. Nothing is written to the topic. With the type `DISCARD_DEAD`, the
group only stops counting the records as dead. Next: `client.redrive`, the sender.
"""

from __future__ import annotations

from quorate_broker.core.groups.share import redriven
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.security import audit
from quorate_broker.core.wire.messages import share_fetch as messages
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.interfaces.kafka.context import Call
from quorate_broker.interfaces.kafka.share.sessions import PartitionId
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.text import counted


def find_partition(request: messages.ShareAcknowledgeRequest) -> PartitionId | None:
    """Return the partition of a redrive, or None if the request is not a redrive."""
    if len(request.topics) != 1 or len(request.topics[0].partitions) != 1:
        return None
    (partition,) = request.topics[0].partitions
    types = {(*each.acknowledge_types,) for each in partition.acknowledgement_batches}
    if types in ({(messages.REDRIVE,)}, {(messages.DISCARD_DEAD,)}):
        return request.topics[0].topic_id, partition.partition_index
    return None


async def run(
    context: BrokerContext,
    call: Call,
    request: messages.ShareAcknowledgeRequest,
    view: Partition,
) -> None:
    """Carry out an authorized redrive on the partition's leader. Raises KafkaError."""
    (topic,) = request.topics
    group_id = request.group_id or ""
    sessions = context.share_sessions
    offsets = _list_offsets(topic.partitions[0])
    letters = redriven.decode(request.member_id or "")
    delivers = messages.REDRIVE in topic.partitions[0].acknowledgement_batches[0].acknowledge_types
    with sessions.holding(group_id):
        partition = topic.topic_id, topic.partitions[0].partition_index
        shared = sessions.shared(context, group_id, partition)
        verb = "redrove" if delivers else "discarded the dead letters of"
        amount = counted(len(offsets), "record")
        line = f"{verb} {amount} from offset {offsets[0]} to {offsets[-1]} for {shared}"
        with audit.attempting(call.client, [line]):
            if delivers:
                await shared.redrive(view, offsets, letters)
            else:
                await shared.discard_dead(view, offsets, _require_letters(letters))
    audit.log_change(call.client, line)


def _require_letters(letters: redriven.Letters | None) -> redriven.Letters:
    """Raises KafkaError unless the request names the letters that it discards."""
    if letters is None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the member id must name a range of letters")
    return letters


def _list_offsets(partition: messages.FetchPartition) -> list[int]:
    batches = partition.acknowledgement_batches
    if len(batches) > messages.MAX_REDRIVEN or any(
        one.first_offset != one.last_offset for one in batches
    ):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"a redrive must have at most {messages.MAX_REDRIVEN} batches, each of one offset",
        )
    return sorted({one.first_offset for one in batches})
