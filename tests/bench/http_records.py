"""Records per second and CPU time of the HTTP Proxy, in and out, beside the Kafka API.

    python tests/bench/http_records.py [--records 100000] [--rounds 3]

One broker and one flanking node serve one client. Each way of writing fills a new topic with three
partitions, and each way of reading reads a whole topic. Prints the medians as a Markdown table.
"""

from __future__ import annotations

import argparse
import functools
import pathlib
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable
from typing import Any

import httpx

from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.sample_shop import Shop, kafka

VALUE = b'{"level":"info","service":"checkout","message":"%b"}' % (b"x" * 150)
PER_REQUEST = 1_000
PARTITIONS = 3
NODES = {"broker": 1, "flanking node": 101}
V2_JSON = "application/vnd.kafka.json.v2+json"
MARK = b'"offset":'
"""Text that occurs once in each record. The client counts it instead of parsing the response, to
leave the CPU to the nodes."""


def produce(config: dict[str, Any], topic: str, count: int) -> None:
    batching = {"batch.num.messages": PER_REQUEST, "queue.buffering.max.messages": count}
    producer = kafka.Producer(config | batching)
    producer.list_topics(topic, 60)
    for number in range(count):
        producer.produce(topic, VALUE, partition=number // PER_REQUEST % PARTITIONS)
    assert producer.flush(60) == 0


def consume(config: dict[str, Any], topic: str, count: int) -> None:
    waits = {"fetch.queue.backoff.ms": 1, "fetch.wait.max.ms": 10}
    consumer = kafka.Consumer(config | waits | {"group.id": "bench", "enable.auto.commit": False})
    consumer.list_topics(topic, 60)
    consumer.assign([kafka.TopicPartition(topic, number, 0) for number in range(PARTITIONS)])
    while count:
        count -= len(consumer.consume(min(count, PER_REQUEST), 60))
    consumer.close()


def post_lines(http: httpx.Client, topic: str, count: int) -> None:
    body, headers = (VALUE + b"\n") * PER_REQUEST, {"content-type": "application/x-ndjson"}
    for _ in range(count // PER_REQUEST):
        http.post(f"/topics/{topic}/records", content=body, headers=headers)


def post_v2(http: httpx.Client, topic: str, count: int) -> None:
    body = b'{"records":[%b]}' % b",".join([b'{"value":%b}' % VALUE] * PER_REQUEST)
    for _ in range(count // PER_REQUEST):
        response = http.post(f"/topics/{topic}", content=body, headers={"content-type": V2_JSON})
        assert b"error" not in response.content


def get_pages(http: httpx.Client, topic: str, count: int) -> None:
    cursor = ""
    while count:
        body = http.get(f"/topics/{topic}/records", params={"cursor": cursor}).content
        count -= body.count(MARK)
        cursor = body.rsplit(b'"', 2)[1].decode()


def get_stream(form: str, http: httpx.Client, topic: str, count: int) -> None:
    body = http.get(f"/topics/{topic}/records?follow=true&format={form}&limit={count}").content
    assert body.count(MARK) == count


def poll_instance(http: httpx.Client, topic: str, count: int) -> None:
    post = functools.partial(http.post, headers={"content-type": "application/vnd.kafka.v2+json"})
    group = f"/consumers/{uuid.uuid4()}"
    post(group, json={"name": "a", "format": "json", "auto.offset.reset": "earliest"})
    post(f"{group}/instances/a/subscription", json={"topics": [topic]})
    while count:
        response = http.get(f"{group}/instances/a/records", headers={"accept": V2_JSON})
        count -= response.content.count(MARK)
    http.delete(f"{group}/instances/a")


OVER_HTTP: dict[str, Callable[[httpx.Client, str, int], None]] = {
    "In: NDJSON": post_lines,
    "In: v2 JSON": post_v2,
    "Out: JSON with a cursor": get_pages,
    "Out: NDJSON stream": functools.partial(get_stream, "ndjson"),
    "Out: server-sent events": functools.partial(get_stream, "sse"),
    "Out: v2 consumer": poll_instance,
}


def new_topic(shop: Shop) -> str:
    name = str(uuid.uuid4())
    shop.create({name: PARTITIONS})
    return name


def measure(cluster: processes.Cluster, run: Callable[[], None], count: int) -> list[float]:
    """Return the records per second, and each node's microseconds of CPU time per record."""

    def read_cpu_seconds() -> list[float]:
        threads = (usage.thread_cpu_seconds(cluster.pid(node)) for node in NODES.values())
        return [sum(seconds for _, seconds in one.values()) for one in threads]

    before, began = read_cpu_seconds(), time.perf_counter()
    run()
    rate = count / (time.perf_counter() - began)
    return [rate, *((b - a) * 1e6 / count for a, b in zip(before, read_cpu_seconds(), strict=True))]


def compare(cluster: processes.Cluster, count: int, rounds: int) -> None:
    shop = Shop(cluster.bootstrap, 0)
    filled = new_topic(shop)
    produce(shop.config, filled, count)

    def report(way: str, through: str, run: Callable[[Any, str, int], None], client: Any) -> None:
        topics = [new_topic(shop) if way.startswith("In") else filled for _ in range(rounds)]
        runs = [measure(cluster, functools.partial(run, client, t, count), count) for t in topics]
        rate, broker, flanking = map(statistics.median, zip(*runs, strict=True))
        print(f"| {way} | {through} | {round(rate, -3):,.0f} | {broker:.1f} | {flanking:.1f} |")

    print("| Way | Through | Records/s | Broker CPU, µs/record | Flanking node CPU, µs/record |")
    print("|---|---|---|---|---|")
    report("In: Kafka API", "broker", produce, shop.config)
    report("Out: Kafka API", "broker", consume, shop.config)
    hooks = {"response": [httpx.Response.raise_for_status]}
    for way, run in OVER_HTTP.items():
        for through, node in NODES.items():
            url = cluster.url(node, "proxy")
            with httpx.Client(base_url=url, timeout=60, trust_env=False, event_hooks=hooks) as http:
                report(way, through, run, http)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--records", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if options.records < 1 or options.records % PER_REQUEST:
        parser.error(f"--records must be a multiple of {PER_REQUEST}, not {options.records}")
    with (
        tempfile.TemporaryDirectory() as name,
        processes.cluster(pathlib.Path(name), 1, 1, ["proxy.records.enable=true"]) as cluster,
    ):
        compare(cluster, options.records, options.rounds)


if __name__ == "__main__":
    main()
