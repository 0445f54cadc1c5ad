"""A `quorate-broker dev` as a real process."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import select
import signal
import subprocess
import urllib.request
from collections.abc import Callable, Iterator

import pytest

from quorate_testkit import waiting
from quorate_testkit.broker import tracebacks
from quorate_testkit.broker.processes import broker_python, reserve_options

HOST = "127.0.0.1"
PATIENCE_SECONDS = 120.0
"""Other tests and their brokers may run beside these on two cores."""

MOST_NODES = 8
ANSWER_SECONDS = 30.0
WAITING = "quorate-broker dev: still waiting: "


class Dev:
    """One `dev` and the ports it was given."""

    def __init__(self, data: pathlib.Path, *arguments: str, nodes: int = 3) -> None:
        self.data = data
        self.nodes = nodes
        ports = reserve_options(self, MOST_NODES)
        self.port, self.admin_port = ports.port, ports.admin_port
        self.proxy_port, self.rpc_port = ports.proxy_port, ports.rpc_port
        self.process = subprocess.Popen(
            [
                *(broker_python(), "-m", "quorate_broker", "dev"),
                *("--nodes", str(nodes)),
                *("--port", str(self.port)),
                *("--admin-port", str(self.admin_port)),
                *("--proxy-port", str(self.proxy_port)),
                *("--rpc-port", str(self.rpc_port)),
                *("--data", str(data)),
                *arguments,
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def wait_ready(self) -> str:
        """The line that reports readiness; fails with the output of `dev` if it does not come."""
        assert self.process.stdout is not None
        readable, _, _ = select.select([self.process.stdout], [], [], PATIENCE_SECONDS)
        line = self.process.stdout.readline() if readable else ""
        if not line.startswith("ready "):
            self.process.kill()
            logs = [path.read_text()[-2000:] for path in sorted(self.data.glob("node-*/log"))]
            state = f"dev printed {line!r} in place of its ready line"
            if not readable:
                state = f"dev is not ready within {PATIENCE_SECONDS:g} s"
            pytest.fail("\n".join([state, self.process.communicate()[1], *logs]))
        return line.rstrip("\n")

    def pid(self, node_id: int) -> int:
        return int((self.data / f"node-{node_id}" / "pid").read_text())

    def get(self, node_id: int, path: str) -> object:
        """GET from the Admin API of a broker."""
        url = f"http://{HOST}:{self.admin_port + node_id - 1}{path}"
        with urllib.request.urlopen(url, timeout=ANSWER_SECONDS) as answer:
            return json.load(answer)

    def stop(self, number: signal.Signals) -> tuple[int, str]:
        """Send a signal and wait; the exit code and stderr, without the notes of a slow start."""
        self.process.send_signal(number)
        _, said = self.process.communicate(timeout=PATIENCE_SECONDS)
        lines = said.splitlines(keepends=True)
        return self.process.returncode, "".join(one for one in lines if WAITING not in one)


def alive(pid: int) -> bool:
    """Whether that process still runs (a zombie does not)."""
    try:
        stat = pathlib.Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return stat.rpartition(")")[2].split()[0] != "Z"


@pytest.fixture
def eventually() -> Callable[[Callable[[], bool]], None]:
    """Wait until a condition holds; fails after the timeout of these tests."""

    def wait(holds: Callable[[], bool]) -> None:
        waiting.eventually(
            lambda: bool(holds()),
            "the condition",
            PATIENCE_SECONDS,
            every_s=0.05,
            retried=(OSError, ValueError),
        )

    return wait


@pytest.fixture
def is_alive() -> Callable[[int], bool]:
    return alive


@pytest.fixture
def start(tmp_path: pathlib.Path) -> Iterator[Callable[..., Dev]]:
    """Start a `dev` that is surely gone, with its nodes, at the end of the test."""
    started: list[Dev] = []

    def read_logs() -> None:
        for log in tmp_path.glob("data/node-*/log"):
            tracebacks.OF_TESTS.read(log)

    def begin(*arguments: str, nodes: int = 3) -> Dev:
        read_logs()  # a new `dev` replaces them
        started.append(Dev(tmp_path / "data", *arguments, nodes=nodes))
        return started[-1]

    yield begin
    for dev in started:
        if dev.process.poll() is None:
            dev.process.kill()
        dev.process.communicate()
        for path in dev.data.glob("node-*/pid"):
            with contextlib.suppress(ProcessLookupError):
                if alive(int(path.read_text())):
                    os.kill(int(path.read_text()), signal.SIGKILL)
    read_logs()
