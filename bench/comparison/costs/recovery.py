"""How long a broker takes to serve again after a crash, a clean stop or the loss of its disk."""

from __future__ import annotations

import concurrent.futures
import os
import shutil
import signal
import threading
import time

import confluent_kafka

from comparison import results
from comparison.costs.case import CostCase, Rows, Run
from comparison.topics import Topics
from quorate_testkit.broker import processes

TOPIC = "t"
VALUE_BYTES = 100_000
PATIENCE_S = 300


def write(cluster: processes.Cluster, partitions: int, each: int, size: int) -> None:
    """Writes `each` records to every partition, and waits for the acknowledgements."""
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})
    producer.list_topics(TOPIC, PATIENCE_S)
    value, errors = os.urandom(size), []
    for partition in [*range(partitions)] * each:
        producer.produce(
            TOPIC, value, partition=partition, on_delivery=lambda error, _: errors.append(error)
        )
    assert producer.flush(PATIENCE_S) == 0
    assert not any(errors), errors


def measure_startup(run: Run) -> Rows:
    partitions = run.size(1_000)
    with run.cluster(1) as cluster:
        Topics(cluster.bootstrap, 1).create(TOPIC, partitions)
        write(cluster, partitions, 5, VALUE_BYTES)
        for ending in [signal.SIGKILL, signal.SIGTERM] * run.rounds:
            write(cluster, partitions, 1, 20_000)  # every log has records after its checkpoint
            cluster.signal(1, ending)
            processes.eventually(lambda: cluster.exit_code(1) is not None, "the stop", PATIENCE_S)
            began_s = time.perf_counter()
            cluster.start(1)
            cluster.wait_ready()
            figures = {"ready, s": time.perf_counter() - began_s}
            write(cluster, partitions, 1, 10)
            figures["every partition has accepted a write, s"] = time.perf_counter() - began_s
            yield f"after {ending.name}", figures


def time_writes(bootstrap: str, stop: threading.Event) -> list[float]:
    """Writes one small record at a time until `stop` is set. Returns the latencies in ms."""
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "log_level": 0})
    producer.list_topics(TOPIC, PATIENCE_S)
    latencies_ms: list[float] = []
    while not (stop.wait(0.01) and latencies_ms):
        began_s = time.perf_counter()
        producer.produce(TOPIC, b"small")
        assert producer.flush(PATIENCE_S) == 0
        latencies_ms.append((time.perf_counter() - began_s) * 1000)
    return latencies_ms


def measure_empty_disk(run: Run) -> Rows:
    def is_in_sync() -> bool:
        states = cluster.get(2, f"/v1/partitions/kafka/{TOPIC}") or ()
        done = [one for one in states if one["status"] == "done"]
        return [len(one["in_sync_replicas"]) for one in done] == [3] * 4

    with run.cluster(3) as cluster, concurrent.futures.ThreadPoolExecutor(1) as pool:
        Topics(cluster.bootstrap, 3).create(TOPIC, 4)
        write(cluster, 4, run.size(1_250), VALUE_BYTES)
        for _ in range(run.rounds):
            cluster.kill(2)
            shutil.rmtree(cluster.nodes[2].directory / "data")
            began_s, stop = time.perf_counter(), threading.Event()
            cluster.start(2)
            writing = pool.submit(time_writes, cluster.bootstrap, stop)
            try:
                cluster.wait_ready(2)
                processes.eventually(is_in_sync, "the new replicas", PATIENCE_S)
            finally:
                stop.set()
            figures = {"from the start until in sync, s": time.perf_counter() - began_s}
            figures["the producer's p99, ms"] = results.percentile(writing.result(), 0.99)
            yield "500 MB in four partitions", figures


STARTUP = CostCase(
    "Startup and recovery",
    """One broker has 1,000 partitions of 0.5 MB, and writes to each just before it ends. After a
    crash, it processes only what each partition has written
    [since its checkpoint](../design/log-format.md#recovery).""",
    measure_startup,
)
EMPTY_DISK = CostCase(
    "Replacing a disk",
    """One of three brokers starts with an empty disk, while a producer writes small records. The
    copied records have 100 KB each and were just written, which is the best case. See
    [Sizing](sizing.md#time-to-replace-a-disk) for a full disk.""",
    measure_empty_disk,
)
