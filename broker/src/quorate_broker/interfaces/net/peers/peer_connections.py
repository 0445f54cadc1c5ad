"""The state of the connections to other brokers, without any I/O.

A `PeerConnection` is one connection, in either direction. A `PeerState` is another broker, with the
two connections that this broker opened to it. The `PeerRegistry` holds all connections and peers,
and the time of each peer's last traffic. Read next: `dialer`, `acceptor`.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import dataclass, field

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.conflicts import Conflict, Conflicts
from quorate_broker.interfaces.net.peers.handshake import Hello, Welcome
from quorate_broker.interfaces.net.peers.lookup import Lookup
from quorate_broker.interfaces.net.peers.rpc import RpcProtocol
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.clock import Clock

CONTROL = "control"
BULK = "bulk"
ALIVE_TIMEOUT_MS = 3_000
IDLE_TIMEOUT_MS = 6_000
CHECK_INTERVAL_MS = 500

Address = tuple[str, int]


@dataclass(slots=True)
class PeerConnection:
    """An inbound or outbound connection to another broker."""

    protocol: RpcProtocol | None = None
    peer: Peer | None = None
    purpose: str = ""
    cluster_id: str = ""
    boot: str = ""
    host: str = ""
    """The peer's address, on accepted connections."""
    hello: Hello | None = None
    """The peer's HELLO, on accepted connections."""
    since_ms: int = 0
    requests: int = 0
    """The number of the peer's requests that are in progress."""
    welcome: asyncio.Future[Welcome] | None = None
    lost: asyncio.Event = field(default_factory=asyncio.Event)
    is_replaced: bool = False
    """Whether a replacement for this connection is being opened."""

    @property
    def uses_tls(self) -> bool:
        return self.protocol is not None and self.protocol.certified is not None

    def is_of(self, peer: Peer, purpose: str) -> bool:
        return self.peer == peer and self.purpose == purpose

    def is_other_boot(self, boot: str) -> bool:
        return "" != self.boot != boot != ""

    @property
    def incarnation(self) -> str | None:
        return self.peer.incarnation if self.peer is not None else None


@dataclass(slots=True)
class PeerState:
    """The address and connections of another broker."""

    node_id: int
    address: Address
    lookup: Lookup
    seed: Address | None = None
    """The address in the setting `seeds`, which is still tried if the broker has moved."""
    control: PeerConnection | None = None
    bulk: PeerConnection | None = None
    last_seen_ms: int = -ALIVE_TIMEOUT_MS
    """The time of the last traffic, for `alive`. Unlike `last_traffic_ms`, it is reset when the
    control connection is lost, so that the peer counts as down immediately."""
    last_traffic_ms: int = 0
    """The time of the last received frame or the last handshake."""
    silent_checks: Counter[str] = field(default_factory=Counter)
    """For each inbound connection, by purpose: the number of checks since it delivered bytes."""
    last_error: str = ""
    dial_tasks: list[asyncio.Task[None]] = field(default_factory=list)
    has_connected: asyncio.Event = field(default_factory=asyncio.Event)
    """Ends the pause of one connection when the other has opened. A leader that is elected over the
    control connection would otherwise lose its first append."""

    other_lookups: BoundedMap[Address, Lookup] = field(default_factory=lambda: BoundedMap(8))

    def find_lookup(self, address: Address) -> Lookup:
        if address == self.address:
            return self.lookup
        lookup = self.other_lookups.get(address) or Lookup(*address)
        self.other_lookups.put_last(address, lookup)
        return lookup

    def is_other_process(self, connection: PeerConnection) -> bool:
        """Whether `connection` leads to another disk or process than the control connection. Its
        traffic then does not prove that the connected process is alive."""
        known = self.control
        return known is not None and (
            known.peer != connection.peer or known.is_other_boot(connection.boot)
        )

    def move(self, address: Address) -> None:
        self.lookup = self.find_lookup(address)  # compares with the old address
        self.address = address

    @property
    def connections(self) -> list[PeerConnection]:
        """The outbound connections to that broker."""
        return [one for one in (self.control, self.bulk) if one is not None]


