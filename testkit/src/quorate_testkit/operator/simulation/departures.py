"""The announced departures of the simulated brokers, and the votes that wait for them.

Read next: `brokers.py`.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate_operator.facts import Room
from quorate_testkit.operator.simulation.cluster import now_s


class Departures:
    def __init__(self) -> None:
        self.linger_ms: dict[int, int] = {}
        self.without_vote: set[int] = set()
        """The brokers that have joined during a departure, or have handed their votes over."""
        self.missing_bytes = 0
        """What the check of the room finds."""
        self._empty_since_s: float | None = None

    @property
    def is_lingering(self) -> bool:
        return self._empty_since_s is not None

    def check_room(self, members: Collection[int], draining: Collection[int]) -> Room | None:
        leaving = frozenset((*self.linger_ms, *draining))
        if leaving.issubset(draining):
            return None
        return Room(leaving, frozenset(members) - leaving, self.missing_bytes)

    def admit(self, node_id: int) -> None:
        if self.linger_ms:
            self.without_vote.add(node_id)

    def advance(self, empty: Collection[int], draining: Collection[int]) -> None:
        """`empty` has the draining brokers that have no replica left."""
        if not self.linger_ms:
            self.without_vote.intersection_update(draining)
        if not self.linger_ms or {*self.linger_ms, *draining} != set(empty):
            self._empty_since_s = None
            return
        if self._empty_since_s is None:
            self._empty_since_s = now_s()
            self.without_vote = set(empty)
        waited_ms = 1000 * (now_s() - self._empty_since_s)
        self.linger_ms = {one: ms for one, ms in self.linger_ms.items() if ms > waited_ms}
