"""A listener as a whole: connection limits, idle and stalled connections, shutdown."""

from __future__ import annotations

import asyncio
import dataclasses
import struct

from quorate_broker.core.wire.messages import metadata
from quorate_broker.interfaces.net.clients.connection import Connection
from quorate_broker.interfaces.net.clients.limits import ConnectionLimits
from quorate_broker.interfaces.net.clients.server import Server
from quorate_testkit.broker.clients.kafka_client import (
    KafkaClient,
    fetch_request,
    produce_request,
    serving,
    some_batch,
)
from quorate_testkit.broker.fakes.stub_node import StubClock, StubNode
from quorate_testkit.broker.narrow_link import NarrowLink
from quorate_testkit.waiting import until

# Sweeps run at a quarter of the shortest deadline of the real clock: every 5 ms here. What they
# judge by is the stub's clock, which only a test moves.
QUICK = ConnectionLimits(
    max_frame_bytes=1 << 20,
    buffer_budget_bytes=1 << 21,
    max_idle_ms=20,
    frame_deadline_ms=20,
    close_grace_ms=100,
)


def node_and_clock() -> tuple[StubNode, StubClock]:
    node = StubNode()
    clock = StubClock()
    node.clock = clock
    return node, clock


async def test_an_idle_connection_is_closed() -> None:
    node, clock = node_and_clock()
    async with serving(node, QUICK) as server:
        client = await KafkaClient.connect(server.port)
        await client.ask(metadata.MetadataRequest(), 9)
        await until(lambda: all(not one.active for one in server._connections))
        clock.now_ms += QUICK.max_idle_ms
        assert await client.closed()
        await client.close()


async def test_a_new_idle_timeout_applies_at_once() -> None:
    node, clock = node_and_clock()
    never = ConnectionLimits(max_idle_ms=2**63 - 1, close_grace_ms=100)  # looks every 7.5 s
    async with serving(node, never) as server:
        client = await KafkaClient.connect(server.port)
        await client.ask(metadata.MetadataRequest(), 9)
        server.limit(never)
        await until(lambda: all(not one.active for one in server._connections))
        clock.now_ms += 10**9
        server.limit(never)
        assert server.connections == 1
        server.limit(dataclasses.replace(never, max_idle_ms=1_000))
        assert await client.closed()
        await client.close()


async def test_a_connection_that_waits_for_a_response_is_not_idle() -> None:
    node, clock = node_and_clock()
    (partition,) = node.topic("t")
    async with serving(node, QUICK) as server:
        client = await KafkaClient.connect(server.port)
        client.send(fetch_request("t", max_wait_ms=600_000), 12)
        await until(lambda: len(partition.waiters) == 1)
        (connection,) = await connections(server, 1)
        for _ in range(5):
            clock.now_ms += QUICK.max_idle_ms
            await until(lambda: connection.idle_since_ms == clock.now_ms)
        producer = await KafkaClient.connect(server.port)
        await producer.ask(produce_request("t", some_batch()), 9)
        fetched = (await client.receive()).responses[0].partitions[0]
        assert len(fetched.records) > 0
        await client.close()
        await producer.close()


async def test_a_frame_that_stays_incomplete_closes_its_connection() -> None:
    node, clock = node_and_clock()
    async with serving(node, dataclasses.replace(QUICK, max_idle_ms=1_000_000)) as server:
        client = await KafkaClient.connect(server.port)
        client.writer.write(struct.pack(">i", 1000) + b"begun")
        (connection,) = await connections(server, 1)
        await until(lambda: connection.partial is not None and not connection.active)
        clock.now_ms += QUICK.frame_deadline_ms
        assert await client.closed()
        await client.close()


async def trickle(client: KafkaClient, server: Server, clock: StubClock, data: bytes) -> None:
    """Sends one byte in each 10 ms of the stub's clock, until the connection is closed."""
    connection = next(iter(server._connections))
    for at in range(len(data)):
        clock.now_ms += 10
        client.writer.write(data[at : at + 1])
        await until(lambda: connection.idle_since_ms == clock.now_ms or connection.is_closing)
        if connection.is_closing:
            return


SLOW = dataclasses.replace(QUICK, max_idle_ms=1_000_000, min_rate=10**7)
LONG_REQUEST = produce_request("none", some_batch(b"x" * 900_000))


async def test_a_frame_takes_as_long_as_its_bytes_keep_coming() -> None:
    node, clock = node_and_clock()
    async with serving(node, SLOW) as server:
        client = await KafkaClient.connect(server.port)
        data = client.encoded(LONG_REQUEST, 9)
        client.writer.write(data[:1000])
        await until(lambda: server.budget.used > 0)
        await trickle(client, server, clock, data[1000:1030])
        client.writer.write(data[1030:])
        assert (await client.receive()).responses[0].name == "none"
        await client.close()


async def test_a_slow_frame_gives_way_to_a_client_that_waits_for_its_memory() -> None:
    node, clock = node_and_clock()
    async with serving(node, SLOW) as server:
        slow = await KafkaClient.connect(server.port)
        data = slow.encoded(LONG_REQUEST, 9)
        slow.writer.write(data[:1000])
        await until(lambda: server.budget.used > 0)
        server.budget.limit = server.budget.used + 100_000
        other = await KafkaClient.connect(server.port)
        other.send(LONG_REQUEST, 9)
        await until(lambda: server.budget.has_waiters)
        await trickle(slow, server, clock, data[1000:1030])
        assert await slow.closed()
        server.limit(ConnectionLimits(close_grace_ms=100))
        assert (await other.receive()).responses[0].name == "none"
        for client in (slow, other):
            await client.close()


