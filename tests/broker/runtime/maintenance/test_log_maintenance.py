"""Background work on logs: retention, compaction, scrubbing."""

from __future__ import annotations

import asyncio
import dataclasses
import errno
import random
import struct
import threading
from collections.abc import Awaitable, Callable
from unittest import mock

import pytest

from quorate_broker.core.log.compaction import cleaner
from quorate_broker.core.metadata import commands
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.node.maintenance import make_log_maintenance
from quorate_broker.runtime.maintenance.log_maintenance import LogMaintenance, compaction, retention
from quorate_broker.runtime.maintenance.log_maintenance.compaction import ByteRateLimit
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.partition_harness import ManualClock
from quorate_testkit.broker.harnesses.single_node import SingleNode, consume, produce, running_node

VALUE = b"v" * 400
SEGMENT = "1024"


def run(
    test: Callable[[SingleNode, LogMaintenance], Awaitable[None]],
    *overrides: str,
    disk: SimDisk | None = None,
) -> None:
    disk = disk or SimDisk(random.Random(1))

    async def main() -> None:
        chosen = ("log.preallocate.bytes=0", "log.cleaner.enable=false", *overrides)
        async with running_node(disk, *chosen) as single:
            keeping = make_log_maintenance(
                single.parts, single.disk_space, lambda _: asyncio.sleep(0, False)
            )
            await test(single, keeping)

    virtual_time.run(main())


async def fill(partition: Partition, batches: int, timestamp_ms: int | None = None) -> None:
    """Batches of one record, two to a segment."""
    now_ms = virtual_time.LoopClock().wall_ms()
    for number in range(batches):
        value = b"%d" % number + VALUE
        key = b"k%d" % (number % 2)
        at_ms = now_ms if timestamp_ms is None else timestamp_ms
        await produce(partition, (key, value), timestamp_ms=at_ms)


async def opened(single: SingleNode, name: str) -> Partition:
    """The partition of a topic that was there before the start."""
    topic = single.node.context.image.topics[name]
    await single.until(lambda: single.parts.replica_manager.get(topic.id, 0))
    partition = single.parts.replica_manager.get(topic.id, 0)
    assert partition is not None
    await single.until(lambda: partition.is_leader)
    return partition


async def checkpoint(single: SingleNode, partition: Partition) -> None:
    """Write a checkpoint, so that the present records may be compacted."""
    newest = partition.log.last_index
    partition._replica.checkpoint(virtual_time.LoopClock().monotonic_ms())
    partition._kick()
    await single.until(lambda: partition.log.checkpoint_index >= newest)


def test_segments_beyond_the_retention_size_go() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", retention_bytes="2000", segment_bytes=SEGMENT)
        await fill(partition, 20)
        before = partition.state.size_bytes
        keeping.retention.apply(check_all=True)
        await single.until(lambda: partition.state.start_offset > 0)
        assert 2000 <= partition.state.size_bytes < before
        assert partition.state.high_watermark == 20
        assert len(consume(partition)) == 20 - partition.state.start_offset

    run(test)


def test_segments_beyond_the_retention_time_go_and_younger_ones_stay() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", retention_ms="3600000", segment_bytes=SEGMENT)
        await fill(partition, 6, timestamp_ms=1_000)
        await fill(partition, 6)
        keeping.retention.apply(check_all=True)
        await single.until(lambda: partition.state.start_offset > 0)
        keeping.retention.apply(check_all=True)
        assert 4 <= partition.state.start_offset <= 6
        assert partition.state.high_watermark == 12

    run(test)


