"""Tracks which brokers' DNS names resolve to their current addresses.

On Kubernetes the DNS record of a new pod can appear long after the pod has started, and resolvers
cache the old address or the negative answer for seconds. Meanwhile the new broker can replicate,
because it can open the connections to the other brokers itself. Clients, however, cannot reach it.
Leadership transfers and replica moves therefore avoid a broker until its name resolves to an
address that accepts connections. The operator also waits for this before it restarts the next
broker.
"""

from __future__ import annotations

import asyncio

from quorate_broker.clock import Clock
from quorate_broker.cluster.image import Image
from quorate_broker.net.peers.peers import Peers
from quorate_broker.node.environment import Resolves
from quorate_broker.node.metadata.controller import Controller

CHECK_INTERVAL_S = 1.0
UNKNOWN_MS = 300_000
"""How long to wait for a broker's name to resolve. After this time the name is assumed to resolve,
so that a DNS outage does not block leadership transfers forever."""


class DnsReadiness:
    """Tracks whether the DNS names of the brokers resolve. `run` is the background task."""

    def __init__(self, controller: Controller, peers: Peers, clock: Clock, finds: Resolves) -> None:
        self._controller = controller
        self._peers = peers
        self._clock = clock
        self._resolves = finds
        self._alive_since: dict[int, int] = {}
        """When each live broker became reachable, by node id."""
        self._resolved: set[int] = set()

    def is_resolvable(self, node_id: int) -> bool:
        """Whether clients can resolve the broker's name, judging by this broker's own lookups."""
        if node_id in self._resolved:
            return True
        now_ms = self._clock.monotonic_ms()
        return now_ms - self._alive_since.get(node_id, now_ms) >= UNKNOWN_MS

    def list_waiting(self) -> list[int]:
        """Return the other live brokers that clients cannot reach by name yet."""
        others = sorted(self._controller.image.brokers.keys() - {self._peers.me.node_id})
        return [one for one in others if self._peers.alive(one) and not self.is_resolvable(one)]

    def forget(self, node_id: int) -> None:
        """Check a disconnected broker's name again, because it may return with a new address."""
        self._resolved.discard(node_id)
        self._alive_since.pop(node_id, None)

    async def run(self) -> None:
        while True:
            await self.refresh(self._controller.image)
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def refresh(self, image: Image) -> None:
        """Look up each live broker's name, unless that name has already resolved."""
        now_ms = self._clock.monotonic_ms()
        alive = [node_id for node_id in image.brokers if self._peers.alive(node_id)]
        self._alive_since = {node_id: self._alive_since.get(node_id, now_ms) for node_id in alive}
        self._resolved.intersection_update(alive)
        pending = {one: image.brokers[one] for one in alive if one not in self._resolved}
        for node_id, broker in pending.items():
            if await self._resolves(broker.rpc_host, broker.rpc_port):
                self._resolved.add(node_id)
