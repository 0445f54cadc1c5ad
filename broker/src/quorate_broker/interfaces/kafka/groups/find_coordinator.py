"""FindCoordinator (10): find the broker that coordinates a group, or a transactional id.

The coordinator is the leader of the key's partition of `__consumer_offsets` or
`__transaction_state`; the first request creates that topic. The response waits for a running
leadership transfer, because a Java consumer reads no records while it backs off. It also waits for
a new partition's first leader, because librdkafka's producer asks only three times, and then hangs.
While the partition has no reachable leader, the response is COORDINATOR_NOT_AVAILABLE.
Next: `groups.placement`, which maps a key to its partition.
"""

from __future__ import annotations

from collections.abc import Coroutine, Sequence

from quorate_broker.core.groups import placement
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.records import Endpoint
from quorate_broker.core.security.principal import Operation
from quorate_broker.core.transactions import records
from quorate_broker.core.wire.messages import find_coordinator
from quorate_broker.interfaces.kafka import elections, metadata_commands
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.groups import coordination
from quorate_broker.interfaces.kafka.transactions import coordination as transactions
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.restart_limits import RESTARTS

_GROUP = 0
_TRANSACTION = 1
_TOPICS = {_GROUP: placement.TOPIC, _TRANSACTION: records.TOPIC}
_MANY_KEYS_SINCE_VERSION = 4
_KEYS_PER_STEP = 16

Answer = find_coordinator.Coordinator
Response = find_coordinator.FindCoordinatorResponse
Refusals = dict[str, KafkaError | None]


def handle(
    context: Context, call: Call, request: find_coordinator.FindCoordinatorRequest
) -> Response | Coroutine[object, None, Response]:
    """Responds at once if the coordinators are known, so that later requests do not wait."""
    keys = _keys(call, request)
    if len(keys) > _KEYS_PER_STEP:
        return _find_in_parts(context, call, request.key_type, keys)
    return _find(context, call, request.key_type, keys)


async def _find_in_parts(
    context: Context, call: Call, key_type: int, keys: Sequence[str]
) -> Response:
    async def find(at: int) -> Response:
        found = _find(context, call, key_type, keys[at : at + _KEYS_PER_STEP])
        return await found if isinstance(found, Coroutine) else found

    parts = []
    pacer = pacing.Pacer()
    for at in range(0, len(keys), _KEYS_PER_STEP):
        if pacer.is_due(_KEYS_PER_STEP):
            await pacer.pause()
        found = _find(context, call, key_type, keys[at : at + _KEYS_PER_STEP])
        if isinstance(found, Coroutine):  # the remaining parts wait side by side
            found.close()
            parts += await pacing.gather(find, range(at, len(keys), _KEYS_PER_STEP))
            break
        parts.append(found)
    return Response(coordinators=[one for part in parts for one in part.coordinators])


def _find(
    context: Context, call: Call, key_type: int, keys: Sequence[str]
) -> Response | Coroutine[object, None, Response]:
    errors = {key: _refusal(context, call, key_type, key) for key in keys}
    topic = _TOPICS.get(key_type, "")
    if None in errors.values() and _is_new(context, topic, errors):
        return _make_topic_first(context, call, topic, keys, errors)
    if _list_transfers(context, topic, errors):
        return _await_transfers_first(context, call, topic, keys, errors)
    return _find_all(context, call, topic, keys, errors)


def _is_new(context: Context, topic_name: str, errors: Refusals) -> bool:
    """Whether the topic is missing, or a key's partition awaits its first leader. Another request
    may have created the topic just before."""
    if (topic := context.image.topics.get(topic_name)) is None:
        return True
    leads = (context.leader(topic.id, index) for index in _list_indexes(topic, errors))
    return any(lead.awaits_first_leader for lead in leads)


def _list_indexes(topic: Topic, errors: Refusals) -> set[int]:
    accepted = (key for key, error in errors.items() if error is None)
    return {placement.partition_for(key, len(topic.partitions)) for key in accepted}


