"""`kubectl quorate recover` in a cluster with TLS and default deny that lost its majority.

The brokers are real processes with the certificates and settings that the operator gives them; only
kubectl is a stand-in, which reaches them on this machine.
"""

from __future__ import annotations

import base64
import datetime
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator, Mapping
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_operator import names
from quorate_operator.manifests import security
from quorate_operator.model.cluster import BrokerClusterSpec
from quorate_operator.model.security import OPERATOR_USER
from quorate_operator.plan.certificates import contents
from quorate_testkit.broker.processes import Cluster, broker_python, eventually
from quorate_testkit.operator import certificates

pytestmark = pytest.mark.process

NAMES = names.Names(names.Key("shop", "orders"))
PODS = {node_id: f"orders-broker-{node_id - 1}" for node_id in (1, 2, 3)}
SPEC = BrokerClusterSpec.model_validate(
    {
        "replicas": 3,
        "tls": {"enabled": True},
        "authorization": {"mode": "Enforce"},
        "listeners": [
            {"name": "clients", "port": 9093, "tls": True, "authentication": {"type": "tls"}}
        ],
        "storage": {"size": "1Gi"},
    }
)
TIMEOUT_S = 60

KUBECTL = """#!{python}
import json, os, sys, time
facts, words = json.load(open({facts!r})), sys.argv[1:]
pod = next((one for one in facts["ports"] for word in words if word in (one, "pod/" + one)), "")
if "port-forward" in words:
    print(f"Forwarding from 127.0.0.1:{{facts['ports'][pod]}} -> 9644", flush=True)
    time.sleep(60)
elif "exec" in words:
    command = words[words.index("--") + 1:]
    command = [word.replace({mounted!r}, facts["files"]) for word in command]
    os.execv(facts["python"], [facts["python"], "-c", facts["broker"], *command])
else:
    print(json.dumps(facts["objects"][words[words.index("get") + 1].partition(".")[0]]))
"""
BROKER = """
import importlib, socket, sys
find, ports = socket.getaddrinfo, {ports!r}
def resolve(host, port, *more, **named):
    pod = str(host).partition(".")[0]
    if pod in ports:
        host, port = "127.0.0.1", ports[pod]
    return find(host, port, *more, **named)
socket.getaddrinfo = resolve
module = "cli.main" if sys.argv.pop(1) == "quorate" else "__main__"
importlib.import_module("quorate_broker." + module).main()
"""
"""`quorate` or `quorate-broker` in a pod, where the names of pods resolve."""


