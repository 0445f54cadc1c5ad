"""Starts Quorate and Apache Kafka on the hosts of a `Network`. Broker n runs on host n.

Clients always use a plaintext listener. TLS applies to the connections between brokers, which
cross the limited links.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import json
import pathlib
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from multiprocessing.pool import ThreadPool
from typing import Any

import confluent_kafka
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from comparison import systems
from comparison.costs.case import Rows, Run
from comparison.links.network import Network, address
from comparison.topics import Topics
from quorate_testkit.broker import certificates, processes
from quorate_testkit.broker.kafka import apache_kafka, kafka_jars, kafka_tools
from quorate_testkit.waiting import eventually

PORT, TLS_PORT, PEER_PORT = 9092, 9093, 33145
PATIENCE_S = 300
RACKS = 3
WIDE_JVM = ("-Xmx256m", *kafka_tools.QUICK)
"""With Kafka's own options, a dozen JVMs would spend minutes of a small machine on compiling."""
WIDE_SETTINGS = {
    "broker.session.timeout.ms": 60_000,
    "controller.quorum.fetch.timeout.ms": 10_000,
    "controller.quorum.request.timeout.ms": 10_000,
}
"""They keep Kafka's controller in office while all JVMs start on the same cores."""


@dataclasses.dataclass(frozen=True, slots=True)
class Variant:
    is_kafka: bool
    has_tls: bool

    @property
    def name(self) -> str:
        system = f"Kafka {kafka_jars.version()}" if self.is_kafka else "Quorate"
        return f"{system} with TLS" if self.has_tls else system


VARIANTS = (Variant(False, False), Variant(False, True), Variant(True, False), Variant(True, True))


@dataclasses.dataclass(frozen=True, slots=True)
class Site:
    """A network, and the files of the variant that runs on it."""

    variant: Variant
    network: Network
    folder: pathlib.Path
    authority: pathlib.Path
    identity: certificates.Identity


def on_each_site(
    run: Run,
    hosts: int,
    measure: Callable[[Site], Rows],
    variants: Sequence[Variant] = VARIANTS,
) -> Rows:
    """Measures each variant on a network of its own."""
    chosen = [one for one in variants if run.system in ("", ("quorate", "kafka")[one.is_kafka])]

    def visit(variant: Variant) -> list[tuple[str, Mapping[str, float]]]:
        with contextlib.ExitStack() as stack:
            folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=run.folder)))
            authority = certificates.Authority(folder)
            names = tuple(f"IP:{address(host)}" for host in range(1, hosts + 1))
            files = authority.certificate, authority.issue("broker", hosts=names)
            network = Network(folder, hosts, stack)
            running.callback(network.kill_all)  # if the run is interrupted
            return list(measure(Site(variant, network, folder, *files)))

    # A network moves its thread to another namespace, so the main thread must not create one.
    with contextlib.ExitStack() as running, ThreadPool(1) as pool:
        for rows in pool.imap(visit, chosen * run.rounds):
            yield from rows


