"""Batches enter a partition in the order of arrival, even if some are checked in a thread."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from quorate_broker.core.partition import admission
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.batch import Record
from quorate_broker.interfaces.kafka.dispatch import CloseConnection
from quorate_broker.interfaces.kafka.leadership import Leadership
from quorate_broker.interfaces.kafka.produce import batch_appender
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.kafka_client import produce_request, some_batch
from quorate_testkit.broker.fakes.stub_node import StubNode, ask

MANY = admission.CHEAP_RECORDS + 1
"""Records that are too many to be checked on the event loop."""


def large(value: bytes) -> bytearray:
    return batch.build([Record(b"k", value)] * MANY, timestamp_ms=1_000)


def sent(node: StubNode, *batches: bytearray, acks: int = -1, topic: str = "t") -> Any:
    request = produce_request(topic, *map(memoryview, batches), acks=acks)
    return asyncio.create_task(ask(node, request, 9))


async def turns() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


def values(partition: Any) -> list[bytes | None]:
    return [batch.records(stored)[0].value for stored in partition.batches]


def codes(response: Any) -> list[int]:
    return [answer.error_code for answer in response.responses[0].partition_responses]


@pytest.fixture
def node() -> StubNode:
    node = StubNode()
    node.topic("t")
    node.held_work = []
    return node


async def test_batches_are_appended_in_the_order_in_which_they_came(node: StubNode) -> None:
    """A large one is checked in a thread; the small ones that are pipelined behind it wait."""
    (partition,) = node.partitions.values()
    assert node.held_work is not None
    wanted = (large(b"1"), some_batch(b"2"), large(b"3"), some_batch(b"4"))
    asked = [sent(node, each) for each in wanted]
    await turns()
    assert partition.appends == 0
    first, third = node.held_work
    third()
    await turns()
    assert partition.appends == 0
    first()
    answers = await asyncio.gather(*asked)
    assert [codes(answer) for answer in answers] == [[0]] * 4
    offsets = [answer.responses[0].partition_responses[0].base_offset for answer in answers]
    assert offsets == [0, MANY, MANY + 1, 2 * MANY + 1]
    assert values(partition) == [b"1", b"2", b"3", b"4"]
    await sent(node, some_batch(b"5"))
    assert values(partition)[-1] == b"5"


async def test_other_partitions_do_not_wait(node: StubNode) -> None:
    node.topic("wide", partitions=2)
    slow = sent(node, large(b"1"), topic="wide")
    await turns()
    request = produce_request("wide", memoryview(some_batch()), memoryview(some_batch(b"2")))
    request.topic_data[0].partition_data = request.topic_data[0].partition_data[1:]
    assert codes(await ask(node, request, 9)) == [0]
    assert not slow.done()
    assert node.held_work is not None
    node.held_work.pop()()
    await slow


async def test_a_refused_batch_does_not_delay_others(node: StubNode) -> None:
    (partition,) = node.partitions.values()
    assert node.held_work is not None
    bad = large(b"1")
    bad[-1] ^= 1
    refused, taken = sent(node, bad), sent(node, some_batch(b"2"))
    await turns()
    node.held_work.pop()()
    assert codes(await refused) == [ErrorCode.CORRUPT_MESSAGE]
    assert codes(await taken) == [0]
    assert values(partition) == [b"2"]


async def test_a_leadership_lost_during_the_check_is_returned_as_the_error(node: StubNode) -> None:
    (partition,) = node.partitions.values()
    assert node.held_work is not None
    asked, behind = sent(node, large(b"1")), sent(node, some_batch(b"2"))
    await turns()
    partition.refuse = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    node.held_work.pop()()
    assert codes(await asked) == codes(await behind) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


async def test_a_commit_that_fails_later_is_returned_as_the_error(node: StubNode) -> None:
    (partition,) = node.partitions.values()
    partition.hold_commits = True
    assert node.held_work is not None
    asked = [sent(node, large(b"1")), sent(node, some_batch(b"2"))]
    await turns()
    node.held_work.pop()()
    await turns()
    assert partition.appends == 2
    partition.fail_held(KafkaError(ErrorCode.REQUEST_TIMED_OUT))
    for each in asked:
        assert codes(await each) == [ErrorCode.REQUEST_TIMED_OUT]


async def test_with_acks_of_zero_a_late_refusal_closes_the_connection(node: StubNode) -> None:
    assert node.held_work is not None
    bad = large(b"1")
    bad[-1] ^= 1
    asked = sent(node, bad, acks=0)
    await turns()
    node.held_work.pop()()
    with pytest.raises(CloseConnection):
        await asked


async def test_batches_beyond_the_queue_limit_get_a_retriable_error_at_once(
    node: StubNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    (partition,) = node.partitions.values()
    monkeypatch.setattr(batch_appender, "MAX_WAITING_BYTES", int(2.5 * len(large(b"1"))))
    assert node.held_work is not None
    asked = [sent(node, large(b"%d" % i)) for i in range(3)]
    assert codes(await asked.pop()) == [ErrorCode.NOT_ENOUGH_REPLICAS]
    assert partition.refusals == 1
    for work in node.held_work:
        work()
    await asyncio.gather(*asked)
    again = sent(node, large(b"2"))
    await turns()
    node.held_work.pop()()
    assert codes(await again) == [0]
    assert values(partition) == [b"0", b"1", b"2"]


async def test_a_cancelled_batch_is_not_written(node: StubNode) -> None:
    (partition,) = node.partitions.values()
    topic = node.image.topics["t"]
    assert node.held_work is not None
    future = node.batch_appender.append(node, topic, 0, large(b"1"), -1, 1_000, None)
    future.cancel()
    node.held_work.pop()()
    assert codes(await sent(node, some_batch(b"2"))) == [0]
    assert values(partition) == [b"2"]


# ------------------------------------------------------------------------- the topic's own rules


def answered(node: StubNode, batch_: bytearray, version: int = 9, **own: str) -> Any:
    """The response of a topic with these settings."""
    node.held_work = None
    node.topic("own", **own)
    response = asyncio.run(ask(node, produce_request("own", memoryview(batch_)), version))
    return response.responses[0].partition_responses[0]


def test_a_topic_with_append_time_returns_the_time(node: StubNode) -> None:
    own = {"message.timestamp.type": "LogAppendTime"}
    answer = answered(node, some_batch(timestamp_ms=2**62), **own)
    assert (answer.error_code, answer.log_append_time_ms) == (0, node.clock.now_ms)
    stored = batch.parse_header(list(node.partitions.values())[-1].batches[0])
    assert stored.append_time_ms == node.clock.now_ms


def test_a_topic_has_its_own_codec(node: StubNode) -> None:
    answer = answered(node, some_batch(b"v" * 99), **{"compression.type": "zstd"})
    assert answer.error_code == 0
    (stored,) = list(node.partitions.values())[-1].batches
    assert batch.parse_header(stored).codec == batch.Codec.ZSTD
    assert [record.value for record in batch.records(stored)] == [b"v" * 99]


def test_records_that_are_too_old_are_listed_in_the_error(node: StubNode) -> None:
    old = some_batch(b"1", b"2", timestamp_ms=node.clock.now_ms - 11)
    answer = answered(node, old, **{"message.timestamp.before.max.ms": "10"})
    assert answer.error_code == ErrorCode.INVALID_TIMESTAMP
    assert [error.batch_index for error in answer.record_errors] == [0, 1]
    assert answer.record_errors[0].batch_index_error_message.startswith("Timestamp 999989")


def test_with_too_few_in_sync_replicas_acks_all_is_refused() -> None:
    node = StubNode(3)
    (partition,) = node.topic("t", replicas=3, min_insync_replicas="2")
    ((key, lead),) = node.leaders.items()
    node.leaders[key] = Leadership(1, lead.epoch, (1,))

    async def append(acks: int) -> None:
        topic = node.image.topics["t"]
        await node.batch_appender.append(node, topic, 0, some_batch(), acks, 1_000, None)

    asyncio.run(append(1))
    with pytest.raises(KafkaError) as refusal:
        asyncio.run(append(-1))
    assert refusal.value.code is ErrorCode.NOT_ENOUGH_REPLICAS
    assert partition.appends == 1


@pytest.mark.parametrize("acks", [1, -1])
async def test_the_partition_is_notified_of_refused_batches_that_clients_may_retry(
    node: StubNode, acks: int
) -> None:
    """Clients resend a corrupt batch as it was; the Java client splits one that is too large."""
    (partition,) = node.partitions.values()
    corrupt, late = some_batch(), large(b"1")
    corrupt[-1] ^= 1
    late[-1] ^= 1
    final = some_batch(timestamp_ms=2**62)
    await sent(node, final, acks=acks)
    assert partition.refusals == 0
    await sent(node, corrupt, acks=acks)
    await sent(node, some_batch(bytes(2 << 20)), acks=acks)
    assert partition.refusals == 2
    asked = sent(node, late, acks=acks)
    await turns()
    assert node.held_work is not None
    node.held_work.pop()()
    await asked
    assert partition.refusals == 3
