"""A disk that fills up: produce is refused in time, and works again once there is space."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import random
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.log import reserve
from quorate_broker.core.log.disk_layers.ballast import NAME as BALLAST
from quorate_broker.core.metadata import commands
from quorate_broker.runtime.environment import MIN_RESERVE_BYTES
from quorate_broker.runtime.maintenance import read_offsets
from quorate_broker.runtime.replicas import disk_space
from quorate_broker.runtime.replicas.replica_manager import METADATA_GROUP
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import (
    DATA,
    SingleNode,
    consume,
    produce,
    running_node,
)

pytestmark = pytest.mark.virtual_time

RESERVE = 1 << 20
DROP_OLDEST = (f"storage.min.free.bytes={RESERVE}", "storage.full.policy=drop-oldest")


@contextlib.asynccontextmanager
async def running(*overrides: str) -> AsyncIterator[SingleNode]:
    disk = SimDisk(random.Random(1), capacity=100 << 20)
    small = ("log.preallocate.bytes=0", *overrides)
    async with running_node(disk, *small) as single:
        yield single


def fill(disk: SimDisk, free_bytes: int) -> None:
    disk.capacity = disk.capacity - disk.free_bytes("/") + free_bytes


async def test_a_disk_of_several_terabytes_has_the_default_reserve_of_one_gibibyte() -> None:
    async with running() as single:
        _, partition = await single.topic("t")
        single.disk.capacity = 4 << 40
        single.disk.foreign_bytes = single.disk.capacity - (900 << 20)
        await single.until(lambda: partition.state.is_paused)
        assert single.parts.leaders.short == {1}


async def test_failing_measurements_keep_the_last_sizes_and_are_logged_once_a_minute(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with running() as single:
        fill(single.disk, 50 << 20)
        assert await single.disk_space.measure()
        single.disk.fault = lambda operation, _: errno.EIO if operation == "free_bytes" else None
        for _ in range(3):
            assert not await single.disk_space.measure()
        assert single.node.context.disk_space() == (50 << 20, single.disk.capacity)
        assert caplog.text.count("Free disk space cannot be read") == 1


async def test_produce_is_refused_before_the_disk_is_full_and_reads_go_on() -> None:
    async with running(f"storage.min.free.bytes={RESERVE}") as single:
        _, partition = await single.topic("t", retention_ms="-1")
        await produce(partition, (b"k", b"before"))
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: partition.state.is_paused)
        with pytest.raises(KafkaError) as refused:
            await produce(partition, (b"k", b"never"))
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert consume(partition) == [b"before"]
        assert single.parts.leaders.short == {1}
        fill(single.disk, 2 * RESERVE)
        await single.until(lambda: not partition.state.is_paused)
        await produce(partition, (b"k", b"after"))
        assert consume(partition) == [b"before", b"after"]
        assert single.parts.leaders.short == set()


@pytest.fixture
def unknown_offsets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is deleted while it is not known what consumer groups have read."""

    async def fail(*_: object) -> None:
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "no coordinator")

    monkeypatch.setattr(read_offsets.ReadOffsets, "find", fail)


@pytest.mark.usefixtures("unknown_offsets")
async def test_producers_wait_for_space_where_old_records_are_deleted() -> None:
    async with running(*DROP_OLDEST) as single:
        await single.topic("t")
        gate = single.disk_space.produce_gate
        assert not gate.is_closed
        fill(single.disk, RESERVE * 3 // 2)
        await single.until(lambda: gate.is_closed)
        assert not single.disk_space.is_short
        fill(single.disk, 2 * RESERVE)
        await single.until(lambda: not gate.is_closed)


@pytest.mark.usefixtures("unknown_offsets")
async def test_producers_do_not_wait_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_space, "MAX_HOLD_MS", 20)
    async with running(*DROP_OLDEST) as single:
        _, partition = await single.topic("t")
        gate = single.disk_space.produce_gate
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: gate.is_closed)
        await single.until(lambda: not gate.is_closed)
        await single.disk_space.measure()
        assert not gate.is_closed, "not again, until there was space"
        with pytest.raises(KafkaError) as refused:
            await produce(partition, (b"k", b"never"))
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR


