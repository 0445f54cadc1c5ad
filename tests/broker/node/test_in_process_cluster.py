"""The clusters that tests run in their own event loop have only the faults that a test asks for."""

import asyncio

from quorate_broker.clock import SystemClock
from quorate_testkit.broker.in_process_cluster import run_with_topic


def test_a_pause_of_the_test_process_starts_no_election(monkeypatch):
    async def test(cluster):
        leader = await cluster.leader("t", (1, 2, 3))
        replicas = cluster.replicas("t")
        term = replicas[leader].leader_epoch
        read = SystemClock.monotonic_ms
        monkeypatch.setattr(SystemClock, "monotonic_ms", lambda clock: read(clock) + 5_000)
        end_ms = cluster.clock.monotonic_ms() + 500
        async with asyncio.timeout(10):
            await cluster.until(lambda: cluster.clock.monotonic_ms() > end_ms)
        assert replicas[leader].is_leader
        assert replicas[leader].leader_epoch == term

    run_with_topic(3, test, ())
