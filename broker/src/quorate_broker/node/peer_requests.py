"""Serves the requests of other brokers, by method name.

Before this broker is a member of a cluster, it only reports the state of its data directory
(`membership.formation`). Read next: `net.peers.peers`.
"""

from __future__ import annotations

import dataclasses
import uuid
from collections.abc import Awaitable, Callable

import msgspec

from quorate_broker.api.dispatch import BrokerContext
from quorate_broker.dashboard import entry as dashboard
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.net.clients import on_behalf
from quorate_broker.net.peers.peers import PeerLost
from quorate_broker.node import backups, disk_usage, schema_registry, tiered_usage
from quorate_broker.node.backups.loader import BackupLoader
from quorate_broker.node.components import BrokerComponents
from quorate_broker.node.consumer_lag import group_explanation, unread_records
from quorate_broker.node.coordinators import (
    marker_requests,
    open_transactions,
    share_states,
    transactions,
)
from quorate_broker.node.maintenance import dropped_records, read_offsets
from quorate_broker.node.membership import (
    flanking_nodes,
    formation,
    joining,
    proxy_addresses,
    reassignment_progress,
)
from quorate_broker.node.metadata import controller, metadata_propagation, metadata_quorum
from quorate_broker.node.replicas import leadership_transfer, quorum_recovery, replica_removal
from quorate_broker.node.replicas.replica_manager import group_name
from quorate_broker.node.schema_registry.loader import SchemaTopic
from quorate_broker.proxy.consumers import entry as consumers
from quorate_broker.security.principal import Client, Operation, Principal, ResourceType
from quorate_broker.wire.schema import Buffer

PRODUCE = "produce"
PRODUCE_TIMEOUT_MS = 10_000
SYNCHRONOUS_HANDLERS = {
    replica_removal.METHOD: replica_removal.serve,
    reassignment_progress.METHOD: reassignment_progress.serve,
    metadata_quorum.METHOD: metadata_quorum.serve,
    dropped_records.METHOD: dropped_records.serve,
    proxy_addresses.METHOD: proxy_addresses.serve,
    quorum_recovery.SURVEY: quorum_recovery.serve_survey,
    tiered_usage.METHOD: tiered_usage.serve,
    disk_usage.METHOD: disk_usage.serve,
}
SERVED_WITH_CONTEXT = {
    marker_requests.METHOD: marker_requests.serve,
    transactions.METHOD: transactions.serve,
    open_transactions.METHOD: open_transactions.serve,
    read_offsets.METHOD: read_offsets.serve,
    share_states.METHOD: share_states.serve,
    on_behalf.METHOD: on_behalf.serve,
}

SERVED = frozenset(
    {
        formation.METHOD,
        controller.METHOD,
        metadata_propagation.METHOD,
        joining.METHOD,
        quorum_recovery.RECOVER,
        backups.METHOD,
        backups.RESTORE_METHOD,
        *SYNCHRONOUS_HANDLERS,
        *flanking_nodes.METHODS,
        leadership_transfer.METHOD,
        leadership_transfer.MANUAL_TRANSFER,
        PRODUCE,
        unread_records.METHOD,
        group_explanation.METHOD,
        dashboard.PEER_METHOD,
        consumers.PEER_METHOD,
        schema_registry.METHOD,
        *SERVED_WITH_CONTEXT,
    }
)
"""The names of all methods that other brokers may call.

These requests need no ACL check, because the sending broker is identified when it connects. If a
broker acts for a client, it authorizes the client before it sends the request. Only `PRODUCE` is
authorized a second time by the receiver. The Kafka requests of the dashboard and of the HTTP Proxy
name their user, and the receiver authorizes them.
"""


class Sender(msgspec.Struct, frozen=True, array_like=True):
    """The client whose request a broker forwards."""

    kind: str
    name: str
    host: str

    @property
    def client(self) -> Client:
        return Client(Principal(self.name, self.kind), self.host)


class Produce(msgspec.Struct, frozen=True):
    """A request to append one batch to a partition that the receiver leads. The batch itself is
    sent separately, as the request's `bulk` payload."""

    topic_id: str
    index: int
    timeout_ms: int
    sender: Sender | None = None
    """The client, whose write permission is checked again. Older brokers send None."""


class Produced(msgspec.Struct, frozen=True):
    base_offset: int


async def _refuse_restore() -> bytes:
    raise KafkaError(ErrorCode.INVALID_REQUEST, "restore.store.url is not set: set it on all seeds")