async def test_producers_do_not_wait_where_nothing_is_left_to_delete(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running(*DROP_OLDEST) as single:
        found = single.disk_space
        released = asyncio.Event()
        release = found.release_producers

        def release_and_report() -> None:
            release()
            released.set()

        monkeypatch.setattr(found, "release_producers", release_and_report)
        fill(single.disk, RESERVE * 3 // 2)
        await released.wait()
        assert not found.produce_gate.is_closed
        await found.measure()
        assert not found.produce_gate.is_closed


async def test_producers_do_not_wait_where_no_record_is_deleted() -> None:
    async with running(f"storage.min.free.bytes={RESERVE}") as single:
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: single.disk_space.is_short)
        assert not single.disk_space.produce_gate.is_closed


async def test_a_partition_that_is_opened_on_a_full_disk_takes_no_record_from_the_start() -> None:
    async with running(f"storage.min.free.bytes={RESERVE}") as single:
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: single.disk_space.is_short)
        _, partition = await single.topic("t")
        with pytest.raises(KafkaError) as refused:
            await produce(partition, (b"k", b"never"))
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR


async def test_topics_can_be_deleted_and_groups_commit_while_produce_is_refused() -> None:
    """Otherwise no space could ever be freed."""
    async with running(f"storage.min.free.bytes={RESERVE}") as single:
        topic, _ = await single.topic("t")
        await single.topic("u")
        await single.node.context.ensure_internal_topic()
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: single.parts.leaders.short)
        offsets = single.node.context.image.topics["__consumer_offsets"]
        await single.until(lambda: single.parts.replica_manager.get(offsets.id, 0))
        internal = single.parts.replica_manager.get(offsets.id, 0)
        assert internal is not None
        assert not internal.state.is_paused
        assert internal.log.settings.segment_bytes < reserve.MAX_DEFAULT_BYTES / 5
        await single.node.context.controller(commands.DeleteTopics(("t",)))
        await single.until(lambda: single.parts.replica_manager.get(topic.id, 0) is None)
        await single.until(lambda: not single.disk.exists(single.folder(topic)))


