"""Limits the rate at which one broker fetches for one mirror. This module does no I/O."""

from __future__ import annotations

RESPONSE_BYTES = 8 << 20
_RESPONSES_PER_SECOND = 4


class Throttle:
    """Delays the next fetch until the bytes fetched so far are within `bytes_per_second`."""

    def __init__(self) -> None:
        self.bytes_per_second = 0
        """0 means no limit."""
        self._debt, self._at_ms = 0.0, 0

    @property
    def response_bytes(self) -> int:
        share = -(-self.bytes_per_second // _RESPONSES_PER_SECOND)
        return min(RESPONSE_BYTES, share or RESPONSE_BYTES)

    def count(self, size: int, now_ms: int) -> None:
        self.delay_s(now_ms)
        self._debt += size

    def delay_s(self, now_ms: int) -> float:
        """Return how long the next fetch has to wait."""
        rate, passed_ms, self._at_ms = self.bytes_per_second, now_ms - self._at_ms, now_ms
        self._debt = max(-self.response_bytes, self._debt - rate * passed_ms / 1000) if rate else 0
        return self._debt / rate if self._debt > 0 else 0
