"""What partitions and connections cost a broker, and what a second network thread gains.

Plain sockets send ready-made Produce requests, so the load itself costs little.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import selectors
import socket
import time

from comparison.costs.case import CostCase, Rows, Run
from comparison.topics import Topics
from quorate_broker.core.wire import batch, frames
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.compression import Codec
from quorate_testkit.broker import usage
from quorate_testkit.broker.clients.kafka_client import produce_request

VERSION = 8
RATE = 2_000
WINDOW_S = 2
IDLE_S = 5
SIZES = ((1, 10), (1_000, 10), (1, 5_000))
"""The measured combinations, each a number of partitions and a number of connections."""
IN_FLIGHT = 8
PATIENCE_S = 300
CLIENT_TIMEOUT_MS = 30_000
"""The default request timeout of Kafka's clients."""


class Connections:
    """Connections to the broker that count the responses. Every response must report success."""

    def __init__(self, port: int, count: int) -> None:
        self.sockets = [socket.create_connection(("127.0.0.1", port)) for _ in range(count)]
        self.waiting = dict.fromkeys(self.sockets, 0)
        self.answered = 0
        self._received = dict.fromkeys(self.sockets, b"")
        self._selector = selectors.DefaultSelector()
        for one in self.sockets:
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(one, selectors.EVENT_READ, one)

    def send(self, number: int, request: bytes) -> None:
        one = self.sockets[number % len(self.sockets)]
        one.sendall(request)
        self.waiting[one] += 1

    def receive(self, timeout_s: float) -> None:
        for key, _ in self._selector.select(timeout_s):
            one = key.data
            if not (chunk := one.recv(1 << 16)):
                raise ConnectionError("the broker has closed a connection")
            data = self._received[one] + chunk
            while len(data) >= 4 and len(data) >= (size := 4 + int.from_bytes(data[:4])):
                _, response = frames.decode_response(
                    ApiKey.PRODUCE, VERSION, memoryview(data)[4:size]
                )
                if code := response.responses[0].partition_responses[0].error_code:
                    raise OSError(f"a request has failed with error code {code}")
                data = data[size:]
                self.waiting[one] -= 1
                self.answered += 1
            self._received[one] = data

    def drain(self) -> None:
        while any(self.waiting.values()):
            self.receive(PATIENCE_S)

    def close(self) -> None:
        self._selector.close()
        for one in self.sockets:
            one.close()


def make_requests(partitions: int, content: bytearray) -> list[bytes]:
    requests = [produce_request("t", content, partition=index) for index in range(partitions)]
    for request in requests:
        request.timeout_ms = CLIENT_TIMEOUT_MS
    return [b"".join(frames.encode_request(request, VERSION, 1)) for request in requests]


def send_steadily(connections: Connections, requests: list[bytes], count: int, rate: int) -> None:
    began_s, before = time.perf_counter(), connections.answered
    for number, request in zip(range(count), itertools.cycle(requests), strict=False):
        while (left_s := began_s + number / rate - time.perf_counter()) > 0:
            connections.receive(left_s)
        while number - (connections.answered - before) > rate // 2:  # the broker is at its limit
            connections.receive(PATIENCE_S)
        connections.send(number, request)
    connections.drain()


def measure_sizes(run: Run) -> Rows:
    content = batch.build([batch.Record(None, os.urandom(1024))], timestamp_ms=1)
    total = run.size(WINDOW_S * RATE)
    for sizes in SIZES:
        partitions, count = map(run.size, sizes)
        requests = make_requests(partitions, content)
        with (
            run.cluster(1) as cluster,
            contextlib.closing(Connections(cluster.options.port, count)) as connections,
        ):
            Topics(cluster.bootstrap, 1).create("t", partitions)
            send_steadily(connections, requests, max(total, count), RATE)
            for _ in range(run.rounds):
                before_s, began_s = usage.tree_cpu_seconds(cluster.pid(1)), time.perf_counter()
                send_steadily(connections, requests, total, RATE)
                cpu_s = usage.tree_cpu_seconds(cluster.pid(1)) - before_s
                figures = {
                    "requests/s": total / (time.perf_counter() - began_s),
                    "CPU µs per request": cpu_s / total * 1e6,
                    "memory, MB": usage.tree_resident_bytes(cluster.pid(1)) / 1e6,
                }
                yield f"partitions: {partitions:,}, connections: {count:,}", figures


def saturate(connections: Connections, requests: list[bytes], seconds: int) -> float:
    """Sends each request on its own connection, as often as possible. Returns requests/s."""
    began_s, before = time.perf_counter(), connections.answered
    while (took_s := time.perf_counter() - began_s) < seconds:
        for number, one in enumerate(connections.sockets):
            for _ in range(IN_FLIGHT - connections.waiting[one]):
                connections.send(number, requests[number])
        connections.receive(PATIENCE_S)
    return (connections.answered - before) / took_s


def measure_threads(run: Run) -> Rows:
    source = random.Random(1)
    words = [source.randbytes(4).hex().encode() for _ in range(2_000)]
    records = [batch.Record(None, b"".join(source.choices(words, k=128))) for _ in range(512)]
    requests = make_requests(4, batch.build(records, timestamp_ms=1, attributes=Codec.GZIP))
    for setting in ("native.threads=1", "native.threads=2"):
        with (
            run.cluster(1, setting) as cluster,
            contextlib.closing(Connections(cluster.options.port, len(requests))) as connections,
        ):
            Topics(cluster.bootstrap, 1).create("t", len(requests))
            saturate(connections, requests, 1)  # warms up
            for _ in range(run.rounds):
                rate = saturate(connections, requests, run.size(WINDOW_S))
                yield f"`{setting}`", {"uncompressed MB/s": rate * len(records) * 1024 / 1e6}


def measure_idle(run: Run) -> Rows:
    with run.cluster(3) as cluster:
        Topics(cluster.bootstrap, 3).create("t", run.size(1_000))
        time.sleep(run.size(2 * IDLE_S))
        pids = {str(node_id): cluster.pid(node_id) for node_id in cluster.nodes}
        for _ in range(run.rounds):
            share = max(usage.cpu_shares(pids, run.size(IDLE_S)).values())
            memory_mb = max(map(usage.tree_resident_bytes, pids.values())) / 1e6
            yield "the busiest broker", {"% of a core": 100 * share, "memory, MB": memory_mb}


PARTITIONS = CostCase(
    "Partitions and connections",
    f"""One broker is offered {RATE:,} requests per second, spread over its partitions and
    connections. Each request has one record of 1 KiB and uses acks=all.""",
    measure_sizes,
)
THREADS = CostCase(
    "Threads",
    """One broker gets gzip batches for four partitions as fast as possible, so that record
    validation is the bottleneck.""",
    measure_threads,
)
IDLE = CostCase(
    "Idle partitions",
    "Three brokers have 1,000 partitions of three replicas, and no clients.",
    measure_idle,
)
