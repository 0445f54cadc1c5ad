"""Measures rates over sliding windows, and computes throttle times.

As in Kafka (`Rate`, `SampledStat`), amounts are summed in samples of `quota.window.size.seconds`,
and the newest `quota.window.num` samples are counted:

    |··sample··|··sample··|· ... ·|·· now
    <---------- elapsed ----------->        rate = sum of all samples / elapsed

`elapsed` is always at least the length of (`quota.window.num` - 1) samples, so a client that was
idle can use its unused quota in a burst. When the rate exceeds the limit, the client is throttled
until the rate has fallen to the limit: sum / (elapsed + wait) = limit. Next: `quota_manager`, which
has a rate for each client.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass

MAX_WAIT_MS = 600_000
"""The longest throttle time. One large request could otherwise throttle its client for weeks."""
FETCH_STEP_MS = 1_000
"""A response may exceed the savings by this much, so that a throttled consumer asks seldom."""


@dataclass(frozen=True, slots=True)
class Windows:
    """The number and length of the samples of a rate."""

    count: int = 11
    """The number of samples (`quota.window.num`), at least 1."""
    size_ms: int = 1000
    """The length of one sample (`quota.window.size.seconds`), in milliseconds."""

    @property
    def full_ms(self) -> int:
        """The total length of all samples except the current sample."""
        return (self.count - 1) * self.size_ms


@dataclass(slots=True)
class _Sample:
    start_ms: int
    last_ms: int
    total: float
    count: int


class Rate:
    """A measured rate. Callers pass the time, which must never decrease."""

    __slots__ = ("_samples", "_total", "_windows")

    def __init__(self, windows: Windows) -> None:
        self._windows = windows
        self._samples: deque[_Sample] = deque()
        self._total = 0.0

    def record(self, amount: float, now_ms: int, count: int = 1, took_ms: int = 0) -> None:
        """Add to the current sample. `amount` may be the sum of `count` amounts of the last
        `took_ms`."""
        self._expire(now_ms)
        self._total += amount
        if self._samples and now_ms - self._samples[-1].start_ms < self._windows.size_ms:
            current = self._samples[-1]
            current.total += amount
            current.count += count
            current.last_ms = now_ms
        else:
            self._samples.append(_Sample(now_ms - took_ms, now_ms, amount, count))

    def is_idle(self, now_ms: int) -> bool:
        """Whether all recorded samples have expired."""
        self._expire(now_ms)
        return not self._samples

    def per_second(self, now_ms: int) -> float:
        """Return the rate per second."""
        self._expire(now_ms)
        return self._total * 1000 / max(1, self._elapsed_ms(now_ms))

    def mean(self, now_ms: int) -> float:
        """The average of the recorded amounts; 0 if there are none."""
        self._expire(now_ms)
        return self._total / max(1, sum(sample.count for sample in self._samples))

    def wait_ms(self, limit: float, now_ms: int, max_wait_ms: float = math.inf) -> int:
        """Return the throttle time after which the rate has fallen to `limit`, or 0 if the rate
        does not exceed `limit`."""
        return max(0, round(min(self.excess_ms(limit, now_ms), max_wait_ms)))

    def excess_ms(self, limit: float, now_ms: int) -> float:
        """Like `wait_ms`, but the result is negative if the rate is below `limit`."""
        self._expire(now_ms)
        return self._total * 1000 / limit - self._elapsed_ms(now_ms)

    def _expire(self, now_ms: int) -> None:
        """Drop the samples that lie entirely before the oldest window."""
        first_ms = now_ms - self._windows.count * self._windows.size_ms
        while self._samples and self._samples[0].last_ms <= first_ms:
            self._total -= self._samples.popleft().total
            if not self._samples:
                self._total = 0.0  # discard accumulated rounding errors

    def _elapsed_ms(self, now_ms: int) -> int:
        elapsed_ms = now_ms - self._samples[0].start_ms if self._samples else 0
        missing = self._windows.count - 1 - elapsed_ms // self._windows.size_ms
        return elapsed_ms + max(0, missing) * self._windows.size_ms


class Debt:
    """The bytes that a quota has not covered yet, as in a token bucket. Savings are negative.

    The windows forget an amount after some seconds, however large it was. Many clients that each
    exceed a shared quota by one request would therefore exceed it for ever.
    """

    __slots__ = ("_amount", "_limit", "_since_ms", "_windows")

    def __init__(self, windows: Windows) -> None:
        self._windows = windows
        self._amount = -math.inf
        self._limit = 0.0
        self._since_ms = 0

    def record(self, amount: float, limit: float, now_ms: int) -> None:
        self._amount = self.find_ms(limit, now_ms) * limit / 1000 + amount
        self._limit = limit
        self._since_ms = now_ms

    def find_ms(self, limit: float, now_ms: int) -> float:
        """Returns the time in which `limit` bytes a second pay the debt off. A raised limit brings
        its higher savings at once."""
        saved_ms = self._windows.count * self._windows.size_ms
        amount = self._amount - max(0, limit - self._limit) * saved_ms / 1000
        return max(min(amount * 1000 / limit, MAX_WAIT_MS) - (now_ms - self._since_ms), -saved_ms)


def choose_fetch_ms(debt_ms: float, times_withheld: int) -> float:
    """Returns how many milliseconds of its quota the records of a Fetch response may take.

    While the clients of a quota are deep in debt, their responses have no records. A consumer
    tolerates more debt each time that this happens to it, so it overtakes those that were served.
    """
    if debt_ms > FETCH_STEP_MS * (1 + times_withheld):
        return 0
    return max(0, -debt_ms) + FETCH_STEP_MS / (1 + times_withheld)
