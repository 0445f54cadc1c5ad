"""Metadata (3): brokers, topics, and the leaders of partitions.

The response has the live brokers, with their addresses for the client's listener. The replicas of
each partition come from the cluster metadata. The partition's leader comes from the status messages
that brokers exchange (`context.leader`). A missing topic is created if both the client and the
broker allow automatic creation. Until the new topic's leaders are known, the response is
LEADER_NOT_AVAILABLE, and clients retry.

A network partition may isolate the only broker that a client is connected to. The client would keep
sending its requests to that broker, even after the other brokers have elected new leaders. To
prevent that, an isolated broker closes the connection after any response that names no partition
leader, so that the client tries another broker. A broker counts as isolated if it cannot reach a
majority of the brokers.

Next: `create_topics`.
"""

from __future__ import annotations

import functools
import uuid
from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator, Sequence

from quorate_broker.core.groups import placement
from quorate_broker.core.metadata import commands, mirror_selection
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security.principal import CLUSTER_NAME, Operation, ResourceType
from quorate_broker.core.transactions import records as transaction_records
from quorate_broker.core.wire.messages import metadata
from quorate_broker.interfaces.kafka import elections, metadata_commands
from quorate_broker.interfaces.kafka.audited import Audited
from quorate_broker.interfaces.kafka.cluster import brokers
from quorate_broker.interfaces.kafka.cluster.partition_answers import Brokers
from quorate_broker.interfaces.kafka.context import Call, CloseAfterResponse, Context
from quorate_broker.interfaces.kafka.security.permissions import authorized_operations
from quorate_broker.interfaces.kafka.topics import lookup, topic_names
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import Steps
from quorate_broker.shared.restart_limits import RESTARTS

Answer = metadata.MetadataResponseTopic
Response = metadata.MetadataResponse | CloseAfterResponse[metadata.MetadataResponse]
Refusals = dict[str, ErrorCode]
"""Errors of topics that could not be created."""


