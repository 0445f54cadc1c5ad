"""The cost of many clusters for the operator: time to converge, memory, CPU, requests.

    python tests/bench/operator_scale.py [--clusters 100] [--brokers 3] [--seconds 60] [--json]

The real operator runs in its own process, and talks HTTP to a simulated API server and simulated
brokers. First it creates all clusters, and then it is idle for a while. Finally, a new operator
process starts and finds the existing objects. The exit code is 1 unless these limits hold:

- With 100 idle clusters, the operator uses at most 90 MiB and 2 % of a core, and writes nothing.
- The operator reconciles 1,000 clusters within 60 s.

Some packages import optional dependencies if those are installed, which costs memory. This command
creates an environment with only the packages of the operator's image:

    UV_PROJECT_ENVIRONMENT=/tmp/operator uv sync --frozen --no-dev --package quorate-operator
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
from aiohttp import web

from quorate_operator import model
from quorate_operator.runtime.watches import watch_events
from quorate_testkit import waiting
from quorate_testkit.broker.processes import free_port
from quorate_testkit.operator.objects import Objects
from quorate_testkit.operator.watched_kubernetes import WatchedKubernetes, kubeconfig

TICK = os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")
MEMORY_BAR_MIB = 90.0
CPU_BAR = 0.02
RESYNC_BAR_S = 60.0
CONVERGE_LIMIT_S = 1800.0
QUIET_S = 40.0
"""After this time without a write, every cluster has been reconciled since its last write."""
Json = dict[str, Any]


class Admin:
    """A mock of the Admin API of all brokers. Its responses never change."""

    def __init__(self, brokers: int) -> None:
        self.requests = 0
        self._brokers = brokers

    @contextlib.asynccontextmanager
    async def serve(self) -> AsyncIterator[None]:
        app = web.Application()
        app.router.add_get("/v1/watch", self._watch)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        try:
            await web.TCPSite(runner, "0.0.0.0", model.ADMIN_PORT).start()
            yield
        finally:
            await runner.cleanup()

    async def _watch(self, request: web.Request) -> web.Response:
        self.requests += 1
        if request.query["after"] == "1":
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(float(request.query["timeout_ms"]) / 1000):
                    await asyncio.Event().wait()
        members = [
            {"node_id": node_id, "incarnation": f"i{node_id}", "version": "1"}
            for node_id in range(1, self._brokers + 1)
        ]
        return web.json_response(
            {
                "version": 1,
                "cluster_id": request.host.split(".")[2],
                "leader": {"node_id": 1, "term": 1},
                "transitions": 1,
                "members": members,
                "flanking": [],
                "healthy": True,
                "unhealthy_reasons": [],
            }
        )


@dataclasses.dataclass(frozen=True)
class Figures:
    """What was measured."""

    clusters: int
    brokers: int
    converge_s: float
    converge_cpu_s: float
    requests_to_converge: dict[str, int]
    idle_mib: float
    idle_cores: float
    idle_writes: int
    idle_requests_per_s: float
    idle_broker_requests_per_s: float
    anew_s: float
    anew_writes: int

    def missed(self) -> list[str]:
        found = []
        if self.clusters <= 100 and self.idle_mib > MEMORY_BAR_MIB:
            found.append(f"{self.idle_mib:.0f} MiB")
        if self.clusters <= 100 and self.idle_cores > CPU_BAR:
            found.append(f"{self.idle_cores:.3f} of a core")
        if self.anew_s > RESYNC_BAR_S:
            found.append(f"{self.anew_s:.0f} s to look at all of them")
        if self.idle_writes or self.anew_writes:
            found.append("writes in a steady state")
        return found


class Operator:
    """The real operator, in a separate process."""

    def __init__(self, folder: pathlib.Path, port: int, server: str) -> None:
        config = folder / "kubeconfig"
        config.write_text(json.dumps(kubeconfig(server)))
        self.port = port
        self._log = folder / "operator.log"
        self._environ = {
            **os.environ,
            "KUBECONFIG": str(config),
            "QUORATE_OPERATOR_HTTP_PORT": str(port),
            "QUORATE_OPERATOR_LOG_LEVEL": "warning",
        }
        self.process: asyncio.subprocess.Process | None = None

    async def __aenter__(self) -> Operator:
        with self._log.open("ab") as log:
            self.process = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "quorate_operator", env=self._environ, stderr=log
            )
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self.process is not None
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()

    @property
    def cpu_s(self) -> float:
        fields = self._proc("stat").rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / TICK

    @property
    def mib(self) -> float:
        return int(self._proc("statm").split()[1]) * PAGE / 2**20

    def _proc(self, name: str) -> str:
        assert self.process is not None
        if self.process.returncode is not None:
            raise SystemExit(f"the operator has ended:\n{self._log.read_text()[-3000:]}")
        return pathlib.Path(f"/proc/{self.process.pid}/{name}").read_text()

    async def passes(self) -> int:
        """The number of reconciliations since the operator started."""
        try:
            async with (
                aiohttp.ClientSession() as session,
                session.get(f"http://127.0.0.1:{self.port}/metrics") as response,
            ):
                text = await response.text()
        except aiohttp.ClientError:
            return 0
        lines = [line for line in text.splitlines() if not line.startswith("#")]
        return sum(
            int(float(line.rpartition(" ")[2]))
            for line in lines
            if line.startswith("quorate_operator_reconciles_total{")
        )


async def measure(clusters: int, brokers: int, seconds: float) -> Figures:
    api, admin = WatchedKubernetes(), Admin(brokers)
    for number in range(clusters):
        api.put(model.PLURAL, _cluster(number, brokers))
    with tempfile.TemporaryDirectory() as name:
        async with api.serve() as configuration, admin.serve():
            folder, port = pathlib.Path(name), free_port()
            async with Operator(folder, port, configuration.host) as operator:
                began_s = time.perf_counter()
                await _until(lambda: _is_converged(api.store, clusters), CONVERGE_LIMIT_S)
                converge_s = time.perf_counter() - began_s
                converge_cpu_s = operator.cpu_s
                requests = dict(api.requests)
                print(f"converged after {converge_s:.1f} s: {requests}", flush=True)
                if requests.get("WATCH", 0) < len(watch_events.WATCHED):
                    raise SystemExit("the operator watches nothing: what else it costs is no news")
                await _quiet(api)
                writes, asked = writes_of(api), (sum(api.requests.values()), admin.requests)
                cpu_s, began_idle_s = operator.cpu_s, time.perf_counter()
                while time.perf_counter() < began_idle_s + seconds:
                    await asyncio.sleep(1)
                passed_s = time.perf_counter() - began_idle_s
                idle = {
                    "idle_mib": operator.mib,
                    "idle_cores": (operator.cpu_s - cpu_s) / passed_s,
                    "idle_writes": writes_of(api) - writes,
                    "idle_requests_per_s": (sum(api.requests.values()) - asked[0]) / passed_s,
                    "idle_broker_requests_per_s": (admin.requests - asked[1]) / passed_s,
                }
                print(idle, flush=True)
            writes, began_s = writes_of(api), time.perf_counter()
            async with Operator(folder, port, configuration.host) as operator:
                while await operator.passes() < clusters:
                    await asyncio.sleep(0.5)
                anew_s = time.perf_counter() - began_s
            return Figures(
                clusters=clusters,
                brokers=brokers,
                converge_s=converge_s,
                converge_cpu_s=converge_cpu_s,
                requests_to_converge=requests,
                anew_s=anew_s,
                anew_writes=writes_of(api) - writes,
                **idle,
            )


def _cluster(number: int, brokers: int) -> Json:
    listeners = [{"name": "internal", "port": 9092, "authentication": {"type": "none"}}]
    spec = {"version": "1.0", "replicas": brokers, "storage": {"size": "1Gi"}}
    metadata = {"name": "orders", "namespace": f"shop-{number}"}
    return {"metadata": metadata, "spec": {**spec, "listeners": listeners}}


def _is_converged(store: Objects, clusters: int) -> bool:
    settled = 0
    for one in store.some(model.PLURAL, "", ""):
        conditions = {
            each["type"]: each["status"] for each in one.get("status", {}).get("conditions", ())
        }
        settled += conditions.get("Ready") == "True" and conditions.get("Reconciling") == "False"
    return settled == clusters


def writes_of(api: WatchedKubernetes) -> int:
    """Counts the operator's writes, except for the continuous renewals of its Lease."""
    return sum("leases/" not in one for one in api.writes)


async def _quiet(api: WatchedKubernetes) -> None:
    """Wait until nothing has been written for a while."""
    before = -1
    while before != writes_of(api):
        before = writes_of(api)
        await asyncio.sleep(QUIET_S)


_until = functools.partial(waiting.until, every_s=0.5)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, default=100)
    parser.add_argument("--brokers", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=60.0)
    parser.add_argument("--json", action="store_true")
    chosen = parser.parse_args()
    figures = asyncio.run(measure(chosen.clusters, chosen.brokers, chosen.seconds))
    if chosen.json:
        print(json.dumps(dataclasses.asdict(figures)))
    else:
        for name, value in dataclasses.asdict(figures).items():
            print(f"{name:28} {value:.3f}" if isinstance(value, float) else f"{name:28} {value}")
    missed = figures.missed()
    print(f"missed: {'; '.join(missed)}" if missed else "every bar is held")
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
