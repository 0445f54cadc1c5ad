"""Consumers that do not read their responses hold a bounded amount of memory together."""

from __future__ import annotations

import socket

import pytest

from quorate_broker.interfaces.kafka.response_memory import LEAST_ROOM_BYTES, Holder
from quorate_broker.interfaces.net.clients.limits import ConnectionLimits
from quorate_broker.interfaces.net.clients.server import Server
from quorate_testkit.broker.clients.kafka_client import KafkaClient, fetch_request, serving
from quorate_testkit.broker.fakes.stub_node import StubNode
from quorate_testkit.waiting import until

MIB = 1 << 20
BATCH_BYTES = 64 << 10
BATCHES = 64


def make_node(limit_bytes: int) -> StubNode:
    node = StubNode()
    node.topic("t")
    node.response_memory.limit_bytes = limit_bytes
    (partition,) = node.partitions.values()
    for _ in range(BATCHES):
        partition.write(bytes(BATCH_BYTES))
    return node


def make_request(offset: int = 0):
    request = fetch_request("t", offset)
    request.max_bytes = request.topics[0].partitions[0].partition_max_bytes = 50 * MIB
    return request


async def fetch_size(client: KafkaClient, offset: int = 0) -> int:
    response = await client.ask(make_request(offset), 11)
    return len(response.responses[0].partitions[0].records)


async def stall(server: Server) -> KafkaClient:
    """Returns a client that has sent a Fetch request, and reads nothing."""
    known = set(server._connections)
    client = await KafkaClient.connect(server.port)
    client.writer.transport.pause_reading()
    await until(lambda: server.connections > len(known))
    (connection,) = server._connections.keys() - known
    accepted = connection._transport.get_extra_info("socket")
    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    client.send(make_request(), 11)
    await until(lambda: connection.frames_read == 1 and not connection.busy)
    return client


async def test_responses_shrink_while_readers_stall_and_grow_when_they_leave() -> None:
    node = make_node(16 * MIB)
    async with serving(node) as server:
        stalled = [await stall(server) for _ in range(30)]
        assert 4 * MIB < node.response_memory.used_bytes < 12 * MIB
        client = await KafkaClient.connect(server.port)
        assert BATCH_BYTES < await fetch_size(client) < MIB // 2
        for one in stalled:
            one.writer.transport.abort()
        await until(lambda: server.connections == 1)
        assert await fetch_size(client) > 3 * MIB // 2
        await client.close()
        await until(lambda: node.response_memory.used_bytes == 0)


async def test_a_large_batch_counts_in_full_until_its_last_byte_is_sent() -> None:
    node = StubNode()
    node.topic("t")
    (partition,) = node.partitions.values()
    partition.write(bytes(3 * MIB))
    async with serving(node) as server:
        client = await stall(server)
        node.response_memory.recount()
        assert node.response_memory.used_bytes > 3 * MIB
        client.writer.transport.abort()
        await until(lambda: node.response_memory.used_bytes == 0)


async def test_without_memory_only_a_consumer_near_the_end_gets_records() -> None:
    node = make_node(16 * MIB)
    async with serving(node) as server:
        client = await KafkaClient.connect(server.port)
        node.response_memory.hold("others", Holder(16 * MIB, "ann", "app"))
        assert await fetch_size(client) == 0
        assert BATCH_BYTES < await fetch_size(client, BATCHES - 1) < LEAST_ROOM_BYTES
        node.response_memory.release("others")
        assert await fetch_size(client) > MIB
        await client.close()


@pytest.mark.parametrize("is_short", [False, True])
async def test_a_stalled_reader_is_closed_only_while_memory_is_short(is_short: bool) -> None:
    node = make_node(32 * MIB)
    async with serving(node, ConnectionLimits(close_grace_ms=100)) as server:
        client = await stall(server)
        (connection,) = server._connections
        connection.count_backlog = lambda: 1  # the kernel may still move a few bytes
        if is_short:
            node.response_memory.hold("others", Holder(12 * MIB, "ann", "app"))
        for now_ms in (0, 0, server.limits.frame_deadline_ms):
            server._check(connection, now_ms)
        assert connection.is_closing == is_short
        client.writer.transport.abort()
