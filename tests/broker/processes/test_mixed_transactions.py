"""Transactions whose coordinators and partitions are on brokers of two versions.

In each round, every producer writes the number of its transaction to most partitions, and commits
it as an offset. Every fourth transaction is aborted. Near the end, a broker of the new version is
killed while all transactions are open, so that the old version takes over some coordinators.
"""

from __future__ import annotations

import pathlib
import subprocess
from collections.abc import Callable

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import repository
from quorate_testkit.broker.kafka import kafka_jars
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

TIMEOUT_S = 120
PARTITIONS, PRODUCERS, ROUNDS = 6, 9, 8


def is_written(number: int, partition: int) -> bool:
    return (number // PRODUCERS + partition) % 5 != 0


def transact_in_version_1(bootstrap: str, interrupt: Callable[[], None]) -> None:
    settings = {"bootstrap.servers": bootstrap, "log_level": 0}
    consumer = Consumer({**settings, "group.id": "g"})
    group = consumer.consumer_group_metadata()
    # Version 0.5 does not wait for a new coordinator, and librdkafka's producer can then hang.
    consumer.committed([TopicPartition("t", 0)], TIMEOUT_S)
    consumer.close()
    settings["transaction.timeout.ms"] = 600_000
    producers = [Producer({**settings, "transactional.id": f"p{n}"}) for n in range(PRODUCERS)]
    for producer in producers:
        producer.init_transactions(TIMEOUT_S)
    for round_ in range(ROUNDS):
        numbered = list(enumerate(producers, start=round_ * PRODUCERS))
        for number, producer in numbered:
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                if is_written(number, partition):
                    producer.produce("t", b"%d" % number, partition=partition)
            assert producer.flush(TIMEOUT_S) == 0
            producer.send_offsets_to_transaction([TopicPartition("t", 0, number)], group, TIMEOUT_S)
        if round_ == ROUNDS - 2:
            interrupt()
        for number, producer in numbered:
            (producer.commit_transaction if number % 4 else producer.abort_transaction)(TIMEOUT_S)


def transact_in_version_2(bootstrap: str, interrupt: Callable[[], None]) -> None:
    source = pathlib.Path(__file__).with_name("VaryingTransactions.java")
    java = [kafka_jars.program("java"), "-XX:TieredStopAtLevel=1", "-cp", f"{kafka_jars.fetch()}/*"]
    command = [*java, str(source), bootstrap, *map(str, (PARTITIONS, PRODUCERS, ROUNDS))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        try:
            assert program.stdout is not None
            assert b"open\n" in program.stdout
            interrupt()
            printed, _ = program.communicate(b"\n", 3 * TIMEOUT_S)
        finally:
            program.kill()
    assert program.returncode == 0
    assert int(printed.split()[-1]) >= ROUNDS, "each end raises the producer's epoch"


@pytest.mark.parametrize("transact", [transact_in_version_1, transact_in_version_2])
def test_transactions_commit_and_abort_across_versions(
    transact: Callable[[str, Callable[[], None]], None],
    make_cluster: Callable[..., Cluster],
    source_of: Callable[[repository.Release], pathlib.Path],
) -> None:
    cluster = make_cluster()
    cluster.sources = {1: source_of(repository.PREVIOUS_RELEASE)}
    try:
        cluster.start()
        cluster.wait_ready()
        settings = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        admin = AdminClient(settings)
        admin.create_topics([NewTopic("t", PARTITIONS, 3)])["t"].result(TIMEOUT_S)
        transact(cluster.bootstrap, lambda: cluster.kill(2))
        committed = [number for number in range(ROUNDS * PRODUCERS) if number % 4]
        expected = [[one for one in committed if is_written(one, at)] for at in range(PARTITIONS)]
        consumer = Consumer({**settings, "group.id": "g", "isolation.level": "read_committed"})
        consumer.assign([TopicPartition("t", partition, 0) for partition in range(PARTITIONS)])
        found: list[list[int]] = [[] for _ in range(PARTITIONS)]

        def has_read_all() -> bool:
            for record in consumer.consume(1_000, 0.2):
                found[record.partition()].append(int(record.value()))
            return all(wanted[-1] in read for wanted, read in zip(expected, found, strict=True))

        eventually(has_read_all, "the last transaction on every partition", TIMEOUT_S)
        assert found == expected
        (last,) = consumer.committed([TopicPartition("t", 0)], TIMEOUT_S)
        assert last.offset == committed[-1]
        consumer.close()
    finally:
        cluster.stop()
