"""Detects from the progress of a lent log that its borrower waits too long. Sans-I/O.

A borrower sends nothing twice, and as leader acknowledges only what its own disk has, too. Raft
does better in both cases, so the loan is then recalled. Next: `lending`.
"""

from __future__ import annotations

from collections import deque

SLOW_DISK_PARTS = 4
"""A leader's disk may lag behind a majority for this part of the time that an entry may wait."""


class StallDetector:
    """One per loan."""

    def __init__(self, last_index: int, is_leader: bool, stall_ms: int) -> None:
        self._last_index = last_index
        self._is_leader = is_leader
        self._stall_ms = stall_ms
        self._waiting: deque[tuple[int, int]] = deque()
        """The last index of some entries that are not done, and when they were first seen."""

    def record(self, appended: int, synced: int, committed: int, now_ms: int) -> bool:
        """The log's indexes at this moment. Returns whether it has stalled."""
        waiting = self._waiting
        done = min(synced, committed) if self._is_leader else synced
        while waiting and waiting[0][0] <= done:
            waiting.popleft()
        if appended > self._last_index:
            self._last_index = appended
            if appended > done:
                waiting.append((appended, now_ms))
        if not waiting:
            return False
        is_only_the_disk = self._is_leader and committed > synced
        parts = SLOW_DISK_PARTS if is_only_the_disk else 1
        return now_ms - waiting[0][1] >= self._stall_ms // parts
