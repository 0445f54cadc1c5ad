"""A state machine on a partition: it loads, executes commands, and answers every one."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
from collections.abc import AsyncIterator
from typing import Any

import pytest

from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.partition import hosted
from quorate_broker.core.partition.hosted import Follower, Host, submit_to_all
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.messages import Append, Heartbeat, HeartbeatReply
from quorate_broker.core.raft.state_machine import Outcome, ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.lent_replica import LentReplica
from quorate_testkit.broker.harnesses.partition_harness import ALONE, OTHER, THIRD, PartitionHarness
from quorate_testkit.waiting import until

PRODUCER = ProducerIdAndEpoch(7, 3)


@pytest.fixture(autouse=True)
def unlimited_loads(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a slow machine, a load would wait for a timer, and so outlast the harness's turns."""
    monkeypatch.setattr(hosted, "_LOADS", pacing.Burst(math.inf))


class Tally:
    """Writes every text that it is given; `?` reads all of them and writes nothing."""

    def __init__(self) -> None:
        self.seen: list[bytes | None] = []

    def replay(self, header: batch.BatchHeader, record: batch.Record, offset: int) -> None:
        assert offset == len(self.seen)
        self.seen.append(record.value)

    def ended(self, producer_id: int, committed: bool) -> None:
        raise AssertionError("it writes in no transaction")

    def handle(self, ticket: int, command: object, now_ms: int) -> Outcome:
        assert isinstance(command, bytes)
        if command == b"?":
            return Outcome(replies=((ticket, list(self.seen)),))
        record = batch.Record(None, command)
        return Outcome(records=(record,), replies=((ticket, len(self.seen)),))

    def expire(self, now_ms: int) -> Outcome:
        return Outcome()

    def start_leading(self, now_ms: int) -> Outcome:
        return Outcome()


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[PartitionHarness]:
    async with asyncio.timeout(10):
        yield PartitionHarness()


def code(future: asyncio.Future[Any]) -> ErrorCode:
    error = future.exception()
    assert isinstance(error, KafkaError)
    return error.code


async def leading(harness: PartitionHarness) -> tuple[Any, Host]:
    partition = harness.partition()
    host = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
    await harness.elect(partition)
    assert host.machine is not None
    return partition, host


def foreign(term: int) -> bytearray:
    return batch.build([batch.Record(None, b"theirs")], timestamp_ms=0, leader_epoch=term)


async def test_a_command_decides_on_what_is_not_committed_yet_and_its_reply_waits() -> None:
    async with running() as harness:
        partition, host = await leading(harness)
        first, second, asked = (host.submit(text) for text in (b"a", b"b", b"?"))
        await harness.flush()
        assert not any(future.done() for future in (first, second, asked))
        await harness.acknowledge(partition)
        assert (first.result(), second.result()) == (0, 1)
        assert asked.result() == [b"a", b"b"]


@pytest.mark.needs("extension")
async def test_a_reply_waits_for_the_commit_also_while_the_log_is_lent() -> None:
    async with running() as harness:
        lent = LentReplica()
        partition = Partition(lent.replica, harness)
        host = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.flush()
        lent.lend()
        written, asked = host.submit(b"a"), host.submit(b"?")
        await harness.flush()
        assert lent.replica.state.loan is not None
        assert not written.done()
        assert not asked.done()
        lent.sync()
        partition.refresh()
        await harness.flush()
        assert (written.result(), asked.result()[1:]) == (1, [b"a"])


@pytest.mark.needs("extension")
async def test_a_machine_that_loads_from_a_lent_log_sees_its_uncommitted_records() -> None:
    async with running() as harness:
        lent = LentReplica()
        lent.lend()
        raw = batch.build([batch.Record(None, b"a")], timestamp_ms=0)
        lent.replica.propose(raw, batch.parse_header(raw))
        partition = Partition(lent.replica, harness)
        host = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        assert host.machine.seen[1:] == [b"a"]


