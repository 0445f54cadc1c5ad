"""A broker of a tiered topic is killed and replaced, with real processes and the native path."""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker.processes import Cluster, cluster, eventually

pytestmark = pytest.mark.process

PATIENCE_S = 120
RECORDS, RECORD_BYTES = 6_000, 10_000
TOPIC = {
    "remote.storage.enable": "true",
    "segment.bytes": "500000",
    "local.retention.bytes": "500000",
}


def value_of(number: int) -> bytes:
    return str(number).encode().ljust(RECORD_BYTES)


def local_bytes(brokers: Cluster, node_id: int) -> int:
    total = 0
    for file in (brokers.nodes[node_id].directory / "data").glob("groups/*-0/*.log"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total


def written_bytes(brokers: Cluster, node_id: int) -> int:
    """All bytes that the broker's process has written."""
    lines = Path(f"/proc/{brokers.pid(node_id)}/io").read_text().splitlines()
    return int(dict(line.split(": ") for line in lines)["wchar"])


@pytest.mark.full
def test_a_replaced_broker_copies_only_the_tail_and_serves_everything(tmp_path: Path) -> None:
    store, small = tmp_path / "store", RECORDS * RECORD_BYTES // 20
    store.mkdir()
    settings = [
        f"object.store.url={store}",
        "remote.log.manager.task.interval.ms=100",
        "log.preallocate.bytes=0",
        "log.append.journal.enable=false",
    ]
    with cluster(tmp_path / "brokers", settings=settings) as brokers:
        servers = {"bootstrap.servers": brokers.bootstrap}
        admin, new = AdminClient(servers), NewTopic("t", 1, 3, config=TOPIC)
        eventually(lambda: not admin.create_topics([new])["t"].exception(), "the topic")
        producer = Producer({**servers, "enable.idempotence": True, "batch.size": 50_000})
        lost = brokers.partition_leader("t")
        for number in range(RECORDS):
            producer.produce("t", value_of(number))
            if number == RECORDS // 2:
                eventually(lambda: any(store.rglob("*.batches")), "the first upload")
                brokers.kill(lost)
        assert producer.flush(PATIENCE_S) == 0
        eventually(lambda: all(local_bytes(brokers, i) < small for i in brokers.running), "uploads")

        shutil.rmtree(brokers.nodes[lost].directory / "data")
        brokers.start(lost)
        brokers.wait_ready(lost)

        def leads() -> bool:
            path = f"/v1/partitions/kafka/t/0/transfer_leadership?target={lost}"
            brokers.post(brokers.partition_leader("t"), path)
            return brokers.partition_leader("t") == lost

        eventually(leads, "the new broker as the leader", PATIENCE_S)
        assert 0 < local_bytes(brokers, lost) < small
        assert written_bytes(brokers, lost) < 2 * small
        own = {"group.id": "reader", "enable.auto.commit": False}
        with contextlib.closing(Consumer({**servers, **own})) as consumer:
            consumer.assign([TopicPartition("t", 0, OFFSET_BEGINNING)])
            for number in range(RECORDS):
                found: Any = consumer.poll(PATIENCE_S)
                assert (found.offset(), found.value()) == (number, value_of(number))
