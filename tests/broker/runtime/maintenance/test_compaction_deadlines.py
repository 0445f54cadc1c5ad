"""`max.compaction.lag.ms` on an idle topic, in virtual time and with the default intervals."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Iterator

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import SingleNode, consume, produce, running_node

LAG_S, KEPT_S = 60, 50
DEADLINE = {
    "cleanup_policy": "compact",
    "max_compaction_lag_ms": f"{LAG_S}000",
    "delete_retention_ms": f"{KEPT_S}000",
}
KEY, VALUE = b"a person", b"an address"


def run(test: Callable[[SingleNode], Awaitable[None]], disk: SimDisk | None = None) -> None:
    async def main() -> None:
        async with running_node(
            disk or SimDisk(random.Random(1)), "log.preallocate.bytes=0", timeout_s=1_000
        ) as one:
            await test(one)

    virtual_time.run(main())


def now_ms() -> int:
    return virtual_time.LoopClock().wall_ms()


def has(single: SingleNode, partition: Partition, text: bytes) -> bool:
    path = partition.log.path
    return any(text in single.disk.content(f"{path}/{name}") for name in single.disk.listdir(path))


def add_cut_file(single: SingleNode, partition: Partition) -> None:
    handle = single.disk.open(f"{partition.log.path}/{0:020}.5-9.0a0b0c0d.cut", create=True)
    single.disk.pwrite(handle, [VALUE], 0)
    single.disk.close(handle)


def list_overdue(single: SingleNode) -> Iterator[tuple[str, tuple[str, ...]]]:
    for one in single.parts.conditions.own:
        if one.kind == "compaction_overdue":
            yield one.reason, one.partitions


@pytest.mark.parametrize("shift_ms", [0, 3_000_000, -86_400_000, None])
@pytest.mark.parametrize("min_lag_s", [0, 30])
def test_the_value_and_then_the_key_go_in_time(shift_ms: int | None, min_lag_s: int) -> None:
    """A producer's timestamps neither delay nor hasten the deadline."""
    if min_lag_s:  # as in Kafka, the minimum lag counts from the timestamps
        shift_ms = min(0, shift_ms or 0)

    async def test(single: SingleNode) -> None:
        _, partition = await single.topic("t", **DEADLINE, min_compaction_lag_ms=f"{min_lag_s}000")
        await virtual_time.advance(6)
        add_cut_file(single, partition)
        for key, value in ((b"other", b"stays"), (KEY, VALUE), (KEY, None)):
            at_ms = -1 if shift_ms is None else now_ms() + shift_ms
            await produce(partition, (key, value), timestamp_ms=at_ms)
        written_ms, report = now_ms(), single.parts.compaction
        await virtual_time.advance(5)
        assert report.compactions == 0 < report.dirty_bytes
        assert report.compacted_ms[partition.group] <= written_ms
        await virtual_time.advance(LAG_S - 5)
        assert (has(single, partition, VALUE), has(single, partition, KEY)) == (False, True)
        assert report.compacted_ms[partition.group] > written_ms
        await virtual_time.advance(KEPT_S)
        assert not has(single, partition, KEY)
        assert consume(partition) == [b"stays"]
        read_bytes = report.io_bytes
        await virtual_time.advance(2 * LAG_S)
        assert (report.io_bytes, report.compactions, report.dirty_bytes) == (read_bytes, 2, 0)
        assert not list(list_overdue(single))

    run(test)


def test_a_restart_forgets_no_deadline() -> None:
    disk = SimDisk(random.Random(1))

    async def write(single: SingleNode) -> None:
        _, partition = await single.topic("t", **DEADLINE)
        await produce(partition, (KEY, VALUE), (KEY, None), timestamp_ms=now_ms())

    def expect(wait_s: int, has_key: bool) -> Callable[[SingleNode], Awaitable[None]]:
        async def test(single: SingleNode) -> None:
            await virtual_time.advance(wait_s)
            topic = single.node.context.image.topics["t"]
            assert (partition := single.parts.replica_manager.get(topic.id, 0)) is not None
            assert (has(single, partition, VALUE), has(single, partition, KEY)) == (False, has_key)

        return test

    for test in (write, expect(LAG_S, True), expect(LAG_S + KEPT_S, False)):
        run(test, disk)


