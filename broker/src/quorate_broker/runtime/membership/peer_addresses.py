"""Passes the addresses of the other brokers from the metadata to the peer connections.

A seed is first contacted at the address in this broker's configuration. The metadata replaces that
address only when the seed registers a new one. An older address in the metadata may be outdated, or
belong to the cluster of which this one is a copy. A seed that has been decommissioned is no longer
contacted.

A broker that has connected before it knew its cluster has announced its address only in gossip.
Such an address is used if its broker is not in the local metadata yet. This matters when the
cluster leader has joined recently. This broker can catch up only if it replies to the leader.
Replies use a connection that this broker opens, so it needs the leader's address first. Read next:
`net.peers.peers`.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.peers import Peers


class PeerAddresses:
    """Notifies the peer connections when a broker's address changes."""

    def __init__(self, peers: Peers, seeds: Mapping[int, tuple[str, int]]) -> None:
        self._peers = peers
        self._seeds = seeds
        self._sent: dict[int, tuple[str, int]] = {}
        self._from_gossip: set[int] = set()
        """The brokers whose address came from gossip, because they are not in the metadata."""
        self._retired = 0
        self._departed: frozenset[int] = frozenset()
        self._registered: dict[int, tuple[str, int]] = {}
        """The addresses in the metadata that was applied last."""

    def update(self, image: Image, is_news: bool = True) -> None:
        """Update the broker addresses from `image`, and reject connections from removed members.
        `is_news` is false while the broker replays metadata that it has seen before."""
        if len(image.retired) != self._retired:
            self._retired = len(image.retired)
            self._peers.retire(
                frozenset(Peer(node_id, disk) for disk, node_id in image.retired.items())
            )
        for node_id, address in image.addresses.items():
            if node_id in self._seeds:
                if is_news and self._registered.get(node_id, address) != address:
                    self._peers.set_address(node_id, *address)
            elif self._sent.get(node_id) != address:
                self._peers.set_address(node_id, *address)
                self._sent[node_id] = address
        self._registered = dict(image.addresses)
        for node_id in image.departed - self._departed - self._sent.keys():
            self._peers.remove(node_id)
        for node_id in self._seeds.keys() & (self._departed - image.departed):
            self._peers.set_address(node_id, *self._seeds[node_id])
        self._departed = image.departed
        self._from_gossip -= image.addresses.keys()
        for node_id in self._sent.keys() - image.addresses.keys() - self._from_gossip:
            self._peers.remove(node_id)
            del self._sent[node_id]

    def add_from_gossip(self, node_id: int, address: tuple[str, int], image: Image) -> None:
        """Record the address that a broker has announced for itself."""
        known = node_id in self._seeds or node_id in image.addresses
        if not known and self._sent.get(node_id) != address:
            self._from_gossip.add(node_id)
            self._sent[node_id] = address
            self._peers.set_address(node_id, *address)