def _list_transfers(
    context: Context, topic_name: str, errors: Refusals
) -> list[elections.PartitionId]:
    """Lists the partitions of the accepted keys whose leadership is leaving a live broker."""
    if (topic := context.image.topics.get(topic_name)) is None:
        return []
    found = []
    for index in _list_indexes(topic, errors):
        lead = context.leader(topic.id, index)
        is_alive = (lead.former or lead).leader_id in context.live_brokers
        if is_alive and elections.is_moving(context, (topic.id, index)):
            found.append((topic.id, index))
    return found


async def _await_transfers_first(
    context: Context, call: Call, topic: str, keys: Sequence[str], errors: Refusals
) -> Response:
    deadline_ms = context.clock.monotonic_ms() + RESTARTS.election_ms
    await elections.wait(context, _list_transfers(context, topic, errors), deadline_ms)
    return _find_all(context, call, topic, keys, errors)


async def _make_topic_first(
    context: Context, call: Call, topic: str, keys: Sequence[str], errors: Refusals
) -> Response:
    not_made = await _make_topic(context, topic)
    errors = {key: error or not_made for key, error in errors.items()}
    return _find_all(context, call, topic, keys, errors)


def _find_all(
    context: Context, call: Call, topic: str, keys: Sequence[str], errors: Refusals
) -> Response:
    answers = [
        _answer(context, call, topic, key) if error is None else _error(key, error)
        for key, error in ((key, errors[key]) for key in keys)
    ]
    return _response(call, answers)


def failed(
    call: Call, request: find_coordinator.FindCoordinatorRequest, code: ErrorCode
) -> find_coordinator.FindCoordinatorResponse:
    return _response(call, [_error(key, KafkaError(code)) for key in _keys(call, request)])


async def _make_topic(context: Context, topic: str) -> KafkaError | None:
    try:
        if topic == records.TOPIC:
            await context.transactions.ensure_topic()
        else:
            await context.ensure_internal_topic()
        await metadata_commands.await_leaders(context, [topic])
    except KafkaError as error:
        return KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, str(error))
    return None


def _keys(call: Call, request: find_coordinator.FindCoordinatorRequest) -> Sequence[str]:
    return request.coordinator_keys if call.version >= _MANY_KEYS_SINCE_VERSION else [request.key]


def _refusal(context: Context, call: Call, key_type: int, key: str) -> KafkaError | None:
    if key_type == _TRANSACTION:
        return _refuse_transactional_id(context, call, key)
    if key_type != _GROUP:
        return KafkaError(ErrorCode.INVALID_REQUEST, f"unknown key type {key_type}")
    if not coordination.allowed(context, call, Operation.DESCRIBE, key):
        return KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED)
    return None


def _refuse_transactional_id(context: Context, call: Call, key: str) -> KafkaError | None:
    if not transactions.allowed(context, call, Operation.DESCRIBE, key):
        return KafkaError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    return None


def _answer(context: Context, call: Call, topic_name: str, key: str) -> Answer:
    try:
        node_id, endpoint = _coordinator(context, call, topic_name, key)
    except KafkaError as error:
        return _error(key, error)
    return Answer(key=key, node_id=node_id, host=endpoint.host, port=endpoint.port, error_code=0)


def _coordinator(context: Context, call: Call, topic_name: str, key: str) -> tuple[int, Endpoint]:
    image = context.image
    topic = image.topics.get(topic_name)
    if topic is None:
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{topic_name} is being created")
    index = placement.partition_for(key, len(topic.partitions))
    leader_id = context.leader(topic.id, index).leader_id
    broker = image.brokers.get(leader_id) if leader_id in context.live_brokers else None
    endpoint = broker.endpoint(call.listener) if broker is not None else None
    if endpoint is None:
        raise KafkaError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE, "the coordinator's partition has no leader"
        )
    return leader_id, endpoint


def _error(key: str, error: KafkaError) -> Answer:
    return Answer(
        key=key, node_id=-1, host="", port=-1, error_code=error.code, error_message=error.message
    )


def _response(call: Call, answers: list[Answer]) -> find_coordinator.FindCoordinatorResponse:
    if call.version >= _MANY_KEYS_SINCE_VERSION:
        return find_coordinator.FindCoordinatorResponse(coordinators=answers)
    (answer,) = answers
    return find_coordinator.FindCoordinatorResponse(
        error_code=answer.error_code,
        error_message=answer.error_message,
        node_id=answer.node_id,
        host=answer.host,
        port=answer.port,
    )
