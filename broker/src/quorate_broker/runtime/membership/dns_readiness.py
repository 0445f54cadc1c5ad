"""Tracks which brokers' DNS names resolve to their current addresses.

On Kubernetes the DNS record of a new pod can appear long after the pod has started, and resolvers
cache the old address or the negative answer for seconds. Meanwhile the new broker can replicate,
because it can open the connections to the other brokers itself. Clients, however, cannot reach it.
Leadership transfers and replica moves therefore avoid a broker until its name resolves to an
address that accepts connections. The operator also waits for this before it restarts the next
broker.

A JVM caches an address for 30 s, whatever the record's TTL. If a broker's address has changed and
Java clients are connected, the name therefore counts as resolved only after that time.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate_broker.core.metadata.image import Image
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.environment import Resolves
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock

CHECK_INTERVAL_S = 1.0
UNKNOWN_MS = 300_000
"""How long to wait for a broker's name to resolve. After this time the name is assumed to resolve,
so that a DNS outage does not block leadership transfers forever."""
JVM_CACHE_MS = 30_000
"""The default of Java's `networkaddress.cache.ttl`."""


class DnsReadiness:
    """Tracks whether the DNS names of the brokers resolve. `run` is the background task."""

    def __init__(
        self,
        image: Image,
        peers: Peers,
        clock: Clock,
        finds: Resolves,
        has_java_clients: Callable[[], bool],
    ) -> None:
        self._image = image
        self._peers = peers
        self._clock = clock
        self._resolves = finds
        self._has_java_clients = has_java_clients
        self._alive_since: dict[int, int] = {}
        """When each live broker became reachable, by node id."""
        self._resolved: set[int] = set()
        self._addresses: dict[int, str] = {}
        """The IP address that each broker's name has last resolved to."""
        self._cached_until_ms: dict[int, int] = {}
        """Until when Java clients may use a broker's previous address."""

    def is_resolvable(self, node_id: int) -> bool:
        """Whether clients can resolve the broker's name, judging by this broker's own lookups."""
        if node_id in self._resolved:
            return True
        now_ms = self._clock.monotonic_ms()
        return now_ms - self._alive_since.get(node_id, now_ms) >= UNKNOWN_MS

    def list_waiting(self) -> list[int]:
        """Return the other live brokers that clients cannot reach by name yet."""
        others = sorted(self._image.brokers.keys() - {self._peers.me.node_id})
        return [one for one in others if self._peers.alive(one) and not self.is_resolvable(one)]

    def forget(self, node_id: int) -> None:
        """Check a disconnected broker's name again, because it may return with a new address."""
        self._resolved.discard(node_id)
        self._alive_since.pop(node_id, None)

    async def run(self) -> None:
        await waiting.every(CHECK_INTERVAL_S, lambda: self.refresh(self._image), at_once=True)

    async def refresh(self, image: Image) -> None:
        """Look up each live broker's name, unless that name has already resolved."""
        now_ms = self._clock.monotonic_ms()
        alive = [node_id for node_id in image.brokers if self._peers.alive(node_id)]
        self._alive_since = {node_id: self._alive_since.get(node_id, now_ms) for node_id in alive}
        self._resolved.intersection_update(alive)
        pending = {one: image.brokers[one] for one in alive if one not in self._resolved}
        for node_id, broker in pending.items():
            if address := await self._resolves(broker.rpc_host, broker.rpc_port):
                self._record(node_id, address)

    def _record(self, node_id: int, address: str) -> None:
        now_ms = self._clock.monotonic_ms()
        if self._addresses.get(node_id, address) != address:
            self._cached_until_ms[node_id] = now_ms + JVM_CACHE_MS
        self._addresses[node_id] = address
        if now_ms >= self._cached_until_ms.get(node_id, now_ms) or not self._has_java_clients():
            self._resolved.add(node_id)