def test_a_replay_makes_few_segments_and_still_expires_on_time() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        hour_ms, now_ms = 3_600_000, virtual_time.LoopClock().wall_ms()
        limits = {"segment_ms": "600000", "retention_ms": str(250 * hour_ms + hour_ms // 2)}
        _, partition = await single.topic("t", **limits)
        for hours in range(300, 0, -1):
            await produce(partition, (b"k", b"v"), timestamp_ms=now_ms - hours * hour_ms)
        bases = [segment.base_offset for segment in partition.log.segments]
        assert len(bases) < 26
        assert 50 not in bases
        keeping.retention.apply_settings()
        task = asyncio.create_task(keeping.retention.run())
        await single.until(lambda: partition.state.start_offset == 50)
        assert len(consume(partition)) == 250
        task.cancel()

    run(test)


def test_old_records_stay_until_the_regular_look_at_their_age() -> None:
    """Records with old timestamps of their producer are kept long enough to be read."""

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", segment_bytes=SEGMENT)
        await fill(partition, 6, timestamp_ms=1_000)
        starts = partition.log.starts
        keeping.retention.apply(check_all=False)
        assert partition.log.starts == starts == []
        keeping.retention.apply(check_all=True)
        await single.until(lambda: partition.state.start_offset > 0)

    run(test)


def test_a_compacted_topic_loses_nothing_to_its_age() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic(
            "t", cleanup_policy="compact", retention_ms="1", segment_bytes=SEGMENT
        )
        await fill(partition, 6, timestamp_ms=1_000)
        starts = partition.log.starts
        keeping.retention.apply(check_all=True)
        assert partition.log.starts == starts == []
        assert partition.state.start_offset == 0

    run(test)


def test_retention_is_looked_at_again_when_a_log_has_grown() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", retention_bytes="2000", segment_bytes=SEGMENT)
        keeping.retention.apply(check_all=True)
        await fill(partition, 20)
        keeping.retention.apply(check_all=False)
        await single.until(lambda: partition.state.start_offset > 0)

    run(test)


def test_a_setting_that_is_changed_takes_effect_on_logs_that_are_open() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", segment_bytes=SEGMENT)
        keeping.retention.apply(check_all=False)
        assert partition.log.settings.segment_bytes == int(SEGMENT)
        command = commands.ChangeTopicConfigs(
            changes=(commands.ConfigChange("t", {"segment.bytes": "4096"}),)
        )
        await single.node.context.controller(command)
        image = single.node.context.image
        await single.until(lambda: image.topics["t"].config == {"segment.bytes": "4096"})
        keeping.retention.apply(check_all=False)
        assert partition.log.settings.segment_bytes == 4096

    run(test)


def test_of_each_key_the_newest_record_stays() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic(
            "t", cleanup_policy="compact", segment_bytes=SEGMENT, min_cleanable_dirty_ratio="0"
        )
        await fill(partition, 20)
        await checkpoint(single, partition)
        before = partition.state.size_bytes
        assert await keeping.compaction.clean(topic, partition)
        assert partition.state.size_bytes < before / 3
        assert not await keeping.compaction.clean(topic, partition)

    disk = SimDisk(random.Random(1))
    run(test, disk=disk)

    async def again(single: SingleNode, keeping: LogMaintenance) -> None:
        partition = await opened(single, "t")
        assert partition.state.high_watermark == 20
        values = consume(partition)
        assert len(values) < 5
        assert values[-2:] == [b"18" + VALUE, b"19" + VALUE]

    run(again, disk=disk)  # what was in memory is gone


def test_aborted_transactions_leave_the_table_with_their_records() -> None:
    disk = SimDisk(random.Random(1))

    def count_aborted(partition: Partition) -> int:
        return len(partition.state.aborted_transactions(0, partition.state.high_watermark))

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic(
            "t", cleanup_policy="compact", segment_bytes=SEGMENT, min_cleanable_dirty_ratio="0"
        )
        for _ in range(20):
            await write_aborted(partition, ProducerIdAndEpoch(7, 0), b"aborted" + VALUE)
        await fill(partition, 4)
        await write_aborted(partition, ProducerIdAndEpoch(7, 0), b"last" + VALUE)
        await checkpoint(single, partition)
        assert count_aborted(partition) == 21
        assert await keeping.compaction.clean(topic, partition)
        await fill(partition, 1)
        await checkpoint(single, partition)
        assert count_aborted(partition) == 1
        offset = partition.state.high_watermark - 1
        assert [one.last_offset for one in partition.state.aborted_transactions(0, offset)] == [
            offset - 1
        ]

    run(test, disk=disk)

    async def again(single: SingleNode, keeping: LogMaintenance) -> None:
        partition = await opened(single, "t")
        assert count_aborted(partition) == 1
        values = consume(partition)
        assert b"last" + VALUE in values
        assert b"aborted" + VALUE not in values

    run(again, disk=disk)


async def write_aborted(partition: Partition, producer: ProducerIdAndEpoch, value: bytes) -> None:
    """One record in a transaction that is aborted."""
    verification = partition.begin_verification(producer)
    assert verification is not None
    verification.is_confirmed = True
    raw = batch.build(
        [batch.Record(b"k", value)],
        timestamp_ms=virtual_time.LoopClock().wall_ms(),
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        attributes=batch.TRANSACTIONAL,
    )
    await partition.append(memoryview(raw), batch.parse_header(raw), -1, 10_000)
    await partition.end_transaction(TransactionMarker(*producer, False, 0), 1)


def test_a_topic_may_have_both_retention_and_compaction() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        settings = {"segment_bytes": SEGMENT, "min_cleanable_dirty_ratio": "0"}
        both = {"cleanup_policy": "compact,delete", "retention_ms": "3600000"}
        topic, partition = await single.topic("t", **both, **settings)
        await produce(partition, (b"never again", b"old" + VALUE), timestamp_ms=1_000)
        await fill(partition, 5, timestamp_ms=1_000)
        await fill(partition, 20)
        await checkpoint(single, partition)
        keeping.retention.apply(check_all=True)
        await single.until(lambda: partition.state.start_offset > 0)
        assert partition.state.start_offset == 6, "by age, with the only record of a key"
        assert await keeping.compaction.clean(topic, partition)

    disk = SimDisk(random.Random(1))
    run(test, disk=disk)

    async def again(single: SingleNode, keeping: LogMaintenance) -> None:
        partition = await opened(single, "t")
        assert (partition.state.start_offset, partition.state.high_watermark) == (6, 26)
        assert consume(partition) == [b"18" + VALUE, b"19" + VALUE]

    run(again, disk=disk)  # what was in memory is gone


def test_a_cleaning_is_throttled_by_all_that_it_reads_and_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    spent: list[int] = []

    class Counting(ByteRateLimit):
        def consume(self, size: int) -> None:
            assert self._bytes_per_s() == 123_456
            spent.append(size)

    monkeypatch.setattr(compaction, "ByteRateLimit", Counting)

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        settings = {"segment_bytes": SEGMENT, "min_cleanable_dirty_ratio": "0"}
        topic, partition = await single.topic("t", cleanup_policy="compact", **settings)
        await fill(partition, 20)
        await checkpoint(single, partition)
        sealed = sum(one.size for one in partition.log.segments[:-1])
        assert await keeping.compaction.clean(topic, partition)
        assert 2 * sealed < sum(spent) < 3 * sealed, "it reads everything twice, and writes"

    run(test, "log.cleaner.io.max.bytes.per.second=123456")


def test_internal_topics_are_compacted_while_another_compaction_runs() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        settings = {"cleanup.policy": "compact", "segment.bytes": SEGMENT}
        _, large = await single.topic("large", cleanup_policy="compact", segment_bytes=SEGMENT)
        single.workers.held = []
        await fill(large, 20)
        await checkpoint(single, large)
        await single.until(lambda: single.workers.held)
        new = commands.NewTopic("__commits", 1, 1, config=settings, internal=True)
        await single.node.context.controller(commands.CreateTopics(topics=(new,)))
        await single.until(lambda: "__commits" in single.node.context.image.topics)
        commits = await opened(single, "__commits")
        await fill(commits, 20)
        await checkpoint(single, commits)
        await single.until(lambda: commits.log.clean_to)
        assert (large.log.clean_to, len(single.workers.held)) == (0, 1)
        single.workers.held.pop()()

    run(test, "log.cleaner.enable=true", "log.cleaner.backoff.ms=0")


async def change(single: SingleNode, name: str, value: str) -> None:
    command = commands.ChangeTopicConfigs(changes=(commands.ConfigChange("t", {name: value}),))
    await single.node.context.controller(command)
    await single.until(lambda: single.node.context.image.topics["t"].config.get(name) == value)


@pytest.mark.parametrize(
    ("name", "value", "goes_on"),
    [
        ("segment.bytes", "4096", True),
        ("compression.type", "zstd", True),
        ("cleanup.policy", "delete", False),
        ("min.compaction.lag.ms", "3600000", False),
        ("delete.retention.ms", "604800000", False),
    ],
)
def test_a_step_of_a_compaction_is_discarded_if_its_topic_now_keeps_more(
    monkeypatch: pytest.MonkeyPatch, name: str, value: str, goes_on: bool
) -> None:
    usual = compaction.topic_cleaner
    monkeypatch.setattr(
        compaction, "topic_cleaner", lambda *given: dataclasses.replace(usual(*given), max_bytes=1)
    )
    close = mock.create_autospec(cleaner.Cleaning.close, side_effect=cleaner.Cleaning.close)
    monkeypatch.setattr(cleaner.Cleaning, "close", close)

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic("t", cleanup_policy="compact", segment_bytes=SEGMENT)
        await fill(partition, 8)
        await checkpoint(single, partition)
        found, held = partition.log, []
        single.workers.held = held
        cleaning = asyncio.ensure_future(keeping.compaction.clean(topic, partition))
        await single.until(lambda: held)
        held.pop()()
        await single.until(lambda: held)
        await change(single, name, value)
        single.workers.held = None
        held.pop()()
        assert await cleaning == goes_on
        await single.until(lambda: not found.swapping)
        emptied = sum(segment.size < len(VALUE) for segment in found.segments[:-1])
        assert emptied == (3 if goes_on else 1)
        assert not [one for one in single.disk.listdir(found.path) if one.endswith(".cleaned")]
        assert close.call_count == 1, "the key map is freed"

    run(test)


def test_a_log_that_has_waited_for_its_turn_is_compacted_by_the_current_settings() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic("t", cleanup_policy="compact", segment_bytes=SEGMENT)
        await fill(partition, 8)
        await checkpoint(single, partition)
        await change(single, "min.compaction.lag.ms", "3600000")
        assert not await keeping.compaction.clean(topic, partition)

    run(test)


@pytest.mark.parametrize(("policy", "segments"), [("compact", 2), ("delete", 1)])
def test_the_maximum_compaction_lag_rolls_the_active_segment(policy: str, segments: int) -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, partition = await single.topic("t", cleanup_policy=policy, max_compaction_lag_ms="5000")
        for timestamp_ms in (1_000, 6_000, 7_000):
            await fill(partition, 1, timestamp_ms)
        assert len(partition.log.segments) == segments

    run(test)


@pytest.mark.traceback("a number that does not fit")
def test_a_log_whose_compaction_failed_is_skipped_until_it_has_changed(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """One batch that the log cleaner cannot process must not end a broker."""
    tried = 0

    def broken(*_: object) -> None:
        nonlocal tried
        tried += 1
        raise struct.error("a number that does not fit")

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        settings = {"segment_bytes": SEGMENT, "min_cleanable_dirty_ratio": "0"}
        topic, partition = await single.topic("t", cleanup_policy="compact,delete", **settings)
        await fill(partition, 20)
        await checkpoint(single, partition)
        with monkeypatch.context() as patched:
            patched.setattr(cleaner.Cleaning, "run", broken)
            assert not await keeping.compaction.clean(topic, partition)
            assert not await keeping.compaction.clean(topic, partition)
        assert tried == 1
        assert [one.exc_info is not None for one in caplog.records].count(True) == 1
        assert partition.is_leader
        assert not await keeping.compaction.clean(topic, partition), (
            "all that it failed on is still there"
        )
        partition.move_start(4)
        await single.until(lambda: partition.log.segments[0].base_offset > 0)
        assert await keeping.compaction.clean(topic, partition)

    run(test)


@pytest.mark.parametrize("is_internal", [True, False])
def test_a_log_is_compacted_on_a_full_disk_if_its_remaining_records_fit(is_internal: bool) -> None:
    """Group commits may use the reserve and would exhaust it, so they get all free space."""

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic("t", cleanup_policy="compact")
        for key in (b"a", b"b", b"a", b"b"):
            await produce(partition, (key, bytes(50_000)))
        partition.roll()
        await checkpoint(single, partition)
        await single.until(lambda: partition.log.segments[0].sealed)
        task = keeping.internal_compaction if is_internal else keeping.compaction
        used, report = single.disk.capacity - single.disk.free_bytes("/"), single.parts.compaction
        single.disk.capacity = used + (80_000 if is_internal else 160_000)
        await single.until(lambda: single.disk_space.is_short)
        assert not await task.clean(topic, partition)
        assert task.find_obstacle(partition) == compaction.NO_SPACE
        read_bytes = report.io_bytes
        assert not await task.clean(topic, partition)
        assert (report.io_bytes, report.failures) == (read_bytes, 1)
        single.disk.capacity = used + (120_000 if is_internal else 240_000)
        await single.disk_space.measure()
        assert single.disk_space.is_short
        assert await task.clean(topic, partition)
        assert (report.removed_records, task.find_obstacle(partition)) == (2, None)

    run(test, f"storage.min.free.bytes={1 << 20}")


@pytest.mark.parametrize("policy", ["refuse", "drop-oldest"])
def test_temporary_files_cause_no_deletion_and_no_refused_write(policy: str) -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        _, orders = await single.topic("orders", segment_bytes=SEGMENT)
        await fill(orders, 20)
        topic, table = await single.topic("t", cleanup_policy="compact")
        for number in range(12):
            await produce(table, (b"%d" % (number % 10), bytes(200_000)))
        table.roll()
        await checkpoint(single, table)
        await single.until(lambda: table.log.segments[0].sealed)
        single.disk.capacity += 2_700_000 - single.disk.free_bytes("/")
        single.workers.held = held = []
        cleaning = asyncio.ensure_future(keeping.compaction.clean(topic, table))
        await single.until(lambda: held)
        with mock.patch.object(keeping.compaction.logs, "is_pinned", return_value=True):
            held.pop()()  # a backup delays the swap
            await virtual_time.advance(10)
            assert single.disk.free_bytes("/") < single.disk_space.reserve_bytes
            await fill(orders, 2)
            assert (orders.state.start_offset, single.disk_space.is_scarce) == (0, False)
            await produce(orders, (None, bytes(300_000)))
            assert not await cleaning, "the files make way for records"
        assert single.disk.free_bytes("/") > 2_000_000
        assert orders.state.start_offset == 0

    with mock.patch.object(retention, "MIN_SEGMENT_BYTES", 1 << 30):
        run(test, f"storage.min.free.bytes={1 << 20}", f"storage.full.policy={policy}")


def test_no_fetch_lists_an_abort_whose_marker_is_gone() -> None:
    """A consumer would skip the producer's next transaction."""
    disk = SimDisk(random.Random(1))

    def check(partition: Partition) -> None:
        found = (header for _, header, _ in partition.log.walk(0, 1_000))
        assert [one.base_offset for one in found if one.is_control and one.count] == [5]
        assert partition.state.aborted_transactions(0, 7) == []
        assert partition.state.list_aborted_since(0, 10) == []

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic(
            "t", cleanup_policy="compact", delete_retention_ms="0", max_compaction_lag_ms="9999999"
        )
        for _ in range(3):
            await write_aborted(partition, ProducerIdAndEpoch(7, 0), b"aborted")
        await produce(partition, (b"k", None))
        partition.roll()
        await checkpoint(single, partition)
        await single.until(lambda: partition.log.segments[0].sealed)
        assert len(partition.state.aborted_transactions(0, 7)) == 3
        for _ in range(2):
            assert await keeping.compaction.clean(topic, partition)
        check(partition)

    async def again(single: SingleNode, keeping: LogMaintenance) -> None:
        check(await opened(single, "t"))

    run(test, disk=disk)
    run(again, disk=disk)


@pytest.mark.parametrize("what", ["deleted", "fenced"])
def test_a_cleaning_ends_soon_when_its_log_is_gone(what: str) -> None:
    """It must not write files into a folder that is being removed."""

    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic(
            "t", cleanup_policy="compact", segment_bytes=SEGMENT, min_cleanable_dirty_ratio="0"
        )
        await fill(partition, 20)
        await checkpoint(single, partition)
        single.workers.held = []
        cleaning = asyncio.ensure_future(keeping.compaction.clean(topic, partition))
        await single.until(lambda: single.workers.held)
        if what == "deleted":
            await single.node.context.controller(commands.DeleteTopics(("t",)))
            await single.until(lambda: single.parts.replica_manager.get(topic.id, 0) is None)
            assert single.disk.exists(single.folder(topic))
        else:
            partition.fail(OSError(errno.EIO, "bad sector"))
        settling = asyncio.ensure_future(partition.settled())
        await asyncio.sleep(0)
        assert not settling.done()
        single.workers.held.pop()()
        assert not await cleaning
        await settling
        files = single.disk.listdir(single.folder(topic)) if what == "fenced" else []
        assert [name for name in files if name.endswith(".cleaned")] == []
        if what == "deleted":
            await single.until(lambda: not single.disk.exists(single.folder(topic)))

    run(test, "topic.delete.retention.ms=0")


def test_corruption_in_a_sealed_segment_fences_the_only_replica() -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic("t", segment_bytes=SEGMENT)
        await fill(partition, 6)
        await keeping.scrubbing.scrub(partition)
        assert partition.error is None
        first = f"{single.folder(topic)}/{partition.log.segments[0].name}"
        single.disk.flip(first, 200)
        await keeping.scrubbing.scrub(partition)
        assert isinstance(partition.error, CorruptReplica)
        assert single.disk.exists(first)  # nobody else has it: it is kept as it is
        assert not partition.is_leader

    run(test)


def test_work_is_throttled_and_stops_being_so_when_the_node_stops() -> None:
    clock, waits = ManualClock(), []

    class Stop(threading.Event):
        def wait(self, timeout: float | None = None) -> bool:
            assert timeout is not None
            waits.append(timeout)
            clock.now_ms += int(timeout * 1000)
            return False

    throttle = ByteRateLimit(clock, lambda: 1_000, Stop())
    throttle.consume(500)
    throttle.consume(500)
    assert waits == [0.5, 0.5]
    clock.now_ms += 2_000
    throttle.consume(1_000)
    assert waits == [0.5, 0.5]


@pytest.mark.parametrize("everything", [True, False])
def test_the_scrubber_runs_at_its_interval_or_is_off(everything: bool) -> None:
    async def test(single: SingleNode, keeping: LogMaintenance) -> None:
        topic, partition = await single.topic("t", segment_bytes=SEGMENT)
        await fill(partition, 6)
        single.disk.flip(f"{single.folder(topic)}/{partition.log.segments[0].name}", 200)
        if everything:
            await single.until(lambda: partition.error is not None)
        else:
            waiting = asyncio.ensure_future(keeping.scrubbing.run())
            for _ in range(50):
                await asyncio.sleep(0)
            assert not waiting.done(), "it runs when the interval changes"
            assert partition.error is None
            waiting.cancel()

    run(test, f"log.scrub.interval.ms={1 if everything else 0}")