async def test_small_changes_of_free_space_at_the_limit_do_not_toggle_produce() -> None:
    async with running(f"storage.min.free.bytes={RESERVE}") as single:
        _, partition = await single.topic("t")
        fill(single.disk, RESERVE - 1)
        await single.until(lambda: partition.state.is_paused)
        fill(single.disk, RESERVE + 1)
        await single.disk_space.measure()
        assert single.disk_space.is_short
        fill(single.disk, RESERVE + RESERVE // 10 + 1)
        await single.disk_space.measure()
        assert not single.disk_space.is_short


@pytest.mark.parametrize("which", ["topic", "metadata"])
async def test_a_replica_that_failed_on_a_full_disk_is_reopened_when_there_is_space(
    which: str,
) -> None:
    async with running("storage.min.free.bytes=0") as single:
        topic, partition = await single.topic("t")
        await produce(partition, (b"k", b"before"))
        name = METADATA_GROUP if which == "metadata" else str(topic.id)
        free = [False]

        def full(operation: str, path: str) -> int | None:
            writes = operation in ("pwrite", "sync") and f"/groups/{name}" in path
            return errno.ENOSPC if writes and not free[0] else None

        single.disk.fault = full
        if which == "metadata":
            metadata = single.parts.controller.partition
            command = single.node.context.controller(
                commands.CreateTopics((commands.NewTopic("u", 1, 1),))
            )
            creating = asyncio.ensure_future(command)
            await single.until(lambda: metadata.error)
            free[0] = True
            await creating
            await single.until(lambda: "u" in single.node.context.image.topics)
        else:
            with pytest.raises(KafkaError) as refused:
                await produce(partition, (b"k", b"lost"))
            assert refused.value.code.retriable
            free[0] = True
            await single.until(lambda: partition.is_leader and not partition.state.is_paused)
            await produce(partition, (b"k", b"after"))
            assert consume(partition)[0] == b"before"
            assert consume(partition)[-1] == b"after"
        assert single.node.failure is None


async def test_metadata_that_failed_on_a_full_disk_is_reopened_before_the_whole_reserve_is_free():
    """Topics must be deleted to free the reserve, and a deletion is a metadata record."""
    async with running(f"storage.min.free.bytes={8 * RESERVE}") as single:
        topic, _ = await single.topic("t")
        metadata = single.parts.controller.partition

        def full(operation: str, path: str) -> int | None:
            writes = operation == "pwrite" and f"/groups/{METADATA_GROUP}" in path
            return errno.ENOSPC if writes else None

        single.disk.fault = full
        going = asyncio.ensure_future(single.node.context.controller(commands.DeleteTopics(("t",))))
        await single.until(lambda: metadata.error)
        single.disk.fault = None
        fill(single.disk, 2 * MIN_RESERVE_BYTES)  # others write, too
        await going
        await single.until(lambda: single.parts.replica_manager.get(topic.id, 0) is None)
        await single.until(lambda: single.disk_space.is_short)


async def test_a_replica_with_another_disk_error_is_not_reopened() -> None:
    async with running("storage.min.free.bytes=0") as single:
        topic, partition = await single.topic("t")

        def broken(operation: str, path: str) -> int | None:
            return errno.EIO if operation == "sync" and str(topic.id) in path else None

        single.disk.fault = broken
        with pytest.raises(KafkaError):
            await produce(partition, (b"k", b"v"))
        single.disk.fault = None
        for _ in range(3):
            await single.disk_space.measure()
        assert partition.error is not None


async def test_expired_segments_are_deleted_as_soon_as_the_disk_is_full() -> None:
    """No byte is free, and the new log start has to be stored before segments are deleted."""
    async with running("storage.min.free.bytes=-1") as single:
        _, partition = await single.topic("t", segment_bytes="1024", retention_ms="1000")
        for number in range(20):
            await produce(partition, (b"%d" % number, b"v" * 500))  # as old as the epoch
        before = partition.state.size_bytes
        single.disk.fill()
        await single.until(lambda: partition.state.size_bytes < before // 4)
        assert partition.state.start_offset > 10
        single.disk.empty()
        await single.until(lambda: not partition.state.is_paused)
        await produce(partition, (b"k", b"after"))


async def test_a_broker_starts_on_a_full_disk_serves_reads_and_takes_writes_when_it_is_not():
    disk = SimDisk(random.Random(1), capacity=100 << 20)
    async with running_node(disk) as single:
        _, partition = await single.topic("t", retention_ms="-1")
        await produce(partition, (b"k", b"before"))
    disk.release_handles()
    for _ in range(3):
        disk.fill()
        async with running_node(disk) as single:
            topic = single.node.context.image.topics["t"]
            await single.until(lambda topic=topic: single.parts.replica_manager.get(topic.id, 0))
            found = single.parts.replica_manager.get(topic.id, 0)
            assert found is not None
            await single.until(lambda found=found: found.is_leader and found.state.is_paused)
            assert consume(found)[0] == b"before"
            with pytest.raises(KafkaError) as refused:
                await produce(found, (b"k", b"never"))
            assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
            disk.empty()
            await single.until(lambda found=found: not found.state.is_paused)
            await produce(found, (b"k", b"after"))
        disk.release_handles()


async def test_a_broker_starts_on_a_full_disk_that_has_no_ballast() -> None:
    """Written by an older version: the space reserved for votes has to suffice."""
    disk = SimDisk(random.Random(1), capacity=100 << 20)
    async with running_node(disk) as single:
        _, partition = await single.topic("t", retention_ms="-1")
        await produce(partition, (b"k", b"before"))
    disk.release_handles()
    disk.unlink(f"{DATA}/{BALLAST}")
    handle = disk.open(f"{DATA}/raft/state.log")
    disk.preallocate(handle, 0, 1 << 20)  # as a killed process leaves it
    disk.release_handles()
    disk.fill()
    async with running_node(disk) as single:
        topic = single.node.context.image.topics["t"]
        await single.until(lambda: single.parts.replica_manager.get(topic.id, 0))
        found = single.parts.replica_manager.get(topic.id, 0)
        assert found is not None
        await single.until(lambda: found.is_leader)
        assert consume(found) == [b"before"]


async def test_group_commits_use_at_most_half_of_the_ballast() -> None:
    async with running() as single:
        topic, _ = await single.topic("t")
        made = commands.NewTopic("committed", 1, 1, internal=True)
        await single.node.context.controller(commands.CreateTopics((made,)))
        await single.until(lambda: "committed" in single.node.context.image.topics)
        offsets = single.node.context.image.topics["committed"]
        await single.until(lambda: single.parts.replica_manager.get(offsets.id, 0))
        commits = single.parts.replica_manager.get(offsets.id, 0)
        assert commits is not None
        await single.until(lambda: commits.is_leader)
        single.disk.fill()

        async def commit_on() -> None:
            while True:
                await produce(commits, (b"k", b"v" * 4_000))
                await single.disk_space.measure()

        with pytest.raises(KafkaError) as refused:
            await commit_on()
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert commits.error is None
        await single.node.context.controller(commands.DeleteTopics(("t",)))
        await single.until(lambda: not single.disk.exists(single.folder(topic)))
