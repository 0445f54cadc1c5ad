"""Tracks which brokers are reachable, for Raft groups that use shared heartbeats.

A log is *lent* while the native extension handles its appends. The Raft group of a lent log can
stop sending its own heartbeats, and count any network frame from the other broker as a heartbeat
instead. This module holds the state for that, and does no I/O. Read next: `shared_heartbeats`,
which has the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from quorate_broker.raft.messages import Peer


class BrokerContacts:
    """Tracks a broker's contact with the other brokers.

    `find_last_ms` returns when a frame last arrived from a node id.
    """

    def __init__(self, find_last_ms: Callable[[int], int]) -> None:
        self.find_last_ms = find_last_ms
        self.reachable: frozenset[int] = frozenset()
        """The brokers that were reachable at the last `update`."""

    def update(self, node_ids: Iterable[int], since_ms: int) -> frozenset[int]:
        """Marks each broker as unreachable if no frame has arrived from it after `since_ms`.

        Returns the brokers whose reachability has changed. The caller must report these brokers to
        all groups with a lent log, using `Raft.contact_changed`.
        """
        before = self.reachable
        self.reachable = frozenset(one for one in node_ids if self.find_last_ms(one) > since_ms)
        return before ^ self.reachable


@dataclass(slots=True)
class Sharing:
    """The state of shared heartbeats in one member. It exists while the member's log is lent."""

    contacts: BrokerContacts
    peers: tuple[Peer, ...]
    """On a leader, the followers to which the native extension replicates. On a follower, the
    leader."""
    lent_index: int
    """The last index when the log was lent. The native extension monitors only later entries."""
    is_active: bool = False
    """Whether the group's own heartbeats have stopped."""
    agreed: set[Peer] = field(default_factory=set)
    """On a leader, the followers that agreed to shared heartbeats in their last reply."""
    has_lagging_follower: bool = False
    """On a leader, whether the native extension's last report showed a lagging follower."""

    def is_reachable(self, peer: Peer) -> bool:
        return peer.node_id in self.contacts.reachable
