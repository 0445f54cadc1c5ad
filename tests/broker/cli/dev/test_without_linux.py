"""The broker, `quorate` and the pytest plugin work without Linux's own calls, as on macOS."""

from __future__ import annotations

import os
import pathlib
import shutil
import signal
import subprocess
import sys
from typing import Any

import pytest

from quorate_broker.shared import portability
from quorate_testbed import paths
from quorate_testkit.broker import without_linux
from quorate_testkit.broker.certificates import Authority

pytestmark = pytest.mark.process

QUORATE = pathlib.Path(sys.executable).with_name("quorate")
PLUGIN_TEST = """
import os
from confluent_kafka import Producer

def test_a_record_is_written_after_a_failover(kafka):
    assert not hasattr(os, "posix_fallocate")
    topic, errors = kafka.topic(), []
    kafka.kill_leader(topic)
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    producer.produce(topic, b"one", on_delivery=lambda error, _: errors.append(error))
    producer.flush(120)
    assert errors == [None]
"""


@pytest.fixture(autouse=True)
def like_macos(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (site := tmp_path / "site").mkdir()
    shutil.copy(without_linux.__file__, site / "sitecustomize.py")
    monkeypatch.setenv("PYTHONPATH", f"{site}:{paths.REPOSITORY / 'pytest-quorate/src'}")
    monkeypatch.chdir(tmp_path)


def run(*command: object, text: str = "") -> str:
    words = list(map(str, command))
    done = subprocess.run(words, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def quorate(dev: Any, command: str, text: str = "") -> str:
    addresses = f"-b 127.0.0.1:{dev.port} --admin http://127.0.0.1:{dev.admin_port} --timeout 120"
    return run(QUORATE, *f"{command} {addresses}".split(), text=text)


def test_a_broker_serves_schemas_and_backups_and_recovers_from_a_kill(start: Any) -> None:
    dev = start(nodes=1)
    dev.wait_ready()
    quorate(dev, "topics create orders --partitions 6")
    quorate(dev, "produce orders", "one\n")
    schema = 'syntax = "proto3"; message Order { int32 id = 1; }'
    quorate(dev, "schemas register orders-value - --type protobuf", schema)
    quorate(dev, "backup create")
    url = f"http://127.0.0.1:{dev.admin_port}/metrics"
    assert "resident_memory_bytes" in run("curl", "-sS", url)
    os.kill(dev.pid(1), signal.SIGKILL)
    assert "data path: Python" in dev.process.communicate()[1]

    dev = start(nodes=1)
    dev.wait_ready()
    assert "one" in quorate(dev, "consume orders --until-end")
    assert dev.stop(signal.SIGINT)[0] == 0
    run(sys.executable, "-m", "quorate_broker", "inspect", dev.data / "node-1/data")
    assert [log for log in dev.data.glob("node-1/log*") if "Traceback" in log.read_text()] == []


def test_the_next_dev_stops_the_broker_of_a_killed_one(start: Any) -> None:
    killed = start(nodes=1)
    killed.wait_ready()
    orphan = killed.pid(1)
    killed.stop(signal.SIGKILL)
    dev = start(nodes=1)
    dev.wait_ready()
    assert f"stopping process {orphan}" in dev.stop(signal.SIGINT)[1]
    assert portability.find_process(orphan) is None


def test_a_tls_key_is_loaded_and_leaves_no_file(tmp_path: pathlib.Path) -> None:
    server = Authority(tmp_path / "ca").issue("server")
    (temporary := tmp_path / "temporary").mkdir()
    program = (
        "import ssl, sys; from quorate_broker.shared.tcp import certificates; "
        "context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER); "
        "certificates._load_key_and_chain(context, sys.stdin.read())"
    )
    pem = server.key.read_text() + server.certificate.read_text()
    run("env", f"TMPDIR={temporary}", sys.executable, "-c", program, text=pem)
    assert list(temporary.iterdir()) == []


def test_the_plugin_runs_three_brokers_and_kills_the_leader(tmp_path: pathlib.Path) -> None:
    (tmp_path / "test_failover.py").write_text(PLUGIN_TEST)
    command = (sys.executable, "-m", "pytest", "-p", "pytest_quorate.plugin")
    assert "1 passed" in run("env", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", *command)
