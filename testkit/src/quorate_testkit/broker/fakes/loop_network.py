"""The network of nodes that share one event loop, which a test can partition.

Messages are encoded and decoded as over TCP, so that two nodes never share a buffer. Between two
nodes nothing is lost or reordered; a partition closes the connection at both ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence

from quorate_broker.core.metadata.membership.starts import Timeline
from quorate_broker.core.raft import encoding
from quorate_broker.core.raft.messages import Message, Peer
from quorate_broker.interfaces.net.peers.backlogs import Backlogs
from quorate_broker.interfaces.net.peers.conflicts import Conflict
from quorate_broker.interfaces.net.peers.peers import Handler, PeerLost
from quorate_broker.interfaces.net.peers.rpc import Buffer
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes import virtual_time


class Network:
    """The connected nodes, and the pairs of nodes that are partitioned."""

    def __init__(self) -> None:
        self.ends: dict[int, End] = {}
        self._cut: set[frozenset[int]] = set()

    def connected(self, one: int, other: int) -> bool:
        if one == other or not {one, other} <= self.ends.keys():
            return False
        a, b = self.ends[one], self.ends[other]
        strangers = "" != a.cluster_id != b.cluster_id != ""
        refused = a.me in b.retired or b.me in a.retired
        if frozenset({one, other}) in self._cut or strangers or refused:
            return False
        return a.accepts_start(b) and b.accepts_start(a)

    def plug(self, end: End) -> None:
        me = end.me.node_id
        self.ends[me] = end
        for other in sorted(self.ends):
            if self.connected(me, other):
                self._report_connected(me, other)

    def unplug(self, end: End) -> None:
        me = end.me.node_id
        lost = [other for other in sorted(self.ends) if self.connected(me, other)]
        del self.ends[me]
        for other in lost:
            self.ends[other].handler.on_lost(me)

    def cut(self, one: int, other: int) -> None:
        if self.connected(one, other):
            self._cut.add(frozenset({one, other}))
            self.ends[one].handler.on_lost(other)
            self.ends[other].handler.on_lost(one)

    def heal(self) -> None:
        healed, self._cut = self._cut, set()
        for pair in healed:
            one, other = sorted(pair)
            if self.connected(one, other):
                self._report_connected(one, other)

    def _report_connected(self, one: int, other: int) -> None:
        self.ends[one].handler.on_connected(self.ends[other].me)
        self.ends[other].handler.on_connected(self.ends[one].me)


class End:
    """One node's end of the network: implements `net.peers.peers.Peers`."""

    def __init__(self, network: Network, me: Peer, handler: Handler) -> None:
        self.me = me
        self.cluster_id = ""
        self.tls = None
        self.backlogs = Backlogs({})
        self.handler = handler
        self.retired: frozenset[Peer] = frozenset()
        self.timeline = Timeline()
        self.forked: frozenset[int] = frozenset()
        self._network = network
        self._loop = asyncio.get_running_loop()

    async def run(self, seeds: Mapping[int, tuple[str, int]], ready: asyncio.Event) -> None:
        self._network.plug(self)
        ready.set()
        try:
            await asyncio.Event().wait()
        finally:
            self._network.unplug(self)

    def set_cluster(self, cluster_id: str) -> None:
        self.cluster_id = cluster_id

    def set_address(self, node_id: int, host: str, port: int) -> None:
        pass  # the network finds every node by its id

    def remove(self, node_id: int) -> None:
        pass

    async def greet(self, node_id: int, address: tuple[str, int]) -> None:
        """Nobody answers, because no node of this network has an older version."""

    def list_addresses(self) -> dict[int, tuple[str, int]]:
        return {}

    def list_callers(self) -> dict[int, str]:
        return {}

    def list_conflicts(self) -> list[Conflict]:
        return []

    def introduce(self, history: object, introduction: object) -> None:
        pass  # the simulator, which uses the real handshake, tests forks and clones

    def refuse_fork(self, node_id: int) -> None:
        raise AssertionError(f"the metadata of node {node_id} contradicts that of {self.me}")

    def set_timeline(self, timeline: Timeline) -> None:
        self.timeline = timeline

    def accepts_start(self, other: End) -> bool:
        """Tells this node its last start that `other` knows, as the handshake does."""
        known = other.timeline.of(self.me.incarnation)
        return not known or self.handler.on_last_start(known[-1])

    def retire(self, retired: frozenset[Peer]) -> None:
        self.retired = retired

    def _end(self, node_id: int) -> End | None:
        there = self._network.connected(self.me.node_id, node_id)
        return self._network.ends[node_id] if there else None

    def route_around(self, group: str, on_change: Callable[[int], None]) -> None:
        pass  # the simulator, which uses the real connections, tests the routes

    @property
    def detoured(self) -> Sequence[int]:
        return ()

    def send(self, to: Peer, group: str, message: Message) -> None:
        end = self._end(to.node_id)
        if end is None or end.me != to:
            return
        head, bulk = encoding.encode(message)
        arrived = encoding.decode(head, memoryview(b"".join(bulk)))
        self._loop.call_soon(self._deliver, to, group, arrived)

    def _deliver(self, to: Peer, group: str, message: Message) -> None:
        end = self._end(to.node_id)
        if end is not None and end.me == to and end.cluster_id:
            end.handler.on_raft(self.me, group, message)

    def broadcast(self, body: bytes) -> None:
        for node_id in sorted(self._network.ends):
            end = self._end(node_id)
            if end is not None:
                self._loop.call_soon(end.handler.on_soft, self.me, memoryview(body))

    async def request(
        self,
        node_id: int,
        method: str,
        body: bytes,
        bulk: Sequence[Buffer] = (),
        timeout_ms: int = 5_000,
    ) -> bytes:
        end = self._end(node_id)
        if end is None:
            raise PeerLost(f"broker {node_id} is not connected")
        async with asyncio.timeout(timeout_ms / 1000):
            try:
                joined = memoryview(b"".join(bulk))
                answer = await end.handler.on_request(self.me, method, body, joined)
            except PeerLost as error:
                raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, str(error)) from error
        if self._end(node_id) is not end:
            raise PeerLost(f"broker {node_id} went away")
        return answer

    def send_heartbeats(self) -> None:
        pass  # a connected node always counts as reachable

    def find_last_frames_ms(self) -> dict[int, int]:
        now_ms = virtual_time.LoopClock().monotonic_ms()
        return {node_id: now_ms for node_id in self._network.ends if self._end(node_id)}

    def alive(self, node_id: int) -> bool:
        return node_id == self.me.node_id or self._end(node_id) is not None

    def incarnation(self, node_id: int) -> str | None:
        end = self._end(node_id)
        return None if end is None else end.me.incarnation
