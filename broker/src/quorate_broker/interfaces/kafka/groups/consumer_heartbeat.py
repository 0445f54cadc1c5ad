"""ConsumerGroupHeartbeat (68): join, stay in, or leave a KIP-848 consumer group.

The response has the member's epoch, and its assignment until the member has confirmed that. The
rules are in `groups.consumer.manager`. Next: `consumer_describe`.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable

from quorate_broker.core.groups import records
from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeat, ConsumerHeartbeatReply
from quorate_broker.core.groups.consumer.member import JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages import consumer_group_heartbeat as messages
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.failures import top_level
from quorate_broker.interfaces.kafka.groups import coordination
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_SUBSCRIPTION_CHARACTERS = 1 << 20
"""The limit on the total length of the topic names in a subscription. About 4,000 names of the
maximum length fit."""

_OWN_MEMBER_ID_SINCE_VERSION = 1

failed = top_level(messages.ConsumerGroupHeartbeatResponse)


async def handle(
    context: Context, call: Call, request: messages.ConsumerGroupHeartbeatRequest
) -> messages.ConsumerGroupHeartbeatResponse:
    try:
        _authorize(context, call, request)
        _check(call, request)
        command = _command(context, call, request)
        reply = await coordination.coordinate(context, request.group_id, command)
    except KafkaError as error:
        return messages.ConsumerGroupHeartbeatResponse(
            error_code=coordination.code_for_member(context, error, request.member_epoch),
            error_message=error.message,
        )
    return _response(reply)


def _authorize(
    context: Context, call: Call, request: messages.ConsumerGroupHeartbeatRequest
) -> None:
    if not coordination.allowed(context, call, Operation.READ, request.group_id):
        raise KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED)
    for name in request.subscribed_topic_names or ():
        if not lookup.allowed(context, call, Operation.DESCRIBE, name):
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _check(call: Call, request: messages.ConsumerGroupHeartbeatRequest) -> None:
    """Apply Kafka's validation rules in Kafka's order. Raises KafkaError INVALID_REQUEST."""
    epoch = request.member_epoch
    needs_id = call.version >= _OWN_MEMBER_ID_SINCE_VERSION or epoch > 0 or epoch == LEAVE_EPOCH
    if needs_id and not request.member_id.strip():
        raise _invalid("MemberId can't be empty.")
    texts = {
        "GroupId": request.group_id,
        "InstanceId": request.instance_id,
        "RackId": request.rack_id,
    }
    for name, text in texts.items():
        if text is not None and not text.strip():
            raise _invalid(f"{name} can't be empty.")
    if epoch == JOIN_EPOCH:
        _check_join(request)
    elif epoch == STATIC_LEAVE_EPOCH and request.instance_id is None:
        raise _invalid("InstanceId can't be null.")
    elif epoch < STATIC_LEAVE_EPOCH:
        raise _invalid(f"MemberEpoch {epoch} is invalid.")
    _check_sizes(request)


def _check_join(request: messages.ConsumerGroupHeartbeatRequest) -> None:
    if request.rebalance_timeout_ms == -1:
        raise _invalid("RebalanceTimeoutMs must be provided in first request.")
    if request.topic_partitions is None or len(request.topic_partitions):
        raise _invalid("TopicPartitions must be empty when (re-)joining.")
    if request.subscribed_topic_names is None and request.subscribed_topic_regex is None:
        raise _invalid(
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when "
            "(re-)joining."
        )


def _check_sizes(request: messages.ConsumerGroupHeartbeatRequest) -> None:
    """Check that the strings fit into the group's records in `__consumer_offsets`.

    A request can contain longer strings than these records can store.
    """
    texts = (
        request.member_id,
        request.instance_id,
        request.rack_id,
        request.server_assignor,
        request.subscribed_topic_regex,
    )
    for text in texts:
        records.check_length(text or "", ErrorCode.INVALID_REQUEST)
    if sum(map(len, request.subscribed_topic_names or ())) > MAX_SUBSCRIPTION_CHARACTERS:
        raise _invalid(
            f"The subscribed topic names have more than {MAX_SUBSCRIPTION_CHARACTERS} characters; "
            "subscribe to a regular expression instead."
        )


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)


def _command(
    context: Context, call: Call, request: messages.ConsumerGroupHeartbeatRequest
) -> ConsumerHeartbeat:
    def may_see(topic: str) -> bool:
        return context.authorizer.shows(call.client, Operation.DESCRIBE, ResourceType.TOPIC, topic)

    names = request.subscribed_topic_names
    owned = request.topic_partitions
    return ConsumerHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topics=None if names is None else frozenset(names),
        regex=request.subscribed_topic_regex,
        assignor=request.server_assignor,
        owned=None
        if owned is None
        else frozenset((topic.topic_id, index) for topic in owned for index in topic.partitions),
        client_id=call.client_id or "",
        client_host=f"/{call.client.host}",  # Kafka reports hosts with a leading slash
        may_see=may_see,
    )


def _response(reply: ConsumerHeartbeatReply) -> messages.ConsumerGroupHeartbeatResponse:
    return messages.ConsumerGroupHeartbeatResponse(
        member_id=reply.member_id,
        member_epoch=reply.epoch,
        heartbeat_interval_ms=reply.heartbeat_interval_ms,
        assignment=assignment_of(reply.assigned),
    )


def assignment_of(assigned: Iterable[tuple[uuid.UUID, int]] | None) -> messages.Assignment | None:
    if assigned is None:
        return None
    topics = by_topic(assigned).items()
    listed = [messages.TopicPartitions(topic_id=one, partitions=indexes) for one, indexes in topics]
    return messages.Assignment(topic_partitions=listed)


def by_topic(partitions: Iterable[tuple[uuid.UUID, int]]) -> dict[uuid.UUID, list[int]]:
    """Group the partition indexes by topic, in sorted order."""
    found: dict[uuid.UUID, list[int]] = {}
    for topic_id, index in sorted(partitions):
        found.setdefault(topic_id, []).append(index)
    return found
