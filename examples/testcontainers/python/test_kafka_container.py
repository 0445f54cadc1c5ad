"""Runs Quorate in the KafkaContainer of Testcontainers, which reads a version from the image's tag:

docker tag quorate-broker quorate-broker:7.9.0
"""

import pytest
from confluent_kafka import Producer
from testcontainers.kafka import KafkaContainer


@pytest.mark.parametrize("uses_kraft", [False, True])
def test_an_order_is_written(uses_kraft):
    kafka = KafkaContainer("quorate-broker:7.9.0")
    kafka.ports = {str(kafka.port): ("127.0.0.1", None)}  # a free port, for this machine only
    try:
        (kafka.with_kraft() if uses_kraft else kafka).start(timeout=180)
        producer, errors = Producer({"bootstrap.servers": kafka.get_bootstrap_server()}), []
        producer.produce("orders", b"one", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None]
    finally:
        kafka.stop()
