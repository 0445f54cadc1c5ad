"""Starts, stops and pauses the broker processes of one cluster. This module runs inside pytest.

The brokers have the same files and settings as with `quorate-broker dev`. Their ports stay
reserved, so that any number of test runs can work in parallel. Read next: `starter`, which starts
the processes; `kafka`, the interface for tests.
"""

from __future__ import annotations

import contextlib
import functools
import os
import pathlib
import shutil
import signal
from collections.abc import Callable, Mapping, Sequence

from pytest_quorate import faults
from pytest_quorate.starter import Starter
from quorate_broker.cli.dev import free_ports, plan
from quorate_broker.cli.dev.admin_api import AdminApi, eventually

START_S = 60.0
STOP_S = 20.0
LOG_TAIL_BYTES = 4_000
QUICK_SETTINGS: Mapping[str, object] = {
    # Use few partitions for internal topics, because the first client has to wait until they are
    # created.
    "offsets.topic.num.partitions": 4,
    "transaction.state.log.num.partitions": 4,
    "log.preallocate.bytes": 0,
    # A developer's disk may be almost full.
    "storage.min.free.bytes": 0,
    # Each test deletes its topics, and they are never restored.
    "topic.delete.retention.ms": 0,
    # Lets tests expire group members quickly.
    "group.min.session.timeout.ms": 100,
}


class Brokers(AdminApi):
    """The brokers 1 to `count`. `settings` override `QUICK_SETTINGS`. Raises ConfigError."""

    def __init__(
        self, starter: Starter, folder: pathlib.Path, count: int, settings: Mapping[str, object]
    ) -> None:
        self._starter = starter
        self._until_closed = contextlib.ExitStack()
        reserved = free_ports.reserved_options(count, with_registry=True)
        options = self._until_closed.enter_context(reserved)
        chosen = {**QUICK_SETTINGS, **settings}
        self._settings = [plan.FORMS_AT_ONCE, *(f"{key}={value}" for key, value in chosen.items())]
        nodes = plan.nodes(options, folder)
        super().__init__({node.node_id: node for node in nodes})
        self.bootstrap_servers = plan.bootstrap(options)
        self._pids: dict[int, int] = {}
        self._faults = dict.fromkeys(self.nodes, faults.NONE)
        self._paused: set[int] = set()
        plan.write(nodes)
        try:
            plan.check(nodes, self._settings, {})
        except BaseException:
            self._until_closed.close()
            raise

    def close(self) -> None:
        """Kill all brokers and delete their data."""
        for node_id in list(self._pids):
            self._signal(node_id, signal.SIGKILL)
        for node_id in list(self._pids):
            self.kill(node_id)
        self._until_closed.close()
        for node in self.nodes.values():
            shutil.rmtree(node.directory / "data", ignore_errors=True)

    # -- processes

    @property
    def running(self) -> Sequence[int]:
        """The ids of the brokers that have not exited and are not paused."""
        return [node_id for node_id in self._pids if node_id not in self._paused]

    def find_down(self) -> Sequence[int]:
        """Return the ids of the brokers that are down, including those that exited unexpectedly."""
        return [node_id for node_id in self.nodes if self._has_ended(node_id)]

    def start(self, *node_ids: int) -> None:
        """Start the brokers, and wait until they serve clients."""
        for node_id in node_ids:
            node = self.nodes[node_id]
            paths = (node.config_file, self._settings, self._faults_file(node_id), node.log_file)
            self._pids[node_id] = self._starter.start(*paths)
        for node_id in node_ids:
            ready = functools.partial(self._is_ready, node_id)
            eventually(ready, f"broker {node_id} ready", START_S)

    def wait_whole(self) -> None:
        """Wait until every broker reports a healthy cluster that includes all brokers."""

        def is_whole() -> bool:
            reports = [self.get(one, "/v1/cluster/health_overview") for one in self.nodes]
            return all(
                report is not None
                and report["is_healthy"]
                and len(report["all_nodes"]) == len(reports)
                for report in reports
            )

        eventually(is_whole, "a cluster of all brokers", START_S)

    def stop(self, node_id: int) -> None:
        """Stop a broker gracefully, so that it transfers leadership. Kill it after `STOP_S`."""
        self.resume(node_id)
        self._signal(node_id, signal.SIGTERM)
        try:
            eventually(lambda: self._has_ended(node_id), "the end of the broker", STOP_S)
        except AssertionError:
            self.kill(node_id)

    def kill(self, node_id: int) -> None:
        self._signal(node_id, signal.SIGKILL)
        eventually(lambda: self._has_ended(node_id), f"the end of broker {node_id}", STOP_S)

    def pause(self, node_id: int) -> None:
        self._signal(node_id, signal.SIGSTOP)
        self._paused.add(node_id)

    def resume(self, node_id: int) -> None:
        self._signal(node_id, signal.SIGCONT)
        self._paused.discard(node_id)

    def _signal(self, node_id: int, number: signal.Signals) -> None:
        if node_id in self._pids:
            os.kill(self._pids[node_id], number)

    def _has_ended(self, node_id: int) -> bool:
        """Whether the broker's process has exited. If so, its pid is discarded."""
        if node_id in self._pids and self._starter.poll(self._pids[node_id]) is None:
            return False
        self._pids.pop(node_id, None)
        self._paused.discard(node_id)
        return True

    def _is_ready(self, node_id: int) -> bool:
        assert not self._has_ended(node_id), f"broker {node_id} ended:\n{self.log(node_id)}"
        status: object = self.get(node_id, "/v1/status/ready")
        return status == {"status": "ready"}

    def log(self, node_id: int, start: int = 0) -> str:
        """Return the last lines of a broker's log after the byte offset `start`."""
        try:
            text = self.nodes[node_id].log_file.read_bytes()[start:]
        except FileNotFoundError:
            return ""
        return text[-LOG_TAIL_BYTES:].decode("utf-8", "replace")

    def log_size(self, node_id: int) -> int:
        """Return the size of a broker's log in bytes."""
        file = self.nodes[node_id].log_file
        return file.stat().st_size if file.exists() else 0

    # -- faults

    def set_faults(self, node_id: int, change: Callable[[faults.Faults], faults.Faults]) -> None:
        """Change a broker's faults. The change applies immediately, and survives a restart."""
        changed = change(self._faults[node_id])
        if changed != self._faults[node_id]:
            self._faults[node_id] = changed
            faults.write(self._faults_file(node_id), changed)

    @property
    def full(self) -> Sequence[int]:
        """The brokers whose disks are full."""
        return [node_id for node_id, found in self._faults.items() if found.is_disk_full]

    def _faults_file(self, node_id: int) -> pathlib.Path:
        return self.nodes[node_id].directory / "faults"
