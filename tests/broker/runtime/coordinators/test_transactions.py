"""Transaction coordinators on whole nodes: each coordinator ends its transactions."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any

import pytest

from quorate_broker.core.metadata.commands import CreateTopics, DeleteTopics, NewTopic
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions import commands
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.transactions.states import State
from quorate_broker.core.transactions.transaction import Partition
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.runtime.coordinators import transaction_markers
from quorate_broker.runtime.coordinators.marker_requests import Errors, MarkerGroup
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster, running_cluster

pytestmark = pytest.mark.virtual_time

ID = "payments"
PARTITIONS = frozenset({("t", 0), ("t", 1)})


class Transactions:
    """A cluster with one transaction coordinator, and the markers that its brokers write."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster = cluster
        self.written: list[tuple[str, int, TransactionMarker]] = []
        self.refuse: Callable[[str, int], KafkaError | None] = lambda topic, index: None
        """The error of the partition's leader."""
        for node in cluster.nodes.values():
            node.context.transactions.marker_requests = self

    def group(self, partitions: Iterable[Partition]) -> list[MarkerGroup]:
        return [MarkerGroup(1, sorted(partitions))]

    async def write(self, group: MarkerGroup, marker: TransactionMarker, version: int) -> Errors:
        errors = {}
        for topic, index in group.partitions:
            error = self.refuse(topic, index)
            if error is None:
                self.written.append((topic, index, marker))
            else:
                errors[topic, index] = error
        return errors

    async def coordinator(self, *among: int) -> int:
        """The node that coordinates, once it does."""
        return await self.cluster.leader(TOPIC, among or tuple(self.cluster.nodes))

    async def ask(self, node_id: int, command: object) -> Any:
        """The reply of the coordinator, as a client gets it that retries."""
        while True:
            try:
                context = self.cluster.nodes[node_id].context
                return await context.transactions.coordinate(ID, command)
            except KafkaError as error:
                if not error.code.retriable:
                    raise
                await asyncio.sleep(0.005)

    async def begin(self) -> tuple[int, ProducerIdAndEpoch]:
        """The coordinator and the producer of an open transaction on `PARTITIONS`."""
        node_id = await self.coordinator()
        producer = await self.ask(node_id, commands.InitProducerId(ID, 60_000))
        await self.ask(node_id, commands.AddPartitions(ID, producer, PARTITIONS))
        return node_id, producer

    async def until_state(self, node_id: int, state: State) -> None:
        while (await self.ask(node_id, commands.DescribeTransaction(ID))).state is not state:
            await asyncio.sleep(0.005)


QUICK_ELECTIONS = ("raft.election.timeout.ms=200", "raft.heartbeat.interval.ms=50")


@contextlib.asynccontextmanager
async def running(nodes: int, *settings: str) -> AsyncIterator[Transactions]:
    one_each = "transaction.state.log.num.partitions=1"
    async with running_cluster(nodes, one_each, *settings) as cluster:
        transactions = Transactions(cluster)
        context = cluster.nodes[1].context
        await context.controller(CreateTopics((NewTopic("t", 2, 1),)))
        await context.transactions.ensure_topic()
        yield transactions


async def test_many_new_transactional_ids_need_no_retry() -> None:
    async with running(1) as one:
        node_id, _ = await one.begin()
        coordinate = one.cluster.nodes[node_id].context.transactions.coordinate

        async def start(number: int) -> ProducerIdAndEpoch:
            for _ in range(number % 7):  # some requests arrive while others fetch their ids
                await asyncio.sleep(0)
            name = f"id-{number}"
            return await coordinate(name, commands.InitProducerId(name, 60_000))

        assert len(set(await asyncio.gather(*map(start, range(200))))) == 200


async def test_concurrent_transactions_share_their_appends() -> None:
    async with running(3) as one:
        node_id, _ = await one.begin()
        context, names = one.cluster.nodes[node_id].context, [f"id-{n}" for n in range(8)]
        coordinate = context.transactions.coordinate
        producers = [await coordinate(it, commands.InitProducerId(it, 60_000)) for it in names]
        partition = context.partition(context.image.topics[TOPIC].id, 0)
        before = partition.state.next_offset
        await asyncio.gather(
            *(
                coordinate(name, commands.AddPartitions(name, producer, PARTITIONS))
                for name, producer in zip(names, producers, strict=True)
            )
        )
        written = b"".join(partition.read(before, 1 << 20))
        assert [header.count for _, header in batch.headers(written)] == [len(names)]


