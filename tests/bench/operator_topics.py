"""How long the operator needs for many topics as resources, and how much memory.

    python tests/bench/operator_topics.py [--topics 1000]

The real operator runs in a separate process. It connects over HTTP to a simulated API server with
watches, and to a mock of the brokers' Admin API.

The benchmark has three phases. First, all resources are created together. Then each resource is
changed. Finally, a new operator starts, and all resources are deleted while it reads them. The exit
code is 1 if a phase takes more than 60 s, or if the operator uses more than 250 MiB.
"""

from __future__ import annotations

import argparse
import asyncio
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any, Final

from quorate_operator import model
from quorate_testkit.operator import program
from quorate_testkit.operator.fake_broker import FakeBroker, refresh
from quorate_testkit.operator.scene import SPEC
from quorate_testkit.operator.watched_kubernetes import WatchedKubernetes

BAR_S: Final = 60.0
BAR_MIB: Final = 250.0
LIMIT_S: Final = 1800.0
NAMESPACE: Final = "shop"


class Bench:
    def __init__(self, api: WatchedKubernetes, count: int) -> None:
        self.api = api
        self.missed: list[str] = []
        self.names = [f"topic-{number:05}" for number in range(count)]

    def declare(self) -> None:
        for name in self.names:
            spec = {
                "clusterRef": {"name": "orders"},
                "partitions": 3,
                "config": {"retention.ms": "1000"},
                "whenDeleted": "Delete",
            }
            metadata = {"name": name, "namespace": NAMESPACE, "creationTimestamp": "2026"}
            self.api.put(model.TOPIC_PLURAL, {"metadata": metadata, "spec": spec})

    def change(self) -> None:
        for name in self.names:
            key = (model.TOPIC_PLURAL, NAMESPACE, name)
            found = self.api.objects[key]
            found["spec"] |= {"partitions": 4, "config": {}}
            found["metadata"]["generation"] += 1
            self.api.store.touched(key)

    def delete(self) -> None:
        for name in self.names:
            self.api.store.delete((model.TOPIC_PLURAL, NAMESPACE, name))

    def is_ready(self) -> bool:
        return all(map(_is_ready, self.api.store.some(model.TOPIC_PLURAL, "", "")))

    async def until(self, what: str, holds: Callable[[], bool], operator: program.Program) -> None:
        began_s = time.perf_counter()
        async with asyncio.timeout(LIMIT_S):
            while not holds():
                await asyncio.sleep(0.25)
        took_s, mib = time.perf_counter() - began_s, _peak_mib(operator)
        cpu_s = _cpu_s(operator)
        print(f"{what:30} {took_s:6.1f} s, {cpu_s:5.1f} s of CPU, {mib:4.0f} MiB", flush=True)
        self.missed += [what] if took_s > BAR_S or mib > BAR_MIB else []


def _is_ready(one: dict[str, Any]) -> bool:
    status = one.get("status", {})
    return status.get("observedGeneration") == one["metadata"]["generation"] and any(
        each["type"] == "Ready" and each["status"] == "True" for each in status["conditions"]
    )


def _peak_mib(operator: program.Program) -> float:
    status = pathlib.Path(f"/proc/{operator.process.pid}/status").read_text()
    (line,) = (one for one in status.splitlines() if one.startswith("VmHWM"))
    return int(line.split()[1]) / 1024


def _cpu_s(operator: program.Program) -> float:
    """Returns the CPU time of all threads of the process."""
    tasks = pathlib.Path(f"/proc/{operator.process.pid}/task").iterdir()
    return sum(int((one / "schedstat").read_text().split()[0]) for one in tasks) / 1e9


async def measure(count: int, folder: pathlib.Path) -> list[str]:
    api, broker = WatchedKubernetes(), FakeBroker("0.0.0.0")
    api.put(model.PLURAL, {"metadata": {"name": "orders", "namespace": NAMESPACE}, "spec": SPEC})
    bench = Bench(api, count)
    async with api.serve() as configuration, broker.serve(model.ADMIN_PORT):
        await refresh([broker], 1, 1)
        file = program.write_kubeconfig(folder / "file", configuration.host)
        environ = program.environment(folder, KUBECONFIG=str(file))
        environ["QUORATE_OPERATOR_LOG_LEVEL"] = "warning"
        async with program.started(environ) as operator:
            await program.until(lambda: api.watched, api.changed)
            bench.declare()
            await bench.until(f"{count} topics created", bench.is_ready, operator)
            assert len(broker.topics.topics()) == count
            bench.change()
            await bench.until(f"{count} topics changed", bench.is_ready, operator)
        bench.delete()
        async with program.started(environ) as operator:
            await bench.until(
                f"{count} topics deleted",
                lambda: not api.store.some(model.TOPIC_PLURAL, "", ""),
                operator,
            )
            assert not broker.topics.topics()
    return bench.missed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--topics", type=int, default=1000)
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        missed = asyncio.run(measure(chosen.topics, pathlib.Path(name)))
    print(f"missed: {', '.join(missed)}" if missed else "every bar is held")
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
