"""A broker recognizes a delayed EndTxn by its connection, and our own client never looks late."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.metadata.commands import CreateTopics, NewTopic
from quorate_broker.core.wire.messages.describe_transactions import DescribeTransactionsRequest
from quorate_broker.core.wire.messages.end_txn import EndTxnRequest
from quorate_broker.core.wire.records import Record
from quorate_broker.interfaces.client import connection
from quorate_broker.interfaces.client.address import Address
from quorate_broker.interfaces.client.gateway import Gateway, Partition
from quorate_broker.interfaces.client.network import Dialer, NetworkTransport
from quorate_broker.interfaces.client.offsets import Committed
from quorate_broker.interfaces.client.transaction import TransactionalProducer
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.kafka_client import KafkaClient, serving
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.stub_node import LISTENER
from quorate_testkit.broker.harnesses.in_process_cluster import running_cluster

FIRST = Partition("t", 0)
RECORDS = {FIRST: [Record(b"k", b"v")]}


@contextlib.asynccontextmanager
async def connected() -> AsyncIterator[tuple[Gateway, KafkaClient]]:
    """Yields a client, and a connection that is older than all of the client's."""
    one_each = ("transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1")
    served = f'listeners=[{{name="{LISTENER}", host="127.0.0.1", port=1, authentication="none"}}]'
    async with running_cluster(1, *one_each, served) as cluster:
        context = cluster.nodes[1].context
        await context.controller(CreateTopics((NewTopic("t", 1, 1),)))
        await context.transactions.ensure_topic()
        await context.ensure_internal_topic()
        async with serving(context) as server:  # type: ignore[arg-type]
            older = await KafkaClient.connect(server.port)
            await older.ask(DescribeTransactionsRequest(transactional_ids=[]), 0)  # is accepted
            address = Address("127.0.0.1", server.port)
            dialer = Dialer(
                bootstrap=[address],
                connect=lambda _: connection.connect(address, None, "test"),
                source=random.Random(1),
                timeout_s=60,
            )
            gateway = Gateway(NetworkTransport(dialer), context.clock, request_ms=60_000)
            with contextlib.closing(gateway):
                yield gateway, older
            await older.close()


@pytest.mark.parametrize("commit", [True, False])
def test_a_delayed_end_does_not_end_the_next_transaction(commit: bool) -> None:
    async def main() -> None:
        async with connected() as (gateway, older):
            producer, describe = TransactionalProducer(gateway, "payments"), ["payments"]
            await producer.start()
            await producer.write(RECORDS)
            await producer.end(commit)  # the retry of the delayed request
            await producer.write(RECORDS)
            answer = await older.ask(DescribeTransactionsRequest(transactional_ids=describe), 0)
            (found,) = answer.transaction_states
            delayed = EndTxnRequest(
                transactional_id="payments",
                producer_id=found.producer_id,
                producer_epoch=found.producer_epoch,
                committed=commit,
            )
            older.send(delayed, 3)
            assert await older.closed()
            await producer.end(not commit)

    virtual_time.run(main())


def test_producers_that_share_a_client_keep_their_connections() -> None:
    retried: list[ErrorCode] = []

    async def transact(producer: TransactionalProducer, number: int) -> None:
        await producer.write(RECORDS)
        await producer.add_offset("readers", FIRST, Committed(number, ""))
        await producer.end(commit=True)

    async def main() -> None:
        async with connected() as (gateway, _):
            gateway.on_retry = lambda error: retried.append(error.code)
            producers = [TransactionalProducer(gateway, f"p{number}") for number in range(4)]
            await asyncio.gather(*(one.start() for one in producers))
            for number in range(5):
                await asyncio.gather(*(transact(one, number) for one in producers))

    virtual_time.run(main())
    assert ErrorCode.NETWORK_EXCEPTION not in retried
