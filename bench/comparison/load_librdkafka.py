"""Generates load with librdkafka. It reads one command (an *order*) per line, and prints results.

    produce bootstrap=… topic=… partitions=… records=… record_bytes=… batch_bytes=… in_flight=…
    fetch bootstrap=… topic=… partitions=… records=…
    steady bootstrap=… topic=… partitions=… records=… record_bytes=… per_s=…

`Load.java` takes the same orders. Each result is a line of JSON with `seconds`, or with `error`
after a failure. `steady` reports `latencies_ms`. A latency starts at the time for which the record
was scheduled, so a stall affects all records that it delayed. The orders of everyday loads are
described in `everyday/librdkafka.py`.
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import confluent_kafka

from comparison.everyday import librdkafka, sockets

PATIENCE_S = 120
POOL = 64
"""The number of different random record values."""


def produce(order: dict[str, str]) -> dict[str, Any]:
    """Produces as fast as possible. Each partition in turn gets enough records for one batch."""
    size, batch = int(order["record_bytes"]), int(order["batch_bytes"])
    partitions, records = int(order["partitions"]), int(order["records"])
    failed: list[str] = []

    def delivered(error: object, _message: object) -> None:
        if error is not None:
            failed.append(str(error))

    producer = _producer(
        order,
        **{
            "batch.size": batch,
            "batch.num.messages": 1_000_000,
            "linger.ms": 50,
            "queue.buffering.max.kbytes": 64 * 1024,
            "queue.buffering.max.messages": 1_000_000,
            "max.in.flight.requests.per.connection": int(order["in_flight"]),
        },
    )
    pool = [os.urandom(size) for _ in range(POOL)]
    each = max(1, batch // size)
    began = time.perf_counter()
    for number in range(records):
        partition = number // each % partitions
        while True:
            try:
                producer.produce(order["topic"], pool[number % POOL], None, partition, delivered)
                break
            except BufferError:
                producer.poll(0.01)
        if not number & 1023:
            producer.poll(0)
    _flush(producer, failed)
    return {"seconds": time.perf_counter() - began}


def fetch(order: dict[str, str]) -> dict[str, Any]:
    """Consumes all records of a topic, with the client's default settings."""
    consumer = confluent_kafka.Consumer(
        {
            **_connection(order),
            "group.id": "bench",
            "enable.auto.commit": False,
            "log_level": 0,
        }
    )
    topic, left = order["topic"], int(order["records"])
    began = time.perf_counter()
    consumer.assign(
        [confluent_kafka.TopicPartition(topic, p, 0) for p in range(int(order["partitions"]))]
    )
    while left > 0:
        found = consumer.consume(min(left, 10_000), PATIENCE_S)
        if not found:
            raise TimeoutError(f"{left} records of {topic} were not received in {PATIENCE_S} s")
        for message in found:
            if message.error() is not None:
                raise OSError(str(message.error()))
        left -= len(found)
    took_s = time.perf_counter() - began
    consumer.close()
    return {"seconds": took_s}


def steady(order: dict[str, str]) -> dict[str, Any]:
    """Produces at a fixed rate, and sends each record immediately."""
    partitions, records = int(order["partitions"]), int(order["records"])
    topic, interval_s = order["topic"], 1 / int(order["per_s"])
    latencies_ms = [0.0] * records
    failed: list[str] = []

    def callback(number: int, due_s: float) -> Callable[[object, object], None]:
        def delivered(error: object, _message: object) -> None:
            latencies_ms[number] = round((time.perf_counter() - due_s) * 1e3, 3)
            if error is not None:
                failed.append(str(error))

        return delivered

    producer = _producer(order, **{"linger.ms": 0})
    is_over = threading.Event()

    def poll() -> None:
        while not is_over.is_set():
            producer.poll(0.1)

    poller = threading.Thread(target=poll)
    poller.start()
    value = os.urandom(int(order["record_bytes"]))
    began_s = time.perf_counter()
    for number in range(records):
        due_s = began_s + number * interval_s
        if (left_s := due_s - time.perf_counter()) > 0:
            time.sleep(left_s)
        producer.produce(topic, value, None, number % partitions, callback(number, due_s))
    is_over.set()
    poller.join()
    _flush(producer, failed)
    return {"latencies_ms": latencies_ms}


def _connection(order: dict[str, str]) -> dict[str, Any]:
    """The client uses TLS if the order names the file of a CA in `ca`."""
    tls = {"security.protocol": "SSL", "ssl.ca.location": order["ca"]} if order.get("ca") else {}
    return {"bootstrap.servers": order["bootstrap"], **tls}


def _producer(order: dict[str, str], **settings: Any) -> confluent_kafka.Producer:
    shared = {**_connection(order), "acks": "all", "log_level": 0}
    return confluent_kafka.Producer(shared | {"message.max.bytes": 4 << 20} | settings)


def _flush(producer: confluent_kafka.Producer, failed: list[str]) -> None:
    left = producer.flush(PATIENCE_S)
    if left or failed:
        raise OSError(f"{left} records not acknowledged in {PATIENCE_S} s; errors: {failed[:3]}")


class Everyday:
    """Passes orders to the clients of the everyday load that is open."""

    def open(self, order: dict[str, str]) -> dict[str, Any]:
        self._clients = sockets.Clients() if order["is_crowd"] == "1" else librdkafka.Clients()
        return self._clients.open(order)

    def offer(self, order: dict[str, str]) -> dict[str, Any]:
        return self._clients.offer(order)

    def close(self, _order: dict[str, str]) -> dict[str, Any]:
        return self._clients.close()


def main() -> None:
    everyday = Everyday()
    verbs: dict[str, Callable[[dict[str, str]], dict[str, Any]]]
    verbs = {"produce": produce, "fetch": fetch, "steady": steady}
    verbs |= {"open": everyday.open, "offer": everyday.offer, "close": everyday.close}
    for line in sys.stdin:
        verb, *words = line.split()
        try:
            result = verbs[verb](dict(word.split("=", 1) for word in words))
        except (OSError, confluent_kafka.KafkaException) as error:
            result = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
