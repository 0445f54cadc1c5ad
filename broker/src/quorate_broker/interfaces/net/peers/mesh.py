"""The TCP connections between brokers: implements `peers.Peers`.

Every broker opens two connections to every other broker, so that a large append never delays a
heartbeat. The `control` connection carries votes, heartbeats, requests and their responses, and
periodic status messages (gossip). The `bulk` connection carries appends with their record batches.

A broker sends on the connections that it opened. A response comes back on the connection that
carried the request. The native data path also replies to an append on the connection that carried
it. Both ends know each other's node id and incarnation, which is the random id of a broker's data
directory. A Raft message is dropped if it was meant for a different incarnation of the broker.

When a control connection is lost, this broker's `Handler` is notified immediately, and the peer
does not count as alive until there is new traffic. TCP may show a connection as open although the
peer's machine or address is gone. A broker therefore also reconnects when the peer has restarted,
or when one of the peer's two connections delivers no bytes, not even heartbeats. It resolves the
peer's name again each time. Read next: `peer_connections` (state), `dialer`, `acceptor`,
`rpc_requests`, and `relay` for broken links.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence

import msgspec

from quorate_broker.core.metadata.membership.starts import History, Timeline
from quorate_broker.core.raft import encoding, sending
from quorate_broker.core.raft.messages import Append, Message, Peer
from quorate_broker.interfaces.net.lent_sockets import LentSockets
from quorate_broker.interfaces.net.peers import rpc
from quorate_broker.interfaces.net.peers.acceptor import PeerAcceptor
from quorate_broker.interfaces.net.peers.backlogs import Backlogs
from quorate_broker.interfaces.net.peers.conflicts import Conflict
from quorate_broker.interfaces.net.peers.dialer import PeerDialer
from quorate_broker.interfaces.net.peers.handshake import (
    Introduction,
    LocalPeer,
    Welcome,
)
from quorate_broker.interfaces.net.peers.lookup import Lookup
from quorate_broker.interfaces.net.peers.parcels import Call
from quorate_broker.interfaces.net.peers.peer_connections import (
    ALIVE_TIMEOUT_MS,
    BULK,
    CHECK_INTERVAL_MS,
    Address,
    PeerRegistry,
    PeerState,
)
from quorate_broker.interfaces.net.peers.peer_tls import PeerTls
from quorate_broker.interfaces.net.peers.peers import REQUEST_TIMEOUT_MS, Handler, PeerLost
from quorate_broker.interfaces.net.peers.relay import Relay
from quorate_broker.interfaces.net.peers.rpc import Buffer, Kind, RaftHead
from quorate_broker.interfaces.net.peers.rpc_requests import RequestHead, RpcClient, RpcServer
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.tcp import descriptors, listening

log = logging.getLogger("quorate_broker.net.peers.mesh")

CHECK_INTERVAL_S = CHECK_INTERVAL_MS / 1000
_HEARTBEAT = [b"".join(rpc.encode(Kind.BEATS, 0, msgspec.msgpack.encode(())))]


class Mesh:
    """Manages all connections of a broker to other brokers, and listens at `bind`."""

    def __init__(
        self, me: Peer, handler: Handler, clock: Clock, source: random.Random, bind: Address
    ) -> None:
        self._clock = clock
        self._bind = bind
        self._checked_ms = clock.monotonic_ms()
        self._local = LocalPeer(me, boot=f"{source.getrandbits(64):x}")
        self._registry = PeerRegistry(clock)
        self.backlogs = Backlogs(self._registry.remotes)
        self._client = RpcClient()
        self._relay = Relay(self._local, self._registry, handler, self._ask, clock, source)
        self._server = RpcServer(self._relay.on_request)
        self._dialer = PeerDialer(self._local, self._registry, self._client, handler, source)
        self._acceptor = PeerAcceptor(self._local, self._registry, self._server, handler, clock)
        self._acceptor.on_unknown = self.set_address
        self._dialer.on_fork = self._acceptor.refuse_fork
        self._tasks: asyncio.TaskGroup | None = None
        self.tls: PeerTls | None = None

    @property
    def me(self) -> Peer:
        return self._local.me

    @property
    def cluster_id(self) -> str:
        return self._local.cluster_id

    @cluster_id.setter
    def cluster_id(self, cluster_id: str) -> None:
        self._local.cluster_id = cluster_id

    def secure(self, tls: PeerTls) -> None:
        """Enable TLS. Call this before `run`."""
        self.tls = self._dialer.tls = self._acceptor.tls = tls

    # -- start and membership

    async def run(self, seeds: Mapping[int, Address], ready: asyncio.Event) -> None:
        loop = asyncio.get_running_loop()
        for node_id, address in seeds.items():
            if node_id not in self._registry.remotes:
                self.set_address(node_id, *address)
            if (seed := self._registry.get(node_id)) is not None:
                seed.seed = address
        host, port = self._bind
        server = await loop.create_server(
            self._acceptor.accept,
            listening.hosts(host),
            port,
            reuse_address=True,
            start_serving=False,
        )
        try:
            descriptors.limit_server(server, is_for_clients=False)
            await server.start_serving()
            async with asyncio.TaskGroup() as tasks, self._sharing(tasks):
                for remote in self._registry.remotes.values():
                    self._dialer.start(remote, tasks)
                ready.set()
                await waiting.every(CHECK_INTERVAL_S, lambda: self._check_connections(tasks))
        finally:
            await self._close(server)

    def _check_connections(self, tasks: asyncio.TaskGroup) -> None:
        self._send_bulk_heartbeats()
        self._server.report_progress()
        self.close_dead_connections()
        self._relay.review(tasks)
        if self.tls is not None:
            self.tls.reload_if_changed(*self._registry.tls_in_use())
            self._dialer.replace_outdated(tasks)

    async def _close(self, server: asyncio.Server) -> None:
        try:
            await listening.stop_accepting(server)
        finally:
            server.close()
            if self.tls is not None:
                self.tls.close()
            for protocol, _ in self._registry.connections():
                protocol.abort()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await server.wait_closed()

    @contextlib.asynccontextmanager
    async def _sharing(self, tasks: asyncio.TaskGroup) -> AsyncIterator[None]:
        """Lets callbacks start tasks, but only until the group begins to shut down."""
        self._tasks = self._server.tasks = tasks
        try:
            yield
        finally:
            self._tasks = self._server.tasks = None
            self._relay.stop()

    def set_cluster(self, cluster_id: str) -> None:
        self.cluster_id = cluster_id
        for protocol, connection in self._registry.connections():
            if connection.cluster_id not in ("", cluster_id):
                protocol.close()

    def set_address(self, node_id: int, host: str, port: int) -> None:
        if node_id == self.me.node_id:
            return
        remote = self._registry.get(node_id)
        if remote is None:
            remote = PeerState(node_id, (host, port), Lookup(host, port))
            self._registry.remotes[node_id] = remote
            if self._tasks is not None:
                self._dialer.start(remote, self._tasks)
        else:
            remote.move((host, port))

    async def greet(self, node_id: int, address: Address) -> Welcome | None:
        return await self._dialer.greet(node_id, address)

    def list_addresses(self) -> dict[int, Address]:
        return {node_id: remote.address for node_id, remote in self._registry.remotes.items()}

    def list_callers(self) -> dict[int, str]:
        return self._registry.list_callers()

    def list_conflicts(self) -> list[Conflict]:
        return self._registry.conflicts.list_current(self._clock.monotonic_ms())

    def remove(self, node_id: int) -> None:
        remote = self._registry.remotes.pop(node_id, None)
        if remote is not None:
            for task in remote.dial_tasks:
                task.cancel()
            self._registry.disconnect(node_id)

    def introduce(self, history: History, introduction: Introduction) -> None:
        self._local.history = history
        self._local.introduction = introduction

    def set_timeline(self, timeline: Timeline) -> None:
        before = self._local.timeline
        self._local.timeline = timeline
        if not before.starts:
            self._acceptor.review_histories()

    def refuse_fork(self, node_id: int) -> None:
        for _, connection in self._registry.connections():
            if connection.peer is not None and connection.peer.node_id == node_id:
                self._acceptor.refuse_fork(node_id, connection.boot)

    @property
    def forked(self) -> Collection[int]:
        return self._local.forked

    def retire(self, retired: frozenset[Peer]) -> None:
        self._local.retired = retired
        for protocol, connection in self._registry.connections():
            if connection.peer in retired:
                protocol.abort()

    def route_around(self, group: str, on_change: Callable[[int], None]) -> None:
        self._relay.enable(group, on_change)

    @property
    def detoured(self) -> Sequence[int]:
        return self._relay.list_detoured()

    # -- sending

    def send(self, to: Peer, group: str, message: Message) -> None:
        if self._relay.send(to, group, message):
            return
        remote = self._registry.get(to.node_id)
        if remote is None:
            return
        head, bulk = encoding.encode(message)
        is_ordered = bool(bulk) or type(message) is Append  # see `raft.sending`
        connection = remote.bulk if is_ordered else remote.control
        if connection is None or connection.protocol is None or connection.peer != to:
            return
        packed = RaftHead(group, head)
        if is_ordered:
            frame = rpc.encode(Kind.RAFT, 0, msgspec.msgpack.encode(packed), bulk)
            connection.protocol.send_in_turn(group, sending.is_catch_up(message), frame)
        else:
            connection.protocol.send_small(packed)

    def broadcast(self, body: bytes) -> None:
        frame = rpc.encode(Kind.SOFT, 0, body)
        self._relay.broadcast(body)
        for node_id, remote in self._registry.remotes.items():
            if remote.control and remote.control.protocol and not self._relay.has_route(node_id):
                remote.control.protocol.send(frame)

    async def request(
        self,
        node_id: int,
        method: str,
        body: bytes,
        bulk: Sequence[Buffer] = (),
        timeout_ms: int = REQUEST_TIMEOUT_MS,
    ) -> bytes:
        if self._relay.has_route(node_id):
            return await self._relay.request(node_id, Call(method, body), bulk, timeout_ms)
        return await self._ask(node_id, method, body, bulk, timeout_ms)

    async def _ask(
        self, node_id: int, method: str, body: bytes, bulk: Sequence[Buffer], timeout_ms: int
    ) -> bytes:
        remote = self._registry.get(node_id)
        connection = (remote.bulk if bulk else remote.control) if remote is not None else None
        if connection is None or connection.protocol is None:
            raise PeerLost(f"broker {node_id} is not connected")
        asked = RequestHead(method, body)
        return await self._client.request(connection.protocol, asked, bulk, timeout_ms)

    # -- the native data path

    def lend_link_to(self, follower: Peer, sockets: LentSockets) -> int | None:
        """Hand the bulk connection to `follower` over to the native data path.

        Returns the socket's id, or None if the connection cannot be handed over.
        """
        remote = self._registry.get(follower.node_id)
        connection = None if remote is None else remote.bulk
        if connection is None or connection.protocol is None or connection.peer != follower:
            return None
        return connection.protocol.lend(sockets)

    def lend_link_from(self, leader: Peer, sockets: LentSockets) -> int | None:
        """Like `lend_link_to`, for the inbound bulk connection from `leader`."""
        for protocol, connection in reversed(self._registry.accepted.items()):
            if connection.is_of(leader, BULK):
                return protocol.lend(sockets)
        return None

    # -- state of the peers

    def send_heartbeats(self) -> None:
        for remote in self._registry.remotes.values():
            control = remote.control
            if control is not None and control.protocol is not None:
                control.protocol.send(_HEARTBEAT)

    def _send_bulk_heartbeats(self) -> None:
        for remote in self._registry.remotes.values():
            bulk = remote.bulk
            if bulk and bulk.protocol:
                bulk.protocol.send(_HEARTBEAT)

    def find_last_frames_ms(self) -> dict[int, int]:
        return self._registry.find_last_frames_ms()

    def alive(self, node_id: int) -> bool:
        is_direct = node_id == self.me.node_id or self._registry.alive(node_id)
        return is_direct or self._relay.find_peer(node_id) is not None

    def incarnation(self, node_id: int) -> str | None:
        detoured = self._relay.find_peer(node_id)
        return detoured.incarnation if detoured else self._registry.incarnation(node_id)

    def close_dead_connections(self) -> None:
        """Close connections without traffic, and accepted connections whose handshake timed out."""
        now_ms = self._clock.monotonic_ms()
        late = now_ms - self._checked_ms >= ALIVE_TIMEOUT_MS
        self._checked_ms = now_ms
        if late:
            return  # this process was paused, so received frames may still be unread
        self._acceptor.close_unidentified(now_ms)
        for remote in self._registry.find_idle(now_ms):
            log.info(
                "Broker %d: no traffic for %.0f s, closing its connections",
                remote.node_id,
                (now_ms - remote.last_traffic_ms) / 1000,
            )
            self._registry.disconnect(remote.node_id)
        for node_id, purpose in self._registry.count_silence(now_ms):
            log.warning(
                "Broker %d: its %s connection delivers nothing, although the other one does. "
                "Closing both: check whether the network drops large packets (MTU)",
                node_id,
                purpose,
            )
            self._registry.disconnect(node_id)
