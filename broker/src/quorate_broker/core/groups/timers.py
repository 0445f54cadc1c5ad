"""The deadlines of one coordinator, optimized for thousands of sessions that are extended often.

The deadlines are kept in a dict, and ordered by a heap. A heartbeat costs only one dict write,
because extending a deadline does not update the heap. When the entry with the old deadline reaches
the top of the heap, it is reinserted with the new deadline. This module reads no clock; the caller
passes the time to `due`. Next: `classic.rebalance`, which sets deadlines.
"""

from __future__ import annotations

import enum
import heapq
from typing import NamedTuple


class Kind(enum.IntEnum):
    """The kinds of deadlines."""

    SESSION = 0
    """The session timeout of a member of a classic group. A client that was just given a member id
    must also join within this timeout."""
    JOIN = 1
    """The rebalance timeout for members to join."""
    SYNC = 2
    """The timeout for members of a new generation to fetch their assignment."""
    RETENTION = 3
    """The next check for expired offsets."""
    MEMBER_SESSION = 4
    """The session timeout of a member of a consumer-protocol group."""
    REVOCATION = 5
    """The timeout for a member of a consumer-protocol group to revoke partitions."""
    SHARE_SESSION = 6
    """The session timeout of a member of a share group."""
    DOWNGRADE = 7
    """The check whether only classic members are left in a consumer-protocol group."""


class Key(NamedTuple):
    """Identifies a deadline."""

    kind: Kind
    group_id: str = ""
    member_id: str = ""


class Timers:
    """A set of deadlines, each identified by a `Key`."""

    __slots__ = ("_deadlines", "_heap")

    def __init__(self) -> None:
        self._deadlines: dict[Key, int] = {}
        self._heap: list[tuple[int, Key]] = []

    def __len__(self) -> int:
        return len(self._deadlines)

    def __contains__(self, key: Key) -> bool:
        return key in self._deadlines

    def set(self, key: Key, at_ms: int) -> None:
        """Set or move a deadline."""
        before = self._deadlines.get(key)
        self._deadlines[key] = at_ms
        if before is None or at_ms < before:
            heapq.heappush(self._heap, (at_ms, key))
        if len(self._heap) > 64 + 4 * len(self._deadlines):
            self._heap = [(at, found) for found, at in self._deadlines.items()]
            heapq.heapify(self._heap)

    def cancel(self, key: Key) -> None:
        """Remove a deadline, if it is set."""
        self._deadlines.pop(key, None)

    def deadline_ms(self, key: Key) -> int | None:
        """Returns the deadline of a timer, or None if the timer is not set."""
        return self._deadlines.get(key)

    def next_ms(self) -> int | None:
        """The earliest deadline."""
        while self._heap:
            at_ms, key = self._heap[0]
            actual = self._deadlines.get(key)
            if actual == at_ms:
                return at_ms
            heapq.heappop(self._heap)
            if actual is not None and actual > at_ms:
                heapq.heappush(self._heap, (actual, key))
        return None

    def due(self, now_ms: int) -> Key | None:
        """Remove and return the earliest deadline if it has passed."""
        at_ms = self.next_ms()
        if at_ms is None or at_ms > now_ms:
            return None
        _, key = heapq.heappop(self._heap)
        del self._deadlines[key]
        return key
