"""A token bucket that limits the replication traffic to replicas that are catching up.

One bucket serves all partitions that a broker leads. It applies to the entries and snapshots that
are sent to out-of-sync followers. A follower is throttled only while the other, in-sync replicas
form a majority, so the throttle never delays a commit (`leading.choose_throttle`).

The token count may become negative, so that a message larger than the bucket can still be sent. The
next message then waits longer.
"""

from __future__ import annotations

from collections.abc import Callable

BURST_MS = 1_000
"""The bucket's capacity is the number of bytes that the rate allows in `BURST_MS`."""


def unlimited() -> int:
    """Returns a rate that is never reached."""
    return 1 << 62


class ReplicationThrottle:
    """A token bucket. `rate` returns bytes per second; it is called at each use, and may change."""

    __slots__ = ("_at_ms", "_level", "_rate")

    def __init__(self, rate: Callable[[], int] = unlimited) -> None:
        self._rate = rate
        self._level: float = rate() * BURST_MS / 1000
        self._at_ms: int | None = None

    def may_send(self, now_ms: int) -> bool:
        """Whether the bucket has any tokens.

        Groups may pass slightly different times. If `now_ms` is earlier than the time of a previous
        call, the later time is used.
        """
        rate = self._rate()
        before_ms = now_ms if self._at_ms is None else self._at_ms
        self._at_ms = max(before_ms, now_ms)
        filled = self._level + rate * (self._at_ms - before_ms) / 1000
        self._level = min(filled, rate * BURST_MS / 1000)
        return self._level > 0

    def consume(self, size: int) -> None:
        """Take tokens for `size` bytes that were sent."""
        self._level -= size
