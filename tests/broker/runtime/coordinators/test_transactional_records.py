"""Transactions from end to end on whole nodes: what readers in `read_committed` get."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.metadata.commands import CreateTopics, NewTopic
from quorate_broker.core.partition import admission
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions import commands
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import describe_producers, write_txn_markers
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.kafka_client import (
    KafkaClient,
    committed_records,
    fetch_request,
    produce_request,
    serving,
)
from quorate_testkit.broker.fakes.stub_node import ask
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster, running_cluster

pytestmark = pytest.mark.virtual_time

ID = "payments"
BOTH = (1, 2)
READ_COMMITTED = 1
WRITTEN_MS = 1_700_000_000_000


class Bank:
    """A producer and a reader of topic `t`, whose versions are those of a client."""

    def __init__(self, cluster: InProcessCluster, version: int) -> None:
        self.cluster = cluster
        self.version = version
        self.sequence = 0
        self.producer = ProducerIdAndEpoch(-1, -1)

    async def coordinate(self, command: object) -> ProducerIdAndEpoch:
        while True:
            node_id = await self.cluster.leader(TOPIC, BOTH)
            try:
                transactions = self.cluster.nodes[node_id].context.transactions
                reply: ProducerIdAndEpoch = await transactions.coordinate(ID, command)
            except KafkaError as error:
                if not error.code.retriable:
                    raise
                await asyncio.sleep(0.005)
            else:
                return reply

    async def begin(self) -> None:
        self.producer = await self.coordinate(commands.InitProducerId(ID, 60_000))
        self.sequence = 0

    async def write(self, value: bytes) -> int:
        """The error code."""
        raw = batch.build(
            [batch.Record(None, value)],
            timestamp_ms=WRITTEN_MS,
            producer_id=self.producer.producer_id,
            producer_epoch=self.producer.epoch,
            base_sequence=self.sequence,
            attributes=batch.TRANSACTIONAL,
        )
        request = produce_request("t", memoryview(raw))
        request.transactional_id = ID
        if self.version < 2:
            partitions = frozenset({("t", 0)})
            await self.coordinate(commands.AddPartitions(ID, self.producer, partitions))
        leader = self.cluster.nodes[await self.cluster.leader("t", BOTH)].context
        response = await ask(leader, request, 12 if self.version == 2 else 11)
        (answer,) = response.responses[0].partition_responses
        self.sequence += answer.error_code == 0
        code: int = answer.error_code
        return code

    async def end(self, committed: bool) -> None:
        ending = commands.EndTransaction(ID, self.producer, committed, self.version)
        after = await self.coordinate(ending)
        if after != self.producer:
            self.producer, self.sequence = after, 0

    async def read(self, isolation_level: int) -> list[bytes]:
        """As a consumer: without the records of aborted transactions."""
        leader = self.cluster.nodes[await self.cluster.leader("t", BOTH)].context
        request = fetch_request("t")
        request.isolation_level = isolation_level
        answer = (await ask(leader, request, 12)).responses[0].partitions[0]
        return committed_records(answer)[0]

    async def until_read(self, *values: bytes) -> None:
        while await self.read(READ_COMMITTED) != list(values):
            await asyncio.sleep(0.005)


@contextlib.asynccontextmanager
async def running(version: int) -> AsyncIterator[Bank]:
    async with (
        asyncio.timeout(60),
        running_cluster(2, "transaction.state.log.num.partitions=1") as cluster,
    ):
        context = cluster.nodes[1].context
        await context.controller(CreateTopics((NewTopic("t", 1, 2),)))
        await context.transactions.ensure_topic()
        yield Bank(cluster, version)


@pytest.mark.parametrize("version", [1, 2])
async def test_readers_get_committed_transactions_whole_and_aborted_ones_never(
    version: int,
) -> None:
    async with running(version) as bank:
        await bank.begin()
        expected = []
        for number in range(4):
            committed = number % 2 == 0
            values = [b"%d-%d" % (number, each) for each in range(2)]
            for value in values:
                assert await bank.write(value) == 0
            assert await bank.read(READ_COMMITTED) == expected
            assert (await bank.read(0))[-2:] == values
            await bank.end(committed)
            expected += values if committed else []
            await bank.until_read(*expected)
        assert len(await bank.read(0)) == 8


@pytest.mark.parametrize("version", [1, 2])
async def test_a_producer_that_was_replaced_writes_nothing_more(version: int) -> None:
    async with running(version) as bank:
        await bank.begin()
        assert await bank.write(b"old") == 0
        zombie = Bank(bank.cluster, version=2)
        zombie.producer, zombie.sequence = bank.producer, bank.sequence
        await bank.begin()
        assert await zombie.write(b"zombie") == ErrorCode.INVALID_PRODUCER_EPOCH
        assert await bank.write(b"new") == 0
        await bank.end(committed=True)
        await bank.until_read(b"new")


async def test_a_tool_finds_a_hanging_transaction_and_aborts_it() -> None:
    """As `kafka-transactions` does."""
    async with running(1) as bank:
        await bank.begin()
        assert await bank.write(b"lost") == 0
        leading = bank.cluster.nodes[await bank.cluster.leader("t", BOTH)]
        leader = leading.context
        topic = describe_producers.TopicRequest(name="t", partition_indexes=[0, 1])
        request = describe_producers.DescribeProducersRequest(topics=[topic])
        known, unknown = (await ask(leader, request, 0)).topics[0].partitions
        assert unknown.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        (found,) = known.active_producers
        assert (found.producer_id, found.producer_epoch) == bank.producer
        assert (found.last_sequence, found.current_txn_start_offset) == (0, 0)
        assert found.last_timestamp == WRITTEN_MS
        follower = next(one.context for one in bank.cluster.nodes.values() if one is not leading)
        (same,) = (await ask(follower, request, 0)).topics[0].partitions[0].active_producers
        assert same == found, "from its own log"
        marked = write_txn_markers.WritableTxnMarkerTopic(name="t", partition_indexes=[0, 1])
        marker = write_txn_markers.WritableTxnMarker(
            producer_id=found.producer_id,
            producer_epoch=found.producer_epoch,
            coordinator_epoch=max(0, found.coordinator_epoch),
            transaction_result=False,
            topics=[marked],
        )
        aborting = write_txn_markers.WriteTxnMarkersRequest(markers=[marker])
        answer = (await ask(leader, aborting, 1)).markers[0].topics[0].partitions
        assert [one.error_code for one in answer] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        (after,) = (await ask(leader, request, 0)).topics[0].partitions[0].active_producers
        assert (after.current_txn_start_offset, after.producer_epoch) == (-1, 2), "it is fenced"
        assert await bank.read(READ_COMMITTED) == []
        end = leader.partition(leader.image.topics["t"].id, 0)
        assert end is not None
        assert end.state.last_stable_offset == end.state.high_watermark == 2


@pytest.mark.parametrize("version", [11, 12])
async def test_batches_that_are_checked_in_a_thread_may_follow_each_other(version: int) -> None:
    """The second one comes while the first, with which the transaction begins, is being checked."""
    async with running(1) as bank:
        await bank.begin()
        node = bank.cluster.nodes[await bank.cluster.leader("t", BOTH)].context
        await bank.coordinate(commands.AddPartitions(ID, bank.producer, frozenset({("t", 0)})))
        async with serving(node) as server:  # type: ignore[arg-type]
            client = await KafkaClient.connect(server.port)
            for number in range(3):
                records = [batch.Record(None, b"%d" % number)] * (admission.CHEAP_RECORDS + 1)
                raw = batch.build(
                    records,
                    timestamp_ms=WRITTEN_MS,
                    producer_id=bank.producer.producer_id,
                    producer_epoch=bank.producer.epoch,
                    base_sequence=number * len(records),
                    attributes=batch.TRANSACTIONAL,
                )
                request = produce_request("t", raw)
                request.transactional_id = ID
                client.send(request, version)
            for number in range(3):
                (answer,) = (await client.receive()).responses[0].partition_responses
                offset = number * (admission.CHEAP_RECORDS + 1)
                assert (answer.error_code, answer.base_offset) == (0, offset)
            await client.close()
