"""A share group reads a partition that is added later from its first record."""

import pytest

from quorate_broker.core.groups.share import commands
from quorate_testkit.broker.harnesses.group_bench import Bench

END = 10


@pytest.fixture
def bench():
    bench = Bench()
    bench.topics.create("t", 2)
    return bench


def beat(bench, epoch=0):
    bench.call(commands.ShareHeartbeat("g", "a", epoch, topics=frozenset("t")))


def start_of(bench, partition):
    topic_id = bench.topics.topics["t"].id
    return bench.call(commands.OpenShareState("g", "t", topic_id, partition, 1, END)).start


@pytest.mark.parametrize("epochs", [(), (1,), (-1, 0)], ids=["at once", "heartbeat", "rejoined"])
def test_only_added_partitions_start_at_their_first_record(bench, epochs):
    beat(bench)
    bench.topics.create("t", 4)
    for epoch in epochs:
        beat(bench, epoch)
    bench.fail_over()
    assert [start_of(bench, one) for one in (3, 0, 2, 1)] == [0, END, 0, END]


def test_a_member_that_has_missed_a_response_gets_the_added_partition_again(bench):
    joined = bench.call(commands.ShareHeartbeat("g", "a", 0, topics=frozenset("t")))
    bench.topics.create("t", 3)
    bench.pass_time(5_000)
    lost, repeated = (bench.call(commands.ShareHeartbeat("g", "a", joined.epoch)) for _ in range(2))
    assert len(lost.assigned) == 3
    assert repeated == lost
    assert bench.call(commands.ShareHeartbeat("g", "a", lost.epoch)).assigned is None


def test_a_group_whose_offsets_came_from_elsewhere_skips_nothing(bench):
    bench.topics.create("t", 3)
    bench.call(commands.MoveShareOffsets("g", (("t", 0, bench.topics.topics["t"].id, 5),)))
    assert start_of(bench, 2) == 0
    beat(bench)
    assert [start_of(bench, one) for one in (0, 1)] == [5, 0]


def test_a_topic_is_new_again_after_its_offsets_are_deleted(bench):
    beat(bench)
    bench.topics.create("t", 3)
    assert start_of(bench, 2) == 0
    beat(bench, -1)
    bench.call(commands.DeleteShareOffsets("g", ("t",)))
    beat(bench)
    assert start_of(bench, 2) == END
