"""How long the schema registry takes to register and find schemas."""

from __future__ import annotations

import http.client
import itertools
import json
import random
import statistics
import time
from collections.abc import Iterable

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from comparison.costs.case import CostCase, Rows, Run
from quorate_broker.features.registry.records import Key
from quorate_testkit.broker.harnesses.registry import avro

SCHEMAS = 10_000
VERSIONS = 10
REQUESTS = 200
NODES = {"broker, ms": 1, "flanking node, ms": 101}


def median_ms(url: str, requests: Iterable[tuple[str, str]], pause_s: float = 0) -> float:
    """Sends each path with its schema, if any, and returns the median latency."""
    connection, took = http.client.HTTPConnection(url.removeprefix("http://"), timeout=60), []
    for path, schema in requests:
        body = json.dumps({"schema": schema}).encode() if schema else None
        time.sleep(pause_s)
        began = time.perf_counter()
        connection.request("POST" if schema else "GET", path, body)
        response = connection.getresponse()
        content = response.read()
        took.append((time.perf_counter() - began) * 1000)
        assert response.status == 200, content
    connection.close()
    return statistics.median(took)


def registration(number: int) -> tuple[str, str]:
    subject, version = divmod(number, VERSIONS)
    fields = {f"field_{index}": ("string", "") for index in range(5 + version)}
    return f"/subjects/s{subject}/versions", avro(f"Record{subject}", **fields)


def fill(bootstrap: str, count: int) -> None:
    """Writes the schemas to the topic, which is faster than registering them."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("_schemas", 1, 3)])["_schemas"].result()
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "batch.num.messages": 10})
    for number in range(count):
        key = Key("SCHEMA", f"s{number // VERSIONS}", number % VERSIONS + 1)
        value = {"id": number + 1, "schema": registration(number)[1]}
        producer.produce("_schemas", json.dumps(value), key.encode())
    assert producer.flush(120) == 0


def measure(run: Run) -> Rows:
    schemas = run.size(SCHEMAS)
    numbers = random.Random(1).choices(range(schemas), k=run.size(REQUESTS))
    by_id = [(f"/schemas/ids/{number + 1}", "") for number in numbers]
    latest = [(f"/subjects/s{number // VERSIONS}/versions/latest", "") for number in numbers]
    new = map(registration, itertools.count(schemas))
    with run.cluster(3, "registry.enable=true", flanking=1) as cluster:
        fill(cluster.bootstrap, schemas)
        urls = {name: cluster.registry_url(node_id) for name, node_id in NODES.items()}

        def on_each(requests: list[tuple[str, str]], pause_s: float = 0) -> dict[str, float]:
            return {name: median_ms(url, requests, pause_s) for name, url in urls.items()}

        yield "The first request, which loads all schemas", on_each(by_id[:1])
        for _ in range(run.rounds):
            yield "Look up a schema by its id", on_each(by_id)
            yield "The same, after 100 ms without a request", on_each(by_id[:5], 0.1)
            yield "Get the latest version of a subject", on_each(latest)
            added = {name: median_ms(urls[name], itertools.islice(new, 30)) for name in urls}
            yield "Register a schema", added


CASE = CostCase(
    "Schema registry",
    f"""Three brokers and a flanking node serve {SCHEMAS:,} Avro schemas. One client sends one
    request at a time, and each round reports its median latency. A broker that has been idle
    [asks the leader first](../design/schema-registry.md#reads).""",
    measure,
)
