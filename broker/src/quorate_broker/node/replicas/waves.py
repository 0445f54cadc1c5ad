"""Chooses the size of each wave of leadership transfers. This module does no I/O.

A *wave* is a set of transfers that begin together. A partition accepts no records during its
transfer, so short waves delay clients least. Large waves end a restart sooner. Read next: `turns`.
"""

from __future__ import annotations

import math
from typing import NamedTuple

MANY_TRANSFERS = 400
SHORT_WAVE_MS = 35
"""A record waits for its wave, and on a busy machine about twice as long for its clients."""
MAX_REST_MS = 500
RECENT_WAVES = 8
"""The number of waves in the moving average of their interval. The average starts at zero,
because the first waves move the coordinators, and take too long to predict the later waves."""
MAX_HASTE = 1.3
"""Late waves may exceed the planned rate by this factor. The last waves would otherwise have to
make up for all delays, and would slow each other down."""
OVERTIME = 0.1
"""`MAX_HASTE` does not apply if the waves would exceed their time by more than this share."""


class Pace(NamedTuple):
    """How fast a broker transfers its leaderships."""

    smallest: int
    """The minimum number of transfers in a wave."""
    rest: float
    """After each wave, the clients get the CPU for this multiple of the wave's duration."""
    total_ms: int
    """The time in which all waves should end."""
    extra_ms: int = 0
    """The additional time for more than `MANY_TRANSFERS`."""
    growth: int = 8
    """To end in time, a wave may have this many times its usual size."""

    def choose_rest_ms(self, wave_ms: int) -> float:
        return min(self.rest * wave_ms, MAX_REST_MS)


class Waves:
    """Sizes the waves of queued transfers. Quick waves grow to `usual` transfers each."""

    def __init__(self, pace: Pace, usual: int, now_ms: int) -> None:
        self._pace, self._usual, self._began_ms = pace, usual, now_ms
        self._size = min(pace.smallest, usual)
        self._transfers, self._total_ms = 0, pace.total_ms
        self._last_ms, self._interval_ms = now_ms, 0.0

    def begin(self, waiting: int, last_wave_ms: int, now_ms: int) -> int:
        """Returns the size of the next wave. The previous wave took `last_wave_ms`."""
        self._interval_ms += (now_ms - self._last_ms - self._interval_ms) / RECENT_WAVES
        self._last_ms = now_ms
        if not self._transfers:
            self._total_ms += self._pace.extra_ms if waiting > MANY_TRANSFERS else 0
            self._transfers = waiting
            return self._size
        wanted = self._size + 1 if last_wave_ms <= SHORT_WAVE_MS else self._size // 2
        self._size = min(max(wanted, self._pace.smallest), self._usual)
        left_ms = self._began_ms + self._total_ms - now_ms
        rate = min(waiting / max(left_ms, 1), MAX_HASTE * self._transfers / self._total_ms)
        rate = max(rate, waiting / max(left_ms + OVERTIME * self._total_ms, 1))
        needed = math.ceil(rate * self._interval_ms)
        return max(self._size, min(needed, self._pace.growth * self._usual))
