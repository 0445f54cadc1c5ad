"""The systems that are compared. Each is a cluster of real processes with the same interface."""

from __future__ import annotations

import contextlib
import pathlib
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from quorate_testbed import paths
from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.certificates import Identity
from quorate_testkit.broker.clients.secure_clients import User
from quorate_testkit.broker.kafka import apache_kafka, kafka_jars

HERE = paths.REPOSITORY / "broker" / "src"
LARGEST_BATCH = 4 << 20
"""The brokers' batch size limit. It leaves room for the overhead that clients add to a batch."""
METRICS_S = 120
TRAFFIC = {
    "produced": ("quorate_native_produced_bytes_total", "produce"),
    "fetched": ("quorate_native_fetched_bytes_total", "consume"),
}
"""For each direction, the metric that counts the bytes of the native data path, and the label value
that selects the total bytes."""


class System(Protocol):
    """A cluster whose broker ids start at 1. The constructor prepares the brokers' folder."""

    @property
    def bootstrap(self) -> str: ...

    def pids(self) -> list[int]:
        """The process ids of the brokers that were started and not killed."""

    def set_environment(self, node_id: int, variables: Mapping[str, str]) -> None:
        """Adds environment variables to the broker's next start."""

    def configure(self, node_id: int, settings: Mapping[str, str]) -> None:
        """Adds settings, by their names in Kafka, before the broker's first start."""

    def add_secured_listener(self, server: Identity | None, user: User) -> str:
        """Adds a listener with SCRAM before the first start, and returns its addresses. It has TLS
        if `server` is a certificate."""

    def add_tls_listener(self, server: Identity) -> str:
        """Like `add_secured_listener`, but without SCRAM."""

    def thread_seconds(self) -> dict[str, float]:
        """The CPU time so far of the kinds of threads that are reported separately."""

    def traffic(self) -> dict[str, tuple[float, float]]:
        """Returns the native data path's bytes and the total bytes so far, by direction. The result
        is empty for Kafka."""

    def start(self, *node_ids: int) -> None:
        """Starts the given brokers, or all brokers."""

    def kill(self, node_id: int) -> None: ...

    def kill_all(self) -> None:
        """Kills all brokers, when the cluster and its data are no longer needed."""


