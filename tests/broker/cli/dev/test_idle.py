"""Clients connect, read, write and disconnect, and leave no socket and no load behind.

For how it failed: see `quorate_broker.shared.tcp.writing`. Only some versions of Python show it, so
this has to run on the images' as well.
"""

from __future__ import annotations

import asyncio
import functools
import signal
import subprocess
import sys
from typing import Any

import aiokafka
import confluent_kafka
import httpx
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import rest, usage
from quorate_testkit.waiting import eventually

pytestmark = pytest.mark.process

TOPIC = "visited"
PATIENCE_S = 60.0


def create_topic(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TOPIC, 1, 3)], operation_timeout=30)[TOPIC].result(30)


async def visit_with_aiokafka(bootstrap: str) -> None:
    """It asks by Fetch v11, which ends with the records."""
    producer = aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap)
    async with producer:
        sent = await producer.send_and_wait(TOPIC, b"from aiokafka", partition=0)
    consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap)
    async with consumer:
        place = aiokafka.TopicPartition(TOPIC, 0)
        consumer.assign([place])
        consumer.seek(place, sent.offset)
        assert (await consumer.getone()).value == b"from aiokafka"


def visit_with_librdkafka(bootstrap: str) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    placed: list[int] = []
    producer.produce(
        TOPIC, b"from librdkafka", partition=0, on_delivery=lambda _, m: placed.append(m.offset())
    )
    assert producer.flush(30) == 0
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "visitors"})
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0, placed[0])])
    record = consumer.poll(30)
    assert record is not None
    assert record.value() == b"from librdkafka"
    consumer.close()


def visit_by_http(dev: Any) -> None:
    with httpx.Client(timeout=30) as client:
        for node in range(4):
            topics = client.get(f"http://127.0.0.1:{dev.proxy_port + node}/topics")
            assert topics.json() == [TOPIC]
            metrics = client.get(f"http://127.0.0.1:{dev.admin_port + node}/public_metrics")
            assert metrics.status_code == 200


def test_nodes_are_idle_and_keep_no_socket_after_their_clients_have_disconnected(
    start: Any,
) -> None:
    dev = start("--flanking", "1")
    dev.wait_ready()
    bootstrap = f"127.0.0.1:{dev.port}"
    create_topic(bootstrap)
    for _ in range(3):
        asyncio.run(visit_with_aiokafka(bootstrap))
        visit_with_librdkafka(bootstrap)
        visit_by_http(dev)

    pids = {path.parent.name: int(path.read_text()) for path in dev.data.glob("node-*/pid")}
    assert len(pids) == 4
    look = functools.partial(usage.without_other_end, [*pids.values(), dev.process.pid])
    eventually(lambda: not look(), "no socket of a client that has gone", PATIENCE_S)

    def is_at_rest(pid: int) -> bool:
        assert rest.find_unrest(pid) == ""
        return True

    for name, pid in pids.items():
        check = functools.partial(is_at_rest, pid)
        eventually(check, f"{name} at rest", PATIENCE_S, retried=(AssertionError,))
    assert not look()
    assert dev.stop(signal.SIGINT)[0] == 0


@pytest.mark.parametrize("timeout_s", [0, 0.0002], ids=["spins", "polls"])
def test_a_process_that_spins_or_polls_is_not_at_rest(timeout_s: float) -> None:
    program = f"import select\nprint()\nwhile True: select.select([], [], [], {timeout_s})"
    with subprocess.Popen([sys.executable, "-uc", program], stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            assert rest.find_unrest(process.pid)
        finally:
            process.kill()
