"""Runs a broker with Testcontainers. Needs the packages testcontainers and confluent-kafka."""

import json
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy

KAFKA_PORT, REGISTRY_PORT = 9092, 8081
# The broker must advertise its mapped port, which is known only after the container has started.
START = """
until [ -s /tmp/address ]; do sleep 0.1; done
exec quorate-broker dev --container --advertise "$(cat /tmp/address)"
"""


class QuorateContainer(DockerContainer):
    def __init__(self, image="quorate-broker"):
        super().__init__(image, command=["-c", START], entrypoint="sh")
        for port in (KAFKA_PORT, REGISTRY_PORT):
            self.ports[str(port)] = ("127.0.0.1", None)  # a free port, for this machine only

    def start(self):
        super().start()
        self.exec(["sh", "-c", f"echo {self.bootstrap_servers} > /tmp/address"])
        LogMessageWaitStrategy("ready bootstrap=").wait_until_ready(self)
        return self

    @property
    def bootstrap_servers(self):
        return f"127.0.0.1:{self.get_exposed_port(KAFKA_PORT)}"

    @property
    def schema_registry_url(self):
        return f"http://127.0.0.1:{self.get_exposed_port(REGISTRY_PORT)}"


@pytest.fixture(scope="session")
def quorate():
    with QuorateContainer() as container:
        yield container


def test_an_order_is_written_and_read(quorate):
    brokers = {"bootstrap.servers": quorate.bootstrap_servers}
    producer = Producer(brokers)
    producer.produce("orders", b"one")
    assert producer.flush(60) == 0

    consumer = Consumer({**brokers, "group.id": "shop", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"one"
    consumer.close()


def test_the_schema_registry_starts_empty(quorate):
    with urllib.request.urlopen(f"{quorate.schema_registry_url}/subjects") as response:
        assert json.load(response) == []