def handle(
    context: Context, call: Call, request: metadata.MetadataRequest
) -> Response | Coroutine[object, None, Response]:
    missing = _missing(context, call, request)
    creatable = [name for name in missing if lookup.may_create(context, call, name)]
    refusals = dict.fromkeys(missing, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    for name in creatable:
        del refusals[name]
    if creatable:
        return _create_first(context, call, request, creatable, refusals)
    response = pacing.begin(_response(context, call, request, refusals))
    if isinstance(response, Coroutine):
        response.close()  # few topics were described so far, and their partitions are cached
        return _respond_in_steps(context, call, request, refusals)
    return _follow_elections(context, call, request, refusals, response)


async def _respond_in_steps(
    context: Context, call: Call, request: metadata.MetadataRequest, refusals: Refusals
) -> Response:
    response = await pacing.finish(_response(context, call, request, refusals))
    if (pacer := pacing.Pacer()).is_due(len(request.topics or ())):
        await pacer.pause()  # the next step visits all topics once more
    result = _follow_elections(context, call, request, refusals, response)
    return await result if isinstance(result, Coroutine) else result


def _follow_elections(
    context: Context,
    call: Call,
    request: metadata.MetadataRequest,
    refusals: Refusals,
    response: Response,
) -> Response | Coroutine[object, None, Response]:
    if isinstance(response, CloseAfterResponse):
        return response
    if running := elections.list_running(context, response):
        respond = functools.partial(_response, context, call, request, refusals)
        return _respond_after(running, context, response, respond)
    return response


def failed(
    call: Call, request: metadata.MetadataRequest, code: ErrorCode
) -> metadata.MetadataResponse:
    return metadata.MetadataResponse(
        topics=[
            Answer(error_code=code, name=topic.name or "", topic_id=topic.topic_id)
            for topic in request.topics or ()
        ]
    )


# ------------------------------------------------------------------------------------ elections


async def _respond_after(
    running: list[elections.PartitionId],
    context: Context,
    first: metadata.MetadataResponse,
    respond: Callable[[], Steps[Response]],
) -> Response:
    """Wait for these elections, and for later ones of partitions that had no leader at `first`."""
    deadline_ms = context.clock.monotonic_ms() + RESTARTS.election_ms
    for _ in range(_MAX_WAITS):
        has_time = await elections.wait(context, running, deadline_ms)
        if isinstance(response := await pacing.finish(respond()), CloseAfterResponse):
            break
        elections.keep_former_leaders(context, response, first)
        if not has_time or not (running := elections.list_running(context, response)):
            break
    return response


_MAX_WAITS = 3
"""How often a Metadata request may wait for elections. Each wait rebuilds the whole response."""


# -------------------------------------------------------------------------------- auto-creation


def _missing(context: Context, call: Call, request: metadata.MetadataRequest) -> list[str]:
    """List the requested topics that are missing and eligible for automatic creation."""
    if not request.topics or not request.allow_auto_topic_creation:
        return []
    if not context.settings.auto_create_topics_enable:
        return []
    known = context.image.topics
    names = dict.fromkeys(one.name for one in request.topics if one.name and one.name not in known)
    now_ms = context.clock.monotonic_ms()
    return [
        name
        for name in names
        if topic_names.find_name_problem(name) is None
        and not context.recent_deletions.includes(name, now_ms)
        and not mirror_selection.is_left_to_primary(context.image.mirrors.values(), name)
        and lookup.allowed(context, call, Operation.DESCRIBE, name)
    ]


async def _create_first(
    context: Context,
    call: Call,
    request: metadata.MetadataRequest,
    missing: list[str],
    forbidden: Refusals,
) -> Response:
    refusals: Refusals = {}
    try:
        if placement.TOPIC in missing:
            await context.ensure_internal_topic()
        if transaction_records.TOPIC in missing:
            await context.transactions.ensure_topic()
        ours = [name for name in missing if name not in topic_names.INTERNAL_TOPICS]
        if ours:
            refusals = await _create(Audited(context, call.client), ours)
    except KafkaError as error:
        # Probably there is no cluster leader at the moment: let the client retry.
        code = ErrorCode.LEADER_NOT_AVAILABLE if error.code.retriable else error.code
        refusals = dict.fromkeys(missing, code)
    await metadata_commands.await_leaders(
        context, [name for name in missing if name not in refusals]
    )
    refusals = dict.fromkeys(missing, _CREATION_PENDING) | refusals | forbidden
    return await pacing.finish(_response(context, call, request, refusals))


async def _create(audited: Audited, names: Sequence[str]) -> Refusals:
    command = commands.CreateTopics(tuple(commands.NewTopic(name) for name in names))
    reply = await audited.controller(command)
    return {
        result.name: ErrorCode(result.code)
        for result in reply.results
        if result.name is not None and result.code not in (0, ErrorCode.TOPIC_ALREADY_EXISTS)
    }


_CREATION_PENDING = ErrorCode.LEADER_NOT_AVAILABLE


# -------------------------------------------------------------------------------------- answers


def _response(
    context: Context, call: Call, request: metadata.MetadataRequest, refusals: Refusals
) -> Steps[Response]:
    image = context.image
    ids = frozenset(
        broker.node_id for broker, _ in brokers.reachable(context, image, call.listener)
    )
    topics = yield from pacing.collect(TopicAnswers(context, call, request, ids).answers(refusals))
    response = metadata.MetadataResponse(
        brokers=[
            metadata.MetadataResponseBroker(
                node_id=broker.node_id, host=endpoint.host, port=endpoint.port, rack=broker.rack
            )
            for broker, endpoint in brokers.listed(context, image, call)
        ],
        cluster_id=image.cluster_id or None,
        controller_id=brokers.controller(context, call, ids),
        topics=topics,
    )
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = authorized_operations(
            context, call, ResourceType.CLUSTER, CLUSTER_NAME
        )
    if brokers.is_cut_off(context, image) and not _names_a_leader(response):
        return CloseAfterResponse(response)
    return response


def _names_a_leader(response: metadata.MetadataResponse) -> bool:
    return any(one.leader_id >= 0 for topic in response.topics for one in topic.partitions)


def _list_once(
    wanted: Iterable[metadata.MetadataRequestTopic],
) -> Iterator[tuple[str | None, uuid.UUID]]:
    seen = set()
    for topic in wanted:
        if (key := (topic.name, topic.topic_id.int)) not in seen:
            seen.add(key)
            yield topic.name, topic.topic_id


class TopicAnswers:
    """Builds the topics of the response."""

    def __init__(
        self,
        context: Context,
        call: Call,
        request: metadata.MetadataRequest,
        reachable: Collection[int],
    ) -> None:
        self._context = context
        self._call = call
        self._request = request
        self._brokers = Brokers(context.live_brokers, reachable)

    def answers(self, refusals: Refusals) -> Iterator[Answer]:
        wanted = self._request.topics
        if wanted is None or (not wanted and self._call.version == 0):
            return (
                self._topic(topic)
                for topic in tuple(self._context.image.topics.values())
                if lookup.is_visible(self._context, self._call, topic.name)
            )
        return (
            self._by_id(topic_id)
            if name is None or topic_id != topic_names.NO_ID
            else self.by_name(name, refusals)
            for name, topic_id in _list_once(wanted)
        )

    def by_name(self, name: str, refusals: Refusals) -> Answer:
        """Return the response entry for the named topic, which may contain an error code."""
        topic = self._context.image.topics.get(name)
        if not lookup.allowed(self._context, self._call, Operation.DESCRIBE, name):
            code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        elif topic is not None:
            return self._topic(topic)
        elif topic_names.find_name_problem(name) is not None:
            code = ErrorCode.INVALID_TOPIC_EXCEPTION
        else:
            code = refusals.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return Answer(error_code=code, name=name, is_internal=name in topic_names.INTERNAL_TOPICS)

    def _by_id(self, topic_id: uuid.UUID) -> Answer:
        topic = self._context.image.topics_by_id.get(topic_id)
        if topic is None or not lookup.allowed(
            self._context, self._call, Operation.DESCRIBE, topic.name
        ):
            code = ErrorCode.UNKNOWN_TOPIC_ID
            # The name may be null from v12 on.
            name = None if self._call.version >= _NULL_NAME_SINCE_VERSION else ""
            return Answer(error_code=code, name=name, topic_id=topic_id)
        return self._topic(topic)

    def _topic(self, topic: Topic) -> Answer:
        answer = Answer(
            error_code=0,
            name=topic.name,
            topic_id=topic.id,
            is_internal=topic.internal,
            partitions=self._context.metadata_cache.partitions.describe(topic, self._brokers),
        )
        if self._request.include_topic_authorized_operations:
            answer.topic_authorized_operations = authorized_operations(
                self._context, self._call, ResourceType.TOPIC, topic.name
            )
        return answer


_NULL_NAME_SINCE_VERSION = 12
