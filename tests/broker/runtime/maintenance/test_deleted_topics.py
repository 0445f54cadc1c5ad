"""When the files of deleted topics go for good."""

from __future__ import annotations

import asyncio
import contextlib
import random
import uuid
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.runtime.maintenance import deleted_topics
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import SingleNode, consume, produce, running_node

pytestmark = pytest.mark.virtual_time

SMALL = (f"storage.min.free.bytes={1 << 20}", "log.preallocate.bytes=0")
A, B, C = (uuid.UUID(int=number) for number in (1, 2, 3))


@contextlib.asynccontextmanager
async def running(*overrides: str) -> AsyncIterator[SingleNode]:
    async with running_node(SimDisk(random.Random(1)), *overrides) as single:
        yield single


async def deleted(single: SingleNode, name: str, size: int = 10) -> Topic:
    """A topic with one record, whose replica is closed by now."""
    topic, partition = await single.topic(name)
    await produce(partition, (b"k", b"v" * size), timestamp_ms=single.parts.clock.wall_ms())
    await single.node.context.controller(commands.DeleteTopics((name,)))
    assert single.node.broker is not None
    kept = single.node.broker.replica_reconciler.kept
    path = single.folder(topic)
    await single.until(lambda: (topic.id, 0) in kept or not single.disk.exists(path))
    return topic


def test_the_oldest_that_are_here_go_first_and_no_more_than_needed() -> None:
    sizes = {A: 5, C: 7}
    assert deleted_topics.choose_oldest((A, B, C), sizes, 0) == []
    assert deleted_topics.choose_oldest((A, B, C), sizes, 5) == [A]
    assert deleted_topics.choose_oldest((A, B, C), sizes, 6) == [A, C]
    assert deleted_topics.choose_oldest((A, B, C), sizes, 99) == [A, C]


def test_a_topic_that_is_too_large_by_itself_does_not_cost_the_others() -> None:
    assert deleted_topics.find_surplus((A, B, C), {A: 3, B: 20, C: 7}, 10) == [B]
    assert deleted_topics.find_surplus((A, B, C), {A: 4, B: 6, C: 5}, 10) == [B]
    assert deleted_topics.find_surplus((A, B, C), {A: 3, C: 7}, 10) == []


async def test_a_topic_is_restored_after_a_restart() -> None:
    disk = SimDisk(random.Random(1))
    async with running_node(disk) as single:
        topic = await deleted(single, "t")
    async with running_node(disk) as single:
        context = single.node.context
        await single.until(lambda: topic.id in context.image.deleted_topics)
        assert disk.exists(single.folder(topic))
        await context.controller(commands.RestoreTopic(str(topic.id)))
        replicas = single.parts.replica_manager
        await single.until(lambda: (found := replicas.get(topic.id, 0)) and found.is_leader)
        partition = replicas.get(topic.id, 0)
        assert partition is not None
        assert consume(partition) == [b"v" * 10]


async def test_they_go_when_their_time_is_over() -> None:
    async with running("topic.delete.retention.ms=1") as single:
        topic = await deleted(single, "t")
        await single.until(lambda: not single.disk.exists(single.folder(topic)))
        assert single.node.context.image.deleted_topics == {}


async def test_without_retention_they_are_deleted_at_once() -> None:
    async with running("topic.delete.retention.ms=0") as single:
        topic = await deleted(single, "t")
        assert not single.disk.exists(single.folder(topic))


async def test_they_take_a_tenth_of_the_disk_at_most() -> None:
    async with running(*SMALL) as single:
        single.disk.capacity = 32 << 20
        await single.disk_space.measure()
        first, second = [await deleted(single, name, 2 << 20) for name in ("a", "b")]
        await single.until(lambda: not single.disk.exists(single.folder(first)))
        assert single.disk.exists(single.folder(second))
        assert [*single.node.context.image.deleted_topics] == [second.id]


DAY_MS = 86_400_000
POLICIES = ("refuse", "drop-oldest")


async def old_records(single: SingleNode) -> Partition:
    """Of a living topic, all but the last beyond its retention, which was not applied yet."""
    _, partition = await single.topic("living", segment_bytes="100000", retention_ms="1000")
    for _ in range(20):
        now_ms = single.parts.clock.wall_ms()
        await produce(partition, (b"k", b"v" * 50_000), timestamp_ms=now_ms - DAY_MS)
    return partition


def shrink(disk: SimDisk, free_bytes: int) -> None:
    disk.capacity = disk.capacity - disk.free_bytes("/") + free_bytes


@pytest.mark.parametrize("policy", POLICIES)
async def test_they_go_before_any_record_when_disk_space_runs_short(policy: str) -> None:
    async with running(*SMALL, f"storage.full.policy={policy}") as single:
        living = await old_records(single)
        topic = await deleted(single, "t", 2 << 20)
        shrink(single.disk, (2 << 20) - 1)
        await single.until(lambda: not single.disk.exists(single.folder(topic)))
        await single.until(lambda: not single.disk_space.is_scarce)
        assert len(consume(living)) == 20
        shrink(single.disk, (1 << 20) - 1)
        await single.until(lambda: living.state.start_offset > 0)


@pytest.mark.parametrize("policy", POLICIES)
async def test_no_record_goes_while_their_files_are_still_being_deleted(
    policy: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Large files take a while, and a pass does not wait so long."""
    monkeypatch.setattr(deleted_topics, "DELETION_TIMEOUT_S", 0.02)
    async with running(*SMALL, f"storage.full.policy={policy}") as single:
        living = await old_records(single)
        topic = await deleted(single, "t", 2 << 20)
        assert single.node.broker is not None
        reclaimer = single.node.broker.space_reclaimer
        free, passes, may_end = reclaimer.free_deleted_topics, list[int](), asyncio.Event()
        remove = single.parts.replica_manager.remove

        async def remove_slowly(topic_id: uuid.UUID, index: int) -> None:
            await may_end.wait()
            await remove(topic_id, index)

        async def count(wanted_bytes: int) -> int:
            passes.append(await free(wanted_bytes))
            return passes[-1]

        monkeypatch.setattr(single.parts.replica_manager, "remove", remove_slowly)
        reclaimer.free_deleted_topics = count
        shrink(single.disk, (1 << 20) - 1)
        await single.until(lambda: len(passes) > 3)
        assert single.disk.exists(single.folder(topic))
        assert living.state.start_offset == 0
        may_end.set()
        await single.until(lambda: not single.disk_space.is_scarce)
        assert living.state.start_offset == 0


@pytest.mark.parametrize("policy", POLICIES)
async def test_no_record_goes_when_their_files_went_after_the_last_look_at_the_disk(
    policy: str,
) -> None:
    async with running(*SMALL, f"storage.full.policy={policy}") as single:
        living = await old_records(single)
        assert single.node.broker is not None
        reclaimer = single.node.broker.space_reclaimer
        reclaim, ended = reclaimer.reclaim, list[bool]()

        async def find_none(wanted_bytes: int) -> int:
            shrink(single.disk, 4 << 20)
            return 0

        async def note_end() -> bool:
            ended.append(await reclaim())
            return ended[-1]

        reclaimer.free_deleted_topics, reclaimer.reclaim = find_none, note_end
        shrink(single.disk, (1 << 20) - 1)
        await single.until(lambda: ended)
        assert living.state.start_offset == 0