@pytest.mark.parametrize("committed", [True, False])
async def test_a_transaction_is_ended_on_each_of_its_partitions(committed: bool) -> None:
    async with running(1) as one:
        tried = []

        def refuse_once(topic: str, index: int) -> KafkaError | None:
            tried.append(index)
            return KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER) if tried.count(index) == 1 else None

        one.refuse = refuse_once
        node_id, producer = await one.begin()
        await one.ask(node_id, commands.EndTransaction(ID, producer, committed))
        await one.until_state(node_id, State.COMPLETE_COMMIT if committed else State.COMPLETE_ABORT)
        assert {(topic, index) for topic, index, _ in one.written} == PARTITIONS
        assert len(one.written) == 2
        for _, _, marker in one.written:
            assert marker[:3] == (*producer, committed)
            assert marker.coordinator_epoch >= 1


async def test_a_deleted_topic_keeps_no_transaction_open() -> None:
    async with running(1) as one:
        tried = []

        def refuse(topic: str, index: int) -> KafkaError | None:
            tried.append(index)
            return KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

        one.refuse = refuse
        node_id, producer = await one.begin()
        await one.ask(node_id, commands.EndTransaction(ID, producer, committed=True))
        await one.cluster.until(lambda: tried.count(0) > 1 and tried.count(1) > 1)
        known = await one.ask(node_id, commands.DescribeTransaction(ID))
        assert known.state is State.PREPARE_COMMIT  # the topic exists: a leader does not know it
        await one.cluster.nodes[1].context.controller(DeleteTopics(names=("t",)))
        await one.until_state(node_id, State.COMPLETE_COMMIT)


async def test_a_transaction_that_cannot_be_ended_is_logged(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(transaction_markers, "REPORT_MS", 1)
    async with running(1) as one:
        one.refuse = lambda topic, index: KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        node_id, producer = await one.begin()
        await one.ask(node_id, commands.EndTransaction(ID, producer, committed=True))
        await one.cluster.until(lambda: "t-0: transaction of 'payments' cannot be" in caplog.text)


async def test_the_next_coordinator_ends_what_was_decided() -> None:
    async with running(3, *QUICK_ELECTIONS) as one:
        one.refuse = lambda topic, index: KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        first, producer = await one.begin()
        await one.ask(first, commands.EndTransaction(ID, producer, committed=True))
        others = [node_id for node_id in one.cluster.nodes if node_id != first]
        for other in others:
            one.cluster.network.cut(first, other)
        second = await one.coordinator(*others)
        one.refuse = lambda topic, index: None
        await one.until_state(second, State.COMPLETE_COMMIT)
        assert {(topic, index) for topic, index, _ in one.written} == PARTITIONS
        assert all(marker.committed for _, _, marker in one.written)


async def test_any_broker_verifies_a_partition_at_the_coordinator() -> None:
    async with running(2) as one:
        node_id, producer = await one.begin()
        more = frozenset({("t", 2)})
        for node in one.cluster.nodes.values():
            await one.cluster.until(
                lambda node=node: (
                    node.parts.leaders.get(  # type: ignore[misc]
                        f"{node.context.image.topics[TOPIC].id}-0"
                    ).leader_id
                    == node_id
                )
            )
            verify = node.context.transactions.verify
            await verify(ID, producer, PARTITIONS, adds=False)
            with pytest.raises(KafkaError) as refused:
                await verify(ID, producer, more, adds=False)
            assert refused.value.code is ErrorCode.INVALID_TXN_STATE
            with pytest.raises(KafkaError) as refused:
                await verify(ID, producer._replace(epoch=7), PARTITIONS, adds=True)
            assert refused.value.code is ErrorCode.PRODUCER_FENCED
        await one.cluster.nodes[1].context.transactions.verify(ID, producer, more, adds=True)
        known = await one.ask(node_id, commands.DescribeTransaction(ID))
        assert known.partitions == PARTITIONS | more
