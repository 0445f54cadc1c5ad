"""Transactions whose coordinators and partitions are on brokers of two versions."""

from __future__ import annotations

import pathlib
from collections.abc import Callable

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import repository
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

TIMEOUT_S = 120
PARTITIONS, PRODUCERS, ROUNDS = 6, 9, 12


def test_transactions_commit_and_abort_across_versions(
    make_cluster: Callable[..., Cluster], source_of: Callable[[str], pathlib.Path]
) -> None:
    cluster = make_cluster()
    cluster.sources = {1: source_of(repository.VERSION_0_5)}
    try:
        cluster.start()
        cluster.wait_ready()
        settings = {"bootstrap.servers": cluster.bootstrap}
        admin = AdminClient(settings)
        admin.create_topics([NewTopic("t", PARTITIONS, 3)])["t"].result(TIMEOUT_S)
        consumer = Consumer({**settings, "group.id": "g", "isolation.level": "read_committed"})
        producers = [Producer({**settings, "transactional.id": f"p{n}"}) for n in range(PRODUCERS)]
        for producer in producers:
            producer.init_transactions(TIMEOUT_S)
        expected = []
        for number in range(ROUNDS * PRODUCERS):
            producer, value = producers[number % PRODUCERS], b"%d" % number
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce("t", value, partition=partition)
            assert producer.flush(TIMEOUT_S) == 0
            offsets, group = [TopicPartition("t", 0, number)], consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction(offsets, group, TIMEOUT_S)
            if number % 4 == 0:
                producer.abort_transaction(TIMEOUT_S)
            else:
                producer.commit_transaction(TIMEOUT_S)
                expected.append(value)
        consumer.assign([TopicPartition("t", partition, 0) for partition in range(PARTITIONS)])
        found: list[list[bytes | None]] = [[] for _ in range(PARTITIONS)]

        def has_read_all() -> bool:
            for record in consumer.consume(1_000, 0.2):
                found[record.partition()].append(record.value())
            return all(expected[-1] in values for values in found)

        eventually(has_read_all, "the last transaction on every partition", TIMEOUT_S)
        assert found == [expected] * PARTITIONS
        (committed,) = consumer.committed([TopicPartition("t", 0)], TIMEOUT_S)
        assert committed.offset == int(expected[-1])
        consumer.close()
    finally:
        cluster.stop()
