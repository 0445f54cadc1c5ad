"""Decides when Fetch and Metadata requests wait for a broker's elections.

A client that finds some of its partitions without a leader repeats its requests at once, and each
request visits hundreds of partitions. The elections would then take several times as long.
Read next: `kafka.request_gate`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.kafka.request_gate import RequestGate
from quorate_broker.shared.restart_limits import RESTARTS


class ElectionGate(RequestGate):
    """A gate that is closed while this broker runs many elections, or votes in them."""

    def __init__(self, now_ms: int) -> None:
        super().__init__()
        self.leaderless: set[Partition] = set()
        """The partitions that have lost their connection to the leader or were just opened, and
        have no leader that serves clients. They count even before their election timers fire."""
        self._elected: set[Partition] = set()
        self._admitted_ms = self._progress_ms = now_ms

    def leaders_lost(self, partitions: Collection[Partition], now_ms: int) -> None:
        if len(partitions) >= RESTARTS.many_elections:
            self.leaderless.update(partitions)
            self._progress_ms = now_ms
            self.close()

    def leader_elected(self, partition: Partition, now_ms: int) -> None:
        """Records progress. The new leader has yet to commit its first entry."""
        if partition not in self._elected:
            self._elected.add(partition)
            self._progress_ms = now_ms

    def leader_found(self, partition: Partition, now_ms: int) -> None:
        self.leaderless.remove(partition)
        self._progress_ms = now_ms

    def election_queued(self, elections: int) -> None:
        """`elections` is the number of this broker's elections that run or wait."""
        if elections >= RESTARTS.many_elections:
            self.close()

    def elections_ended(self, now_ms: int) -> None:
        """Opens the gate before the next `review`, because all partitions have a leader again."""
        self.is_closed = False
        self._admitted_ms = now_ms
        asyncio.get_running_loop().call_soon(self.resume_waiting)

    def review(self, elections: int, timeout_factor: int, now_ms: int) -> None:
        """Opens the gate, or lets the waiting requests pass if they are overdue."""
        is_stalled = now_ms - self._progress_ms >= RESTARTS.election_ms * timeout_factor
        is_over = not elections and len(self.leaderless) < RESTARTS.many_elections
        hold_ms = min(RESTARTS.gate_ms * timeout_factor, RESTARTS.max_gate_ms)
        if is_over or (is_stalled and elections < RESTARTS.many_elections):
            self._admitted_ms = now_ms
            self.leaderless.clear()
            self._elected.clear()
            self.open()
        elif now_ms - self._admitted_ms >= hold_ms:
            self._admitted_ms = now_ms
            self.resume_waiting()
