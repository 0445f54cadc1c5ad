"""A producer in a thread of its own, which records when each record was sent and acknowledged."""

from __future__ import annotations

import dataclasses
import functools
import math
import os
import threading
import time

import confluent_kafka

from comparison.results import percentile
from quorate_testkit.waiting import eventually

LARGE_BYTES = 50_000
QUEUE_BYTES = 12_000_000
POLL_S = 0.005


@dataclasses.dataclass(frozen=True, slots=True)
class Load:
    """Records that go to the partitions in turn, by default endlessly and as fast as possible."""

    topic: str
    partitions: int
    record_bytes: int = LARGE_BYTES
    records: float = math.inf
    per_s: float = math.inf


class Writer:
    """A producer that writes while it is used as a context manager."""

    def __init__(self, bootstrap: str, load: Load) -> None:
        self._load = load
        settings = {"bootstrap.servers": bootstrap, "log_level": 0, "enable.idempotence": True}
        linger_ms = 5 if load.record_bytes >= LARGE_BYTES else 0
        self._producer = confluent_kafka.Producer({**settings, "linger.ms": linger_ms})
        self._producer.list_topics(load.topic, 60)
        self._sent_s: list[float] = []
        self._latencies_s: dict[int, float] = {}
        self._began_s = math.inf
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> Writer:
        self._began_s = time.perf_counter() - POLL_S
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()
        self._producer.purge()
        self._producer.poll(0)

    def _write(self) -> None:
        load, value = self._load, os.urandom(self._load.record_bytes)
        while not self._stopped.is_set():
            room = len(self._latencies_s) + QUEUE_BYTES // load.record_bytes
            due = min(load.records, (time.perf_counter() - self._began_s) * load.per_s, room)
            for number in range(len(self._sent_s), math.ceil(due)):
                self._sent_s.append(time.perf_counter())
                done = functools.partial(self._note, number)
                partition = number % load.partitions
                self._producer.produce(load.topic, value, partition=partition, on_delivery=done)
            self._producer.poll(POLL_S)

    def _note(self, number: int, error: object, message: confluent_kafka.Message) -> None:
        if error is None:
            self._latencies_s[number] = message.latency() or 0.0

    @property
    def acknowledged(self) -> int:
        return len(self._latencies_s)

    @property
    def is_done(self) -> bool:
        return self.acknowledged >= self._load.records

    def wait_for(self, records: float) -> None:
        eventually(lambda: self.acknowledged >= records, f"writes to {self._load.topic}", 300)

    def latency_ms(self, since_s: float, share: float = 0.5) -> float:
        """Returns a percentile of the records that were sent since then. A record that still waits
        counts with its age."""
        now_s = time.perf_counter()
        found = [
            self._latencies_s.get(number, now_s - sent_s)
            for number, sent_s in enumerate(self._sent_s[:])
            if sent_s >= since_s
        ]
        return 1000 * percentile(found or [now_s - since_s], share)


def fill(bootstrap: str, topic: str, partitions: int, megabytes: float) -> int:
    """Writes large records, and returns their number."""
    records = math.ceil(megabytes * 1e6 / LARGE_BYTES)
    with Writer(bootstrap, Load(topic, partitions, records=records)) as writer:
        writer.wait_for(records)
    return records
