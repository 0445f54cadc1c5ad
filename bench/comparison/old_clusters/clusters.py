"""Starts the clusters of the cases, fills their logs, and measures what a job costs them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import pathlib
import struct
import tempfile
import time
import urllib.request
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from comparison import systems
from comparison.costs.case import Run
from comparison.topics import Topics
from quorate_broker.core.wire import batch
from quorate_testkit.broker.clients.kafka_client import KafkaClient
from quorate_testkit.broker.kafka import kafka_jars
from quorate_testkit.waiting import eventually

PATIENCE_S = 3_600
TOPIC, PARTITIONS = "old", 40
RECORD = batch.Record(b"key-12345678", b"v" * 200)
LONGEST_PASS = "longest pass, CPU ms"
_PROBE = pathlib.Path(__file__).with_name("probe")
_SECONDS = struct.Struct("d")


class Passes:
    """Measures the passes of the event loops of Quorate's brokers."""

    def __init__(self, folder: pathlib.Path) -> None:
        self._folder = folder
        self._files: set[pathlib.Path] = set()

    def environment(self, node_id: int) -> dict[str, str]:
        """The variables with which a broker has to start."""
        file = self._folder / f"longest-pass-{node_id}"
        file.write_bytes(_SECONDS.pack(0))
        self._files.add(file)
        path = os.pathsep.join(map(str, (_PROBE, systems.HERE)))
        return {"PYTHONPATH": path, "LONGEST_PASS_FILE": str(file)}

    def take(self) -> dict[str, float]:
        """Returns the longest pass since the last call, or nothing if no broker is measured."""
        found: list[float] = []
        for file in self._files:
            with file.open("r+b") as opened:
                found += _SECONDS.unpack(opened.read())
                opened.seek(0)
                opened.write(_SECONDS.pack(0))
        return {LONGEST_PASS: 1000 * max(found)} if found else {}


@dataclasses.dataclass(frozen=True, slots=True)
class Cluster:
    """A cluster of one of the systems."""

    name: str
    system: systems.System
    folder: pathlib.Path
    passes: Passes

    @property
    def port(self) -> int:
        """The port of broker 1."""
        return port_of(self.system.bootstrap)

    def start(self) -> None:
        self.system.start()
        Topics(self.system.bootstrap, len(self.system.pids())).create("first", 1)

    @contextlib.contextmanager
    def measured(self) -> Iterator[dict[str, float]]:
        """Yields a dictionary that gets the figures of the block when the block ends."""
        self.passes.take()
        figures: dict[str, float] = {}
        began_s, cpu_s = time.perf_counter(), self.cpu_seconds()
        yield figures
        figures |= {"s": time.perf_counter() - began_s, "CPU s": self.cpu_seconds() - cpu_s}
        figures |= self.passes.take()

    def get(self, path: str) -> bytes:
        """Reads a path of Quorate's Admin API."""
        assert isinstance(self.system, systems.Quorate)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(self.system.admin_url + path, timeout=PATIENCE_S) as response:
            return bytes(response.read())

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.system.pids()))


def cpu_seconds(pid: int) -> float:
    """Reads the CPU clock of a process, which is finer than the ticks in /proc."""
    return time.clock_gettime(~pid << 3 | 2)  # as glibc's `clock_getcpuclockid` computes it


def read_figure(pid: int, file: str, name: str) -> int:
    """Reads a number from one of a process's files in /proc."""
    return int(pathlib.Path(f"/proc/{pid}/{file}").read_text().partition(f"{name}:")[2].split()[0])


@contextlib.contextmanager
def created(run: Run, is_kafka: bool, brokers: int, *settings: str) -> Iterator[Cluster]:
    """Yields a cluster that has not started yet. Only Quorate gets the `settings`."""
    with tempfile.TemporaryDirectory(dir=run.folder) as made:
        folder = pathlib.Path(made)
        passes = Passes(folder)
        if is_kafka:
            cluster = Cluster(kafka_name(), systems.Kafka(folder, brokers), folder, passes)
        else:
            # Kafka has no balancer, and Quorate's would move the replicas of a case.
            system = systems.Quorate(folder, brokers, None, ["balancer.mode=off", *settings])
            cluster = Cluster("Quorate", system, folder, passes)
            for node_id in range(1, brokers + 1):
                system.set_environment(node_id, passes.environment(node_id))
        try:
            yield cluster
        finally:
            cluster.system.kill_all()


def each_system(run: Run, brokers: int, *settings: str) -> Iterator[Cluster]:
    """Yields a cluster of each system in turn. Kafka would use CPU time beside Quorate."""
    for is_kafka in (False, True):
        with created(run, is_kafka, brokers, *settings) as cluster:
            yield cluster


def kafka_name() -> str:
    return f"Kafka {kafka_jars.version()}"


def port_of(bootstrap: str) -> int:
    return int(bootstrap.partition(",")[0].rpartition(":")[2])


def ask(port: int, request: object, version: int) -> Any:
    return ask_all(port, [request], version)[0]


def ask_all(port: int, requests: Sequence[object], version: int) -> list[Any]:
    async def send() -> list[Any]:
        client = await KafkaClient.connect(port)
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(client.close)
            return await client.ask_all(requests, version)

    return asyncio.run(send())


def create_on_first_broker(
    bootstrap: str, topic: str, partitions: int, settings: Mapping[str, str] | None = None
) -> None:
    """Creates a topic whose only replicas are on broker 1, and waits for its leaders."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    replicas = [[1]] * partitions
    new = NewTopic(topic, partitions, replica_assignment=replicas, config=dict(settings or {}))
    admin.create_topics([new])[topic].result(PATIENCE_S)
    topics = Topics(bootstrap, 1)
    topics.wait_in_sync(topic, partitions)
    eventually(lambda: topics.count_records(topic, partitions) == 0, f"leaders of {topic}")


def write(port: int, groups: Iterable[Sequence[object]]) -> None:
    """Sends Produce requests. Those of one group are in flight together."""

    async def send() -> None:
        client = await KafkaClient.connect(port)
        for requests in groups:
            for response in await client.ask_all(requests, 7):
                errors = {one.error_code for one in response.responses[0].partition_responses}
                if errors != {0}:
                    raise OSError(f"a Produce request has failed with the error codes {errors}")
        await client.close()

    asyncio.run(send())


@dataclasses.dataclass(frozen=True, slots=True)
class Backlog:
    records: int
    """The number of records in all partitions together."""
    size_bytes: int
    times_ms: range


def evict(folder: pathlib.Path) -> None:
    """Removes the segments from the page cache, which holds no old data in production."""
    os.sync()
    for file in folder.rglob("*.log"):
        with contextlib.suppress(FileNotFoundError), file.open("rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