class Secured:
    """Three brokers as the operator sets them up."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.files = folder, folder / "files"
        self.files.mkdir()
        now, randomness = datetime.datetime.now(datetime.UTC), certificates.seeded(1)
        authorities = certificates.create_authorities(NAMES.key, now, randomness)
        wanted = contents.CertificateInputs(NAMES, (1, 2, 3), {"clients": frozenset({"localhost"})})
        secrets = contents.find_contents(wanted, authorities, now, randomness)
        for name, text in secrets[NAMES.broker_certificates].items():
            (self.files / name).write_text(text)
        self.operator = secrets[NAMES.operator_certificate]
        self.cluster = Cluster(folder, settings=self._settings())
        self.cluster.https = self._context()
        self.bootstrap = self.cluster.add_listener(
            "clients",
            **{
                field.replace(".", "_"): self._local(str(value))
                for field, value in security.listener_settings(SPEC.listeners[0]).items()
            },
        )

    def _settings(self) -> list[str]:
        found = security.broker_settings(SPEC, security.REQUIRE)
        return [f"{name}={self._local(_write(value))}" for name, value in found.items()]

    def _local(self, text: str) -> str:
        return text.replace(security.DIR, str(self.files))

    def _context(self) -> ssl.SSLContext:
        context = certificates.context(
            ssl.PROTOCOL_TLS_CLIENT, self.operator, "tls", self.operator["ca.crt"]
        )
        context.check_hostname = False  # they list the names of pods
        return context

    def settings(self) -> dict[str, Any]:
        """Of a client that is a super user."""
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.pem": self.operator["ca.crt"],
            "ssl.certificate.pem": self.operator["tls.crt"],
            "ssl.key.pem": self.operator["tls.key"],
        }

    def plugin(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs the plugin, without a terminal."""
        self._write_kubectl()
        program = "from quorate_operator.cli.app import main; main()"
        return subprocess.run(
            [sys.executable, "-c", program, *words],
            env=os.environ | {"PATH": f"{self.folder}{os.pathsep}{os.environ['PATH']}"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )

    def _write_kubectl(self) -> None:
        ports = {pod: self.cluster.nodes[node_id].admin_port for node_id, pod in PODS.items()}
        nodes = [
            {"nodeId": i, "pod": pod, "role": "broker", "ready": True} for i, pod in PODS.items()
        ]
        facts = {
            "ports": ports,
            "files": str(self.files),
            "python": broker_python(),
            "broker": BROKER.format(ports=ports),
            "objects": {
                "brokerclusters": {
                    "metadata": {"name": "orders", "namespace": "shop"},
                    "status": {"nodes": nodes},
                },
                "pod": {
                    "metadata": {
                        "labels": {names.CLUSTER_LABEL: "orders"},
                        "annotations": {names.ADMIN_PROTOCOL_ANNOTATION: "HTTPS"},
                    }
                },
                "secret": {"data": _encode(self.operator)},
            },
        }
        file, kubectl = self.folder / "kubectl.json", self.folder / "kubectl"
        file.write_text(json.dumps(facts))
        kubectl.write_text(
            KUBECTL.format(python=sys.executable, facts=str(file), mounted=security.DIR)
        )
        kubectl.chmod(0o755)

    def is_in_sync(self) -> bool:
        found = self.cluster.get(self.cluster.running[0], "/v1/partitions/kafka/kept/0") or {}
        return found.get("status") == "done" and sorted(found["in_sync_replicas"]) == [1, 2, 3]


def _write(value: object) -> str:
    return json.dumps(value) if isinstance(value, bool) else str(value)


def _encode(files: Mapping[str, str]) -> dict[str, str]:
    return {name: base64.b64encode(text.encode()).decode() for name, text in files.items()}


@pytest.fixture
def secured(tmp_path: pathlib.Path) -> Iterator[Secured]:
    made = Secured(tmp_path)
    try:
        made.cluster.start()
        made.cluster.wait_ready()
        yield made
    finally:
        made.cluster.stop()


def test_the_command_recovers_a_cluster_with_tls_from_the_only_disk_left(secured: Secured) -> None:
    cluster, settings = secured.cluster, secured.settings()
    admin = AdminClient(settings)
    (created,) = admin.create_topics([NewTopic("kept", 1, replication_factor=3)]).values()
    created.result(TIMEOUT_S)
    errors: list[object] = []
    producer = confluent_kafka.Producer(settings | {"acks": "all"})
    for number in range(100):
        producer.produce("kept", str(number), on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    assert errors == [None] * 100
    eventually(secured.is_in_sync, "all in sync")
    for node_id in (1, 2):
        cluster.kill(node_id)
        shutil.rmtree(cluster.nodes[node_id].directory / "data")
    cluster.kill(3)
    cluster.start(3)  # alone it does not serve
    eventually(lambda: cluster.get(3, "/v1/cluster/uuid"), "it can be asked")

    listed = secured.plugin("recover", "orders", "--lost", "1,2")
    assert listed.returncode == 2, listed
    assert "may lack the newest acknowledged records" in listed.stdout
    done = secured.plugin("recover", "orders", "--lost", "1,2", "--yes")
    assert done.returncode == 0, done

    cluster.start(1, 2)
    cluster.wait_ready()
    eventually(secured.is_in_sync, "new disks are filled")
    consumer = confluent_kafka.Consumer(
        settings | {"group.id": OPERATOR_USER, "enable.auto.commit": False}
    )
    consumer.assign([confluent_kafka.TopicPartition("kept", 0, 0)])
    found = consumer.consume(100, timeout=TIMEOUT_S)
    consumer.close()
    assert [message.value().decode() for message in found] == [str(i) for i in range(100)]


def test_a_deleted_topic_is_restored_with_the_certificate_of_a_pod(secured: Secured) -> None:
    admin = AdminClient(secured.settings())
    admin.create_topics([NewTopic("bills", 1, replication_factor=3)])["bills"].result(TIMEOUT_S)
    admin.delete_topics(["bills"])["bills"].result(TIMEOUT_S)
    eventually(lambda: secured.cluster.get(1, "/v1/deleted_topics") or None, "the deletion")
    done = secured.plugin("topics", "undelete", "bills", "--cluster", "orders")
    assert (done.returncode, done.stdout) == (0, "topic bills is restored\n"), done
