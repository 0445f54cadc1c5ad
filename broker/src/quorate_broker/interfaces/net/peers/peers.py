"""The interface for talking to other brokers. Tests and simulators have their own implementations.

A broker sends through `Peers`, which `mesh.Mesh` implements over TCP. To receive messages, the
broker implements `Handler`. Calls do not block. Raft messages and periodic status messages (gossip)
are dropped while the peer is not connected. That is safe, because both are sent again later. Only
requests get a response.

A broker's *incarnation* is the random id of its data directory. It changes when the disk is
replaced. Read next: `mesh`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Protocol

from quorate_broker.core.metadata.membership.starts import History, Timeline
from quorate_broker.core.metadata.records import Start
from quorate_broker.core.raft.messages import Message, Peer
from quorate_broker.interfaces.net.peers.backlogs import Backlogs
from quorate_broker.interfaces.net.peers.conflicts import Conflict
from quorate_broker.interfaces.net.peers.handshake import Introduction, Welcome
from quorate_broker.interfaces.net.peers.peer_tls import PeerTls
from quorate_broker.interfaces.net.peers.rpc import Buffer

REQUEST_TIMEOUT_MS = 5_000


class NoResponse(Exception):
    """A request got no response. The peer may or may not have served it."""


class PeerLost(NoResponse):
    """The peer is not connected, or disconnected before it responded."""


class Handler(Protocol):
    """Receives the messages and connection events of other brokers."""

    def on_raft(self, sender: Peer, group: str, message: Message) -> None: ...

    async def on_request(self, sender: Peer, method: str, body: bytes, bulk: memoryview) -> bytes:
        """Handle a request and return the response's body. If the handler raises KafkaError, the
        error is sent to the peer."""
        ...

    def on_soft(self, sender: Peer, body: memoryview) -> None: ...

    def on_connected(self, peer: Peer) -> None: ...

    def on_lost(self, node_id: int) -> None: ...

    def on_retired(self, reporter: Peer) -> None:
        """Called when another broker reports that this broker was removed or replaced."""
        ...

    def on_clone(self, reporter: Peer) -> None:
        """Called when another broker reports that this broker runs twice."""
        ...

    def on_clone_called(self, caller: int) -> None:
        """Called on a clone when a member looks for its broker at this process's address."""
        ...

    def on_must_compare(self) -> None:
        """Called when another broker accepts this one only if its logs have really rested."""
        ...

    def on_refused(self, node_id: int) -> None:
        """Called when a broker is disconnected because its disk is outdated or of another history.
        The messages that it has sent must not be used."""
        ...

    def on_last_start(self, start: Start) -> bool:
        """Called with this broker's last start that another broker knows, before any message is
        sent to that broker. If the result is False, the connection is closed."""
        ...


class Peers(Protocol):
    """A broker's connections to the other brokers. All background tasks live inside `run`."""

    cluster_id: str
    """The cluster's id, which `set_cluster` sets. It is empty until this broker is a member."""
    backlogs: Backlogs

    @property
    def me(self) -> Peer: ...

    @property
    def tls(self) -> PeerTls | None:
        """The TLS state, or None if brokers do not use TLS with each other."""
        ...

    async def run(self, seeds: Mapping[int, tuple[str, int]], ready: asyncio.Event) -> None:
        """Listen, set `ready`, and stay connected to all known brokers until cancelled."""
        ...

    def set_cluster(self, cluster_id: str) -> None:
        """Record the cluster that this broker has joined, and disconnect from other clusters."""
        ...

    def set_address(self, node_id: int, host: str, port: int) -> None:
        """Add a broker, or change its address; open connections stay open."""
        ...

    def remove(self, node_id: int) -> None:
        """Disconnect a removed broker and stop reconnecting to it."""
        ...

    def retire(self, retired: frozenset[Peer]) -> None:
        """Set the incarnations that are no longer members. Their connections are closed, and new
        connections from them are refused."""
        ...

    async def greet(self, node_id: int, address: tuple[str, int]) -> Welcome | None:
        """Ask the broker at an address who it is, without becoming its peer. Returns None if
        nobody answers. This method also works without `run`."""
        ...

    def list_addresses(self) -> Mapping[int, tuple[str, int]]:
        """The addresses in use, including those that the brokers have announced themselves."""
        ...

    def list_callers(self) -> Mapping[int, str]:
        """The cluster ids of the brokers that have connected to this one, by broker id."""
        ...

    def list_conflicts(self) -> Sequence[Conflict]:
        """The clones and the brokers of other clusters that this broker is refusing."""
        ...

    def introduce(self, history: History, introduction: Introduction) -> None:
        """Set what this broker tells about its data directory and itself when it connects."""
        ...

    def set_timeline(self, timeline: Timeline) -> None:
        """Set the members' recorded starts, which every handshake compares."""
        ...

    def refuse_fork(self, node_id: int) -> None:
        """Refuse a broker until it restarts, because it belongs to another history."""
        ...

    @property
    def forked(self) -> Collection[int]:
        """The brokers that were last seen with a disk of another history of this cluster."""
        ...

    def route_around(self, group: str, on_change: Callable[[int], None]) -> None:
        """From now on, send requests, gossip and this Raft group's messages through a third broker
        while a link is broken. `on_change` is called with a broker's id when the way to it has
        changed, which may have lost messages."""
        ...

    @property
    def detoured(self) -> Sequence[int]:
        """The brokers that run, but that this broker reaches only through a third one."""
        ...

    def send(self, to: Peer, group: str, message: Message) -> None:
        """Send one Raft message. If the peer is not connected, the message is dropped, and Raft
        retries later."""
        ...

    def broadcast(self, body: bytes) -> None:
        """Send a status message (gossip) to all connected brokers."""
        ...

    async def request(
        self,
        node_id: int,
        method: str,
        body: bytes,
        bulk: Sequence[Buffer] = (),
        timeout_ms: int = REQUEST_TIMEOUT_MS,
    ) -> bytes:
        """Send a request and wait for the response's body. `timeout_ms` limits its silence.

        Raises PeerLost, TimeoutError, or the KafkaError that the peer returned.
        """
        ...

    def send_heartbeats(self) -> None:
        """Send a shared heartbeat to every broker. See `raft.shared_heartbeats`."""
        ...

    def find_last_frames_ms(self) -> Mapping[int, int]:
        """Return when the last frame of each connected broker arrived."""
        ...

    def alive(self, node_id: int) -> bool:
        """Whether a broker has recent traffic, directly or through a third broker. Always true for
        this broker."""
        ...

    def incarnation(self, node_id: int) -> str | None:
        """Returns the incarnation of the broker that is connected under this id, or None."""
        ...
