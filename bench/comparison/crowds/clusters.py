"""Starts the clusters that the crowds meet, and measures the passes of their event loops."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import pathlib
import struct
import tempfile
from collections.abc import Iterable, Iterator, Sequence

from comparison import systems
from comparison.costs.case import Run
from comparison.topics import Topics
from quorate_testkit.broker.clients.kafka_client import KafkaClient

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
            cluster = Cluster(systems.Kafka(folder, brokers), folder, passes)
        else:
            # Kafka has no balancer, and Quorate's would move the replicas of a case.
            system = systems.Quorate(folder, brokers, None, ["balancer.mode=off", *settings])
            cluster = Cluster(system, folder, passes)
            for node_id in range(1, brokers + 1):
                system.set_environment(node_id, passes.environment(node_id))
        try:
            yield cluster
        finally:
            cluster.system.kill_all()


def port_of(bootstrap: str) -> int:
    return int(bootstrap.partition(",")[0].rpartition(":")[2])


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