class Cluster:
    """A running cluster, whose brokers have all joined."""

    def __init__(self, site: Site, node_ids: Sequence[int]) -> None:
        self._site, self.node_ids = site, node_ids
        self.bootstrap = ",".join(f"{address(node_id)}:{PORT}" for node_id in node_ids[:3])
        command = _KafkaSetup(site, node_ids).command if site.variant.is_kafka else self._command
        settings = {"bootstrap.servers": self.bootstrap, "reconnect.backoff.max.ms": "300"}
        self._admin = AdminClient({**settings, "log_level": 0})
        self.topics = Topics(self.bootstrap, len(node_ids))
        self._processes = {one: site.network.start(one, command(one)) for one in node_ids}
        _wait(self._has_all_brokers, f"all brokers of {site.variant.name}")

    def _command(self, node_id: int) -> list[str]:
        site, here = self._site, address(node_id)
        listeners = [
            {"name": name, "port": port, "advertised": f"{here}:{port}", "protocol": protocol}
            for name, port, protocol in (("plain", PORT, "PLAINTEXT"), ("tls", TLS_PORT, "SSL"))
        ]
        settings: dict[str, object] = {
            "node.id": node_id,
            "rack": f"rack-{node_id % RACKS}",
            "data.dir": str(site.folder / f"data-{node_id}"),
            "seeds": [f"{one}@{address(one)}:{PEER_PORT}" for one in self.node_ids],
            "listeners": listeners,
            "admin.host": "0.0.0.0",
            "balancer.mode": "off",
            "rpc.ssl.mode": "require" if site.variant.has_tls else "disabled",
            "rpc.ssl.broker.subjects": "CN=broker",
            "rpc.ssl.truststore.location": str(site.authority),
        }
        for prefix in ("ssl", "rpc.ssl"):
            settings[f"{prefix}.keystore.location"] = str(site.identity.certificate)
            settings[f"{prefix}.keystore.key.location"] = str(site.identity.key)
        file = site.folder / f"broker-{node_id}.json"
        file.write_text(json.dumps(settings))
        python = ["env", f"PYTHONPATH={systems.HERE}", processes.broker_python()]
        return [*python, "-m", "quorate_broker", "run", "--config", str(file)]

    def _has_all_brokers(self) -> bool:
        for node_id, process in self._processes.items():
            if process.poll() is not None:
                log = self._site.network.log_file(node_id).read_text()
                raise OSError(f"broker {node_id} has ended:\n{log[-2000:]}")
        return len(self._admin.list_topics(timeout=2).brokers) == len(self.node_ids)

    def pid(self, node_id: int) -> int:
        return self._processes[node_id].pid

    def create(self, topic: str, replicas: Sequence[Sequence[int]]) -> None:
        """Creates a topic with these replicas, and waits until the first of each is the leader."""
        settings = {"min.insync.replicas": str(len(replicas[0]) // 2 + 1)}
        placed = [list(one) for one in replicas]
        new = NewTopic(topic, len(replicas), replica_assignment=placed, config=settings)
        self._admin.create_topics([new], request_timeout=PATIENCE_S)[topic].result()

        def is_settled() -> bool:
            found = self._partitions(topic)
            return (
                self.count_in_sync(topic) == sum(map(len, replicas))
                and all(one.leader == one.replicas[0] for one in found)
                and self.topics.count_records(topic, len(replicas)) == 0
            )

        _wait(is_settled, f"leaders of {topic}")

    def count_in_sync(self, topic: str) -> int:
        return sum(len(one.isrs) for one in self._partitions(topic))

    def _partitions(self, topic: str) -> list[Any]:
        return list(self._admin.list_topics(topic, 30).topics[topic].partitions.values())


class _KafkaSetup:
    """Writes the files of Kafka's brokers. The first three are also the controllers."""

    def __init__(self, site: Site, node_ids: Sequence[int]) -> None:
        self._site, self._voters = site, node_ids[:3]
        is_wide = len(node_ids) > len(self._voters)
        self._jvm: Sequence[str] = WIDE_JVM if is_wide else apache_kafka.JVM
        self._more = WIDE_SETTINGS if is_wide else {}
        self._cluster_id = apache_kafka.new_cluster_id()
        self._store = site.folder / "broker.pem"
        self._store.write_text(
            site.identity.key.read_text() + site.identity.certificate.read_text()
        )

    def command(self, node_id: int) -> list[str]:
        file, data = (self._site.folder / f"{name}-{node_id}" for name in ("settings", "data"))
        settings = {**self._settings(node_id), **self._more, "log.dirs": data}
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        jars = ("-cp", f"{kafka_jars.fetch()}/*")
        data.mkdir()
        if node_id == self._voters[0]:
            tool = ["java", *kafka_tools.QUICK, *jars, "kafka.tools.StorageTool", "format"]
            options = ["--cluster-id", self._cluster_id, "--config", str(file)]
            subprocess.run([*tool, *options], check=True, capture_output=True)
        else:  # the tool would write the same, and take seconds for each broker
            self._copy_format(node_id, data)
        return ["java", *self._jvm, *jars, "kafka.Kafka", str(file)]

    def _copy_format(self, node_id: int, data: pathlib.Path) -> None:
        first = self._site.folder / f"data-{self._voters[0]}"
        for file in first.rglob("*.checkpoint") if node_id in self._voters else ():
            copy = data / file.relative_to(first)
            copy.parent.mkdir(exist_ok=True)
            copy.write_bytes(file.read_bytes())
        lines = ("version=1", f"cluster.id={self._cluster_id}", f"node.id={node_id}")
        (data / "meta.properties").write_text("\n".join(lines))

    def _settings(self, node_id: int) -> dict[str, object]:
        is_voter, has_tls = node_id in self._voters, self._site.variant.has_tls
        ports = {"PLAINTEXT": PORT, "SSL": TLS_PORT} if has_tls else {"PLAINTEXT": PORT}
        advertised = [f"{name}://{address(node_id)}:{port}" for name, port in ports.items()]
        bound = ports | {"CONTROLLER": PEER_PORT} if is_voter else ports
        protocol = "SSL" if has_tls else "PLAINTEXT"
        voters = (f"{one}@{address(one)}:{PEER_PORT}" for one in self._voters)
        buffers = ("socket.send", "socket.receive", "replica.socket.receive")
        return {
            "node.id": node_id,
            "broker.rack": f"rack-{node_id % RACKS}",
            "process.roles": "broker,controller" if is_voter else "broker",
            "controller.quorum.voters": ",".join(voters),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": protocol,
            "listeners": ",".join(f"{name}://:{port}" for name, port in bound.items()),
            "advertised.listeners": ",".join(advertised),
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:{protocol}",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self._store,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self._site.authority,
            "log.cleaner.dedupe.buffer.size": 8 << 20,
            "initial.broker.registration.timeout.ms": PATIENCE_S * 1000,
            # Linux sizes the buffers, as for Quorate. Kafka's defaults would limit a long link.
            **{f"{name}.buffer.bytes": -1 for name in buffers},
        }


_wait = functools.partial(
    eventually, timeout_s=PATIENCE_S, every_s=0.3, retried=(confluent_kafka.KafkaException,)
)
