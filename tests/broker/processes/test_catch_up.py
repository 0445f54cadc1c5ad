"""Replicas catch up from real brokers' disks: over TLS, and between this and a released version."""

from __future__ import annotations

import functools
import pathlib

import httpx
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import repository
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

PATIENCE_S = 240
BATCHES = 200
"""The batches of one transaction in each partition. Together, they are larger than the cache."""
OUTCOMES = (True, False, True)


def require_tls(cluster: Cluster, folder: pathlib.Path) -> None:
    authority = Authority(folder)
    for node_id in cluster.brokers:
        own = authority.issue(f"broker-{node_id}", hosts=(f"URI:quorate://c/brokers/{node_id}",))
        cluster.own_settings[node_id] = [
            "rpc.ssl.mode=require",
            f"rpc.ssl.keystore.location={own.certificate}",
            f"rpc.ssl.keystore.key.location={own.key}",
            f"rpc.ssl.truststore.location={authority.certificate}",
        ]


def write(producer: Producer, name: str) -> list[bytes]:
    """Begins a transaction, and writes the same batches of one record to both partitions."""
    values = [f"{name}-{number}".encode().ljust(3_000) for number in range(BATCHES)]
    producer.begin_transaction()
    for value in values:
        for partition in (0, 1):
            producer.produce("t", value, partition=partition)
    assert producer.flush(PATIENCE_S) == 0
    return values


def is_only_on(cluster: Cluster, partition: int, node_id: int) -> bool:
    found = cluster.get(node_id, f"/v1/partitions/kafka/t/{partition}") or {}
    return (found.get("leader_id"), found.get("in_sync_replicas")) == (node_id, [node_id])


def read(cluster: Cluster, partition: int, last: bytes) -> list[bytes]:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused"})
    consumer.assign([TopicPartition("t", partition, 0)])
    values: list[bytes] = []

    def has_last() -> bool:
        values.extend(one.value() for one in consumer.consume(1_000, 0.2) if not one.error())
        return last in values

    eventually(has_last, f"the end of partition {partition}", PATIENCE_S)
    consumer.close()
    return values


@pytest.mark.parametrize(
    ("version", "has_tls"),
    [
        (None, True),
        (repository.PREVIOUS_RELEASE.version, False),
        pytest.param(repository.PREVIOUS_RELEASE.version, True, marks=pytest.mark.full),
    ],
)
def test_two_brokers_swap_their_partitions_during_a_transaction(
    tmp_path, source_of, version, has_tls
):
    cluster = Cluster(tmp_path, 2, settings=["log.cache.bytes=1048576"])
    if version is not None:
        cluster.sources[2] = source_of(repository.RELEASES[version])
    if has_tls:
        require_tls(cluster, tmp_path / "tls")
    try:
        cluster.start()
        cluster.wait_ready()
        client = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        admin, new = AdminClient(client), NewTopic("t", 2, replica_assignment=[[1], [2]])
        admin.create_topics([new])["t"].result(PATIENCE_S)
        own = {"transactional.id": "x", "transaction.timeout.ms": 600_000, "batch.num.messages": 1}
        producer, committed = Producer(client | own), []
        producer.init_transactions(PATIENCE_S)
        for number, commits in enumerate(OUTCOMES):
            values = write(producer, f"before-{number}")
            committed += values * commits
            (producer.commit_transaction if commits else producer.abort_transaction)(PATIENCE_S)
        write(producer, "open")

        for partition, node_id in enumerate((2, 1)):
            url = f"{cluster.url(1)}/v1/partitions/kafka/t/{partition}/replicas"
            target = [{"node_id": node_id}]
            httpx.post(url, json=target, timeout=PATIENCE_S, trust_env=False).raise_for_status()
        for place in enumerate((2, 1)):
            eventually(functools.partial(is_only_on, cluster, *place), "the move", PATIENCE_S)

        # The new leaders know the open transaction and the sequence numbers only from their copies.
        producer.abort_transaction(PATIENCE_S)
        committed += write(producer, "after")
        producer.commit_transaction(PATIENCE_S)
        for partition in (0, 1):
            assert read(cluster, partition, committed[-1]) == committed
    finally:
        cluster.stop()
