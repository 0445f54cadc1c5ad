"""What partitions and connections cost one broker, and what a second network thread gains.

    python tests/bench/capacity.py [--seconds 5] [--rate 2000] [--most 10000] [--rounds 5]

Plain sockets send ready-made Produce requests (acks=all), so the load costs little. First at a
fixed rate, one record of 1 KiB each, spread over all partitions and connections; then as fast as
possible with gzip, where checking records is the limit.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import pathlib
import random
import selectors
import socket
import statistics
import tempfile
import time
from collections.abc import Iterator

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from quorate_broker.wire import batch, frames
from quorate_broker.wire.apis import ApiKey
from quorate_broker.wire.compression import Codec
from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.clients.kafka_client import produce_request

VERSION = 8
TOPIC_PARTITIONS = 1_000
SIZES = ((1, 10), (100, 10), (1_000, 10), (10_000, 10), (1, 500), (1, 5_000))
"""The measured combinations, each a number of partitions and a number of connections."""
IN_FLIGHT = 8
PATIENCE_S = 300
CLIENT_TIMEOUT_MS = 30_000
"""The default request timeout of Kafka's clients."""
REPORT_S = 0.2
"""The time to wait until the metrics include the latest work of the data path."""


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
    places = (divmod(number, TOPIC_PARTITIONS) for number in range(partitions))
    requests = [produce_request(f"t{topic}", content, partition=index) for topic, index in places]
    for request in requests:
        request.timeout_ms = CLIENT_TIMEOUT_MS
    return [b"".join(frames.encode_request(request, VERSION, 1)) for request in requests]


@contextlib.contextmanager
def start_broker(partitions: int, *settings: str) -> Iterator[processes.Cluster]:
    """Starts a broker with this number of partitions, and waits until each has a leader."""
    with (
        tempfile.TemporaryDirectory() as folder,
        processes.cluster(pathlib.Path(folder), 1, settings=settings) as cluster,
    ):
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        for number, first in enumerate(range(0, partitions, TOPIC_PARTITIONS)):
            topic = NewTopic(f"t{number}", min(TOPIC_PARTITIONS, partitions - first), 1)
            admin.create_topics([topic], request_timeout=PATIENCE_S)[topic.topic].result()
        del admin

        def is_led() -> bool:
            return usage.read_metric(cluster.url(1), "quorate_local_leaders") > partitions

        processes.eventually(is_led, "all partitions led", PATIENCE_S)
        yield cluster
        cluster.kill(1)


def send_steadily(connections: Connections, requests: list[bytes], count: int, rate: int) -> None:
    began_s, before = time.perf_counter(), connections.answered
    for number, request in zip(range(count), itertools.cycle(requests), strict=False):
        while (left_s := began_s + number / rate - time.perf_counter()) > 0:
            connections.receive(left_s)
        while number - (connections.answered - before) > rate // 2:  # the broker is at its limit
            connections.receive(PATIENCE_S)
        connections.send(number, request)
    connections.drain()


def measure_size(partitions: int, count: int, options: argparse.Namespace) -> str:
    content = batch.build([batch.Record(None, os.urandom(1024))], timestamp_ms=1)
    requests, total = make_requests(partitions, content), options.seconds * options.rate
    with (
        start_broker(partitions) as cluster,
        contextlib.closing(Connections(cluster.options.port, count)) as connections,
    ):
        send_steadily(connections, requests, max(2 * options.rate, partitions, count), options.rate)
        pid, url = cluster.pid(1), cluster.url(1)
        time.sleep(REPORT_S)
        native_bytes = usage.native_bytes(url)[0]
        cpu_s, began_s = usage.tree_cpu_seconds(pid), time.perf_counter()
        send_steadily(connections, requests, total, options.rate)
        cpu_s, took_s = usage.tree_cpu_seconds(pid) - cpu_s, time.perf_counter() - began_s
        memory_mb = usage.tree_resident_bytes(pid) / 1e6
        time.sleep(REPORT_S)
        share = (usage.native_bytes(url)[0] - native_bytes) / (total * len(content))
    return (
        f"| {partitions:,} | {count:,} | {total / took_s:,.0f} | {cpu_s / total * 1e6:.0f} µs "
        f"| {share:.0%} | {memory_mb:.0f} MB |"
    )


def measure_threads(threads: int, seconds: int) -> float:
    """Measures the throughput in MB of uncompressed records per second."""
    dice = random.Random(1)
    words = [dice.randbytes(4).hex().encode() for _ in range(2_000)]
    records = [batch.Record(None, b"".join(dice.choices(words, k=128))) for _ in range(512)]
    requests = make_requests(4, batch.build(records, timestamp_ms=1, attributes=Codec.GZIP))
    with (
        start_broker(len(requests), f"native.threads={threads}") as cluster,
        contextlib.closing(Connections(cluster.options.port, len(requests))) as connections,
    ):
        for duration_s in (1, seconds):  # the first one warms up
            began_s, before = time.perf_counter(), connections.answered
            while (took_s := time.perf_counter() - began_s) < duration_s:
                for number, one in enumerate(connections.sockets):
                    for _ in range(IN_FLIGHT - connections.waiting[one]):
                        connections.send(number, requests[number])
                connections.receive(PATIENCE_S)
        return (connections.answered - before) * len(records) * 1024 / 1e6 / took_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--rate", type=int, default=2_000, help="requests per second")
    parser.add_argument("--most", type=int, default=10_000, help="partitions or connections")
    parser.add_argument("--rounds", type=int, default=5, help="of one and two threads, in turns")
    options = parser.parse_args()
    print("| partitions | connections | requests/s | CPU per request | served natively | memory |")
    for partitions, count in SIZES:
        if max(partitions, count) <= options.most:
            print(measure_size(partitions, count, options), flush=True)
    rates: dict[int, list[float]] = {1: [], 2: []}
    for _, threads in itertools.product(range(options.rounds), rates):
        rates[threads].append(measure_threads(threads, options.seconds))
    for threads, found in rates.items():
        if found:
            middle = statistics.median(found)
            print(f"{threads} threads: {middle:.0f} MB/s ({min(found):.0f} to {max(found):.0f})")


if __name__ == "__main__":
    main()
