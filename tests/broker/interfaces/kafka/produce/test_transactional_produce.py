"""Produce in a transaction: the coordinator is asked first, and batches keep their order."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import Any

import pytest

from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.security.principal import Client, Operation, ResourceType
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import produce
from quorate_broker.interfaces.kafka.produce import batch_appender
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.kafka_client import (
    KafkaClient,
    produce_request,
    serving,
    some_batch,
    until,
)
from quorate_testkit.broker.fakes.stub_node import NoTransactions, StubNode, ask

PRODUCER = ProducerIdAndEpoch(7, 3)
Question = tuple[str, ProducerIdAndEpoch, frozenset[tuple[str, int]], bool]


@dataclass
class Coordinator(NoTransactions):
    """Confirms everything, unless the test has an error or holds it back."""

    asked: list[Question] = field(default_factory=list)
    errors: list[ErrorCode] = field(default_factory=list)
    """Raised by the next calls, the last one first."""
    held: asyncio.Event | None = None

    async def verify(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: frozenset[tuple[str, int]],
        adds: bool,
    ) -> int:
        self.asked.append((transactional_id, producer, partitions, adds))
        if self.held is not None:
            await self.held.wait()
        if self.errors:
            raise KafkaError(self.errors.pop())
        return 0


def sent(sequence: int = 0, producer: ProducerIdAndEpoch = PRODUCER, value: bytes = b"v") -> Any:
    return memoryview(
        batch.build(
            [batch.Record(None, value)],
            timestamp_ms=1_000,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            base_sequence=sequence,
            attributes=batch.TRANSACTIONAL,
        )
    )


def transactional(*batches: Any, acks: int = -1) -> produce.ProduceRequest:
    request = produce_request("t", *batches, acks=acks)
    request.transactional_id = "mine"
    return request


@pytest.fixture
def coordinator() -> Coordinator:
    return Coordinator()


@pytest.fixture
def node(coordinator: Coordinator) -> StubNode:
    node = StubNode()
    node.topic("t", partitions=2)
    node.transactions = coordinator
    return node


def codes(node: StubNode, request: produce.ProduceRequest, version: int = 11) -> list[int]:
    response = asyncio.run(ask(node, request, version))
    return [one.error_code for one in response.responses[0].partition_responses]


@pytest.mark.parametrize(("version", "adds"), [(11, False), (12, True)])
def test_the_coordinator_is_asked_once_for_all_partitions_of_a_request(
    node: StubNode, coordinator: Coordinator, version: int, adds: bool
) -> None:
    assert codes(node, transactional(sent(), sent()), version) == [0, 0]
    assert coordinator.asked == [("mine", PRODUCER, frozenset({("t", 0), ("t", 1)}), adds)]
    assert codes(node, transactional(sent(1)), version) == [0]
    assert len(coordinator.asked) == 1, "the transaction is open there"
    assert [len(one.batches) for one in node.partitions.values()] == [2, 1]


@pytest.mark.parametrize(
    ("raised", "version", "code"),
    [
        (ErrorCode.INVALID_TXN_STATE, 10, ErrorCode.INVALID_TXN_STATE),
        (ErrorCode.INVALID_TXN_STATE, 11, ErrorCode.TRANSACTION_ABORTABLE),
        (ErrorCode.PRODUCER_FENCED, 11, ErrorCode.INVALID_PRODUCER_EPOCH),
        (ErrorCode.INVALID_PRODUCER_ID_MAPPING, 11, ErrorCode.INVALID_PRODUCER_ID_MAPPING),
        (ErrorCode.NOT_COORDINATOR, 12, ErrorCode.NOT_ENOUGH_REPLICAS),
        (ErrorCode.CONCURRENT_TRANSACTIONS, 11, ErrorCode.NOT_ENOUGH_REPLICAS),
    ],
)
def test_producers_get_errors_that_they_know(
    node: StubNode, coordinator: Coordinator, raised: ErrorCode, version: int, code: ErrorCode
) -> None:
    coordinator.errors = [raised]
    assert codes(node, transactional(sent()), version) == [code]
    partition = next(iter(node.partitions.values()))
    assert (partition.batches, partition.refusals) == ([], 1)
    assert codes(node, transactional(sent()), version) == [0]


def test_the_end_of_the_transaction_before_is_awaited_for_a_while(
    node: StubNode, coordinator: Coordinator
) -> None:
    coordinator.errors = [ErrorCode.CONCURRENT_TRANSACTIONS] * 2
    assert codes(node, transactional(sent()), 12) == [0]
    coordinator.errors = [ErrorCode.CONCURRENT_TRANSACTIONS] * 9
    following = sent(producer=ProducerIdAndEpoch(7, 4))
    assert codes(node, transactional(following), 12) == [ErrorCode.CONCURRENT_TRANSACTIONS]


def test_verification_can_be_turned_off_for_older_clients(coordinator: Coordinator) -> None:
    node = StubNode(transaction_partition_verification_enable=False)
    node.topic("t")
    node.transactions = coordinator
    assert codes(node, transactional(sent()), 11) == [0]
    assert coordinator.asked == []


def test_a_request_is_refused_as_a_whole_without_the_right_to_its_id(node: StubNode) -> None:
    class Strict:
        def allows(
            self, client: Client, operation: Operation, resource: ResourceType, name: str
        ) -> bool:
            return resource is not ResourceType.TRANSACTIONAL_ID

    refused = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    assert codes(node, produce_request("t", sent(), sent())) == [refused] * 2
    node.authorizer = Strict()  # type: ignore[assignment]
    assert codes(node, transactional(sent(), sent())) == [refused] * 2
    assert codes(node, transactional(memoryview(some_batch()))) == [0], "in no transaction"


def test_batches_of_two_producers_in_one_request_are_refused(node: StubNode) -> None:
    other = sent(producer=ProducerIdAndEpoch(8, 0))
    expected = [ErrorCode.INVALID_PRODUCER_ID_MAPPING] * 2
    assert codes(node, transactional(sent(), other)) == expected


def test_partitions_that_cannot_be_written_to_are_not_added(
    node: StubNode, coordinator: Coordinator
) -> None:
    list(node.partitions.values())[1].is_leader = False
    request = transactional(sent(), sent())
    assert codes(node, request, 12) == [0, ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert [partitions for _, _, partitions, _ in coordinator.asked] == [frozenset({("t", 0)})]


def test_a_partition_that_is_led_here_only_after_the_question_is_tried_again(
    node: StubNode, coordinator: Coordinator
) -> None:
    """The coordinator was not asked about it: to append would end the whole transaction."""
    first, second = node.partitions.values()
    second.is_leader = False

    async def run() -> list[int]:
        coordinator.held = asyncio.Event()
        asked = asyncio.create_task(ask(node, transactional(sent(), sent()), 12))
        await until(lambda: bool(coordinator.asked))
        second.is_leader = True
        coordinator.held.set()
        response = await asked
        return [one.error_code for one in response.responses[0].partition_responses]

    assert asyncio.run(run()) == [0, ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert [len(one.batches) for one in (first, second)] == [1, 0]


def test_the_bytes_of_batches_that_wait_for_the_coordinator_are_limited(
    node: StubNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert codes(node, transactional(sent())) == [0]
    monkeypatch.setattr(batch_appender, "MAX_WAITING_BYTES", 10)
    expected = [0, ErrorCode.NOT_ENOUGH_REPLICAS]
    assert codes(node, transactional(sent(1), sent())) == expected, "the first needs no answer"
    assert [one.refusals for one in node.partitions.values()] == [0, 1]


async def test_later_requests_of_a_connection_wait_for_the_coordinator_but_not_for_the_commit(
    node: StubNode, coordinator: Coordinator
) -> None:
    partition = next(iter(node.partitions.values()))
    partition.hold_commits = True
    coordinator.held = asyncio.Event()
    async with serving(node) as server:
        client = await KafkaClient.connect(server.port)
        for sequence in range(3):
            client.send(transactional(sent(sequence, value=b"%d" % sequence)), 11)
        await until(lambda: len(coordinator.asked) == 1)
        await asyncio.sleep(0)
        assert partition.batches == []
        coordinator.held.set()
        await until(lambda: len(partition.batches) == 3)
        partition.commit()
        offsets = [
            (await client.receive()).responses[0].partition_responses[0].base_offset
            for _ in range(3)
        ]
        assert offsets == [0, 1, 2]
        values = [batch.records(one)[0].value for one in partition.batches]
        assert values == [b"0", b"1", b"2"]
        await client.close()
