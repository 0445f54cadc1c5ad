"""The source of a table asks for large fetches only while its topic gets records."""

import asyncio
import contextlib
import random
from typing import Any

import pytest

from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.security.sasl import CheckPassword
from quorate_broker.core.wire.messages.fetch import FetchRequest
from quorate_broker.core.wire.records import Record
from quorate_broker.features.tables.iceberg.position import Position
from quorate_broker.features.tables.writer import source
from quorate_broker.interfaces.client import connection
from quorate_broker.interfaces.client.address import Address
from quorate_broker.interfaces.client.gateway import Gateway, Partition
from quorate_broker.interfaces.client.history import History
from quorate_broker.interfaces.client.network import Dialer, NetworkTransport
from quorate_broker.interfaces.client.producer import Producer
from quorate_broker.interfaces.client.tracker import Start, Tracker
from quorate_testkit.broker.cases.rights import NAME
from quorate_testkit.broker.fakes.stub_node import StubClock
from quorate_testkit.broker.harnesses.secured_listener import PASSWORD, allow, secured_listener

PATIENCE_S = 60
IDLE = 1, source.IDLE_WAIT_MS
BUSY = source.FETCH_MIN_BYTES, source.FETCH_MAX_WAIT_MS


def connect(port: int) -> Gateway:
    dialer = Dialer(
        bootstrap=[Address("127.0.0.1", port)],
        connect=lambda address: connection.connect(address, None, "test"),
        source=random.Random(1),
        credential=lambda: CheckPassword("alice", PASSWORD.encode()),
        timeout_s=PATIENCE_S,
    )
    return Gateway(NetworkTransport(dialer), StubClock(), request_ms=1000 * PATIENCE_S)


async def open_source(gateway: Gateway, tasks: asyncio.TaskGroup) -> source.Source:
    tracker = Tracker(Start(), History(print))
    await tracker.follow(gateway, [NAME])
    start = Position(cluster_id="any", topic_id=str(tracker.ids[NAME]))
    opened = source.Source(gateway, NAME, start, tasks.create_task)
    await opened.open()
    return opened


async def test_fetches_are_batched_after_a_record_and_wait_for_one_record_after_none(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fetches = []
    ask = Gateway.ask

    async def note(gateway: Gateway, node_id: int, request: object, **options: Any) -> Any:
        if isinstance(request, FetchRequest):
            fetches.append((request.min_bytes, request.max_wait_ms))
        return await ask(gateway, node_id, request, **options)

    monkeypatch.setattr(Gateway, "ask", note)
    async with (
        secured_listener(allow(Operation.ALL, ResourceType.TOPIC)) as (_, listener),
        asyncio.TaskGroup() as tasks,
        asyncio.timeout(PATIENCE_S),
    ):
        with (
            contextlib.closing(connect(listener.port)) as gateway,
            contextlib.closing(await open_source(gateway, tasks)) as opened,
        ):
            producer = await Producer.start(gateway)
            values = []
            for value in b"first", b"small":
                await producer.write({Partition(NAME, 0): [Record(None, value)]})
                while value not in values:
                    records, _ = await opened.poll(PATIENCE_S, 1 << 20)
                    values += [record.value for record in records]
            while fetches[-1] != IDLE:
                await opened.poll(0.05, 1 << 20)
    assert values == [b"first", b"small"]
    assert fetches[:2] == [IDLE, BUSY]
