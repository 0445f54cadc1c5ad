"""`dev` stops on Ctrl-C during a fork, and a broker survives the replacement of its files."""

from __future__ import annotations

import pathlib
import socket
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

pytestmark = pytest.mark.process

PATIENCE_S = 120
CTRL_C_IN_FORK = """
import os, signal
signal.signal(signal.SIGINT, signal.default_int_handler)
os.register_at_fork(after_in_parent=lambda: signal.raise_signal(signal.SIGINT))
"""
UPGRADE = """
import os, sys

class Finder:
    def find_spec(self, name, path, target=None):
        if name.startswith("quorate_broker.") and os.path.exists({marker!r}):
            raise {error}(name)

sys.meta_path.insert(0, Finder())
"""


@pytest.fixture
def customize(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], object]:
    """Returns a function that sets the code with which each new interpreter begins."""
    (site := tmp_path / "site").mkdir()
    monkeypatch.setenv("PYTHONPATH", str(site))
    return (site / "sitecustomize.py").write_text


def test_ctrl_c_during_a_fork_stops_dev(start: Any, customize: Any) -> None:
    customize(CTRL_C_IN_FORK)
    dev = start(nodes=1)
    assert dev.process.stdout.readline() == ""
    _, said = dev.process.communicate(timeout=PATIENCE_S)
    assert dev.process.returncode == 0
    assert "Traceback" not in said


@pytest.mark.traceback("AttributeError: quorate_broker")
@pytest.mark.parametrize("error", ["ModuleNotFoundError", "AttributeError"])
def test_first_uses_wait_while_modules_cannot_be_imported(
    start: Any, customize: Any, eventually: Any, tmp_path: pathlib.Path, error: str
) -> None:
    marker = tmp_path / "upgrading"
    customize(UPGRADE.format(marker=str(marker), error=error))
    dev = start(nodes=1)
    dev.wait_ready()
    brokers = {"bootstrap.servers": f"127.0.0.1:{dev.port}"}
    admin = AdminClient(brokers)
    settings = {"value.schema.validation": "json", "schema.validation.mode": "count"}
    topic = NewTopic("checked", 1, 1, config=settings)
    admin.create_topics([topic])["checked"].result(PATIENCE_S)

    def wait_for_warning(what: str) -> None:
        log = dev.data / "node-1" / "log"
        eventually(lambda: dev.process.poll() is not None or what in log.read_text())
        assert dev.process.poll() is None

    marker.touch()
    socket.create_connection(("127.0.0.1", dev.admin_port)).close()
    wait_for_warning("Cannot load the HTTP server")
    producer, errors = Producer(brokers), []
    producer.produce("checked", b"{}", on_delivery=lambda failure, _: errors.append(failure))
    wait_for_warning("Cannot load the schema checks")

    marker.unlink()
    producer.flush(PATIENCE_S)
    assert errors == [None]
    assert dev.get(1, "/v1/status/ready")