async def test_a_client_that_reads_a_long_response_slowly_is_not_idle() -> None:
    node, clock = node_and_clock()
    node.topic("t")
    async with serving(node, QUICK) as server, NarrowLink(1e9).leading_to(server.port) as link:
        writer = await KafkaClient.connect(server.port)
        for _ in range(9):
            await writer.ask(produce_request("t", some_batch(b"x" * 900_000)), 9)
        await writer.close()
        await until(lambda: not server.connections)
        link.bytes_per_s = 200_000
        reader = await KafkaClient.connect(link.port)
        request = fetch_request("t")
        request.max_bytes = request.topics[0].partitions[0].partition_max_bytes = 1 << 30
        reader.send(request, 12)
        await until(lambda: link.carried > 10_000)
        (connection,) = server._connections
        for _ in range(5):
            clock.now_ms += QUICK.max_idle_ms - 1
            await until(lambda: connection.idle_since_ms == clock.now_ms)
        link.bytes_per_s = 1e9
        assert len((await reader.receive()).responses[0].partitions[0].records) > 8_000_000
        await reader.close()


async def test_connections_beyond_the_limit_are_closed_at_once() -> None:
    async with serving(
        StubNode(), ConnectionLimits(max_connections=2, close_grace_ms=100)
    ) as server:
        first, second = [await KafkaClient.connect(server.port) for _ in range(2)]
        await until(lambda: server.connections == 2)
        third = await KafkaClient.connect(server.port)
        assert await third.closed()
        await first.close()
        await until(lambda: server.connections == 1)
        fourth = await KafkaClient.connect(server.port)
        assert (await fourth.ask(metadata.MetadataRequest(), 9)).brokers
        for client in (second, third, fourth):
            await client.close()


async def test_connections_beyond_the_limit_of_one_address_are_closed_at_once() -> None:
    limits = ConnectionLimits(max_connections_per_ip=1, close_grace_ms=100)
    async with serving(StubNode(), limits) as server:
        first = await KafkaClient.connect(server.port)
        await until(lambda: server.connections == 1)
        second = await KafkaClient.connect(server.port)
        assert await second.closed()
        assert (await first.ask(metadata.MetadataRequest(), 9)).brokers
        await first.close()
        await second.close()


async def test_an_idle_connection_holds_no_buffer() -> None:
    node, _ = node_and_clock()
    limits = ConnectionLimits(frame_deadline_ms=20, close_grace_ms=100)
    async with serving(node, limits) as server:
        client = await KafkaClient.connect(server.port)
        await client.ask(produce_request("none", some_batch(b"x" * 500_000)), 9)
        assert server.budget.used > 0
        await until(lambda: server.budget.used == 0)
        (connection,) = server._connections
        await until(lambda: connection._received.capacity == 0)
        assert (await client.ask(metadata.MetadataRequest(), 9)).brokers
        await client.close()


async def test_closing_waits_for_a_response_in_progress() -> None:
    node = StubNode()
    (partition,) = node.topic("t")
    partition.hold_commits = True
    async with serving(node, ConnectionLimits(close_grace_ms=10_000)) as server:
        client = await KafkaClient.connect(server.port)
        idle = await KafkaClient.connect(server.port)
        client.send(produce_request("t", some_batch()), 9)
        await until(lambda: partition.appends == 1 and server.connections == 2)
        closing = asyncio.create_task(server.close())
        assert await idle.closed()
        partition.commit()
        assert (await client.receive()).responses[0].partition_responses[0].error_code == 0
        assert await client.closed()
        await closing
        await client.close()
        await idle.close()


async def test_closing_waits_only_a_limited_time_for_a_response() -> None:
    node = StubNode()
    (partition,) = node.topic("t")
    partition.hold_commits = True
    async with serving(node, ConnectionLimits(close_grace_ms=20)) as server:
        client = await KafkaClient.connect(server.port)
        client.send(produce_request("t", some_batch()), 9)
        await until(lambda: partition.appends == 1)
        await server.close()
        assert await client.closed()
        partition.commit()
        await client.close()


async def connections(server: Server, count: int) -> list[Connection]:
    await until(lambda: server.connections == count)
    return list(server._connections)


def test_a_request_to_a_broker_that_has_failed_closes_its_connection_quietly(caplog) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as ended:
            pass
        async with serving(StubNode()) as server:
            client = await KafkaClient.connect(server.port)
            server.tasks = ended
            missing = [metadata.MetadataRequestTopic(name="missing")]
            client.send(metadata.MetadataRequest(topics=missing, allow_auto_topic_creation=True), 9)
            assert await client.closed()
            await client.close()

    asyncio.run(run())
    assert "internal error" not in caplog.text


async def test_a_client_of_a_bound_listener_waits_until_it_opens() -> None:
    async with serving(StubNode()) as other:
        listener = dataclasses.replace(other.listener, port=0)
        server = Server(other.context, listener, other.limits, other.tasks)
        await server.bind()
        client = await KafkaClient.connect(server.port)
        assert server.connections == 0
        await server.open()
        assert (await client.ask(metadata.MetadataRequest(), 9)).brokers
        await client.close()
        await server.close()
