"""Shares the budget of bytes for each other broker among the Raft groups of this broker.

The connection to a broker queues the appends of all groups, and reports the `Pressure` of that
queue. New entries are sent until the queue is full. Entries that are committed already are only
needed by a follower that catches up, and have to be read first. They may fill `WINDOW_BYTES` of the
budget, and the groups take turns for them.

A byte counts until the follower acknowledges it, the connection ends, or the follower falls silent.
It never stops counting merely because it has waited long. Read next: `sending`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum

WINDOW_BYTES = 16 << 20
TURN_BYTES = 1 << 20
"""The room that is kept for a group between its wake-up and its report."""


class Pressure(IntEnum):
    """The state of the queue to another broker, as one topic sees it."""

    NONE = 0
    """The queue is within its budget, or the topic has no more than its share of the budget."""
    BACKLOG = 1
    """The topic's producers have to wait, unless a majority is reachable without this broker."""
    FULL = 2
    """The topic's entries stay in the log, and the follower has to catch up later."""


@dataclass(slots=True)
class _Destination:
    total: int = 0
    shares: dict[str, int] = field(default_factory=dict)
    waiting: dict[str, None] = field(default_factory=dict)
    woken: set[str] = field(default_factory=set)


class SendWindow:
    """One window for each destination. `wake` asks for a group's outputs to be collected soon, and
    `find_pressure` takes a broker's id and a group."""

    def __init__(
        self,
        wake: Callable[[str], None] = lambda _: None,
        find_pressure: Callable[[int, str], Pressure] = lambda _, __: Pressure.NONE,
    ) -> None:
        self.limit_bytes = WINDOW_BYTES
        """The size of each window. It is smaller while the broker is short of memory."""
        self._wake = wake
        self.find_pressure = find_pressure
        self._destinations: dict[int, _Destination] = defaultdict(_Destination)

    def may_catch_up(self, node_id: int, group: str) -> bool:
        """Whether the group may send or read more committed entries."""
        to = self._destinations[node_id]
        if group in to.woken:
            to.woken.remove(group)
            return True
        return to.total < self.limit_bytes and not to.waiting

    def has_reserve(self, node_id: int) -> bool:
        """Whether a group may skip its turn, because it cannot commit without this follower."""
        return self._destinations[node_id].total < 2 * self.limit_bytes

    def report(self, node_id: int, group: str, size: int, is_waiting: bool = False) -> None:
        """Sets the group's unacknowledged bytes. A waiting group is woken when it has its turn."""
        to = self._destinations[node_id]
        to.total += size - to.shares.pop(group, 0)
        if size:
            to.shares[group] = size
        to.woken.discard(group)
        if is_waiting:
            to.waiting[group] = None
        else:
            to.waiting.pop(group, None)
        while to.waiting and to.total + len(to.woken) * TURN_BYTES < self.limit_bytes:
            del to.waiting[first := next(iter(to.waiting))]
            to.woken.add(first)
            self._wake(first)

    def release(self, group: str) -> None:
        """Frees the shares and the turns of a group that this broker no longer leads."""
        for node_id in self._destinations:
            self.report(node_id, group, 0)