def test_an_open_transaction_makes_compaction_overdue_until_it_ends() -> None:
    async def test(single: SingleNode) -> None:
        _, partition = await single.topic("t", **DEADLINE)
        producer = ProducerIdAndEpoch(7, 0)
        verification = partition.begin_verification(producer)
        assert verification is not None
        verification.is_confirmed = True
        raw = batch.build(
            [batch.Record(KEY, VALUE)],
            timestamp_ms=now_ms(),
            producer_id=7,
            producer_epoch=0,
            attributes=batch.TRANSACTIONAL,
        )
        await partition.append(memoryview(raw), batch.parse_header(raw), -1, 10_000)
        await virtual_time.advance(2 * LAG_S)
        assert list(list_overdue(single)) == [("a transaction is still open", ("t/0",))]
        values = {m.name: m.samples[0].value for m in single.parts.compaction.list_metrics()}
        assert values["quorate_compaction_overdue_logs"] == 1
        assert values["quorate_compaction_lag_seconds"] > LAG_S
        assert values["quorate_compaction_io_bytes"] == 0
        await partition.end_transaction(TransactionMarker(*producer, False, 0), 1)
        await virtual_time.advance(LAG_S)
        assert not has(single, partition, VALUE)
        assert not list(list_overdue(single))

    run(test)


def test_retention_deletes_the_cut_files_of_its_segments() -> None:
    async def test(single: SingleNode) -> None:
        _, partition = await single.topic("t")
        add_cut_file(single, partition)
        await produce(partition, (KEY, b"v"), timestamp_ms=now_ms())
        await virtual_time.advance(10)
        assert has(single, partition, VALUE)
        change = commands.ConfigChange("t", {"retention.ms": "1"})
        await single.node.context.controller(commands.ChangeTopicConfigs(changes=(change,)))
        await virtual_time.advance(610)
        assert not has(single, partition, VALUE)
        assert not has(single, partition, KEY)

    run(test)


def test_equal_lags_make_few_segments() -> None:
    async def test(single: SingleNode) -> None:
        lags = {"min_compaction_lag_ms": "3600000", "max_compaction_lag_ms": "3600000"}
        _, partition = await single.topic("t", **DEADLINE | lags)
        for _ in range(30):
            await produce(partition, (KEY, VALUE), timestamp_ms=now_ms())
            await virtual_time.advance(1)
        assert len(partition.log.segments) <= 2

    run(test)


def test_the_minimum_lag_is_named_when_it_makes_compaction_overdue() -> None:
    async def test(single: SingleNode) -> None:
        _, partition = await single.topic("t", **DEADLINE, min_compaction_lag_ms="1000")
        await produce(partition, (KEY, VALUE), (KEY, None), timestamp_ms=now_ms() + 3_600_000)
        await virtual_time.advance(2 * LAG_S)
        reason = "the records' timestamps are newer than min.compaction.lag.ms allows"
        assert list(list_overdue(single)) == [(reason, ("t/0",))]

    run(test)


@pytest.mark.parametrize("start_offset", [1, 2, 3])
def test_a_log_start_inside_a_segment_does_not_count_as_compaction(start_offset: int) -> None:
    async def test(single: SingleNode) -> None:
        _, partition = await single.topic("t", **DEADLINE)
        await produce(partition, (KEY, VALUE), (KEY, None), timestamp_ms=now_ms())
        written_ms, report = now_ms(), single.parts.compaction
        await virtual_time.advance(15)
        await produce(partition, (b"other", b"stays"), timestamp_ms=now_ms())
        await partition.move_start(start_offset)
        await virtual_time.advance(6)
        is_reported = report.compacted_ms[partition.group] > written_ms
        assert not (is_reported and has(single, partition, VALUE))
        await virtual_time.advance(LAG_S - 21)
        assert not has(single, partition, VALUE)
        assert report.compacted_ms[partition.group] > written_ms

    run(test)
