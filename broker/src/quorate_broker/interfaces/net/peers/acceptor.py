"""Accepts connections of other brokers and dispatches the frames they send.

When a peer reconnects, its previous connection is closed, even if TCP has not detected a failure
yet. The first frame must be HELLO and must arrive within `HANDSHAKE_TIMEOUT_MS`. Read next:
`rpc_requests`.
"""

from __future__ import annotations

import asyncio
import functools
import logging

import msgspec

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers import raft_frames, rpc
from quorate_broker.interfaces.net.peers.handshake import (
    FORKED,
    PADDING,
    BrokerName,
    Hello,
    LocalPeer,
    decode,
)
from quorate_broker.interfaces.net.peers.peer_connections import (
    ALIVE_TIMEOUT_MS,
    CONTROL,
    PeerConnection,
    PeerRegistry,
)
from quorate_broker.interfaces.net.peers.peer_tls import PeerTls
from quorate_broker.interfaces.net.peers.peers import Handler
from quorate_broker.interfaces.net.peers.rpc import Frame, Kind, RpcProtocol
from quorate_broker.interfaces.net.peers.rpc_requests import RpcServer
from quorate_broker.shared.clock import Clock

log = logging.getLogger("quorate_broker.net.peers.acceptor")

HANDSHAKE_TIMEOUT_MS = 5_000
MAX_UNIDENTIFIED = 1_000
"""The maximum number of connections with an incomplete handshake. A cluster of 100 brokers opens
about 200 connections to each broker."""


class PeerAcceptor:
    """Owns the accepted connections, before and after their handshake."""

    def __init__(
        self,
        local: LocalPeer,
        registry: PeerRegistry,
        server: RpcServer,
        handler: Handler,
        clock: Clock,
    ) -> None:
        self._local = local
        self._registry = registry
        self._server = server
        self._handler = handler
        self._clock = clock
        self.tls: PeerTls | None = None

    def accept(self) -> asyncio.BufferedProtocol:
        """Make the protocol of a new connection."""
        protocol = RpcProtocol(self._frame, self._lost, self._connected)
        return protocol if self.tls is None else self.tls.accept(protocol)

    def _connected(self, protocol: RpcProtocol) -> None:
        others = self._registry.accepted.values()
        if sum(one.peer is None for one in others) >= MAX_UNIDENTIFIED:
            protocol.abort()
            return
        self._registry.accepted[protocol] = PeerConnection(
            protocol=protocol, since_ms=self._clock.monotonic_ms()
        )

    def close_unidentified(self, now_ms: int) -> None:
        for protocol, connection in list(self._registry.accepted.items()):
            if connection.peer is None and now_ms - connection.since_ms >= HANDSHAKE_TIMEOUT_MS:
                protocol.abort()

    def refuse_fork(self, node_id: int, boot: str) -> None:
        """Disconnect a broker of another history, and refuse it until it restarts."""
        if self._local.forked.get(node_id) != boot:
            self._local.forked[node_id] = boot
            log.error(
                "Broker %d is refused, because %s. Some brokers have run with old disks: "
                "`quorate status` shows what to do",
                node_id,
                FORKED,
            )
            self._refuse(node_id, boot)

    def review_histories(self) -> None:
        """Disconnect the outdated brokers that were accepted before the metadata was loaded. They
        learn the reason when they connect again."""
        for connection in list(self._registry.accepted.values()):
            peer, history = connection.peer, connection.history
            if peer is None or history is None or not (known := self._local.starts.get(peer)):
                continue
            if history.has_forked(known):
                self.refuse_fork(peer.node_id, connection.boot)
            elif history.lacks(known[-1]):
                self._refuse(peer.node_id, connection.boot)

    def _refuse(self, node_id: int, boot: str) -> None:
        """Close only that process's connections, because a clone may run beside its original."""
        for protocol, connection in self._registry.connections():
            if connection.peer and (connection.peer.node_id, connection.boot) == (node_id, boot):
                protocol.abort()
        self._handler.on_refused(node_id)

    def _lost(self, protocol: RpcProtocol) -> None:
        connection = self._registry.accepted.pop(protocol, None)
        if connection is not None and connection.peer is not None:
            # A peer has a control connection and a bulk connection for appends. The loss of the
            # peer is reported when the control connection closes, and again if the bulk connection
            # closes later. An append may arrive between these two events. Without the second
            # report, the follower would then believe that its leader is still alive.
            peer = connection.peer
            if any(other.is_of(peer, CONTROL) for other in self._registry.accepted.values()):
                return  # the peer is still connected, or has reconnected
            remote = self._registry.get(peer.node_id)
            if remote is not None:
                remote.last_seen_ms = -ALIVE_TIMEOUT_MS
            self._handler.on_lost(peer.node_id)

    def _frame(self, protocol: RpcProtocol, frame: Frame) -> None:
        connection = self._registry.accepted.get(protocol)
        if connection is None:
            return
        if connection.peer is None:
            self._finish_handshake(connection, frame)
            return
        match frame.kind:
            case Kind.BEATS if connection.version < 2:
                raise rpc.FrameError(f"BEATS in version {connection.version} of the protocol")
            case Kind.RAFT | Kind.BEATS:
                if self._local.cluster_id:
                    raft_frames.deliver(self._handler, connection.peer, frame)
            case Kind.SOFT:
                self._handler.on_soft(connection.peer, frame.head)
            case Kind.REQUEST:
                self._server.handle_request(connection, frame)
            case _:
                raise rpc.FrameError(f"{frame.kind.name} on an accepted connection")

    def _finish_handshake(self, connection: PeerConnection, frame: Frame) -> None:
        if frame.kind is not Kind.HELLO:
            raise rpc.FrameError(f"{frame.kind.name} before HELLO")
        assert connection.protocol is not None
        hello = decode(frame, Hello)
        certified = connection.protocol.certified
        assert certified is None or isinstance(certified, BrokerName)
        welcome = self._local.welcome(hello, certified)
        answer = msgspec.msgpack.encode(welcome)
        connection.protocol.send(rpc.encode(Kind.WELCOME, 0, answer, PADDING))
        if welcome.is_forked:
            self.refuse_fork(hello.node_id, hello.boot)
            return
        if welcome.refused is not None:
            log.warning("Connection of broker %d refused: %s", hello.node_id, welcome.refused)
            return
        connection.peer = Peer(hello.node_id, hello.incarnation)
        connection.purpose, connection.boot = hello.line, hello.boot
        connection.cluster_id, connection.version = hello.cluster_id, welcome.version
        connection.host, connection.history = connection.protocol.peer_host, hello.history
        self._local.forked.pop(hello.node_id, None)
        connection.protocol.accept_long_frames()
        connection.protocol.on_bytes = functools.partial(self._registry.record_bytes, connection)
        self._registry.record_traffic(connection.peer)
        connection.protocol.flush()  # the peer must get WELCOME before its old connection closes
        for other in self._registry.replaced_by(connection):
            other.abort()
