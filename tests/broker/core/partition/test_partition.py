"""A partition around one replica: when requests are answered, and how it closes."""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.partition.partition import ROUND_MS, AppendResult, Partition
from quorate_broker.core.partition.replica import CorruptReplica, ReplacedReplica
from quorate_broker.core.raft.contradiction import ContradictionError
from quorate_broker.core.raft.messages import (
    Append,
    AppendReply,
    HardState,
    Heartbeat,
    HeartbeatReply,
)
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch, compacted
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.partition_harness import (
    ALONE,
    OTHER,
    THIRD,
    THREE,
    PartitionHarness,
)

PRODUCER = ProducerIdAndEpoch(7, 3)


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[PartitionHarness]:
    async with asyncio.timeout(10):
        yield PartitionHarness()


def built(term: int = 0, base_offset: int = 0) -> bytearray:
    return batch.build(
        [batch.Record(None, b"v")], timestamp_ms=0, base_offset=base_offset, leader_epoch=term
    )


def append(partition: Partition, acks: int = -1) -> asyncio.Future[AppendResult]:
    raw = built()
    return partition.append(memoryview(raw), batch.parse_header(raw), acks, 1_000)


def append_in_transaction(
    partition: Partition, sequence: int, producer: ProducerIdAndEpoch = PRODUCER
) -> asyncio.Future[AppendResult]:
    raw = batch.build(
        [batch.Record(None, b"v")],
        timestamp_ms=0,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        base_sequence=sequence,
        attributes=batch.TRANSACTIONAL,
    )
    return partition.append(memoryview(raw), batch.parse_header(raw), 0, 1_000)


def failure(future: asyncio.Future[AppendResult]) -> ErrorCode:
    error = future.exception()
    assert isinstance(error, KafkaError)
    return error.code


async def test_acks_all_waits_for_a_majority_and_acks_one_for_the_own_disk() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        everyone, mine = append(partition), append(partition, acks=1)
        await harness.turn()
        assert not everyone.done()
        assert not mine.done()
        await harness.flush()
        assert not everyone.done()
        assert mine.result().base_offset == 1
        await harness.acknowledge(partition)
        assert everyone.result().base_offset == 0


async def test_a_transaction_has_ended_once_its_marker_is_committed() -> None:
    async with running() as harness:
        partition = harness.partition()
        marker = TransactionMarker(7, 4, True, 1)
        assert failure(partition.end_transaction(marker, 2)) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        await harness.elect(partition)
        verified = partition.begin_verification(PRODUCER)
        assert verified is not None
        verified.is_confirmed = True
        assert append_in_transaction(partition, 0).exception() is None
        assert partition.begin_verification(PRODUCER) is None, "it is open"
        ended, again = partition.end_transaction(marker, 2), partition.end_transaction(marker, 2)
        await harness.flush()
        assert not ended.done()
        assert not again.done()
        assert partition.state.last_stable_offset == 0
        await harness.acknowledge(partition)
        assert ended.done()
        assert again.done()
        assert partition.state.last_stable_offset == partition.state.high_watermark == 2
        fenced = partition.end_transaction(marker._replace(producer_epoch=3), 2)
        assert failure(fenced) is ErrorCode.INVALID_PRODUCER_EPOCH


async def test_a_batch_that_comes_after_the_end_of_its_transaction_begins_no_other_one() -> None:
    """In version 1 the next transaction has the same epoch, so they differ in nothing else."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        assert failure(append_in_transaction(partition, 0)) is ErrorCode.INVALID_TXN_STATE
        asked = partition.begin_verification(PRODUCER)
        assert asked is not None
        assert failure(append_in_transaction(partition, 0)) is ErrorCode.INVALID_TXN_STATE
        partition.end_transaction(TransactionMarker(*PRODUCER, committed=False), 1)
        asked.is_confirmed = True  # the answer has overtaken the marker
        assert failure(append_in_transaction(partition, 0)) is ErrorCode.INVALID_TXN_STATE
        again = partition.begin_verification(PRODUCER)
        assert again is not None
        again.is_confirmed = True
        assert append_in_transaction(partition, 0).exception() is None


async def test_the_end_of_a_transaction_that_wrote_nothing_here_stops_its_late_batches() -> None:
    """In version 1 its marker equals that of the transaction before, and is not written again."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        for sequence, committed in enumerate((True, False)):
            asked = partition.begin_verification(PRODUCER)
            assert asked is not None
            asked.is_confirmed = True
            if committed:
                assert append_in_transaction(partition, sequence).exception() is None
            partition.end_transaction(TransactionMarker(*PRODUCER, committed), 1)
        assert failure(append_in_transaction(partition, 1)) is ErrorCode.INVALID_TXN_STATE
        await harness.flush()
        assert partition.state.last_stable_offset == partition.state.next_offset == 2


