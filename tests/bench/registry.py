"""How long the schema registry takes to register and find schemas, on three brokers.

    python tests/bench/registry.py [--schemas 10000] [--requests 2000]

The exit code is 1 if the median latency of a lookup by id exceeds 2 ms.
"""

from __future__ import annotations

import argparse
import http.client
import json
import pathlib
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterable

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from quorate_broker.registry.records import Key
from quorate_testkit.broker import processes
from quorate_testkit.broker.harnesses.registry import avro

BAR_MS = 2.0
VERSIONS = 10
REGISTRATIONS = 300
RARE_REQUESTS, RARE_PAUSE_S = 30, 0.1


def measure(url: str, what: str, requests: Iterable[tuple[str, str]], pause_s: float = 0) -> float:
    """Sends each path with its schema, if any. Prints the latencies, and returns their median."""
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
    median, late = statistics.median(took), sorted(took)[int(len(took) * 0.99)]
    print(f"  {what:28} {median:7.2f} ms, p99 {late:7.2f} ms", flush=True)
    return median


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


def resident_mib(pid: int) -> float:
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmRSS:")[2].split()[0]) / 1024


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--schemas", type=int, default=10_000)
    parser.add_argument("--requests", type=int, default=2_000)
    chosen = parser.parse_args()
    numbers = random.Random(1).choices(range(chosen.schemas), k=chosen.requests)
    by_id = [(f"/schemas/ids/{number + 1}", "") for number in numbers]
    latest = [(f"/subjects/s{number // VERSIONS}/versions/latest", "") for number in numbers]
    medians = []
    with (
        tempfile.TemporaryDirectory() as name,
        processes.cluster(pathlib.Path(name), 3, 1, ["registry.enable=true"]) as cluster,
    ):
        before = {node_id: resident_mib(cluster.pid(node_id)) for node_id in cluster.nodes}
        fill(cluster.bootstrap, chosen.schemas)
        for node_id in cluster.nodes:
            url = cluster.registry_url(node_id)
            print(f"node {node_id}")
            measure(url, "first request", by_id[:1])
            medians.append(measure(url, "by id", by_id))
            measure(url, "by id, after a pause", by_id[:RARE_REQUESTS], RARE_PAUSE_S)
            measure(url, "latest version", latest)
            print(f"  added memory: {resident_mib(cluster.pid(node_id)) - before[node_id]:.0f} MiB")
        more = range(chosen.schemas, chosen.schemas + REGISTRATIONS)
        measure(cluster.registry_url(), "register on node 1", map(registration, more))
    return 0 if max(medians) < BAR_MS else 1


if __name__ == "__main__":
    sys.exit(main())
