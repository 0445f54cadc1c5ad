"""`storage.full.policy=drop-oldest` on whole nodes: the oldest records go before a producer is
refused, and those last that a consumer group has not read."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import logging
import random
import re
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.groups.commands import CommittedOffset, OffsetCommit
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.admin.metrics import metrics
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.in_process_cluster import (
    InProcessCluster,
    cluster_with_topic,
)
from quorate_testkit.broker.harnesses.single_node import SingleNode, consume, produce, running_node

pytestmark = pytest.mark.virtual_time

RESERVE = 1 << 20
DROP = "storage.full.policy=drop-oldest"
VALUE = b"v" * 10_000
SEGMENT = 100_000
SMALL = (
    DROP,
    f"storage.min.free.bytes={RESERVE}",
    f"log.segment.bytes={SEGMENT}",
    "offsets.topic.num.partitions=3",
)
"""Of clusters whose disks are endless until a test says otherwise."""


@contextlib.asynccontextmanager
async def running(*overrides: str, capacity: int = 5 << 20) -> AsyncIterator[SingleNode]:
    disk = SimDisk(random.Random(1), capacity)
    settings = ("log.preallocate.bytes=0", f"storage.min.free.bytes={RESERVE}", *overrides)
    async with running_node(disk, "offsets.topic.num.partitions=2", *settings) as single:
        yield single


async def fill(partition: Partition, count: int) -> None:
    """About ten records to a segment, as fast as some disks write."""
    for number in range(count):
        await produce(partition, (b"k", VALUE), timestamp_ms=virtual_time.LoopClock().wall_ms())
        if number % 5 == 0:
            await asyncio.sleep(0.002)


async def commit(single: SingleNode, group_id: str, topic: str, offset: int) -> None:
    context = single.node.context
    await context.ensure_internal_topic()
    command = OffsetCommit(group_id, (CommittedOffset(topic, 0, offset),))
    while True:
        try:
            await context.coordinate(group_id, command)
        except KafkaError:  # the coordinator is not there yet
            await asyncio.sleep(0.005)
        else:
            return


async def test_an_endless_producer_is_never_refused(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    async with running(DROP) as single:
        topic, partition = await single.topic("t", segment_bytes=str(SEGMENT))
        await fill(partition, 1_000)
        assert partition.state.high_watermark == 1_000, "10 MB on a disk of 5"
        start = partition.state.start_offset
        assert start > 500
        assert len(consume(partition)) == 1_000 - start
        lines = [one.getMessage() for one in caplog.records]
        ranges = [re.match(r"t-0: offsets (\d+) to (\d+) deleted", line) for line in lines]
        ends = [(int(one[1]), int(one[2]) + 1) for one in ranges if one]
        assert [first for first, _ in ends] == [0, *(end for _, end in ends[:-1])], "each drop"
        assert ends[-1][1] == start
        assert single.parts.drop_report.totals == {(topic.id, 0): start}
        view = single.node._view
        await single.until(lambda: view.overview().members[0].dropped)
        (shown,) = view.overview().members[0].dropped
        assert (shown.topic, shown.partition, shown.first_offset) == ("t", 0, 0)
        text = metrics.render(metrics.gather(view))
        assert re.search(f'quorate_storage_dropped_records_total.*topic="t"}} {start}.0', text)


async def test_a_slow_group_loses_nothing_until_nothing_else_is_left() -> None:
    async with running(DROP) as single:
        _, slow = await single.topic("slow", segment_bytes=str(SEGMENT))
        _, other = await single.topic("other", segment_bytes=str(SEGMENT))
        await fill(slow, 100)
        await commit(single, "g", "slow", 30)
        await fill(other, 400)
        assert 20 <= slow.state.start_offset <= 30, "what it has read"
        assert other.state.start_offset > 100
        await fill(slow, 400)
        assert slow.state.start_offset > 30, "nothing else was left"
        assert other.log.segments[-1].base_offset - other.state.start_offset < 20


async def test_nothing_goes_from_compacted_and_internal_topics() -> None:
    async with running(DROP, "log.cleaner.enable=false") as single:
        _, compacted = await single.topic("c", segment_bytes=str(SEGMENT), cleanup_policy="compact")
        await commit(single, "g", "c", 0)
        with pytest.raises(KafkaError) as refused:
            await fill(compacted, 1_000)
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert compacted.state.start_offset == 0
        offsets = single.node.context.image.topics["__consumer_offsets"]
        for index in range(2):
            internal = single.parts.replica_manager.get(offsets.id, index)
            assert internal is not None
            assert internal.state.start_offset == 0


async def test_expired_records_go_before_older_ones_that_are_still_wanted() -> None:
    async with running(DROP, capacity=8 << 20) as single:
        day_ms = 86_400_000
        now_ms = virtual_time.LoopClock().wall_ms()
        kept = {"segment_bytes": str(SEGMENT), "retention_ms": str(9 * day_ms)}
        _, wanted = await single.topic("wanted", **kept)
        _, brief = await single.topic("brief", segment_bytes=str(SEGMENT), retention_ms="1000")
        for partition, age_ms in ((wanted, 3 * day_ms), (brief, day_ms)):
            for _ in range(100):
                await produce(partition, (b"k", VALUE), timestamp_ms=now_ms - age_ms)
        await single.disk_space.measure()
        assert not single.disk_space.is_scarce, "no pass begins before all is written"
        shrink(single.disk, 2 * RESERVE - 1)
        await single.until(lambda: brief.state.start_offset >= 90)
        await single.until(lambda: not single.disk_space.wanted_bytes)
        assert wanted.state.start_offset == 0


async def test_nothing_goes_while_free_space_cannot_be_read() -> None:
    operations: list[str] = []

    def unreadable(operation: str, path: str) -> int | None:
        operations.append(operation)
        return errno.EIO if operation == "free_bytes" else None

    async with running(DROP) as single:
        _, partition = await single.topic("t", segment_bytes=str(SEGMENT))
        await fill(partition, 50)
        single.disk.fault = unreadable
        single.disk_space.free_bytes = 0  # as before the first look
        await single.until(lambda: operations.count("free_bytes") > 5)
        assert partition.state.start_offset == 0


async def test_a_new_log_has_small_segments_from_its_first_record() -> None:
    """A whole disk can be written before settings are looked at again."""
    async with running(DROP) as single:
        await single.disk_space.measure()
        _, partition = await single.topic("t")
        assert partition.log.settings.segment_bytes <= (5 << 20) // 8


async def test_nothing_goes_where_records_are_refused_instead() -> None:
    async with running() as single:
        _, partition = await single.topic("t", segment_bytes=str(SEGMENT))
        with pytest.raises(KafkaError):
            await fill(partition, 1_000)
        assert partition.state.start_offset == 0


async def fill_and_commit(cluster: InProcessCluster) -> tuple[int, Partition]:
    """Ten segments, of which a group has read three; the leader."""
    leader_id = await cluster.leader("t", (1, 2, 3))
    partition = cluster.replicas("t")[leader_id]
    for _ in range(100):
        await produce(partition, (b"k", VALUE), timestamp_ms=virtual_time.LoopClock().wall_ms())
    context = cluster.nodes[leader_id].context
    await context.ensure_internal_topic()
    command = OffsetCommit("g", (CommittedOffset("t", 0, 30),))
    for node in itertools.cycle(cluster.nodes.values()):
        try:
            await node.context.coordinate("g", command)
        except KafkaError:
            await asyncio.sleep(0.005)
        else:
            break
    return leader_id, partition


def shrink(disk: SimDisk, free_bytes: int) -> None:
    disk.capacity = disk.capacity - disk.free_bytes("/") + free_bytes


async def test_a_follower_whose_disk_is_short_asks_the_leader() -> None:
    async with cluster_with_topic(3, *SMALL) as cluster:
        leader_id, leader = await fill_and_commit(cluster)
        follower_id = leader_id % 3 + 1
        shrink(cluster.disks[follower_id], 2 * RESERVE - 1)
        replicas = cluster.replicas("t").values()
        await cluster.until(lambda: all(one.state.start_offset > 0 for one in replicas))
        assert len({one.state.start_offset for one in replicas}) == 1
        parts = cluster.nodes[leader_id].parts
        assert parts is not None
        assert sum(parts.drop_report.totals.values()) == leader.state.start_offset


async def test_nothing_goes_while_it_is_not_known_what_groups_have_read(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with cluster_with_topic(3, *SMALL, "offsets.topic.replication.factor=1") as cluster:
        leader_id, leader = await fill_and_commit(cluster)
        await cluster.until(lambda: -1 not in coordinators(cluster, leader_id).values())
        led = coordinators(cluster, leader_id)
        other = next(one for one in led.values() if one != leader_id)
        cluster.network.cut(leader_id, other)
        shrink(cluster.disks[leader_id], 2 * RESERVE - 1)
        await cluster.until(lambda: "no old records are deleted yet" in caplog.text)
        assert leader.state.start_offset == 0
        cluster.network.heal()
        await cluster.until(lambda: leader.state.start_offset > 0)


def coordinators(cluster: InProcessCluster, node_id: int) -> dict[int, int]:
    """The leader of each partition of `__consumer_offsets`, as a node knows it."""
    parts = cluster.nodes[node_id].parts
    assert parts is not None
    topic = parts.controller.image.topics["__consumer_offsets"]
    count = range(len(topic.partitions))
    return {index: parts.leaders.get(group_name(topic.id, index)).leader_id for index in count}
