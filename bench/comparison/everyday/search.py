"""Decides when a system is warm, and which rate to try next. It does no I/O."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence

LIMIT_MS = 250
"""A system sustains a rate if the p99 of the end-to-end latency stays below this limit."""
LOWEST_RATE = 50
BISECTIONS = 2
"""The number of bisection steps. After them, the highest sustained rate and the lowest failed rate
differ by less than 20%."""
FLAT = 0.1
COMPILING = 0.05


def highest_rate(is_held: Callable[[int], bool], first: int, limit: int) -> int:
    """Returns the highest rate that the system sustains, or 0 if it sustains none.

    The search changes the rate by a factor of two until the result changes, and then bisects.
    """
    held, missed, rate = 0, 0, min(first, limit)
    while not (held and missed):
        if not LOWEST_RATE <= rate <= limit:
            return held
        if is_held(rate):
            held, rate = rate, rate * 2
        else:
            missed, rate = rate, rate // 2
    for _ in range(BISECTIONS):
        rate = round(math.sqrt(held * missed))
        held, missed = (rate, missed) if is_held(rate) else (held, rate)
    return held


def is_warm(windows: Sequence[Mapping[str, float]]) -> bool:
    """Whether CPU usage is flat over the last two windows, and a JVM has almost stopped compiling.

    Flat usage alone is not enough: a cold JVM that saturates the machine is flat, too.
    """
    if len(windows) < 2:
        return False
    before, last = windows[-2:]
    is_flat = last["cores"] >= (1 - FLAT) * before["cores"]
    return is_flat and last.get("compiler_cores", 0) <= COMPILING * last["cores"]
