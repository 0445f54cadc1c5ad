"""All replicas forget the sequence numbers from before a reset, and only those."""

import random

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.partition import sequence_resets
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.messages import Append
from quorate_broker.core.wire import batch
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.partition_harness import ALONE, OTHER, PartitionHarness
from quorate_testkit.broker.harnesses.single_node import TIMEOUT_MS, running_node


def build(sequence: int) -> bytearray:
    made = [batch.Record(None, b"x")]
    return batch.build(
        made, timestamp_ms=0, producer_id=7, producer_epoch=0, base_sequence=sequence
    )


def is_known(state: DerivedState | Partition, sequence: int) -> bool:
    header = batch.parse_header(build(sequence))
    return state.has_batch(header) if isinstance(state, Partition) else bool(state.check(header))


def send(partition: Partition, sequence: int, acks: int = 0):
    data = build(sequence)
    return partition.append(memoryview(data), batch.parse_header(data), acks, TIMEOUT_MS)


def record(derived: DerivedState, sequence: int, index: int) -> None:
    data = build(sequence)
    derived.record(batch.parse_header(data), data, index, index)


@pytest.fixture
def derived() -> DerivedState:
    """Two batches, and a reset at index 2."""
    made = DerivedState()
    record(made, 0, 0)
    record(made, 1, 1)
    made.record_internal(batch.InternalKind.SEQUENCE_RESET, sequence_resets.encode(1, 2), 2)
    return made


def test_a_producer_that_begins_again_has_none_of_its_earlier_batches(derived) -> None:
    assert not is_known(derived, 0)
    assert derived.describe_producers(lambda index: index) == []
    record(derived, 0, 3)
    assert (is_known(derived, 0), is_known(derived, 1)) == (True, False)


def test_a_reset_that_is_appended_late_spares_the_batches_from_its_offset_on() -> None:
    derived = DerivedState()
    for index, sequence in enumerate((0, 1, 0)):
        record(derived, sequence, index)
    derived.record_internal(batch.InternalKind.SEQUENCE_RESET, sequence_resets.encode(0, 2), 3)
    assert derived.check(batch.parse_header(build(0))).base_offset == 2
    assert not is_known(derived, 1)


def test_a_truncation_undoes_a_reset(derived) -> None:
    record(derived, 0, 3)
    derived.rollback(2)
    assert not is_known(derived, 0)
    derived.rollback(1)
    assert (is_known(derived, 1), derived.resets.last.number) == (True, 0)


@pytest.mark.parametrize(("settled", "number"), [(1, 0), (2, 1)])
def test_a_snapshot_has_a_reset_once_it_is_settled(derived, settled: int, number: int) -> None:
    derived.settle(settled)
    loaded = DerivedState(settled, derived.snapshot())
    assert (loaded.resets.last.number, is_known(loaded, 0)) == (number, not number)


async def test_the_next_leader_knows_the_reset_from_the_log_and_does_not_repeat_it() -> None:
    first = PartitionHarness()
    leader = first.partition()
    await first.elect(leader)
    for sequence in 0, 1:
        await send(leader, sequence)
    leader.set_sequence_resets(1)
    assert not (await send(leader, 0)).is_duplicate
    await first.acknowledge(leader)

    second = PartitionHarness()
    follower = second.partition()
    follower.set_sequence_resets(1)
    entries = tuple(bytearray(data) for _, data in leader.log.replay(0))
    follower.receive(OTHER, Append(leader.state.term, -1, 0, leader.log.last_index, entries))
    await second.flush()
    assert follower.log.last_index == leader.log.last_index
    second.clock.now_ms += 10_000
    await second.elect(follower)
    assert (is_known(follower, 0), is_known(follower, 1)) == (True, False)


async def test_a_replica_that_knows_of_a_reset_appends_it_before_it_serves() -> None:
    harness = PartitionHarness()
    before = harness.partition(ALONE)
    before.campaign()
    await harness.flush()
    await send(before, 0)
    await harness.flush()
    after = harness.partition(ALONE)
    after.set_sequence_resets(1)
    assert is_known(after, 0)
    after.campaign()
    await harness.flush()
    assert after.is_leader
    assert not is_known(after, 0)


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    ("name", "has_namesake", "is_retry"),
    [("orders", False, True), ("orders", True, False), ("other", False, False)],
)
async def test_only_a_topic_that_has_kept_its_name_recognizes_a_retry(
    name: str, has_namesake: bool, is_retry: bool
) -> None:
    async with running_node(SimDisk(random.Random(1))) as single:
        context = single.node.context
        topic, partition = await single.topic("orders")
        await send(partition, 0, acks=-1)
        await context.controller(commands.DeleteTopics(("orders",)))
        if has_namesake:
            await single.topic("orders")
            await context.controller(commands.DeleteTopics(("orders",)))
        await context.controller(commands.RestoreTopic(str(topic.id), name))
        await single.until(lambda: name in context.image.topics)
        replicas = single.parts.replica_manager
        await single.until(lambda: (one := replicas.get(topic.id, 0)) and one.is_leader)
        assert (await send(replicas.get(topic.id, 0), 0, acks=-1)).is_duplicate == is_retry