async def test_a_waiter_is_answered_when_its_time_is_up() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        waiting = append(partition)
        harness.clock.now_ms = 1_000
        partition.tick(1_000)
        assert failure(waiting) is ErrorCode.REQUEST_TIMED_OUT


async def test_a_waiter_is_never_answered_by_another_leaders_commit() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        waiting = append(partition)
        await harness.flush()
        partition.receive(OTHER, Append(2, 0, 1, 1, (built(term=2),)))
        await harness.flush()
        assert partition.state.commit_index == 1
        assert failure(waiting) is ErrorCode.NOT_LEADER_OR_FOLLOWER


async def test_a_failed_disk_job_fences_the_partition_and_answers_its_waiters() -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        everyone, mine = append(partition), append(partition, acks=1)
        await harness.turn()
        await harness.fail_job(OSError(errno.EIO, "bad sector"))
        assert failure(everyone) is failure(mine) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert not partition.is_leader
        assert [type(error) for error in harness.failures] == [OSError]
        harness.sent.clear()
        partition.receive(OTHER, Heartbeat(9, 0))
        await harness.flush()
        assert harness.sent == []


@pytest.mark.parametrize("error", [OSError(errno.EIO, "bad"), CorruptLogError("rotten")])
async def test_a_read_that_fails_is_a_storage_error_and_fences_the_partition(
    error: Exception,
) -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        append(partition)
        await harness.flush()

        def fails(offset: int, max_bytes: int, end_offset: int) -> list[memoryview]:
            raise error

        partition.log.read = fails  # type: ignore[method-assign]
        with pytest.raises(KafkaError) as refused:
            partition.read(0, 1_000)
        assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
        assert harness.failures == [error]
        assert not partition.is_leader