class PeerRequests:
    """Dispatches requests. `attach` supplies the components once the node has joined a cluster."""

    def __init__(
        self, forming: formation.Formation, serve_dashboard: Callable[[bytes], Awaitable[bytes]]
    ) -> None:
        self._serve_dashboard = serve_dashboard
        self.serve_consumers: Callable[[bytes], Awaitable[bytes]] = _refuse_while_starting
        """`listeners` replaces this function when it opens the HTTP Proxy."""
        self._formation = forming
        self.backups: BackupLoader | None = None
        self.schema_topic: SchemaTopic | None = None
        self.serve_restore: Callable[[], Awaitable[bytes]] = _refuse_restore
        self._parts: BrokerComponents | None = None
        self._context: BrokerContext | None = None
        self._flanking_nodes: flanking_nodes.FlankingNodes | None = None
        self._transfers: leadership_transfer.Transfers | None = None

    def attach(
        self,
        parts: BrokerComponents,
        context: BrokerContext,
        flanking: flanking_nodes.FlankingNodes,
        transfers: leadership_transfer.Transfers,
    ) -> None:
        self._parts, self._context = parts, context
        self._flanking_nodes, self._transfers = flanking, transfers

    async def serve(self, method: str, body: bytes, bulk: memoryview) -> bytes:
        """Serve a request and return the response body. Raises KafkaError."""
        if method not in SERVED:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"unknown RPC method {method!r}")
        if method == formation.METHOD:
            return msgspec.msgpack.encode(self._formation.state)
        if method == backups.RESTORE_METHOD:
            return await self.serve_restore()
        return await self._serve_as_member(method, body, bulk)

    async def _serve_as_member(self, method: str, body: bytes, bulk: memoryview) -> bytes:
        if self._parts is None or self._flanking_nodes is None or self._transfers is None:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker is still starting")
        try:
            match method:
                case controller.METHOD:
                    return await self._parts.controller.serve(body, self._parts.peers)
                case backups.METHOD if self.backups is not None:
                    return await self.backups.load().serve(body)
                case quorum_recovery.RECOVER:
                    return await quorum_recovery.serve_recover(self._parts, body)
                case joining.METHOD:
                    return await joining.serve(self._parts, body)
                case _ if method in SYNCHRONOUS_HANDLERS:
                    return SYNCHRONOUS_HANDLERS[method](self._parts, body)
                case _ if method in flanking_nodes.METHODS:
                    return await self._flanking_nodes.serve(method, body)
                case leadership_transfer.METHOD | leadership_transfer.MANUAL_TRANSFER:
                    return await self._transfers.serve(method, body)
            return await self._serve_with_context(method, body, bulk)
        except (msgspec.MsgspecError, ValueError) as error:  # an invalid UUID raises ValueError
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from error

    async def _serve_with_context(self, method: str, body: bytes, bulk: memoryview) -> bytes:
        assert self._context is not None
        assert self._parts is not None
        if method == metadata_propagation.METHOD:
            return await self._parts.controller.applied_offset.serve(body)
        if method == schema_registry.METHOD and self.schema_topic is not None:
            return await self.schema_topic.leader.serve(body)
        if method == unread_records.METHOD:
            return await unread_records.serve(self._parts, body)
        if method == group_explanation.METHOD:
            return await group_explanation.serve(self._parts, self._context, body)
        if method in (dashboard.PEER_METHOD, consumers.PEER_METHOD):
            is_dashboard = method == dashboard.PEER_METHOD
            return await (self._serve_dashboard if is_dashboard else self.serve_consumers)(body)
        if method in SERVED_WITH_CONTEXT:
            return await SERVED_WITH_CONTEXT[method](self._context, body)
        assert method == PRODUCE, f"no handler for the method {method}"
        asked = msgspec.msgpack.decode(body, type=Produce)
        _check_sender(self._context, asked)
        offset = await append_here(self._context, asked, bulk)
        return msgspec.msgpack.encode(Produced(offset))


async def _refuse_while_starting(body: bytes) -> bytes:
    raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker is still starting")


def _check_sender(context: BrokerContext, asked: Produce) -> None:
    """Raise KafkaError if the client is not authorized to write to the topic."""
    topic = context.image.topics_by_id.get(uuid.UUID(asked.topic_id))
    if asked.sender is None or topic is None:
        return
    client = asked.sender.client
    if not context.authorizer.allows(client, Operation.WRITE, ResourceType.TOPIC, topic.name):
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


async def append_here(context: BrokerContext, asked: Produce, batch: Buffer) -> int:
    """Append a batch with acks=all to a partition that this broker leads; return its base offset.

    The same rules apply as for a batch from the Kafka API.
    """
    topic = context.image.topics_by_id.get(uuid.UUID(asked.topic_id))
    if topic is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    appended = await context.batch_appender.append(
        context, topic, asked.index, batch, -1, asked.timeout_ms
    )
    return appended.base_offset


@dataclasses.dataclass(frozen=True, slots=True)
class ProxyAppends:
    """Appends the records of HTTP Proxy clients, regardless of which broker leads the partition."""

    parts: BrokerComponents
    context: BrokerContext

    async def append(
        self, client: Client, topic_id: uuid.UUID, index: int, batch: Buffer, timeout_ms: int
    ) -> int:
        sender = Sender(client.principal.kind, client.principal.name, client.host)
        asked = Produce(str(topic_id), index, timeout_ms, sender)
        return await append_anywhere(self.parts, self.context, asked, batch)


async def append_anywhere(
    parts: BrokerComponents, context: BrokerContext, asked: Produce, batch: Buffer
) -> int:
    """Append a batch locally if this broker is the leader, otherwise forward it to the leader."""
    group = group_name(uuid.UUID(asked.topic_id), asked.index)
    leader = parts.leaders.get(group).leader_id
    if leader == parts.settings.node_id:
        return await append_here(context, asked, batch)
    if leader == -1:
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, None)
    body = msgspec.msgpack.encode(asked)
    try:
        answer = await parts.peers.request(
            leader, PRODUCE, body, (batch,), timeout_ms=asked.timeout_ms
        )
    except (PeerLost, TimeoutError) as error:
        raise KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
    return msgspec.msgpack.decode(answer, type=Produced).base_offset
