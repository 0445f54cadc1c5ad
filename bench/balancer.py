"""Measures the CPU time of the balancer's rounds with 10,000 partitions on six brokers.

Usage: .venv/bin/python bench/balancer.py
"""

import gc
import itertools
import time

from quorate_broker.features.balancing.rules.plan import Plan
from quorate_broker.shared import pacing
from quorate_testkit.broker.harnesses.planner_world import HOUR_MS, World

PARTITIONS = 10_000


def measure(case: str) -> tuple[float, float]:
    """Return the seconds of a round, and of its longest part without a turn of the event loop."""
    rows = [tuple((i + k) % 6 + 1 for k in range(3)) for i in range(PARTITIONS)]
    world = World(6, rows, "abcabc", balancer_load_window_ms=1)
    world.size = lambda index: 0.008
    world.load = lambda index: 3 if case == "busy broker" and index % 6 == 0 else 1
    world.absent = {1: HOUR_MS} if case == "dead broker" else {}
    world.foreign[1] = 45 if case == "full disk" else 0
    gc.collect()  # the garbage of the setup
    world.plan()
    plan = Plan(world.observe())
    times = [time.thread_time()]
    for _ in itertools.islice(world.planner.fill(plan), 0, None, pacing.STEP_ITEMS):
        times.append(time.thread_time())
    assert bool(world.planner.choose(plan)) == (case != "balanced")
    world.planner.describe(plan)
    times.append(time.thread_time())
    return times[-1] - times[0], max(b - a for a, b in itertools.pairwise(times))


if __name__ == "__main__":
    for name in ("balanced", "dead broker", "full disk", "busy broker"):
        total, longest = measure(name)
        print(f"{name}: {total * 1000:.0f} ms per round, at most {longest * 1000:.0f} ms at a time")
