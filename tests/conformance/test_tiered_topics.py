"""Kafka's Java clients see the same tiered topic on Quorate and on Apache Kafka."""

import pytest

from quorate_testkit.broker import processes
from quorate_testkit.broker.kafka.apache_kafka import ApacheKafka

PROMPT = {"log.retention.check.interval.ms": 500, "remote.log.manager.task.interval.ms": 200}
PLUGIN = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"


@pytest.fixture
def kafka(tmp_path, jars):
    started = ApacheKafka(tmp_path / "kafka", jars)
    started.settings |= PROMPT | {
        "log.initial.task.delay.ms": 0,
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": PLUGIN,
        "remote.log.metadata.manager.listener.name": "PLAIN",
        "rsm.config.dir": str(tmp_path / "kafka-store"),
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "transaction.state.log.num.partitions": 1,
    }
    try:
        started.start()
        started.wait_ready()
        yield started
    finally:
        started.kill()


@pytest.mark.full
def test_a_tiered_topic_behaves_as_on_kafka(kafka, java, tmp_path):
    settings = [f"{name}={value}" for name, value in PROMPT.items()]
    settings.append(f"object.store.url={tmp_path}/store")
    with processes.cluster(tmp_path / "quorate", 1, settings=settings) as brokers:
        ours = java("Tiered.java", brokers.bootstrap).splitlines()
    assert "tiered EarliestLocalSpec: 9" in ours
    assert "tiered read_committed from 0: [0, 1, 6, 7, 9]" in ours
    assert ours == java("Tiered.java", kafka.bootstrap).splitlines()
