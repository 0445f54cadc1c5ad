"""Generates an everyday load with librdkafka. It adds three commands to `load_librdkafka`:

    open settings=FILE topics=A,B partitions=… producers=… members=… group=… record_bytes=…
         has_keys=0|1
    offer per_s=… seconds=…
    close

`open` returns once every partition is being read. `offer` sends at a fixed rate, waits until every
record was read, and returns `p50_ms` and `p99_ms`, counted from when each record was due. The
clients get only the address and the credentials in FILE; all other settings are their defaults.
"""

from __future__ import annotations

import array
import dataclasses
import itertools
import os
import pathlib
import random
import struct
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any

import confluent_kafka

from comparison.results import percentile

PATIENCE_S = 120
SHORTEST_SLEEP_S = 0.001
NUMBERS = struct.Struct(">ii")
"""Each value begins with the number of its window and its index in that window."""
PROBE = 0
"""The window number of probe records, which show whether a partition is being read."""


@dataclasses.dataclass(slots=True)
class Window:
    """The records of one `offer`. A latency of 0 marks a record that was not received."""

    number: int
    rate: int
    latencies_s: array.array[float]
    began_s: float

    @classmethod
    def of(cls, number: int, order: dict[str, str]) -> Window:
        rate = int(order["per_s"])
        latencies_s = array.array("d", [0]) * (rate * int(order["seconds"]))
        return cls(number, rate, latencies_s, time.perf_counter())

    def left_s(self, index: int) -> float:
        """The time until this record is due."""
        return self.began_s + index / self.rate - time.perf_counter()

    def receive(self, index: int) -> None:
        if not self.latencies_s[index]:
            self.latencies_s[index] = -self.left_s(index)

    def result(self) -> dict[str, Any]:
        ordered = sorted(self.latencies_s)
        return {"p50_ms": percentile(ordered, 0.5) * 1e3, "p99_ms": percentile(ordered, 0.99) * 1e3}


def read_settings(order: dict[str, str]) -> dict[str, str]:
    lines = pathlib.Path(order["settings"]).read_text().splitlines()
    return dict(line.split("=", 1) for line in lines)


class Clients:
    """The producers and consumers of one load."""

    def __init__(self) -> None:
        self._producers: list[confluent_kafka.Producer] = []
        self._members: list[threading.Thread] = []
        self._assigned: dict[int, int] = {}
        """The number of partitions of each member, by its position in `_members`."""
        self._probed: set[tuple[str | None, int | None]] = set()
        self._window = Window(PROBE, 1, array.array("d"), 0)
        self._failures: list[str] = []
        self._is_closed = False

    def open(self, order: dict[str, str]) -> dict[str, Any]:
        self._topics = order["topics"].split(",")
        self._has_keys = order["has_keys"] == "1"
        self._padding = os.urandom(int(order["record_bytes"]) - NUMBERS.size)
        settings: dict[str, Any] = {**read_settings(order), "log_level": 0}
        # These two settings only avoid a callback for each delivered record.
        reports = {"delivery.report.only.error": True, "on_delivery": self._failed}
        for _ in range(int(order["producers"])):
            self._producers.append(confluent_kafka.Producer(settings | reports))
        for topic, _ in itertools.product(self._topics, range(int(order["members"]))):
            of_member = settings | {"group.id": f"{order['group']}-{topic}"}
            arguments = (len(self._members), of_member, topic)
            self._members.append(threading.Thread(target=self._read, args=arguments, daemon=True))
            self._members[-1].start()
        partitions = list(itertools.product(self._topics, range(int(order["partitions"]))))
        for producer, topic in itertools.product(self._producers, self._topics):
            producer.produce(topic, NUMBERS.pack(PROBE, 0))  # looks up the topic's leaders
        for _ in self._waiting("consumers do not read every partition", 0.5):
            if self._is_assigned(len(partitions)) and not self._probe(partitions):
                break
        return {}

    def offer(self, order: dict[str, str]) -> dict[str, Any]:
        self._failures.clear()
        window = self._window = Window.of(self._window.number + 1, order)
        for index in range(len(window.latencies_s)):
            if (left_s := window.left_s(index)) > 0:
                time.sleep(max(left_s, SHORTEST_SLEEP_S))
            key = random.randbytes(8) if self._has_keys else None
            value = NUMBERS.pack(window.number, index) + self._padding
            self._send(random.choice(self._producers), random.choice(self._topics), key, value)
        missing = 0
        for _ in self._waiting("not every record was received", 0.01):
            try:
                missing = window.latencies_s.index(0, missing)
            except ValueError:
                break
        return window.result()

    def close(self) -> dict[str, Any]:
        self._is_closed = True
        for member in self._members:
            member.join()
        for producer in self._producers:
            producer.purge()
            producer.flush(0)
        self._producers.clear()
        return {}

    def _send(
        self, producer: confluent_kafka.Producer, topic: str, key: bytes | None, value: bytes
    ) -> None:
        while True:
            try:
                return producer.produce(topic, value, key)
            except BufferError:
                producer.poll(0.01)

    def _waiting(self, problem: str, interval_s: float) -> Iterator[None]:
        """Yields at intervals. Raises OSError after a client's failure, or after `PATIENCE_S`."""
        deadline_s = time.perf_counter() + PATIENCE_S
        while not self._failures and time.perf_counter() < deadline_s:
            yield
            time.sleep(interval_s)
            for producer in self._producers:
                producer.poll(0)
        raise OSError(f"{problem}; errors of the clients: {self._failures[:3]}")

    def _is_assigned(self, partitions: int) -> bool:
        counts = [self._assigned.get(member, 0) for member in range(len(self._members))]
        return all(counts) and sum(counts) == partitions

    def _probe(self, partitions: Sequence[tuple[str, int]]) -> int:
        """Writes to each partition from which nothing was read yet, and returns their number."""
        unread = [each for each in partitions if each not in self._probed]
        for (topic, partition), producer in zip(unread, itertools.cycle(self._producers)):
            producer.produce(topic, NUMBERS.pack(PROBE, 0), partition=partition)
        for producer in self._producers:
            producer.flush(PATIENCE_S)
        return len(unread)

    def _failed(self, error: object, _message: object) -> None:
        if error is not None:
            self._failures.append(str(error))

    def _read(self, member: int, settings: dict[str, Any], topic: str) -> None:
        consumer = confluent_kafka.Consumer(settings)
        consumer.subscribe(
            [topic],
            on_assign=lambda _, assigned: self._assigned.update({member: len(assigned)}),
            on_revoke=lambda *_: self._assigned.update({member: 0}),
        )
        while not self._is_closed:
            message = consumer.poll(1)
            if message is None or message.error() is not None:
                continue  # the client retries; a record that never arrives fails the offer
            number, index = NUMBERS.unpack_from(message.value() or b"")
            if number == PROBE:
                self._probed.add((message.topic(), message.partition()))
            elif number == (window := self._window).number:
                window.receive(index)
        consumer.close()
