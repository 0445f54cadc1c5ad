"""Requests of a transaction that the network held back, until the producer's next one has begun.

Producers of transaction version 1 have the same epoch in both.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest

from quorate_broker.core.metadata.commands import CreateTopics, NewTopic
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import offset_fetch
from quorate_broker.core.wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from quorate_broker.core.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
)
from quorate_broker.core.wire.messages.end_txn import EndTxnRequest
from quorate_broker.core.wire.messages.init_producer_id import InitProducerIdRequest
from quorate_broker.core.wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.kafka_client import KafkaClient, produce_request, serving
from quorate_testkit.broker.harnesses.in_process_cluster import running_cluster

pytestmark = pytest.mark.virtual_time

ID, GROUP = "payments", "readers"


class Producer:
    """One of transaction version 1, with a connection that it has replaced."""

    def __init__(self, late: KafkaClient, client: KafkaClient) -> None:
        self.late = late
        self.client = client
        self.identity = ProducerIdAndEpoch(-1, -1)

    async def ask(self, request: object, version: int) -> int:
        """The error code, once it is none that the client retries on."""
        while True:
            answer: Any = await self.client.ask(request, version)
            if not ErrorCode(code := find_code(answer)).retriable:
                return code
            await asyncio.sleep(0.01)

    async def begin(self) -> None:
        request = InitProducerIdRequest(transactional_id=ID, transaction_timeout_ms=60_000)
        while (answer := await self.client.ask(request, 4)).error_code:
            await asyncio.sleep(0.01)
        self.identity = ProducerIdAndEpoch(answer.producer_id, answer.producer_epoch)

    async def add_offsets(self) -> None:
        request = AddOffsetsToTxnRequest(
            transactional_id=ID,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
            group_id=GROUP,
        )
        assert await self.ask(request, 3) == 0

    async def add_partition(self) -> None:
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=ID,
            v3_and_below_producer_id=self.identity.producer_id,
            v3_and_below_producer_epoch=self.identity.epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name="t", partitions=[0])],
        )
        assert await self.ask(request, 3) == 0

    async def end(self) -> None:
        request = EndTxnRequest(
            transactional_id=ID,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
            committed=True,
        )
        assert await self.ask(request, 3) == 0

    def offsets(self, offset: int) -> TxnOffsetCommitRequest:
        partition = TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
        return TxnOffsetCommitRequest(
            transactional_id=ID,
            group_id=GROUP,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
            topics=[TxnOffsetCommitRequestTopic(name="t", partitions=[partition])],
        )

    async def committed_offset(self) -> int:
        topic = offset_fetch.OffsetFetchRequestTopic(name="t", partition_indexes=[0])
        request = offset_fetch.OffsetFetchRequest(
            group_id=GROUP, topics=[topic], require_stable=True
        )
        while True:
            answer = await self.client.ask(request, 7)
            (partition,) = answer.topics[0].partitions
            if answer.error_code == partition.error_code == 0:
                return int(partition.committed_offset)
            await asyncio.sleep(0.01)


def find_code(answer: Any) -> int:
    """The first error code in a response."""
    if topics := getattr(answer, "results_by_topic_v3_and_below", ()):
        return int(topics[0].results_by_partition[0].partition_error_code)
    if topics := getattr(answer, "topics", ()):
        return int(topics[0].partitions[0].error_code)
    return int(answer.error_code)


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[Producer]:
    one_each = ("transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1")
    async with running_cluster(1, *one_each) as cluster:
        context = cluster.nodes[1].context
        await context.controller(CreateTopics((NewTopic("t", 1, 1),)))
        await context.transactions.ensure_topic()
        await context.ensure_internal_topic()
        async with serving(context) as server:  # type: ignore[arg-type]
            late = await KafkaClient.connect(server.port)
            await late.ask(InitProducerIdRequest(transaction_timeout_ms=1), 4)  # is accepted
            producer = Producer(late, await KafkaClient.connect(server.port))
            await producer.begin()
            yield producer
            await late.close()
            await producer.client.close()


async def test_late_offsets_of_a_transaction_do_not_change_the_next_one() -> None:
    async with running() as producer:
        await producer.add_offsets()
        held_back = producer.offsets(5)
        assert await producer.ask(held_back, 3) == 0  # the client has repeated it
        await producer.end()
        assert await producer.committed_offset() == 5
        await producer.add_offsets()
        assert await producer.ask(producer.offsets(9), 3) == 0
        producer.late.send(held_back, 3)
        assert await producer.late.closed()
        await producer.end()
        assert await producer.committed_offset() == 9


async def test_late_offsets_begin_no_transaction() -> None:
    async with running() as producer:
        await producer.add_offsets()
        assert await producer.ask(held_back := producer.offsets(5), 3) == 0
        await producer.end()
        await producer.add_partition()  # the next transaction has no offsets
        assert await producer.ask(held_back, 3) == ErrorCode.INVALID_TXN_STATE
        await producer.end()
        assert await producer.committed_offset() == 5


async def test_late_records_of_a_transaction_are_not_in_the_next_one() -> None:
    async with running() as producer:

        def records(sequence: int) -> object:
            raw = batch.build(
                [batch.Record(None, b"%d" % sequence)],
                timestamp_ms=0,
                producer_id=producer.identity.producer_id,
                producer_epoch=producer.identity.epoch,
                base_sequence=sequence,
                attributes=batch.TRANSACTIONAL,
            )
            request = produce_request("t", raw)
            request.transactional_id = ID
            return request

        async def produce(client: KafkaClient, sequence: int) -> tuple[int, int]:
            answer = await client.ask(records(sequence), 9)
            (partition,) = answer.responses[0].partition_responses
            return partition.error_code, partition.base_offset

        await producer.add_partition()
        assert await produce(producer.client, 0) == (0, 0)
        await producer.end()
        await producer.add_partition()
        assert await produce(producer.late, 0) == (0, 0), "the offset of the first copy"
        assert await produce(producer.client, 1) == (0, 2), "behind the marker"
        await producer.end()
