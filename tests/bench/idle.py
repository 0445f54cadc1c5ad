"""The cost of a thousand idle partitions: CPU and memory of each of three brokers.

    python tests/bench/idle.py [--partitions 1000] [--seconds 60] [--json]

Starts `quorate-broker dev --nodes 3`, makes one topic with three replicas, waits until everything
has a leader and is idle, and then samples /proc for a minute. The exit code is 1 if a broker uses
more than 5% of a core or more than 150 MB.
"""

from __future__ import annotations

import argparse
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass

from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker.processes import options_on_free_ports

NODES = 3
CPU_BAR = 5.0
MEMORY_BAR = 150.0
TICK = os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")


@dataclass(frozen=True)
class Cost:
    """The resource usage of one broker: CPU as a percentage of a core, and memory in megabytes."""

    node: int
    cpu: float
    rss: float

    @property
    def is_good(self) -> bool:
        return self.cpu <= CPU_BAR and self.rss <= MEMORY_BAR


@contextmanager
def cluster(folder: pathlib.Path) -> Iterator[tuple[str, list[int]]]:
    """Starts three brokers, and yields their bootstrap address and process ids."""
    first = options_on_free_ports(NODES, 0).port
    names = ("--port", "--admin-port", "--proxy-port", "--rpc-port")
    ports = [part for at, name in enumerate(names) for part in (name, str(first + at * NODES))]
    command = [sys.executable, "-m", "quorate_broker", "dev", "--nodes", str(NODES), *ports]
    command += ["--data", str(folder), "--set", "log.preallocate.bytes=65536"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            line = next(line for line in process.stdout if line.startswith("ready"))
            bootstrap = line.split("bootstrap=")[1].split()[0]
            pids = [int((folder / f"node-{i}" / "pid").read_text()) for i in range(1, NODES + 1)]
            yield bootstrap, pids
        finally:
            process.terminate()


def create(bootstrap: str, partitions: int) -> None:
    """Creates one topic, and waits until every partition has a leader."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topic = NewTopic("idle", partitions, NODES)
    admin.create_topics([topic], operation_timeout=60, request_timeout=60)["idle"].result(60)
    deadline = time.monotonic() + 120
    while True:
        found = admin.list_topics("idle", timeout=30).topics["idle"].partitions
        if len(found) == partitions and all(
            part.leader > 0 and len(part.isrs) == NODES for part in found.values()
        ):
            return
        if time.monotonic() > deadline:
            raise SystemExit("not everything is led and in sync")
        time.sleep(0.5)


def cpu_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICK


def resident_mb(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * PAGE / 1e6


def pass_time(seconds: float) -> float:
    """Sleeps for `seconds`, and returns the time that has actually passed."""
    began = time.monotonic()
    while (took := time.monotonic() - began) < seconds:
        time.sleep(min(1.0, seconds - took))
    return took


def measure(pids: list[int], seconds: float) -> list[Cost]:
    before = [cpu_seconds(pid) for pid in pids]
    took = pass_time(seconds)
    return [
        Cost(node, 100 * (cpu_seconds(pid) - used) / took, resident_mb(pid))
        for node, (pid, used) in enumerate(zip(pids, before, strict=True), start=1)
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--partitions", type=int, default=1_000)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--settle", type=float, default=10, help="seconds before it is measured")
    parser.add_argument("--json", action="store_true")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, cluster(pathlib.Path(name)) as (bootstrap, pids):
        create(bootstrap, chosen.partitions)
        pass_time(chosen.settle)
        costs = measure(pids, chosen.seconds)
    if chosen.json:
        print(json.dumps([asdict(cost) for cost in costs]))
    else:
        print(f"{chosen.partitions} idle partitions, {NODES} replicas each, {chosen.seconds:.0f} s")
        for cost in costs:
            print(f"  broker {cost.node}: {cost.cpu:5.1f} % of a core, {cost.rss:5.0f} MB")
    return 0 if all(cost.is_good for cost in costs) else 1


if __name__ == "__main__":
    sys.exit(main())
