"""The APIs of transactions, from bytes to bytes, on a stub of the node and a real coordinator."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from quorate_broker.core.groups import commands as groups
from quorate_broker.core.groups import placement
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions.commands import (
    AddPartitions,
    InitProducerId,
    VerifyPartitions,
)
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from quorate_broker.core.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from quorate_broker.core.wire.messages.describe_transactions import DescribeTransactionsRequest
from quorate_broker.core.wire.messages.end_txn import EndTxnRequest
from quorate_broker.core.wire.messages.find_coordinator import FindCoordinatorRequest
from quorate_broker.core.wire.messages.init_producer_id import InitProducerIdRequest
from quorate_broker.core.wire.messages.list_transactions import ListTransactionsRequest
from quorate_broker.core.wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from quorate_broker.core.wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.stub_node import StubNode, exchange
from quorate_testkit.broker.harnesses.transaction_bench import TransactionBench

ID = "payments"
OF_CLIENTS = range(4)
"""Versions of AddPartitionsToTxn."""


class Coordinators:
    """All transactional ids are coordinated here, by the coordinator of a bench."""

    def __init__(self, node: Node) -> None:
        self.bench = TransactionBench()
        self._node = node

    async def ensure_topic(self) -> None:
        self._node.topic(TOPIC, cleanup_policy="compact")

    async def coordinate(self, transactional_id: str, command: object) -> Any:
        return self.bench.call(command)

    async def coordinate_all(self, command: object) -> list[Any]:
        return [self.bench.call(command)]

    async def complete_partitions(self, known: Any) -> Any:
        return known

    async def verify(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: frozenset[tuple[str, int]],
        adds: bool,
    ) -> int:
        if adds:
            self.bench.call(AddPartitions(transactional_id, producer, partitions, 2))
        elif self.bench.call(VerifyPartitions(transactional_id, producer, partitions)):
            raise KafkaError(ErrorCode.INVALID_TXN_STATE)
        return 0


class Node(StubNode):
    """A broker with two topics; its group coordinator takes all offsets."""

    def __init__(self) -> None:
        super().__init__()
        self.transactions = self.coordinators = Coordinators(self)
        self.topic("t", partitions=2)
        self.committed: list[groups.OffsetCommit] = []

    async def coordinate(self, group_id: str, command: object) -> Any:
        assert isinstance(command, groups.OffsetCommit)
        self.committed.append(command)
        return [ErrorCode.NONE for _ in command.offsets]

    def call(self, request: Any, version: int = -1) -> Any:
        """The response as the client reads it; by default of the newest version."""
        return asyncio.run(exchange(self, request, version))

    def producer(self) -> ProducerIdAndEpoch:
        request = InitProducerIdRequest(transactional_id=ID, transaction_timeout_ms=60_000)
        answer = self.call(request)
        assert answer.error_code == 0
        return ProducerIdAndEpoch(answer.producer_id, answer.producer_epoch)

    def add(self, producer: ProducerIdAndEpoch, version: int, *indexes: int) -> list[int]:
        """The code of each partition."""
        answer = self.call(
            AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=ID,
                v3_and_below_producer_id=producer.producer_id,
                v3_and_below_producer_epoch=producer.epoch,
                v3_and_below_topics=[AddPartitionsToTxnTopic(name="t", partitions=indexes)],
            ),
            version,
        )
        (topic,) = answer.results_by_topic_v3_and_below
        return [one.partition_error_code for one in topic.results_by_partition]

    def end(self, producer: ProducerIdAndEpoch, committed: bool = True, version: int = -1) -> Any:
        request = EndTxnRequest(
            transactional_id=ID,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            committed=committed,
        )
        return self.call(request, version)


@pytest.fixture
def node() -> Node:
    return Node()


@pytest.mark.parametrize("version", range(1, 7))
def test_the_first_search_for_a_coordinator_creates_its_topic(node: Node, version: int) -> None:
    request = FindCoordinatorRequest(key=ID, key_type=1, coordinator_keys=[ID])
    answer = node.call(request, version)
    (found,) = answer.coordinators if version >= 4 else [answer]
    assert (found.error_code, found.node_id) == (0, 1)
    assert TOPIC in node.image.topics
    assert placement.TOPIC not in node.image.topics


def test_a_consumer_of_its_topic_creates_it_in_the_same_way(node: Node) -> None:
    request = MetadataRequest(topics=[MetadataRequestTopic(name=TOPIC)])
    (answer,) = node.call(request, 9).topics
    assert answer.error_code == 0
    assert node.image.topics[TOPIC].config == {"cleanup.policy": "compact"}


@pytest.mark.parametrize("version", OF_CLIENTS)
def test_a_transaction_from_begin_to_commit(node: Node, version: int) -> None:
    producer = node.producer()
    assert node.add(producer, version, 0, 1) == [0, 0]
    (state,) = node.call(DescribeTransactionsRequest(transactional_ids=[ID])).transaction_states
    assert state.transaction_state == "Ongoing"
    assert [(one.topic, one.partitions) for one in state.topics] == [("t", (0, 1))]
    assert node.end(producer, version=version).error_code == 0
    markers = node.coordinators.bench.write_markers(ID)
    assert markers.committed
    assert markers.partitions == {("t", 0), ("t", 1)}


def test_the_end_of_a_transaction_returns_the_epoch_of_the_next(node: Node) -> None:
    producer = node.producer()
    node.add(producer, 3, 0)
    answer = node.end(producer, version=5)
    assert (answer.producer_id, answer.producer_epoch) == (producer[0], producer[1] + 1)


def test_one_unknown_partition_keeps_the_others_out(node: Node) -> None:
    unknown, not_tried = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.OPERATION_NOT_ATTEMPTED
    assert node.add(node.producer(), 3, 0, 7) == [not_tried, unknown]


def test_a_fenced_producer_gets_the_code_that_its_version_knows(node: Node) -> None:
    asyncio.run(node.ensure_internal_topic())
    older = node.producer()
    node.producer()
    for version in (0, 1, 2, 3):
        newer = version >= 2
        code = ErrorCode.PRODUCER_FENCED if newer else ErrorCode.INVALID_PRODUCER_EPOCH
        assert node.add(older, version, 0) == [code]
        assert node.end(older, version=version).error_code == code
        offsets = AddOffsetsToTxnRequest(
            transactional_id=ID, producer_id=older.producer_id, producer_epoch=older.epoch
        )
        assert node.call(offsets, version).error_code == code
    for version, code in ((3, ErrorCode.INVALID_PRODUCER_EPOCH), (4, ErrorCode.PRODUCER_FENCED)):
        request = InitProducerIdRequest(
            transactional_id=ID, transaction_timeout_ms=1, producer_id=7, producer_epoch=0
        )
        assert node.call(request, version).error_code == code


@pytest.mark.parametrize("version", [4, 5])
def test_brokers_verify_the_partitions_of_many_transactions(node: Node, version: int) -> None:
    producer = node.producer()
    node.add(producer, 3, 0)
    asked = AddPartitionsToTxnTransaction(
        transactional_id=ID,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        verify_only=True,
        topics=[AddPartitionsToTxnTopic(name="t", partitions=[0, 1])],
    )
    answer = node.call(AddPartitionsToTxnRequest(transactions=[asked]), version)
    ((topic,),) = [one.topic_results for one in answer.results_by_transaction]
    missing = ErrorCode.TRANSACTION_ABORTABLE if version == 5 else ErrorCode.INVALID_TXN_STATE
    assert [one.partition_error_code for one in topic.results_by_partition] == [0, missing]


@pytest.mark.parametrize("version", range(7))
def test_offsets_belong_to_the_transaction_of_their_producer(node: Node, version: int) -> None:
    asyncio.run(node.ensure_internal_topic())
    producer = node.producer()
    partition = TxnOffsetCommitRequestPartition(partition_index=1, committed_offset=42)
    request = TxnOffsetCommitRequest(
        transactional_id=ID,
        group_id="g",
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        topics=[
            TxnOffsetCommitRequestTopic(
                name="t", topic_id=node.image.topics["t"].id, partitions=[partition]
            )
        ],
    )

    def commit() -> int:
        ((one,),) = [topic.partitions for topic in node.call(request, version).topics]
        return int(one.error_code)

    if version < 5:
        is_newest = version == 4
        refusal = ErrorCode.TRANSACTION_ABORTABLE if is_newest else ErrorCode.INVALID_TXN_STATE
        assert commit() == refusal
        assert not node.committed
        adding = AddOffsetsToTxnRequest(
            transactional_id=ID,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            group_id="g",
        )
        assert node.call(adding).error_code == 0
    assert commit() == 0
    (command,) = node.committed
    assert command.producer == producer
    assert command.offsets[0][:3] == ("t", 1, 42)
    assert node.coordinators.bench.state(ID).partitions == {(placement.TOPIC, 0)}


def test_a_transaction_can_commit_the_first_offsets_of_a_cluster(node: Node) -> None:
    producer = node.producer()
    assert placement.TOPIC not in node.image.topics
    adding = AddOffsetsToTxnRequest(
        transactional_id=ID, producer_id=producer.producer_id, producer_epoch=producer.epoch
    )
    assert node.call(adding).error_code == 0


def test_transactions_are_listed_by_state_producer_and_duration(node: Node) -> None:
    producer = node.producer()
    node.add(producer, 3, 0)
    node.coordinators.bench.pass_time(1_000)

    def listed(**filters: Any) -> list[str]:
        answer = node.call(ListTransactionsRequest(**filters))
        assert [*answer.unknown_state_filters] == filters.get("state_filters", [])[1:]
        return [one.transactional_id for one in answer.transaction_states]

    assert listed() == [ID]
    assert listed(state_filters=["Ongoing", "Sleeping"]) == [ID]
    assert listed(state_filters=["Empty"]) == []
    assert listed(producer_id_filters=[producer.producer_id]) == [ID]
    assert listed(producer_id_filters=[producer.producer_id + 1]) == []
    assert listed(duration_filter=500) == [ID]
    assert listed(duration_filter=2_000) == []


def test_transactions_are_listed_by_a_pattern_of_their_whole_ids(node: Node) -> None:
    for name in ("shop/eu 1", "shop/eu-é", "workshop"):
        node.coordinators.bench.call(InitProducerId(name, 60_000))

    def listed(pattern: str | None) -> list[str]:
        answer = node.call(ListTransactionsRequest(transactional_id_pattern=pattern))
        assert answer.error_code == 0
        return [one.transactional_id for one in answer.transaction_states]

    assert listed("shop.*") == ["shop/eu 1", "shop/eu-é"]
    assert listed(r"[^/]+/\w\w\s\d") == ["shop/eu 1"]
    assert listed(r".*\P{Latin}\p{L}") == ["shop/eu-é"]
    assert listed("shop") == []
    assert len(listed("")) == len(listed(None)) == 3
    invalid = node.call(ListTransactionsRequest(transactional_id_pattern="(a"))
    assert invalid.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION


def test_an_unknown_transactional_id_cannot_be_described(node: Node) -> None:
    request = DescribeTransactionsRequest(transactional_ids=["unknown", ""])
    codes = [one.error_code for one in node.call(request).transaction_states]
    assert codes == [ErrorCode.TRANSACTIONAL_ID_NOT_FOUND, ErrorCode.INVALID_REQUEST]