@pytest.mark.parametrize("error", [OSError(errno.EIO, "bad"), CorruptLogError("rotten")])
async def test_a_leader_that_cannot_read_entries_for_a_follower_reports_the_failure_once(
    error: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Found by chaos: the fenced partition did not report its failure, so it never recovered."""

    def ready(now_ms: int) -> object:
        monkeypatch.undo()
        raise error

    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        waiting = append(partition)
        await harness.flush()
        monkeypatch.setattr(partition._replica._raft, "ready", ready)
        partition._kick()
        await harness.flush()
        assert not partition.is_leader
        assert harness.failures == [error]
        assert failure(waiting) is ErrorCode.NOT_LEADER_OR_FOLLOWER


async def test_a_closed_partition_is_not_leader_and_notifies_its_waiters() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        waiting = append(partition)
        leadership: list[bool] = []
        partition.add_waiter(lambda: leadership.append(partition.is_leader))
        partition.close()
        assert failure(waiting) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert leadership[-1] is False
        assert failure(append(partition)) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        with pytest.raises(KafkaError):
            partition.read(0, 1_000)
        await harness.flush()


async def test_a_new_term_is_journaled_even_if_the_log_closes_in_the_same_turn() -> None:
    """Otherwise the next start finds entries of a term that is not journaled, and is fenced."""
    async with running() as harness:
        partition = harness.partition()
        partition.receive(OTHER, Append(3, -1, 0, -1, (built(term=3),)))
        partition.close()
        settling = asyncio.ensure_future(partition.settled())
        await harness.turn()
        assert not settling.done()
        await harness.flush()
        await settling
        partition.log.close()
        assert harness.journal == HardState(3)
        again = harness.partition(THREE)
        assert again.log.last_term == 3
        assert again.error is None


def bug(*_: object) -> None:
    raise RuntimeError("a bug")


@pytest.mark.parametrize("where", ["drain", "receive", "tick", "job_done", "hard_state_synced"])
async def test_an_internal_error_fences_the_replica_and_fails_its_waiters(
    where: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Otherwise the group would be stuck: an exception in a callback is only logged."""
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        waiting = append(partition)
        monkeypatch.setattr(partition._replica, where, bug)
        partition.receive(OTHER, Append(2, 0, 1, 1, (built(term=2),)))  # a term, a job
        harness.clock.now_ms = 100_000
        partition.tick(harness.clock.now_ms)
        await harness.flush()
        assert [type(error) for error in harness.failures] == [RuntimeError]
        assert not partition.is_leader
        assert failure(waiting).retriable
    assert caplog.text.count("internal error, replica stopped") == 1


@pytest.mark.parametrize("cause", [OSError, CorruptReplica, ReplacedReplica, ContradictionError])
async def test_a_known_cause_of_a_failure_is_not_logged_as_an_internal_error(
    cause: type[Exception], caplog: pytest.LogCaptureFixture
) -> None:
    async with running() as harness:
        harness.partition().fail(cause())
        assert [type(error) for error in harness.failures] == [cause]
    assert "internal error" not in caplog.text


async def test_a_waiter_limits_the_deadline_of_the_next_tick() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        harness.clock.now_ms = 1
        raw = built()
        waiting = partition.append(memoryview(raw), batch.parse_header(raw), -1, 7)
        await harness.turn()
        assert partition.deadline_ms <= 8
        harness.clock.now_ms = 8
        partition.tick(8)
        assert failure(waiting) is ErrorCode.REQUEST_TIMED_OUT
        await harness.flush()
        assert partition.deadline_ms > 8


def beats(harness: PartitionHarness) -> list[Heartbeat]:
    return [
        message for to, message in harness.sent if to == OTHER and isinstance(message, Heartbeat)
    ]


async def answer(harness: PartitionHarness, partition: Partition, beat: Heartbeat) -> None:
    last = partition.log.last_index
    partition.receive(OTHER, HeartbeatReply(beat.term, last, last, at_ms=beat.at_ms))
    await harness.turn()


async def test_a_linearizable_read_waits_until_a_majority_has_answered() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        harness.clock.now_ms += 10
        partition.tick(harness.clock.now_ms)
        await harness.turn()
        harness.sent.clear()
        one, two = partition.confirm_leadership(), partition.confirm_leadership()
        await harness.turn()
        (beat,) = beats(harness)  # both share it
        assert not one.done()
        assert not two.done()
        await answer(harness, partition, beat)
        assert one.exception() is None
        assert two.exception() is None


async def test_a_response_to_an_older_heartbeat_does_not_confirm_leadership() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        first = partition.confirm_leadership()
        await harness.turn()
        older = beats(harness)[-1]
        later = partition.confirm_leadership()
        await harness.turn()
        await answer(harness, partition, older)
        assert first.exception() is None
        assert not later.done()
        await answer(harness, partition, beats(harness)[-1])
        assert later.exception() is None


async def test_a_deposed_leader_cannot_confirm_leadership() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        asked = partition.confirm_leadership()
        await harness.turn()
        partition.receive(OTHER, Append(2, 0, 1, 0, (built(term=2),)))
        await harness.turn()
        assert failure(asked) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert failure(partition.confirm_leadership()) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        await harness.flush()


async def test_a_leadership_check_without_answers_times_out() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        asked = partition.confirm_leadership()
        await harness.turn()
        harness.clock.now_ms += ROUND_MS
        partition.tick(harness.clock.now_ms)
        assert failure(asked) in (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        await harness.flush()


async def test_the_only_voter_confirms_its_leadership_by_itself() -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        asked = partition.confirm_leadership()
        await harness.turn()
        assert asked.exception() is None


@pytest.mark.parametrize("disk_fails", [False, True])
async def test_old_data_is_brought_into_memory_by_a_thread(disk_fails: bool) -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        append(partition)
        assert partition.prefetch(0, 100) is None  # it is in the log's own cache
        await harness.flush()
        partition.log._cache.evict(0, partition.log.last_index)
        assert partition.prefetch(1, 100) is None  # nothing is committed there
        warming = partition.prefetch(0, 100)
        assert warming is not None
        await harness.turn()
        assert not warming.done()
        if disk_fails:
            await harness.fail_job(OSError(errno.EIO, "bad sector"))
        await harness.flush()
        assert warming.done()
        assert len(partition.read(0, 100)) == 1  # reads the cache: a failing disk would raise


@pytest.mark.parametrize("disk_fails", [False, True])
async def test_entries_for_a_lagging_follower_are_read_by_a_thread(disk_fails: bool) -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        append(partition)
        await harness.flush()
        log = partition.log
        log._cache.evict(0, log.last_index)
        partition.peer_lost(THIRD.node_id)  # otherwise the first probe may still arrive
        await harness.turn()
        harness.sent.clear()
        partition.receive(THIRD, AppendReply(partition.state.term, -1, -1))
        await harness.turn()
        assert not any(isinstance(message, Append) for _, message in harness.sent)
        assert len(harness.jobs) == 1
        if disk_fails:
            await harness.fail_job(OSError(errno.EIO, "bad sector"))
        await harness.flush()
        sent = [
            message for to, message in harness.sent if to == THIRD and isinstance(message, Append)
        ]
        assert [len(message.entries) for message in sent] == [2]


@pytest.mark.parametrize(("log", "offset", "read"), [("..r", 0, 2), (".r.", 0, 1), ("r..", 1, 1)])
@pytest.mark.parametrize("max_bytes", [1, 10_000])
async def test_an_emptied_batch_is_returned_only_if_no_record_follows(
    log: str, offset: int, read: int, max_bytes: int
) -> None:
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        for kind in log:
            raw = built() if kind == "r" else compacted.without_records(batch.parse_header(built()))
            partition.append(memoryview(raw), batch.parse_header(raw), 1, 1_000)
        await harness.flush()
        assert batch.parse_header(partition.read(offset, max_bytes)[0]).base_offset == read


async def test_a_later_batch_does_not_void_the_verification_of_the_first() -> None:
    """The first one may be checked in a thread, and is appended after the later one has come."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        first = partition.begin_verification(PRODUCER)
        assert first is not None
        assert partition.begin_verification(PRODUCER) is first
        first.is_confirmed = True
        assert partition.begin_verification(PRODUCER) is None
        assert append_in_transaction(partition, 0).exception() is None
        assert append_in_transaction(partition, 1).exception() is None


async def test_a_verification_of_an_earlier_leadership_is_repeated() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        asked = partition.begin_verification(PRODUCER)
        assert asked is not None
        asked.is_confirmed = True
        partition.receive(OTHER, Heartbeat(partition.state.term + 1, 0))
        await harness.flush()
        await harness.elect(partition)
        assert failure(append_in_transaction(partition, 0)) is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert partition.begin_verification(PRODUCER) not in (None, asked)


async def test_a_producer_may_ask_for_its_next_transaction_before_the_last_one_has_ended() -> None:
    """In version 2 the marker already has the epoch of the next transaction."""
    async with running() as harness:
        partition = harness.partition(ALONE)
        partition.tick(0)
        await harness.flush()
        following = PRODUCER._replace(epoch=PRODUCER.epoch + 1)
        old, new = partition.begin_verification(PRODUCER), partition.begin_verification(following)
        assert old is not None
        assert new is not None
        partition.end_transaction(TransactionMarker(*following, committed=True), 2)
        old.is_confirmed = new.is_confirmed = True
        late = append_in_transaction(partition, 0)
        assert failure(late) is ErrorCode.INVALID_PRODUCER_EPOCH
        assert append_in_transaction(partition, 0, following).exception() is None


async def test_a_record_keeps_the_epoch_in_which_it_was_written() -> None:
    async with running() as harness:
        partition = harness.partition()
        await harness.elect(partition)
        first = partition.state.term
        assert partition.state.epoch_at(0) == first, "of a record to come"
        append(partition)
        await harness.flush()
        await harness.acknowledge(partition)
        partition.receive(OTHER, Heartbeat(first + 1, 0))
        await harness.flush()
        await harness.elect(partition)
        assert (partition.state.epoch_at(0), partition.state.epoch_at(1)) == (
            first,
            partition.state.term,
        )
