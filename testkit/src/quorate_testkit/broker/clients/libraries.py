"""Starts the client libraries that the conformance tests compare. Next: `scenario_clients`."""

from __future__ import annotations

import contextlib
import functools
import gc
import pathlib
from collections.abc import Callable, Iterator, Mapping

from quorate_testbed import golang, nodejs
from quorate_testkit.broker.clients import scenario_clients
from quorate_testkit.broker.clients.scenario_clients import Program, ScenarioClient
from quorate_testkit.broker.kafka import kafka_jars, kafka_tools

Start = Callable[[pathlib.Path, str], ScenarioClient]
"""Starts a client, given the folder of Kafka's jars and the bootstrap servers."""

PROGRAMS = kafka_jars.POM.parent
WITHOUT_PLUGINS = ("none", "gzip", "snappy")
"""KafkaJS has no others in JavaScript."""


def java(jars: pathlib.Path, bootstrap: str) -> ScenarioClient:
    """Kafka's own."""
    return Program([*kafka_tools.from_source(jars, PROGRAMS / "Client.java"), bootstrap])


def in_go(library: str, _: pathlib.Path, bootstrap: str) -> ScenarioClient:
    return Program([str(golang.program(PROGRAMS / "golang")), library, bootstrap])


def kafkajs(_: pathlib.Path, bootstrap: str) -> ScenarioClient:
    return Program(["node", str(nodejs.program(PROGRAMS / "kafkajs")), bootstrap], WITHOUT_PLUGINS)


CLIENTS: dict[str, Start] = {
    "java": java,
    "franz-go": functools.partial(in_go, "franz"),
    "franz-go-newer-groups": functools.partial(in_go, "franz-consumer"),
    "sarama": functools.partial(in_go, "sarama"),
    "kafkajs": kafkajs,
    "librdkafka": lambda _, bootstrap: scenario_clients.confluent(bootstrap),
    "kafka-python": lambda _, bootstrap: scenario_clients.kafka_python(bootstrap),
    "aiokafka": lambda _, bootstrap: scenario_clients.aio_kafka(bootstrap),
}
READERS: dict[str, Start] = {**CLIENTS, "kafka-go": functools.partial(in_go, "kafka-go")}
"""kafka-go has no transactions and no idempotent producer, so it takes part only as a consumer."""


@contextlib.contextmanager
def running(
    wanted: Mapping[str, Start], jars: pathlib.Path, bootstrap: str
) -> Iterator[dict[str, ScenarioClient]]:
    """Yields one client of each library."""
    made: dict[str, ScenarioClient] = {}
    try:
        for name, start in wanted.items():
            made[name] = start(jars, bootstrap)
        yield made
    finally:
        for one in made.values():
            one.close()
        made.clear()
        gc.collect()  # a leaked socket would otherwise fail a test of another module
