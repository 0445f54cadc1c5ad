"""When a broker collects its reference cycles, and how many objects it visits for that."""

import asyncio
import gc
import sys
import time
import weakref

import pytest

from quorate_broker.core.groups import commands
from quorate_broker.shared import garbage_collector, long_passes
from quorate_broker.shared.garbage_collector import MEASURE_EVERY_MS, UNFROZEN_OBJECTS, Collector
from quorate_testkit.broker.fakes.consumer_clients import Client
from quorate_testkit.broker.harnesses.group_bench import Bench


class Cycle:
    def __init__(self):
        self.me = self


@pytest.fixture(autouse=True)
def _freeze_other_objects():
    before = gc.get_threshold()
    gc.freeze()
    yield
    gc.set_threshold(*before)
    gc.unfreeze()


def freeze_garbage(collector: Collector) -> weakref.ref:
    """Returns a cycle that has become garbage after it was frozen."""
    cycle, others = Cycle(), [[] for _ in range(UNFROZEN_OBJECTS)]
    collector.review(10, 0)
    assert len(gc.get_objects()) < len(others) / 10
    return weakref.ref(cycle)


def test_young_cycles_are_collected_twice_a_second():
    collector = Collector()
    collector.review(1_000, 0)
    cycles = [weakref.ref(Cycle()) for _ in range(20_000)]
    collector.review(1_000, 499)
    assert all(one() for one in cycles)
    collector.review(1_000, 500)
    assert not any(one() for one in cycles)


def test_a_cycle_that_lives_for_minutes_is_collected_without_a_full_collection():
    collector, cycle = Collector(), Cycle()
    for now_ms in range(0, 4 * MEASURE_EVERY_MS, 10_000):
        collector.review(10, now_ms)
    old = weakref.ref(cycle)
    del cycle
    collector.review(10, 4 * MEASURE_EVERY_MS)
    assert old() is None


def test_no_collection_of_a_growing_broker_visits_many_objects(monkeypatch):
    collector, kept, visited, collect = Collector(), [], [], gc.collect
    monkeypatch.setattr(gc, "get_freeze_count", iter([100_000]).__next__)  # it is slow, too
    monkeypatch.setattr(
        gc, "collect", lambda *given: visited.append(len(gc.get_objects())) or collect(*given)
    )
    for step in range(40):
        kept += [[] for _ in range(5_000)]
        collector.review(10, step * 5_000)
    assert len(visited) == 40
    assert max(visited) < 2 * UNFROZEN_OBJECTS


def test_an_idle_broker_does_not_list_its_old_objects(monkeypatch):
    collector, listed, get_objects = Collector(), [], gc.get_objects
    old = [[] for _ in range(UNFROZEN_OBJECTS // 4)]
    collector.review(10, 0)
    monkeypatch.setattr(
        gc, "get_objects", lambda *age: listed.append(len(get_objects(*age))) or get_objects(*age)
    )
    for now_ms in range(0, MEASURE_EVERY_MS, 500):
        collector.review(10, now_ms)
    assert 0 < sum(listed) < len(old)


def test_no_other_thread_can_run_while_the_objects_are_listed():
    """Threads switch between instructions. A tuple with a second reference cannot be completed."""
    collector, counts, before = Collector(), set(), sys.gettrace()

    def count_references(frame, *_):
        frame.f_trace_opcodes = True
        counts.add(sys.getrefcount(unfinished))
        return count_references

    for now_ms in (0, 500):
        unfinished = [[] for _ in range(UNFROZEN_OBJECTS)]
        sys.settrace(count_references)
        try:
            collector.review(10, now_ms)
        finally:
            sys.settrace(before)
    assert counts == {2}


@pytest.mark.parametrize(
    ("frozen", "replicas", "is_collected"),
    [
        (590_000, 10, False),
        (610_000, 10, True),
        (1_200_000, 3_500, False),
        (1_300_000, 3_500, True),
    ],
)
def test_frozen_cycles_wait_until_the_replicas_cannot_explain_the_objects(
    monkeypatch, frozen, replicas, is_collected
):
    monkeypatch.setattr(gc, "get_freeze_count", iter([100_000, frozen]).__next__)
    collector = Collector()
    old = freeze_garbage(collector)
    collector._most_frozen = 2 * frozen  # half of them have been freed
    collector.review(replicas, MEASURE_EVERY_MS)
    assert (old() is None) == is_collected


@pytest.mark.parametrize(
    ("frozen", "client_mb", "resident_mb", "is_collected"),
    [
        (900_000, 80, 100, False),
        (900_000, 80, 190, False),
        (900_000, 50, 100, False),
        (900_000, 50, 190, True),
        (900_000, 0, 100, True),
        (290_000, 0, 190, False),
    ],
)
def test_a_crowd_is_no_leak_and_scarce_memory_tolerates_only_a_small_one(
    monkeypatch, frozen, client_mb, resident_mb, is_collected
):
    monkeypatch.setattr(gc, "get_freeze_count", iter([100_000, frozen]).__next__)
    collector = Collector(200 * 10**6, lambda: resident_mb * 10**6)
    old = freeze_garbage(collector)
    collector._most_frozen = 2 * frozen
    collector.review(10, MEASURE_EVERY_MS, lambda: client_mb * 10**6)
    assert (old() is None) == is_collected
    assert gc.get_threshold() == garbage_collector.SCHEDULED_THRESHOLDS


def test_a_busy_loop_collects_by_its_work_and_an_idle_one_does_not(monkeypatch):
    cpu_s = 0.0
    monkeypatch.setattr(time, "thread_time", lambda: cpu_s)

    async def is_collected(work_s):
        nonlocal cpu_s
        cycle = weakref.ref(Cycle())
        cpu_s += work_s
        for _ in range(3):
            await asyncio.sleep(0)
        return cycle() is None

    async def main():
        collector = Collector()
        collector.review(10, 0)
        collector.follow_work()
        return [await is_collected(garbage_collector.YOUNG_EVERY_CPU_S * 0.6) for _ in range(4)]

    with asyncio.Runner(loop_factory=long_passes.MeteredLoop) as runner:
        assert runner.run(main()) == [False, True, False, True]


def test_a_coordinator_with_members_and_offsets_is_freed_without_a_collection():
    bench = Bench()
    topic_id = bench.topics.create("t", 4)
    offsets = (commands.CommittedOffset("t", 0, 1, topic_id=topic_id),)
    bench.call(commands.OffsetCommit("other", offsets))
    Client(bench, "member", "t").beat()
    gc.collect()
    del bench.coordinator
    assert gc.collect() == 0
