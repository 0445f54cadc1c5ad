"""A real broker with Kafka's variables, and the substitutes for Kafka's tools."""

import contextlib
import os
import shlex
import subprocess

import pytest

from quorate_broker.cli.kafka_image.tools import __main__ as tools
from quorate_broker.cli.kafka_image.tools import connection
from quorate_testkit.broker.processes import broker_python, eventually, free_port

pytestmark = pytest.mark.process

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Container:
    def __init__(self, folder, captured):
        self.folder, self._captured, self.port = folder, captured, free_port()
        self.log = folder / "log"
        self._variables = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": os.environ.get("PYTHONPATH", ""),
            "KAFKA_LISTENERS": f"IN://127.0.0.1:{self.port}",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "IN:SASL_PLAINTEXT",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@127.0.0.1:{free_port()}",
            "KAFKA_LOG_DIRS": str(folder),
            "QUORATE_ADMIN_PORT": str(free_port()),
            "QUORATE_PROXY_PORT": str(free_port()),
        }

    @contextlib.contextmanager
    def running(self, users="user_ann=one", **variables):
        """Does not wait for the broker, because the tools must do that."""
        variables["KAFKA_LISTENER_NAME_IN_PLAIN_SASL_JAAS_CONFIG"] = f"{PLAIN} {users};"
        command = [broker_python(), "-m", "quorate_broker", "run-as-kafka"]
        with (
            self.log.open("w") as log,
            subprocess.Popen(
                command, env=self._variables | variables, stdout=log, stderr=log
            ) as one,
        ):
            try:
                yield one
            finally:
                one.kill()

    def tool(self, line, code=0, login="ann:one"):
        user, password = login.split(":")
        (file := self.folder / "client.properties").write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f'sasl.jaas.config={PLAIN} username="{user}" password="{password}";'
        )
        name, *words = shlex.split(line)
        words += ["--bootstrap-server", f"127.0.0.1:{self.port}", "--command-config", str(file)]
        actual, printed = tools.run(name, words), "".join(self._captured.readouterr())
        assert actual == code, printed + self.log.read_text()
        return printed


@pytest.fixture
def container(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(connection, "WAIT_S", 280)
    return Container(tmp_path, capsys)


def test_health_checks_and_init_scripts_work(container):
    tool, probe = container.tool, ["-zw1", "127.0.0.1", str(container.port)]
    with container.running(KAFKA_HEAP_OPTS="-Xmx1g"):
        create = "kafka-topics --create --topic a.b --replication-factor 1"
        assert tool(f"{create} --config 'cleanup.policy = compact'") == "Created topic a.b.\n"
        assert "already exists" in tool(create, 1)
        assert tool(f"{create} --if-not-exists") == ""
        tool("kafka-topics --alter --topic a.b --partitions 2")
        described = tool("kafka-topics --describe --topic a.*")
        assert (
            "PartitionCount: 2\tReplicationFactor: 1\tConfigs: cleanup.policy=compact" in described
        )
        healthy = "kafka-topics --describe --under-replicated-partitions --unavailable-partitions"
        eventually(lambda: tool(healthy) == "", "leaders")
        assert "does not exist" in tool("kafka-topics --delete --topic a", 1)
        assert tool("kafka-topics --list --exclude-internal") == "a.b\n"
        tool("kafka-topics --create --topic __consumer_offsets --if-not-exists")
        tool("kafka-topics --delete --topic .*")
        assert tool("kafka-topics --list") == "__consumer_offsets\n"
        assert tool("kafka-topics --describe --topic a.b --if-exists") == ""
        assert "(id: 1 rack: null) -> (\n\tProduce(0): 0 to" in tool("kafka-broker-api-versions")
        cluster_id = tool("kafka-cluster cluster-id").split()[-1]
        assert cluster_id in tool("kafka-metadata-quorum describe --status")
        tool("cub kafka-ready 1 60")
        assert "1 of 2 brokers" in tool("cub kafka-ready 2 1", 1)
        assert tools.run("nc", probe) == 0
        eventually(lambda: "[KafkaServer id=1] started" in container.log.read_text(), "the line")
    assert tools.run("nc", probe) == 1
    assert container.log.read_text().count("KAFKA_HEAP_OPTS") == 1


def test_changed_variables_apply_to_the_existing_data(container):
    tool = container.tool
    first = {"KAFKA_NUM_PARTITIONS": "2", "KAFKA_DEFAULT_REPLICATION_FACTOR": "3"}
    with container.running("user_ann=old user_bob=two", KAFKA_LOG_RETENTION_MS="-1", **first):
        tool("kafka-topics --create --topic old", 1, "bob:two")
        tool("kafka-topics --create --topic old --replication-factor 1", 0, "ann:old")
    with container.running(KAFKA_NUM_PARTITIONS="3"):
        for login in ("bob:two", "ann:old"):
            assert "cannot authenticate" in tool("kafka-topics --list", 1, login)
        tool("kafka-topics --create --topic new")
        assert "PartitionCount: 2" in tool("kafka-topics --describe --topic old")
        assert "PartitionCount: 3" in tool("kafka-topics --describe --topic new")
    assert "The cluster keeps log.retention.ms=-1" in container.log.read_text()


def test_a_volume_with_the_data_of_kafka_stays_untouched(container):
    (container.folder / "meta.properties").touch()
    with container.running() as process:
        assert process.wait() == 2
    assert "has Kafka's data" in container.log.read_text()
    assert not (container.folder / "quorate").exists()