class PeerRegistry:
    """The other brokers by node id, and all connections, including those whose handshake is in
    progress."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.conflicts = Conflicts()
        self.remotes: dict[int, PeerState] = {}
        self.dialled: dict[RpcProtocol, PeerConnection] = {}
        self.accepted: dict[RpcProtocol, PeerConnection] = {}

    def connections(self) -> list[tuple[RpcProtocol, PeerConnection]]:
        return [*self.accepted.items(), *self.dialled.items()]

    def get(self, node_id: int) -> PeerState | None:
        return self.remotes.get(node_id)

    def record_traffic(self, connection: PeerConnection) -> PeerState | None:
        """Returns the broker that the traffic proves to be alive."""
        remote = connection.peer and self.remotes.get(connection.peer.node_id)
        if not remote or remote.is_other_process(connection):
            return None
        remote.last_seen_ms = remote.last_traffic_ms = self._clock.monotonic_ms()
        return remote

    def record_bytes(self, accepted: PeerConnection) -> None:
        if remote := self.record_traffic(accepted):
            remote.silent_checks[accepted.purpose] = 0

    def count_silence(self, now_ms: int) -> list[tuple[int, str]]:
        """Return the brokers with exactly one inbound connection that has been silent or missing
        for `IDLE_TIMEOUT_MS`, each with its purpose. Call this every `CHECK_INTERVAL_MS`.

        Both connections carry heartbeats, so one that is merely slow still delivers bytes.
        """
        for protocol, connection in self.accepted.items():
            lent_ms = protocol.find_lent_frame_ms()
            remote = connection.peer and self.remotes.get(connection.peer.node_id)
            if remote and lent_ms is not None and now_ms - lent_ms <= 2 * CHECK_INTERVAL_MS:
                remote.silent_checks[connection.purpose] = 0
        found = []
        for node_id, remote in self.remotes.items():
            if remote.control is None:
                continue
            remote.silent_checks.update((CONTROL, BULK))
            (purpose, most), (_, least) = remote.silent_checks.most_common(2)
            if most * CHECK_INTERVAL_MS > IDLE_TIMEOUT_MS > 2 * least * CHECK_INTERVAL_MS:
                found.append((node_id, purpose))
        return found

    def _list_inbound(self, node_id: int) -> list[PeerConnection]:
        return [one for one in self.accepted.values() if one.peer and one.peer.node_id == node_id]

    def caller_host(self, node_id: int) -> str:
        """The source address of a broker's inbound connections, or "" if there are none."""
        return next((one.host for one in self._list_inbound(node_id)), "")

    def list_routes(self, remote: PeerState) -> dict[Address, bool]:
        """The addresses at which to look for a broker, in this order. The value says whether the
        address replaces the known one if the broker answers there."""
        routes = {remote.address: False}
        if host := self.caller_host(remote.node_id):
            hello = self._list_inbound(remote.node_id)[0].hello
            announced = (hello and hello.introduction.address) or remote.address
            routes.setdefault((host, remote.address[1]), False)
            routes[announced] = announced != remote.address
            routes.setdefault((host, announced[1]), False)
        if remote.seed is not None:
            routes.setdefault(remote.seed, True)
        return routes

    def list_callers(self) -> dict[int, str]:
        """The cluster ids of the connected brokers that take this one for a member."""
        hellos = (one.hello for one in self.accepted.values())
        return {one.node_id: one.cluster_id for one in hellos if one and one.cluster_id}

    def find_rival(self, disk: Peer, boot: str) -> PeerState | None:
        """Returns the broker with this disk if it is alive, but with another process than `boot`.
        That process may also have ended a moment ago."""
        remote = self.remotes.get(disk.node_id)
        if remote is None or remote.control is None or not self.alive(disk.node_id):
            return None
        is_other = remote.control.peer == disk and remote.control.is_other_boot(boot)
        return remote if is_other else None

    def note(self, conflict: Conflict) -> None:
        self.conflicts.record(conflict, self._clock.monotonic_ms())

    def replaced_by(self, connection: PeerConnection) -> list[RpcProtocol]:
        """Return the old connections to close now that `connection` has been accepted.

        The new connection replaces the peer's previous connection with the same purpose (control or
        bulk). If the peer has restarted, the connections to its old process are closed too.
        """
        assert connection.peer is not None
        older = [
            protocol
            for protocol, known in self.accepted.items()
            if known is not connection and known.is_of(connection.peer, connection.purpose)
        ]
        return older + [
            protocol
            for protocol, known in self.dialled.items()
            if known.peer == connection.peer and known.is_other_boot(connection.boot)
        ]

    def tls_in_use(self) -> tuple[list[bool], list[bool]]:
        """Return whether each connection uses TLS, as one list for the outbound and one for the
        inbound connections."""
        dialled = [one.uses_tls for remote in self.remotes.values() for one in remote.connections]
        accepted = [one.uses_tls for one in self.accepted.values() if one.peer is not None]
        return dialled, accepted

    def disconnect(self, node_id: int) -> None:
        """Abort all connections to and from a broker."""
        for protocol, connection in self.connections():
            if connection.peer is not None and connection.peer.node_id == node_id:
                protocol.abort()

    def alive(self, node_id: int) -> bool:
        """Whether the broker has a control connection, and has sent traffic within
        `ALIVE_TIMEOUT_MS`."""
        remote = self.remotes.get(node_id)
        if remote is None or remote.control is None:
            return False
        return self._clock.monotonic_ms() - remote.last_seen_ms < ALIVE_TIMEOUT_MS

    def find_last_frames_ms(self) -> dict[int, int]:
        """Return when the last frame arrived from each broker that is connected in both directions.
        This includes frames that the native data path received while the event loop was busy."""
        found = {}
        for connection in self.accepted.values():
            remote = connection.peer and self.remotes.get(connection.peer.node_id)
            if remote and remote.control and connection.purpose == CONTROL:
                found[remote.node_id] = remote.last_traffic_ms
        for protocol, connection in self.connections():
            lent_ms = protocol.find_lent_frame_ms()
            if lent_ms is not None and (peer := connection.peer) and peer.node_id in found:
                found[peer.node_id] = max(found[peer.node_id], lent_ms)
        return found

    def incarnation(self, node_id: int) -> str | None:
        """Return the data directory id (incarnation) of a connected broker, otherwise None."""
        remote = self.remotes.get(node_id)
        if remote is None or remote.control is None:
            return None
        return remote.control.incarnation

    def find_idle(self, now_ms: int) -> list[PeerState]:
        """Return the connected brokers that have sent nothing for `IDLE_TIMEOUT_MS`.

        A healthy broker is never idle for that long, because it sends periodic status messages.
        """
        return [
            remote
            for remote in self.remotes.values()
            if remote.control is not None and now_ms - remote.last_traffic_ms >= IDLE_TIMEOUT_MS
        ]
