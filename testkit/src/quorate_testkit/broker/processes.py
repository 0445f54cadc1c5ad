"""Runs a cluster of real processes for tests.

The configuration is that of `quorate-broker dev`. Each node is a process of its own, so it
can be killed, paused and restarted separately. Every wait has an observable condition and a
time limit. With QUORATE_TEST_PYTHON=/path/to/python the brokers run on that interpreter and its
packages, for example those of the images; the tests keep their own. A traceback in a node's log
fails the test (`tracebacks`). Read next: `dev.plan`.
"""

from __future__ import annotations

import atexit
import functools
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import weakref
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from quorate_broker.cli.dev import free_ports, plan
from quorate_broker.cli.dev.admin_api import AdminApi
from quorate_broker.core.metadata import records
from quorate_testkit.broker import repository, tracebacks
from quorate_testkit.broker.certificates import Identity
from quorate_testkit.waiting import eventually as eventually

if TYPE_CHECKING:
    from quorate_testkit.broker.forking import ForkedProcess, Launcher


READY_S = 120.0
STOP_S = 60.0
RESERVED_PORTS = 64
_reservations: deque[socket.socket] = deque()


def broker_python() -> str:
    """The interpreter that runs brokers in tests."""
    return os.environ.get("QUORATE_TEST_PYTHON") or sys.executable


class Cluster(AdminApi):
    """Broker and flanking processes on 127.0.0.1, by node id."""

    launcher: Launcher | None = None
    """The launcher that forks the nodes, set by tests/conftest.py."""

    def __init__(
        self, folder: pathlib.Path, nodes: int = 3, flanking: int = 0, settings: Sequence[str] = ()
    ) -> None:
        self.settings = tuple(settings)
        self.options = self.choose_options(nodes, flanking)
        self.switches: dict[int, dict[str, str]] = {}
        """The `broker.sabotage` environment of each node that runs under `broker.sabotaged`."""
        self.sources: dict[int, pathlib.Path] = {}
        """For each node that runs another version, the folder of that version's package."""
        self.own_settings: dict[int, Sequence[str]] = {}
        """The settings of each node, in addition to `settings`."""
        self.environments: dict[int, dict[str, str]] = {}
        """More environment variables, by node."""
        super().__init__({node.node_id: node for node in plan.nodes(self.options, folder)})
        self._processes: dict[int, subprocess.Popen[bytes] | ForkedProcess] = {}
        plan.write(list(self.nodes.values()))

    def choose_options(self, nodes: int, flanking: int) -> plan.Options:
        """Reserves free ports. A subclass may choose specific ports."""
        return reserve_options(self, nodes, flanking, "registry.enable=true" in self.settings)

    def add_listener(self, name: str, **fields: str) -> str:
        """Adds a listener to each broker before the start. Returns its bootstrap addresses.

        `fields` are those of the `[[listeners]]` table, with underscores for dots.
        """
        addresses = []
        for node_id in self.brokers:
            port = free_port()
            addresses.append(f"localhost:{port}")
            table = {"name": name, "host": "127.0.0.1", "advertised": addresses[-1]}
            table |= {field.replace("_", "."): value for field, value in fields.items()}
            lines = [f"{field} = {json.dumps(value)}" for field, value in table.items()]
            with self.nodes[node_id].config_file.open("a", encoding="utf-8") as file:
                file.write("\n".join(["", "[[listeners]]", f"port = {port}", *lines, ""]))
        return ",".join(addresses)

    def add_tls_listener(self, name: str, protocol: str, server: Identity, **fields: str) -> str:
        """Adds a TLS listener with the certificate `server`."""
        fields["ssl_keystore_location"] = str(server.certificate)
        fields["ssl_keystore_key_location"] = str(server.key)
        return self.add_listener(name, protocol=protocol, **fields)

    # -- processes

    def start(self, *node_ids: int) -> None:
        """Start these nodes, or all."""
        for node_id in node_ids or self.nodes:
            self._processes[node_id] = self._launch(node_id)

    def _launch(self, node_id: int) -> subprocess.Popen[bytes] | ForkedProcess:
        node = self.nodes[node_id]
        switches, source = self.switches.get(node_id, {}), self.sources.get(node_id)
        options = ["--config", str(node.config_file)]
        at_once = [plan.FORMS_AT_ONCE] * (source is None)
        for setting in (*at_once, *self.settings, *self.own_settings.get(node_id, ())):
            options += ["--set", setting]
        variables = self.environments.get(node_id, {}) | switches
        is_restart = node.log_file.exists()
        node.log_file.touch()  # a forked node would create it only some time after this call
        if source is None:
            tracebacks.OF_TESTS.begin(node.log_file)
        if self.launcher is not None and not variables and source is None:
            forked = self.launcher.launch(["run", *options], node.log_file, is_restart=is_restart)
            if forked is not None:
                return forked
        entry = [repository.SABOTAGED] if switches else ["quorate_broker", "run"]
        with node.log_file.open("ab") as log:
            return subprocess.Popen(
                [broker_python(), "-m", *entry, *options],
                stdout=log,
                stderr=log,
                env=make_environment(source, with_testkit=bool(switches)) | variables,
            )

    def wait_ready(self, *node_ids: int) -> None:
        """Waits until these nodes, or all, report that they are ready."""
        for node_id in node_ids or self.nodes:
            eventually(functools.partial(self._is_ready, node_id), f"{node_id} ready", READY_S)

    def _is_ready(self, node_id: int) -> bool:
        code = self._processes[node_id].poll()
        assert code is None, f"node {node_id} ended with {code}:\n{self.log(node_id)}"
        status: object = self.get(node_id, "/v1/status/ready")
        return status == {"status": "ready"}

    def kill(self, node_id: int) -> None:
        """Kills the node with SIGKILL, and reaps its process."""
        process = self._processes[node_id]
        process.kill()
        process.wait()
        self._forget(node_id)

    def _forget(self, node_id: int) -> None:
        """Removes a node that has exited from the running ones."""
        del self._processes[node_id]
        tracebacks.OF_TESTS.end(self.nodes[node_id].log_file)

    def pid(self, node_id: int) -> int:
        return self._processes[node_id].pid

    def exit_code(self, node_id: int) -> int | None:
        """The exit code of a node that exited on its own, or None while it runs. Removes an exited
        node from the running ones."""
        code = self._processes[node_id].poll()
        if code is not None:
            self._forget(node_id)
        return code

    def signal(self, node_id: int, number: signal.Signals) -> None:
        self._processes[node_id].send_signal(number)

    def wait_ended(self, node_id: int) -> int:
        """Waits for a node that was asked to stop; returns its exit code."""
        code = self._processes[node_id].wait(STOP_S)
        self._forget(node_id)
        return code

    def stop(self) -> None:
        """Stops all processes, including paused ones."""
        for process in self._processes.values():
            process.send_signal(signal.SIGCONT)
            process.terminate()
        for process in self._processes.values():
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        for node_id in self.running:
            self._forget(node_id)

    # -- status

    @property
    def running(self) -> list[int]:
        return sorted(self._processes)

    @property
    def bootstrap(self) -> str:
        return plan.bootstrap(self.options)

    def bootstrap_of(self, node_id: int) -> str:
        """The bootstrap address of a single broker."""
        return f"127.0.0.1:{self.options.port + node_id - 1}"

    def registry_url(self, node_id: int = 1) -> str:
        """The URL of a node's schema registry, if the settings include `registry.enable=true`."""
        return f"http://127.0.0.1:{self.nodes[node_id].ports['registry-port']}"

    def log(self, node_id: int) -> str:
        return self.nodes[node_id].log_file.read_text(errors="replace")[-4000:]


