"""What TLS costs a broker: Quorate and Apache Kafka, each with plain text and with TLS, in turns.

    python tests/bench/tls.py [--rounds 5] [--megabytes 256]

Each system has one broker and one partition. The client is librdkafka, with acks=all and batches of
128 KiB. On a busy machine, the broker's CPU time per GB is the most reliable figure. The column
"of plain text" is the throughput per core with TLS, as a share of the throughput without TLS.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import pathlib
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import confluent_kafka

from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.clients import secure_clients
from quorate_testkit.broker.kafka import apache_kafka, kafka_jars

RECORD = os.urandom(1024)
BATCH_BYTES = 128 * 1024
READ = "read"
"""The topic that is fetched."""
SYSTEMS = ("quorate", "kafka")
PATIENCE_S = 120


@dataclass
class System:
    """A running broker. `settings` has the client settings for each transport."""

    name: str
    pid: int
    settings: dict[str, dict[str, Any]]
    mb_per_s: dict[tuple[str, str], list[float]] = field(default_factory=dict)
    """The throughput of each round, by transport and direction."""
    cpu_per_gb: dict[tuple[str, str], list[float]] = field(default_factory=dict)


def produce(settings: dict[str, Any], records: int, topic: str = "written") -> None:
    failed: list[Any] = []

    def count_error(error: object, _message: object) -> None:
        if error is not None:
            failed.append(error)

    producer = confluent_kafka.Producer(
        settings
        | {"batch.size": BATCH_BYTES, "batch.num.messages": 1_000_000, "linger.ms": 50}
        | {"queue.buffering.max.kbytes": 64 * 1024, "queue.buffering.max.messages": 1_000_000}
    )
    for number in range(records):
        while True:
            try:
                producer.produce(topic, RECORD, partition=0, on_delivery=count_error)
                break
            except BufferError:
                producer.poll(0.01)
        if not number & 1023:
            producer.poll(0)
    assert producer.flush(PATIENCE_S) == 0
    assert not failed, failed[0]


def fetch(settings: dict[str, Any], records: int, topic: str = READ) -> None:
    """Consumes a whole topic. Reading only a part would distort the result, as clients prefetch."""
    consumer = confluent_kafka.Consumer(settings | {"group.id": "bench"})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    while records > 0:
        found = consumer.consume(min(records, 10_000), PATIENCE_S)
        assert found, "nothing more to read"
        records -= len(found)
    consumer.close()


DIRECTIONS: dict[str, Callable[[dict[str, Any], int], None]] = {"produce": produce, "fetch": fetch}


def measure(system: System, transport: str, direction: str, records: int) -> None:
    """Measures one round."""
    cpu_s, began_s = usage.cpu_seconds(system.pid), time.perf_counter()
    DIRECTIONS[direction](system.settings[transport], records)
    took_s, cpu_s = time.perf_counter() - began_s, usage.cpu_seconds(system.pid) - cpu_s
    size = records * len(RECORD)
    system.mb_per_s.setdefault((transport, direction), []).append(size / took_s / 1e6)
    system.cpu_per_gb.setdefault((transport, direction), []).append(cpu_s / size * 1e9)


def spread(values: list[float], digits: int) -> str:
    low, mid, high = min(values), statistics.median(values), max(values)
    return f"{mid:.{digits}f} ({low:.{digits}f} to {high:.{digits}f})"


def report(system: System) -> None:
    for direction in DIRECTIONS:
        plain, encrypted = (system.cpu_per_gb[name, direction] for name in ("plain", "TLS"))
        kept = [100 * one / other for one, other in zip(plain, encrypted, strict=True)]
        for transport in ("plain", "TLS"):
            rate = spread(system.mb_per_s[transport, direction], 0)
            cpu = spread(system.cpu_per_gb[transport, direction], 2)
            share = f"{spread(kept, 0)} %" if transport == "TLS" else ""
            print(f"{system.name:8} {direction:8} {transport:6} {rate:>20} {cpu:>22} {share:>22}")


@contextlib.contextmanager
def started(name: str, folder: pathlib.Path, authority: Authority) -> Iterator[System]:
    """Starts one broker with a plaintext listener and a TLS listener."""
    broker = (
        processes.Cluster(folder, 1)
        if name == "quorate"
        else apache_kafka.ApacheKafka(folder, kafka_jars.fetch())
    )
    encrypted = broker.add_tls_listener("tls", "SSL", authority.issue(name))
    try:
        broker.start()
        broker.wait_ready()
        pid = broker.pid(1) if isinstance(broker, processes.Cluster) else broker.pid
        yield System(name, pid, clients(broker.bootstrap, encrypted, authority))
    finally:
        broker.stop()


def clients(plain: str, encrypted: str, authority: Authority) -> dict[str, dict[str, Any]]:
    tls = secure_clients.confluent(authority.certificate)
    return {
        "plain": {"bootstrap.servers": plain},
        "TLS": {"bootstrap.servers": encrypted, **tls},
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--megabytes", type=int, default=256, help="per round and direction")
    parser.add_argument("--only", choices=SYSTEMS)
    chosen = parser.parse_args()
    records = chosen.megabytes * 1_000_000 // len(RECORD)
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        authority = Authority(folder / "ca")
        systems = [
            stack.enter_context(started(name, folder / name, authority))
            for name in SYSTEMS
            if chosen.only in (None, name)
        ]
        for system in systems:
            produce(system.settings["plain"], records, READ)
        for number in range(chosen.rounds + 1):  # the first one warms up, and is not counted
            for system in systems:
                for direction, transport in itertools.product(DIRECTIONS, ("plain", "TLS")):
                    measure(system, transport, direction, records)
            if not number:
                for system in systems:
                    system.mb_per_s.clear()
                    system.cpu_per_gb.clear()
        print(f"{'':17} {'':6} {'MB/s':>20} {'broker CPU s/GB':>22} {'of plain, per core':>22}")
        for system in systems:
            report(system)


if __name__ == "__main__":
    main()
