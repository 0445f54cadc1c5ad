"""Accepts connections of other brokers and dispatches the frames they send.

When a peer reconnects, its previous connection is closed, even if TCP has not detected a failure
yet. A second process of a broker is refused for as long as the first one is alive. The first frame
must be HELLO and must arrive within `HANDSHAKE_TIMEOUT_MS`. Read next: `rpc_requests`.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from quorate_broker.core.metadata.conditions import Trouble
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers import raft_frames, rpc
from quorate_broker.interfaces.net.peers.conflicts import Conflict, Conflicts
from quorate_broker.interfaces.net.peers.handshake import (
    CLONE,
    FORKED,
    GREETING,
    PADDING,
    RUNNING,
    BrokerName,
    Hello,
    LocalPeer,
    Welcome,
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
from quorate_broker.shared.log_rate_limit import LogRateLimit

log = logging.getLogger("quorate_broker.net.peers.acceptor")

HANDSHAKE_TIMEOUT_MS = 5_000
CLONE_PROOF_MS = 2_000
"""A broker runs twice if its first process still sends this long after the second has appeared.
Earlier frames may be the last ones of a process that has ended."""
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
        self._rivals = Conflicts()
        self._refusals = LogRateLimit(lines=100, window_ms=60_000)
        self.tls: PeerTls | None = None
        self.on_unknown: Callable[[int, str, int], None] = lambda node_id, host, port: None
        """Called with the id and the address of a calling member whose address is not known."""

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
            if (hello := connection.hello) is None:
                continue
            if self._local.is_forked(hello):
                self.refuse_fork(hello.node_id, hello.boot)
            elif self._local.is_outdated(hello) or self._local.must_compare(hello):
                self._refuse(hello.node_id, hello.boot)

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
            if self._registry.alive(peer.node_id) and self._is_other_disk(peer):
                return  # for example, an empty disk that was not admitted
            remote = self._registry.get(peer.node_id)
            if remote is not None:
                remote.last_seen_ms = -ALIVE_TIMEOUT_MS
            self._handler.on_lost(peer.node_id)

    def _is_other_disk(self, peer: Peer) -> bool:
        return self._registry.incarnation(peer.node_id) != peer.incarnation

    def _frame(self, protocol: RpcProtocol, frame: Frame) -> None:
        connection = self._registry.accepted.get(protocol)
        if connection is None:
            return
        if connection.peer is None:
            self._finish_handshake(connection, frame)
            return
        match frame.kind:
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
        welcome = self._answer(hello, certified, connection.protocol.peer_host)
        answer = msgspec.msgpack.encode(welcome)
        connection.protocol.send(rpc.encode(Kind.WELCOME, 0, answer, PADDING))
        if hello.line == GREETING:
            return
        if welcome.is_forked:
            self.refuse_fork(hello.node_id, hello.boot)
            return
        if welcome.refused is not None:
            if self._refusals.take(self._clock.monotonic_ms(), (hello.node_id, welcome.refused)):
                log.warning("Connection of broker %d refused: %s", hello.node_id, welcome.refused)
            return
        connection.peer = Peer(hello.node_id, hello.incarnation)
        connection.purpose = hello.line
        connection.boot = hello.boot
        connection.cluster_id = hello.cluster_id
        connection.host = connection.protocol.peer_host
        connection.hello = hello
        self._local.forked.pop(hello.node_id, None)
        connection.protocol.accept_long_frames()
        connection.protocol.on_bytes = functools.partial(self._registry.record_bytes, connection)
        self._registry.record_traffic(connection)
        connection.protocol.flush()  # the peer must get WELCOME before its old connection closes
        for other in self._registry.replaced_by(connection):
            other.abort()
        address = hello.introduction.address
        is_known = hello.node_id in self._registry.remotes
        if address is not None and hello.cluster_id and not is_known:
            self.on_unknown(hello.node_id, *address)

    def _answer(self, hello: Hello, certified: BrokerName | None, host: str) -> Welcome:
        local = self._local
        welcome = local.welcome(hello, certified)
        if local.is_other_cluster(hello.cluster_id) and hello.to == local.me.node_id:
            kind = Trouble.CALLED_BY_OTHER_CLUSTER
            self._registry.note(Conflict(kind, hello.node_id, hello.cluster_id))
        if welcome.is_forked and self._registry.find_rival(hello.disk, hello.boot):
            self._registry.note(Conflict(Trouble.BROKER_CLONED, hello.node_id, host))
        is_called = (hello.to, hello.cluster_id) == (local.me.node_id, local.cluster_id)
        if local.introduction.is_clone and is_called and not hello.introduction.is_clone:
            self._handler.on_clone_called(hello.node_id)
        if welcome.refused is not None:
            return welcome
        if hello.to not in (0, local.me.node_id):
            return replace(welcome, refused=f"broker {local.me.node_id} answers at this address")
        return self._refuse_clone(hello, welcome, host)

    def _refuse_clone(self, hello: Hello, welcome: Welcome, host: str) -> Welcome:
        """The running process keeps its place. If a clone has connected before its original, the
        original takes the place back, because the cluster has accepted its start."""
        is_clone = hello.introduction.is_clone
        if not is_clone:
            rival = self._registry.find_rival(hello.disk, hello.boot)
            is_original = hello.introduction.is_established and not self._local.is_outdated(hello)
            if rival is None or is_original:
                return welcome
            second = Conflict(Trouble.BROKER_CLONED, hello.node_id, hello.boot)
            since_ms = self._rivals.record(second, self._clock.monotonic_ms())
            is_clone = rival.last_traffic_ms - since_ms >= CLONE_PROOF_MS
        if is_clone:
            self._registry.note(Conflict(Trouble.BROKER_CLONED, hello.node_id, host))
        reason = CLONE.format(hello.node_id) if is_clone else RUNNING.format(hello.node_id)
        return replace(welcome, refused=reason, is_clone=is_clone)