async def test_a_machine_is_called_again_for_a_deadline_that_it_has_postponed() -> None:
    class Postponing(Tally):
        deadline_ms = 0

        def handle(self, ticket: int, command: object, now_ms: int) -> Outcome:
            self.deadline_ms = command
            return Outcome(replies=((ticket, None),), deadline_ms=command)

        def expire(self, now_ms: int) -> Outcome:
            self.seen.append(b"called")
            return Outcome(deadline_ms=self.deadline_ms if len(self.seen) == 1 else None)

    async with running() as harness:
        partition = harness.partition()
        host = Host(partition, Postponing, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.elect(partition)
        for deadline_ms in 3_600_000, 1, 2:
            host.notify(deadline_ms)
        await until(lambda: len(host.machine.seen) == 2)


async def test_a_replica_that_is_not_leader_refuses_commands() -> None:
    async with running() as harness:
        host = Host(harness.partition(), Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        assert code(host.submit(b"a")) is ErrorCode.NOT_COORDINATOR


async def test_a_reply_is_never_released_by_another_leaders_commit_index() -> None:
    """A read-only command arrives in the loop turn in which the leadership was lost."""
    async with running() as harness:
        partition, host = await leading(harness)
        written = host.submit(b"mine")
        await harness.flush()
        partition.receive(OTHER, Append(2, 0, 1, 1, (foreign(2),)))
        assert partition.state.commit_index == 1
        asked = host.submit(b"?")
        assert code(asked) is ErrorCode.NOT_COORDINATOR
        await harness.flush()
        assert code(written) is ErrorCode.NOT_COORDINATOR


async def test_a_refused_append_answers_all_commands_and_the_state_machine_reloads() -> None:
    """After a failed leadership transfer this node still leads, and nothing else wakes the host."""
    async with running() as harness:
        partition, host = await leading(harness)
        last = partition.log.last_index
        for now_ms in range(150, 1_050, 150):
            harness.clock.now_ms = now_ms
            partition.tick(now_ms)
            partition.receive(THIRD, HeartbeatReply(1, -1, -1))
        partition.transfer_leadership(THIRD.node_id)
        refused = host.submit(b"a")
        assert code(refused) is ErrorCode.NOT_COORDINATOR
        assert host.machine is None
        while harness.clock.now_ms < 3_000:
            harness.clock.now_ms += 150
            partition.tick(harness.clock.now_ms)
            partition.receive(OTHER, HeartbeatReply(1, last, last))
            await harness.flush()
        while host.machine is None:
            await asyncio.sleep(hosted.RELOAD_S / 10)
        again = host.submit(b"a")
        await harness.flush()
        await harness.acknowledge(partition)
        assert again.result() == 0


async def test_tickets_of_a_partition_that_goes_away_are_answered() -> None:
    async with running() as harness:
        partition, host = await leading(harness)
        waiting = host.submit(b"a")
        partition.close()
        assert code(waiting) is ErrorCode.NOT_COORDINATOR
        assert code(host.submit(b"b")) is ErrorCode.NOT_COORDINATOR
        await harness.flush()


async def test_an_image_follows_what_is_committed_and_stops_where_the_disk_fails() -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        image, steps = Tally(), []
        follower = Follower(partition, image, lambda: steps.append(len(image.seen)))
        partition.tick(0)
        await harness.flush()
        host = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        host.submit(b"a")
        assert image.seen == []
        await harness.flush()
        assert (image.seen, steps) == ([b"a"], [1])

        def rotten(offset: int, max_bytes: int, end_offset: int) -> list[memoryview]:
            raise CorruptLogError("rotten")

        host.submit(b"b")
        partition.log.read = rotten  # type: ignore[method-assign]
        await harness.flush()
        follower.catch_up()
        assert image.seen == [b"a"]
        assert len(harness.failures) == 1
        assert host.machine is None


class Confused(Tally):
    """Has a bug that a certain record brings to light."""

    def replay(self, header: batch.BatchHeader, record: batch.Record, offset: int) -> None:
        if record.value == b"bug":
            raise RuntimeError("a bug")
        super().replay(header, record, offset)


async def test_a_bug_in_a_state_machine_fences_its_partition_while_it_loads(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Otherwise it would load for ever, and clients would retry every command."""
    async with running() as harness:
        partition, host = await leading(harness)
        host.submit(b"bug")
        await harness.flush()
        await harness.acknowledge(partition)
        host.close()
        again = Host(partition, Confused, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        assert [str(error) for error in harness.failures] == ["a bug"]
        assert code(again.submit(b"?")) is ErrorCode.NOT_COORDINATOR
        assert not again.loading


async def test_a_bug_in_a_state_machine_fences_its_partition_at_a_command(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with running() as harness:
        partition = harness.partition()
        host = Host(partition, Confused, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.elect(partition)
        before = host.submit(b"a")
        with pytest.raises(RuntimeError):
            host.submit(b"bug")
        assert [str(error) for error in harness.failures] == ["a bug"]
        assert code(before) is ErrorCode.NOT_COORDINATOR
        await harness.flush()


class Image(Tally):
    """A tally that can begin from a state: the values so far, joined by commas."""

    def __init__(self) -> None:
        super().__init__()
        self.restored = 0

    def restore_in_steps(self, content: bytes) -> pacing.Steps[None]:
        self.seen = yield from pacing.collect(content.split(b","))
        self.restored += 1


async def with_records(harness: PartitionHarness, *values: bytes) -> tuple[Any, Host]:
    """A partition that leads alone, with these records."""
    partition = harness.partition(ALONE)
    host = Host(partition, Image, ErrorCode.NOT_COORDINATOR, harness.clock)
    partition.tick(0)
    await harness.flush()
    for value in values:
        host.submit(value)
        await harness.flush()
    return partition, host


async def put_state(harness: PartitionHarness, partition: Any, content: bytes) -> None:
    """Store the state machine's state in the log, and delete the records before it."""
    assert hosted.keep_state(partition, partition.state.high_watermark, content)
    await harness.flush()
    partition.move_start(partition.state.high_watermark)
    await harness.flush()
    assert partition.state.start_offset == partition.state.high_watermark


async def test_a_follower_loads_the_stored_state_and_then_applies_the_records_after_it() -> None:
    async with running() as harness:
        partition, host = await with_records(harness, b"a", b"b")
        await put_state(harness, partition, b"A,B")
        host.submit(b"c")
        await harness.flush()
        image, steps = Image(), []
        Follower(partition, image, lambda: steps.append(len(image.seen))).catch_up()
        assert (image.seen, steps) == ([b"A", b"B", b"c"], [3])
        host.close()
        again = Host(partition, Image, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        assert await again.submit(b"?") == [b"A", b"B", b"c"]


async def test_a_follower_that_is_up_to_date_needs_no_state_when_the_log_start_moves() -> None:
    """The log start moves in the same turn in which the last commit is reported."""
    async with running() as harness:
        partition, host = await with_records(harness, b"a")
        image = Image()
        Follower(partition, image, lambda: None).catch_up()
        host.submit(b"b")
        await harness.flush()
        await put_state(harness, partition, b"wrong")
        host.submit(b"c")
        await harness.flush()
        assert (image.seen, image.restored) == ([b"a", b"b", b"c"], 0)
        assert harness.failures == []


async def test_a_follower_behind_the_log_start_is_restored_from_the_stored_state() -> None:
    """A snapshot was taken: the records between are nowhere on this disk."""
    async with running() as harness:
        partition, host = await with_records(harness, b"a", b"b")
        image = Image()
        follower = Follower(partition, image, lambda: None)
        partition.remove_waiter(follower.catch_up)
        follower.catch_up()
        host.submit(b"c")
        await harness.flush()
        await put_state(harness, partition, b"A,B,C")
        follower.catch_up()
        assert (image.seen, image.restored) == ([b"A", b"B", b"C"], 1)


async def test_a_stored_state_older_than_the_log_start_is_ignored() -> None:
    async with running() as harness:
        partition, _ = await with_records(harness, b"a", b"b")
        assert hosted.keep_state(partition, 1, b"A")
        await harness.flush()
        partition.move_start(2)
        await harness.flush()
        image = Image()
        Follower(partition, image, lambda: None).catch_up()
        assert ["no snapshot covers it" in str(error) for error in harness.failures] == [True]


async def test_a_state_is_not_kept_before_its_records_are_on_the_disk() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        raw = foreign(1)
        partition.append(memoryview(raw), batch.parse_header(raw), -1, 1_000)
        await harness.turn()
        assert not hosted.keep_state(partition, 1, b"A")
        assert partition.log.state is None
        await harness.flush()


async def test_deleted_records_without_a_stored_state_fence_the_replica() -> None:
    async with running() as harness:
        partition, _ = await with_records(harness, b"a", b"b")
        partition.move_start(1)
        await harness.flush()
        Follower(partition, Image(), lambda: None).catch_up()
        assert ["no snapshot covers it" in str(error) for error in harness.failures] == [True]


async def test_a_state_machine_without_stored_state_loads_the_records_that_are_left() -> None:
    class Late(Tally):
        def replay(self, header: batch.BatchHeader, record: batch.Record, offset: int) -> None:
            self.seen.append(record.value)

    async with running() as harness:
        partition, host = await with_records(harness, b"a", b"b")
        host.close()
        partition.move_start(1)
        await harness.flush()
        again = Host(partition, Late, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        assert await again.submit(b"?") == [b"b"]


async def test_a_long_log_is_loaded_in_many_turns_of_the_event_loop() -> None:
    async with running() as harness:
        values = [bytes(hosted.LOAD_BYTES_PER_TURN // 4)] * 32
        partition, host = await with_records(harness, *values)
        host.close()
        again = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        turns = 0
        while again.machine is None:
            await asyncio.sleep(0)
            turns += 1
        assert turns >= 8
        assert await again.submit(b"?") == values


async def test_a_read_only_command_waits_until_leadership_is_confirmed_if_required() -> None:
    async with running() as harness:
        partition, host = await leading(harness)
        asked = host.submit(b"?", confirmed=True)
        await harness.turn()
        assert not asked.done()
        beat = next(
            message for _, message in reversed(harness.sent) if isinstance(message, Heartbeat)
        )
        last = partition.log.last_index
        partition.receive(OTHER, HeartbeatReply(beat.term, last, last, at_ms=beat.at_ms))
        await harness.turn()
        assert asked.result() == []


async def test_a_deposed_leader_returns_no_reply() -> None:
    """Its state may be older than what another leader has acknowledged."""
    async with running() as harness:
        partition, host = await leading(harness)
        asked = host.submit(b"?", confirmed=True)
        await harness.turn()
        partition.receive(OTHER, Append(2, 0, 1, 0, (foreign(2),)))
        await harness.flush()
        assert code(asked) is ErrorCode.NOT_COORDINATOR


class Ledger(Tally):
    """Writes in a producer's transaction, and counts what was committed."""

    def __init__(self) -> None:
        super().__init__()
        self.open: dict[int, list[bytes | None]] = {}

    def replay(self, header: batch.BatchHeader, record: batch.Record, offset: int) -> None:
        assert header.is_transactional
        assert header.producer_epoch == PRODUCER.epoch
        self.open.setdefault(header.producer_id, []).append(record.value)

    def ended(self, producer_id: int, committed: bool) -> None:
        written = self.open.pop(producer_id, [])
        self.seen += written if committed else []

    def handle(self, ticket: int, command: object, now_ms: int) -> Outcome:
        return dataclasses.replace(super().handle(ticket, command, now_ms), producer=PRODUCER)


def verify(partition: Partition, producer: ProducerIdAndEpoch = PRODUCER) -> None:
    """The transaction's coordinator has confirmed the partition."""
    verification = partition.begin_verification(producer)
    assert verification is not None
    verification.is_confirmed = True


@pytest.mark.parametrize("committed", [True, False])
async def test_records_in_a_transaction_count_from_its_end_on(committed: bool) -> None:
    """On the leader at once, and on a later one that reads the log."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        host = Host(partition, Ledger, ErrorCode.NOT_COORDINATOR, harness.clock)
        partition.tick(0)
        await harness.flush()
        verify(partition)
        host.submit(b"a")
        host.submit(b"b")
        await harness.flush()
        assert await host.submit(b"?") == []
        ended = host.end_transaction(TransactionMarker(*PRODUCER, committed))
        await harness.flush()
        await ended
        counted = [b"a", b"b"] if committed else []
        assert await host.submit(b"?") == counted
        host.close()
        again = Host(partition, Ledger, ErrorCode.NOT_COORDINATOR, harness.clock)
        await harness.turn()
        assert await again.submit(b"?") == counted


async def test_a_repeated_or_fenced_marker_does_not_reach_the_state_machine() -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        host = Host(partition, Ledger, ErrorCode.NOT_COORDINATOR, harness.clock)
        partition.tick(0)
        await harness.flush()
        verify(partition)
        host.submit(b"a")
        marker = TransactionMarker(PRODUCER.producer_id, PRODUCER.epoch + 1, True, 5)
        both = host.end_transaction(marker, 2), host.end_transaction(marker, 2)
        await harness.flush()
        assert [future.result() for future in both] == [None, None]
        assert partition.state.next_offset == 2, "one record, one marker"
        fenced = host.end_transaction(marker._replace(coordinator_epoch=4), 2)
        assert code(fenced) is ErrorCode.TRANSACTION_COORDINATOR_FENCED
        assert host.machine is not None


async def test_a_command_that_comes_after_the_end_of_its_transaction_writes_nothing() -> None:
    """In version 1 the marker does not fence the producer."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        host = Host(partition, Ledger, ErrorCode.NOT_COORDINATOR, harness.clock)
        partition.tick(0)
        await harness.flush()
        verify(partition)
        host.end_transaction(TransactionMarker(*PRODUCER, committed=False), 1)
        await harness.flush()
        late = host.submit(b"late")
        await harness.flush()
        assert code(late) is ErrorCode.INVALID_TXN_STATE
        assert partition.state.last_stable_offset == partition.state.next_offset == 1


async def test_the_end_of_a_transaction_that_wrote_nothing_here_stops_its_late_commands() -> None:
    """In version 1 its marker equals that of the transaction before, and is not written again."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        host = Host(partition, Ledger, ErrorCode.NOT_COORDINATOR, harness.clock)
        partition.tick(0)
        await harness.flush()
        verify(partition)
        host.submit(b"a")
        host.end_transaction(TransactionMarker(*PRODUCER, committed=True), 1)
        verify(partition)
        host.end_transaction(TransactionMarker(*PRODUCER, committed=False), 1)
        late = host.submit(b"late")
        await harness.flush()
        assert code(late) is ErrorCode.INVALID_TXN_STATE
        assert partition.state.last_stable_offset == partition.state.next_offset == 2


async def test_a_list_is_asked_for_again_when_a_coordinator_goes_meanwhile() -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        host = Host(partition, Tally, ErrorCode.NOT_COORDINATOR, harness.clock)
        partition.tick(0)
        await harness.flush()
        assert await submit_to_all([host], b"?") == [[]]
        host.submit(b"a")
        listing = asyncio.ensure_future(submit_to_all([host], b"?"))
        await harness.turn()
        partition.close()
        await harness.turn()
        assert code(listing) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        assert await submit_to_all([host], b"?") == []


def large_batch(count: int, base_offset: int = 0, term: int = 0) -> bytearray:
    records = [batch.Record(None, bytes(hosted.LOAD_BYTES_PER_TURN // 4))] * count
    return batch.build(records, timestamp_ms=0, base_offset=base_offset, leader_epoch=term)


async def test_one_large_batch_is_loaded_in_many_turns_of_the_event_loop() -> None:
    async with running() as harness:
        partition, host = await with_records(harness)
        host.close()
        raw, machine, seen = large_batch(32), Tally(), set()
        partition._replica.propose(memoryview(raw), batch.parse_header(raw))
        again = Host(partition, lambda: machine, ErrorCode.NOT_COORDINATOR, harness.clock)
        while again.machine is None:
            await asyncio.sleep(0)
            seen.add(len(machine.seen))
        assert len(seen) >= 8
        assert len(machine.seen) == 32


async def test_logs_that_load_together_share_a_limited_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running() as harness:
        partition, host = await with_records(harness, b"a")
        host.close()
        loop, spent_s = asyncio.get_running_loop(), [0.0]
        began_s = loop.time()

        class Slow(Tally):
            def replay(self, header: batch.BatchHeader, record: batch.Record, offset: int) -> None:
                spent_s[0] += 0.015

        with monkeypatch.context() as patch:
            patch.setattr(hosted, "_LOADS", pacing.Burst(0.02))
            patch.setattr(loop, "time", lambda: began_s + spent_s[0])
            code = ErrorCode.NOT_COORDINATOR
            hosts = [Host(partition, Slow, code, harness.clock) for _ in range(5)]
            await asyncio.sleep(0)
            assert sum(one.machine is not None for one in hosts) == 2
        await until(lambda: all(one.machine for one in hosts))


async def test_a_replica_applies_a_backlog_in_many_turns_and_in_whole_batches() -> None:
    async with running() as harness:
        partition, image, steps = harness.partition(), Tally(), []
        Follower(partition, image, lambda: steps.append(len(image.seen)))
        entries = tuple(large_batch(10, offset, 1) for offset in range(0, 40, 10))
        partition.receive(OTHER, Append(1, -1, 0, 39, entries))
        await harness.flush()
        await until(lambda: len(image.seen) == 40)
        assert steps == [10, 20, 30, 40]


async def test_a_large_state_is_restored_in_many_turns_and_a_newer_one_follows_it() -> None:
    # Far more steps than the harness has turns, however fast the machine is.
    work = (None for _ in range(10_000 * pacing.STEP_ITEMS))

    class Large(Image):
        def restore_in_steps(self, content: bytes) -> pacing.Steps[None]:
            yield from work
            yield from super().restore_in_steps(content)

    async with running() as harness:
        partition, host = await with_records(harness, b"a")
        await put_state(harness, partition, b"A")
        image = Large()
        again = Host(partition, lambda: image, ErrorCode.NOT_COORDINATOR, harness.clock)
        host.submit(b"b")
        await harness.flush()
        await put_state(harness, partition, b"A,B")
        assert image.restored == 0
        work.close()
        await until(lambda: again.machine is not None)
        assert (image.seen, image.restored, harness.failures) == ([b"A", b"B"], 2, [])