class Quorate:
    """A Quorate cluster. To run another version, pass the folder of its package as `source`."""

    def __init__(
        self,
        folder: pathlib.Path,
        brokers: int,
        source: pathlib.Path | None = None,
        more_settings: Sequence[str] = (),
    ) -> None:
        no_delay = "group.initial.rebalance.delay.ms=0"  # as on Kafka's brokers in these tests
        settings = [f"message.max.bytes={LARGEST_BATCH}", no_delay, *more_settings]
        if source is None:  # another version may not have this setting
            settings.append("topic.delete.retention.ms=0")
        self._folder = folder
        self._more_settings = more_settings
        self._cluster = processes.Cluster(folder, brokers, settings=settings)
        # Always set the source path. The Python environment may be shared with other checkouts, and
        # could import their code.
        self._cluster.sources = dict.fromkeys(self._cluster.nodes, source or HERE)

    @property
    def bootstrap(self) -> str:
        return self._cluster.bootstrap

    @property
    def registry_port(self) -> int:
        """The port of the first broker's schema registry."""
        return self._cluster.nodes[1].ports["registry-port"]

    def pids(self) -> list[int]:
        return [self._cluster.pid(node_id) for node_id in self._cluster.running]

    def set_environment(self, node_id: int, variables: Mapping[str, str]) -> None:
        self._cluster.environments[node_id] = dict(variables)

    def configure(self, node_id: int, settings: Mapping[str, str]) -> None:
        self._cluster.own_settings[node_id] = [
            f"{name.replace('broker.rack', 'rack')}={value}" for name, value in settings.items()
        ]

    def add_secured_listener(self, server: Identity | None, user: User) -> str:
        users = self._folder / "users"
        users.write_text(f"{user.name}:{user.password}\n")
        self._cluster.settings += (f"bootstrap.users.location={users}",)
        if server is None:
            return self._cluster.add_listener("secured", protocol="SASL_PLAINTEXT")
        return self._cluster.add_tls_listener("secured", "SASL_SSL", server)

    def add_tls_listener(self, server: Identity) -> str:
        return self._cluster.add_tls_listener("tls", "SSL", server)

    def thread_seconds(self) -> dict[str, float]:
        """Returns the CPU time by kind of thread. The event loop is a broker's main thread."""
        loop_s = sum(usage.thread_cpu_seconds(pid)[pid][1] for pid in self.pids())
        return {"loop": loop_s, "other_threads": cpu_seconds(self) - loop_s}

    def traffic(self) -> dict[str, tuple[float, float]]:
        urls = map(self._cluster.url, self._cluster.running)
        brokers = [usage.read_metrics(url, METRICS_S) for url in urls]

        def total(name: str) -> float:
            return sum(metrics.get(name, 0) for metrics in brokers)

        return {
            direction: (
                total(native),
                total(f'redpanda_kafka_request_bytes_total{{redpanda_request="{label}"}}'),
            )
            for direction, (native, label) in TRAFFIC.items()
        }

    def start(self, *node_ids: int) -> None:
        self._cluster.start(*node_ids)

    @contextlib.contextmanager
    def running_dev(self) -> Iterator[int]:
        """Runs `quorate-broker dev` of this version on the ports of the stopped brokers, and yields
        its process id."""
        first = self._cluster.nodes[1]
        names = ("port", "admin-port", "proxy-port", "rpc-port")
        command = [
            *(processes.broker_python(), "-m", "quorate_broker", "dev"),
            *(f"--nodes={len(self._cluster.nodes)}", f"--data={self._folder / 'dev'}"),
            *(f"--{name}={first.ports[name]}" for name in names),
            *(f"--set={setting}" for setting in self._more_settings),
        ]
        variables = processes.make_environment(self._cluster.sources[1], with_testkit=False)
        with subprocess.Popen(command, env=variables, stdout=subprocess.DEVNULL) as dev:
            try:
                yield dev.pid
            finally:
                dev.terminate()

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
        self._running: set[int] = set()
        for node in nodes:
            del node.settings["offsets.topic.num.partitions"]
            node.settings["message.max.bytes"] = LARGEST_BATCH
            node.settings["log.segment.delete.delay.ms"] = 1_000
            node.format()

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self._nodes.values())

    def pids(self) -> list[int]:
        return [self._nodes[node_id].pid for node_id in sorted(self._running)]

    def set_environment(self, node_id: int, variables: Mapping[str, str]) -> None:
        self._nodes[node_id].environment = dict(variables)

    def configure(self, node_id: int, settings: Mapping[str, str]) -> None:
        self._nodes[node_id].settings.update(settings)
        self._nodes[node_id].write_settings()

    def add_secured_listener(self, server: Identity | None, user: User) -> str:
        addresses = []
        for node in self._nodes.values():
            if server is None:
                addresses.append(node.add_scram_listener("secured"))
            else:
                addresses.append(node.add_tls_listener("secured", "SASL_SSL", server))
            node.users[user.name] = user.password
            shutil.rmtree(str(node.settings["log.dirs"]))  # formatting stores the first users
            node.format()
        return ",".join(addresses)

    def add_tls_listener(self, server: Identity) -> str:
        addresses = []
        for node in self._nodes.values():
            addresses.append(node.add_tls_listener("tls", "SSL", server))
            node.write_settings()
        return ",".join(addresses)

    def thread_seconds(self) -> dict[str, float]:
        threads = [each for pid in self.pids() for each in usage.thread_cpu_seconds(pid).values()]
        return {"compiler": sum(cpu_s for name, cpu_s in threads if "CompilerThre" in name)}

    def traffic(self) -> dict[str, tuple[float, float]]:
        return {}

    def start(self, *node_ids: int) -> None:
        for node_id in node_ids or self._nodes:
            self._nodes[node_id].start()
            self._running.add(node_id)

    def kill(self, node_id: int) -> None:
        self._nodes[node_id].kill()
        self._running.discard(node_id)

    def kill_all(self) -> None:
        for node in self._nodes.values():
            node.kill()


def cpu_seconds(system: System) -> float:
    """Returns the CPU time that all brokers of the system have used so far."""
    return sum(map(usage.tree_cpu_seconds, system.pids()))


def resident_mb(system: System) -> float:
    """Returns the resident memory of all brokers of the system."""
    return sum(map(usage.tree_resident_bytes, system.pids())) / 1e6
