"""The systems that are compared: each a cluster of real processes, started and stopped alike."""

from __future__ import annotations

import pathlib
from collections.abc import Sequence
from typing import Protocol

from quorate_testbed import paths
from quorate_testkit.broker import apache_kafka, kafka_jars, processes, usage

HERE = paths.REPOSITORY / "broker" / "src"
LARGEST_BATCH = 4 << 20
"""Clients may exceed the size of a batch by what frames it."""


class System(Protocol):
    """Brokers with ids from 1. The constructor prepares their folder."""

    @property
    def bootstrap(self) -> str: ...

    def pids(self) -> list[int]: ...

    def start(self, *node_ids: int) -> None:
        """These brokers, or all."""

    def kill(self, node_id: int) -> None: ...

    def kill_all(self) -> None:
        """Nothing of it is needed any more."""


class Quorate:
    """`source` is the folder of another version's package."""

    def __init__(
        self,
        folder: pathlib.Path,
        brokers: int,
        source: pathlib.Path | None = None,
        more_settings: Sequence[str] = (),
    ) -> None:
        settings = [f"message.max.bytes={LARGEST_BATCH}", *more_settings]
        if source is None:  # another version may not have this setting
            settings.append("topic.delete.retention.ms=0")
        self._cluster = processes.Cluster(folder, brokers, settings=settings)
        # Also without another version: a Python shared with other checkouts may have their code.
        self._cluster.sources = dict.fromkeys(self._cluster.nodes, source or HERE)

    @property
    def bootstrap(self) -> str:
        return self._cluster.bootstrap

    def pids(self) -> list[int]:
        return [self._cluster.pid(node_id) for node_id in self._cluster.running]

    def start(self, *node_ids: int) -> None:
        self._cluster.start(*node_ids)

    def kill(self, node_id: int) -> None:
        self._cluster.kill(node_id)

    def kill_all(self) -> None:
        for node_id in self._cluster.running:
            self._cluster.kill(node_id)


class Kafka:
    """Apache Kafka with its defaults."""

    def __init__(self, folder: pathlib.Path, brokers: int) -> None:
        nodes = apache_kafka.cluster(folder, kafka_jars.fetch(), brokers)
        self._nodes = dict(enumerate(nodes, start=1))
        for node in nodes:
            node.settings["message.max.bytes"] = LARGEST_BATCH
            node.settings["log.segment.delete.delay.ms"] = 1_000
            node.format()

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self._nodes.values())

    def pids(self) -> list[int]:
        return [node.pid for node in self._nodes.values()]

    def start(self, *node_ids: int) -> None:
        for node_id in node_ids or self._nodes:
            self._nodes[node_id].start()

    def kill(self, node_id: int) -> None:
        self._nodes[node_id].kill()

    def kill_all(self) -> None:
        for node in self._nodes.values():
            node.kill()


def cpu_seconds(system: System) -> float:
    """Of all its brokers so far."""
    return sum(map(usage.tree_cpu_seconds, system.pids()))


def resident_mb(system: System) -> float:
    """Of all its brokers."""
    return sum(map(usage.tree_resident_bytes, system.pids())) / 1e6
