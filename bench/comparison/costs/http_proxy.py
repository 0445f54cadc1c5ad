"""The throughput and CPU time of the HTTP Proxy, beside those of the Kafka API."""

from __future__ import annotations

import functools
import time
import uuid
from collections.abc import Callable
from typing import Any

import confluent_kafka as kafka
import httpx

from comparison.costs.case import CostCase, Rows, Run
from quorate_testkit.broker import usage
from quorate_testkit.broker.sample_shop import Shop

VALUE = b'{"level":"info","service":"checkout","message":"%b"}' % (b"x" * 150)
RECORDS = 50_000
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


def get_stream(http: httpx.Client, topic: str, count: int) -> None:
    body = http.get(f"/topics/{topic}/records?follow=true&format=ndjson&limit={count}").content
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
    "Out: NDJSON stream": get_stream,
    "Out: v2 consumer": poll_instance,
}


def new_topic(shop: Shop) -> str:
    name = str(uuid.uuid4())
    shop.create({name: PARTITIONS})
    return name


def measure(run: Run) -> Rows:
    def rounds(label: str, transfer: Callable[[Any, str, int], None], client: object) -> Rows:
        for _ in range(run.rounds):
            topic = new_topic(shop) if label.startswith("In") else filled
            before = {name: cpu_seconds(cluster.pid(node)) for name, node in NODES.items()}
            began_s = time.perf_counter()
            transfer(client, topic, count)
            figures = {"1,000 records/s": count / 1000 / (time.perf_counter() - began_s)}
            for name, node in NODES.items():
                cpu_s = cpu_seconds(cluster.pid(node)) - before[name]
                figures[f"{name}: CPU µs per record"] = round(cpu_s * 1e6 / count, 1)
            yield label, figures

    with run.cluster(1, "proxy.records.enable=true", flanking=1) as cluster:
        shop, count = Shop(cluster.bootstrap, 0), run.size(RECORDS)
        filled = new_topic(shop)
        produce(shop.config, filled, count)
        yield from rounds("In: Kafka API", produce, shop.config)
        yield from rounds("Out: Kafka API", consume, shop.config)
        for way, transfer in OVER_HTTP.items():
            for name, node in NODES.items():
                url = cluster.url(node, "proxy")
                with httpx.Client(base_url=url, timeout=60, trust_env=False) as http:
                    http.event_hooks["response"] = [httpx.Response.raise_for_status]
                    yield from rounds(f"{way}, {name}", transfer, http)


def cpu_seconds(pid: int) -> float:
    return sum(seconds for _, seconds in usage.thread_cpu_seconds(pid).values())


CASE = CostCase(
    "HTTP Proxy",
    f"""One client writes and reads {RECORDS:,} JSON records of 200 bytes, through one broker or
    one flanking node. It sends one request at a time, with {PER_REQUEST:,} records in each POST.
    The proxy converts each record in Python, whereas the Kafka API passes whole batches on. A
    flanking node takes that work off the brokers.""",
    measure,
)