@contextmanager
def cluster(
    folder: pathlib.Path, nodes: int = 3, flanking: int = 0, settings: Sequence[str] = ()
) -> Iterator[Cluster]:
    """Yields a ready cluster and stops it at the end. Prints its logs if the test failed."""
    made = Cluster(folder, nodes, flanking, settings)
    try:
        made.start()
        made.wait_ready()
        yield made
    except BaseException:
        for node_id in made.nodes:
            sys.stderr.write(f"--- node {node_id}\n{made.log(node_id)}\n")
        raise
    finally:
        made.stop()


def feature_of(level: int) -> str:
    """A feature whose activation raises a cluster to exactly this feature level."""
    return next(name for name, needed in records.FEATURES.items() if needed == level)


def free_port() -> int:
    """A port that tests in other processes do not get, even while nothing listens on it.

    The most recent ones stay reserved, in the way that `dev.free_ports` describes.
    """
    while True:
        port, holder = free_ports.free_port(), socket.socket()
        try:
            holder.bind((plan.HOST, port))
        except OSError:
            holder.close()
            continue
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        _reservations.append(holder)
        _release_ports(keep=RESERVED_PORTS)
        return port


@atexit.register
def _release_ports(keep: int = 0) -> None:
    while len(_reservations) > keep:
        _reservations.popleft().close()


def reserve_options(
    owner: object, nodes: int, flanking: int = 0, with_registry: bool = False
) -> plan.Options:
    """The options of `quorate-broker dev`. Their ports stay reserved while `owner` lives, so that
    tests in other processes do not take the ports of a node that is starting or stopped."""
    reserved = ExitStack()
    weakref.finalize(owner, reserved.close)
    return reserved.enter_context(free_ports.reserved_options(nodes, flanking, with_registry))


def make_environment(source: pathlib.Path | None, *, with_testkit: bool) -> dict[str, str]:
    """Returns a node's environment. `source` is another version's package folder, if any."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
    path = [source] * (source is not None) + [repository.TESTKIT] * with_testkit
    return kept | {"PYTHONPATH": os.pathsep.join(map(str, path))} if path else kept
