"""Remembers the refused brokers that an administrator must know of, without any I/O.

A refused broker keeps trying to connect. A conflict is therefore over when it has not been seen for
a few seconds. Read next: `runtime.membership.conflicts`, which reports them.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.core.metadata.conditions import Trouble

EXPIRY_MS = 6_000
"""Longer than a connection attempt and the pause after it."""
MAX_CONFLICTS = 1_000


class Conflict(NamedTuple):
    kind: Trouble
    node_id: int
    detail: str
    """The other cluster's id, or the address of the second process."""


class Conflicts:
    def __init__(self) -> None:
        self._seen_ms: dict[Conflict, tuple[int, int]] = {}
        """When each conflict was seen first and last."""

    def record(self, conflict: Conflict, now_ms: int) -> int:
        """Returns when the conflict began."""
        self._expire(now_ms)
        first_ms, _ = self._seen_ms.get(conflict, (now_ms, now_ms))
        if conflict in self._seen_ms or len(self._seen_ms) < MAX_CONFLICTS:
            self._seen_ms[conflict] = first_ms, now_ms
        return first_ms

    def list_current(self, now_ms: int) -> list[Conflict]:
        self._expire(now_ms)
        return sorted(self._seen_ms)

    def _expire(self, now_ms: int) -> None:
        for conflict, (_, last_ms) in list(self._seen_ms.items()):
            if now_ms - last_ms >= EXPIRY_MS:
                del self._seen_ms[conflict]
