"""A development cluster's directory: one `dev` at a time, on the data that it was made with."""

from __future__ import annotations

import json
import os
import pathlib
import signal
import socket
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from quorate_broker.shared import portability
from quorate_testkit.broker.processes import broker_python

pytestmark = pytest.mark.process

Eventually = Callable[[Callable[[], bool]], None]


def files(folder: pathlib.Path) -> dict[pathlib.Path, str]:
    return {
        path: path.read_text()
        for path in [*folder.glob("node-*/quorate.toml"), *folder.glob("node-*/pid")]
    }


def test_a_second_dev_leaves_the_first_ones_files_alone_and_names_its_process(start: Any) -> None:
    first = start(nodes=1)
    first.wait_ready()
    before = files(first.data)
    second = start(nodes=1)
    said = second.process.communicate(timeout=120)[1]
    assert second.process.returncode == 1
    assert f"{first.data} is in use by process {first.process.pid} (" in said
    assert "choose another directory with --data" in said
    assert files(first.data) == before
    assert first.get(1, "/v1/status/ready") == {"status": "ready"}


def test_another_number_of_nodes_on_old_data_is_refused_at_once(start: Any) -> None:
    first = start(nodes=1)
    first.wait_ready()
    assert first.stop(signal.SIGTERM)[0] == 0
    before = files(first.data)
    second = start(nodes=3)
    said = second.process.communicate(timeout=120)[1]
    assert second.process.returncode == 1
    assert f"{first.data} holds a cluster of 1 brokers, not 3: start it with --nodes 1" in said
    assert files(first.data) == before
    assert not (first.data / "node-2").exists()
    again = start(nodes=1)  # on other ports
    again.wait_ready()


def test_variables_configure_all_nodes_and_set_goes_before_them(
    start: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_LOG_FORMAT", "json")
    monkeypatch.setenv("QUORATE_RACK", "of-the-environment")
    dev = start("--set", "rack=of-the-command-line", nodes=1)
    dev.wait_ready()
    (broker,) = dev.get(1, "/v1/brokers")
    assert broker["rack"] == "of-the-command-line"
    first, *_ = (dev.data / "node-1" / "log").read_text().splitlines()
    assert json.loads(first)["level"] == "info"


def test_a_variable_that_dev_decides_itself_is_refused_with_the_option(
    start: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_ADMIN_PORT", "1")
    monkeypatch.setenv("QUORATE_RACKK", "a")
    dev = start(nodes=1)
    said = dev.process.communicate(timeout=120)[1]
    assert dev.process.returncode == 2
    assert "QUORATE_ADMIN_PORT: admin.port: is set by dev itself; use --admin-port" in said
    assert "QUORATE_RACKK: unknown variable; did you mean QUORATE_RACK?" in said


def test_clients_of_other_machines_connect_to_the_advertised_name(start: Any) -> None:
    dev = start("--host", "0.0.0.0", "--advertise", "localhost", nodes=1)
    line = dev.wait_ready()
    assert f"bootstrap=localhost:{dev.port} admin=http://localhost:{dev.admin_port} " in line
    for port in (dev.port, dev.admin_port, dev.proxy_port):
        with socket.create_connection(("127.0.0.2", port), timeout=5):  # not where it binds today
            pass


def test_an_offset_moves_all_ports(start: Any) -> None:
    dev = start("--port-offset", "4", nodes=1)
    line = dev.wait_ready()
    assert f"bootstrap=127.0.0.1:{dev.port + 4} " in line
    for port in (dev.port, dev.admin_port, dev.proxy_port, dev.rpc_port):
        with socket.create_connection(("127.0.0.1", port + 4), timeout=5):
            pass


def test_each_run_starts_new_logs_and_keeps_the_previous_ones(
    start: Any, eventually: Eventually
) -> None:
    first = start(nodes=1)
    first.wait_ready()
    first.stop(signal.SIGTERM)
    log = first.data / "node-1" / "log"
    before = log.read_text()
    second = start(nodes=1)
    second.wait_ready()
    assert log.with_name("log.1").read_text() == before
    eventually(lambda: " serves clients\n" in log.read_text())
    assert log.read_text().count(" serves clients\n") == 1
    assert before not in log.read_text()


@pytest.mark.parametrize("is_forked", [False, True] if portability.CAN_FORK else [False])
def test_a_node_that_a_killed_dev_left_behind_is_ended_by_the_next_one(
    start: Any, is_alive: Callable[[int], bool], eventually: Eventually, is_forked: bool
) -> None:
    """The kernel ends it on Linux; here it is started so that nothing does."""
    first = start(nodes=1)
    first.wait_ready()
    first.stop(signal.SIGTERM)
    node = first.data / "node-1"
    config = "quorate.toml" if is_forked else f"{node}/quorate.toml"  # a fork's command lacks it
    command = [broker_python(), "-m", "quorate_broker", "run", "--config", config]
    with open(node / "log" if is_forked else os.devnull, "ab") as log:
        orphan = subprocess.Popen(command, cwd=node, stdout=log, stderr=log)
    try:
        (node / "pid").write_text(f"{orphan.pid}\n")
        eventually(lambda: first.get(1, "/v1/status/ready") == {"status": "ready"})
        second = start(nodes=1)
        second.wait_ready()
        assert not is_alive(orphan.pid)
        assert f"stopping process {orphan.pid}" in second.stop(signal.SIGTERM)[1]
    finally:
        orphan.kill()
        orphan.wait()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_every_way_to_end_it_ends_all_brokers(
    start: Any, is_alive: Callable[[int], bool], number: signal.Signals
) -> None:
    dev = start(nodes=1)
    dev.wait_ready()
    pid = dev.pid(1)
    assert dev.stop(number)[0] == 0
    assert not is_alive(pid)


def test_a_closed_terminal_ends_all_brokers(
    tmp_path: pathlib.Path, start: Any, is_alive: Callable[[int], bool], eventually: Eventually
) -> None:
    """Its output fails then, too."""
    ports = start(nodes=1)  # only for its free ports
    ports.process.kill()
    ports.process.wait()
    data = tmp_path / "terminal"
    words = ["dev", "--nodes", "1", "--data", str(data), "--port", str(ports.port + 1)]
    words += ["--admin-port", str(ports.admin_port + 1), "--rpc-port", str(ports.rpc_port + 1)]
    words += ["--proxy-port", str(ports.proxy_port + 1)]
    pid, terminal = os.forkpty()
    if pid == 0:
        os.execv(broker_python(), [broker_python(), "-m", "quorate_broker", *words])
    seen = b""
    while b"ready bootstrap=" not in seen:
        seen += os.read(terminal, 4096)
    node = int((data / "node-1" / "pid").read_text())
    assert is_alive(node)
    os.close(terminal)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
    eventually(lambda: not is_alive(node))
