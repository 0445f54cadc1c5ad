"""DeleteTopics (20): delete topics by name or, from v6 on, by id.

Next: `core.metadata.state_machine`, which validates the deletion.
"""

from __future__ import annotations

import uuid
from collections import Counter
from dataclasses import dataclass

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.commands import TopicResult
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security import decisions
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages import delete_topics
from quorate_broker.interfaces.kafka import metadata_commands
from quorate_broker.interfaces.kafka.audited import Audited
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.topics import lookup, topic_names
from quorate_broker.interfaces.kafka.topics.mutation_quota import MutationQuota
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

_BY_ID_SINCE_VERSION = 6
_THROTTLED_SINCE_VERSION = 5
_DISABLED_SINCE_VERSION = 3

Answer = delete_topics.DeletableTopicResult


@dataclass(frozen=True, slots=True)
class _TopicRef:
    """A topic in the request, by name or by id."""

    name: str | None
    topic_id: uuid.UUID


async def handle(
    context: Context, call: Call, request: delete_topics.DeleteTopicsRequest
) -> delete_topics.DeleteTopicsResponse:
    wanted = _requested_topics(call, request)
    times = Counter(wanted)
    answers: dict[_TopicRef, Answer] = {}
    good: list[_TopicRef] = []
    quota = MutationQuota(context, call, _THROTTLED_SINCE_VERSION)
    async for ref in pacing.paced(times):
        try:
            _check(context, call, ref, times[ref])
            quota.take(ref, _count_partitions(context, ref))
            good.append(ref)
        except KafkaError as error:
            shown = _name_for_client(context, call, ref, error.code)
            answers[ref] = _error(shown, error.code, error.message)
    if good:
        answers |= await _delete(Audited(context, call.client), good, request.timeout_ms)
    for ref in good:
        if answers[ref].error_code:
            quota.refund(ref)
        is_disabled = answers[ref].error_code == ErrorCode.TOPIC_DELETION_DISABLED
        if is_disabled and call.version < _DISABLED_SINCE_VERSION:
            answers[ref].error_code = ErrorCode.INVALID_REQUEST
    return delete_topics.DeleteTopicsResponse(
        throttle_time_ms=quota.throttle_ms(), responses=[answers[one] for one in times]
    )


def failed(
    call: Call, request: delete_topics.DeleteTopicsRequest, code: ErrorCode
) -> delete_topics.DeleteTopicsResponse:
    return delete_topics.DeleteTopicsResponse(
        responses=[_error(one, code, None) for one in _requested_topics(call, request)]
    )


def _requested_topics(call: Call, request: delete_topics.DeleteTopicsRequest) -> list[_TopicRef]:
    if call.version < _BY_ID_SINCE_VERSION:
        return [_TopicRef(name, topic_names.NO_ID) for name in request.topic_names]
    return [_TopicRef(one.name, one.topic_id) for one in request.topics]


def _check(context: Context, call: Call, ref: _TopicRef, times: int) -> None:
    """Raise KafkaError if the reference is invalid or the client may not delete the topic."""
    if times > 1 or (ref.name is None) == (ref.topic_id == topic_names.NO_ID):
        raise KafkaError(ErrorCode.INVALID_REQUEST)
    asked = decisions.Access(call.client, Operation.DELETE, ResourceType.TOPIC, ref.name or "")
    if decisions.is_implied(context.authorizer, asked):
        return
    # The checks are in Kafka's order. Deletion by name needs the Describe and Delete permissions.
    # Deletion by id needs only Delete.
    topic = _find_topic(context, ref)
    needed = () if ref.name is None else decisions.list_prerequisites(asked)
    if not all(context.authorizer.allows(*each) for each in needed):
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    name = ref.name if topic is None else topic.name
    if name is None:
        # This broker does not know the topic id, so it has no topic name to check the ACLs for. The
        # request must not be forwarded either: the cluster leader may know the id, and would
        # delete the topic without a check.
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID)
    if not lookup.allowed(context, call, Operation.DELETE, name):
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _name_for_client(context: Context, call: Call, ref: _TopicRef, code: ErrorCode) -> _TopicRef:
    """Add the topic's name to an authorization error, if the client may describe the topic."""
    topic = _find_topic(context, ref)
    if code != ErrorCode.TOPIC_AUTHORIZATION_FAILED or topic is None:
        return ref
    return (
        _TopicRef(topic.name, ref.topic_id) if lookup.is_visible(context, call, topic.name) else ref
    )


def _find_topic(context: Context, ref: _TopicRef) -> Topic | None:
    image = context.image
    return image.topics_by_id.get(ref.topic_id) if ref.name is None else image.topics.get(ref.name)


def _count_partitions(context: Context, ref: _TopicRef) -> int:
    topic = _find_topic(context, ref)
    return 0 if topic is None else len(topic.partitions)


async def _delete(
    audited: Audited, good: list[_TopicRef], timeout_ms: int
) -> dict[_TopicRef, Answer]:
    by_name = [one for one in good if one.name is not None]
    by_id = [one for one in good if one.name is None]
    results = await metadata_commands.results_in_parts(
        audited, _make_command, by_name + by_id, timeout_ms
    )
    answers = {}
    for ref, result in zip(by_name + by_id, results, strict=True):
        if result.code:
            answers[ref] = _error(ref, ErrorCode(result.code), result.message)
        else:
            answers[ref] = _success(ref, result)
    return answers


def _make_command(part: tuple[_TopicRef, ...]) -> commands.DeleteTopics:
    return commands.DeleteTopics(
        tuple(one.name for one in part if one.name is not None),
        tuple(str(one.topic_id) for one in part if one.name is None),
    )


def _success(ref: _TopicRef, result: TopicResult) -> Answer:
    return Answer(
        name=result.name if ref.name is None else ref.name,
        topic_id=uuid.UUID(result.topic_id) if result.topic_id else ref.topic_id,
        error_code=0,
    )


def _error(ref: _TopicRef, code: ErrorCode, message: str | None) -> Answer:
    return Answer(name=ref.name, topic_id=ref.topic_id, error_code=code, error_message=message)
