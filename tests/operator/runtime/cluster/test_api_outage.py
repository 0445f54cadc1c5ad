"""The real operator process survives an API server that rejects every request for a while."""

from __future__ import annotations

import asyncio
import pathlib
import time

import pytest
from aiohttp import web

from quorate_operator.runtime.watches.handlers import LOGIN_INTERVAL_S
from quorate_testkit.operator import program
from quorate_testkit.operator.scene import SPEC
from quorate_testkit.operator.watched_kubernetes import WatchedKubernetes

pytestmark = pytest.mark.process
RENEWALS = 8
"""Failed renewals of the lease: they take longer than the operator may write without one."""


def put_cluster(api: WatchedKubernetes, name: str) -> tuple[str, str, str]:
    """Create a cluster; returns the key of the StatefulSet that the operator will create for it."""
    api.put("brokerclusters", {"metadata": {"name": name, "namespace": "shop"}, "spec": SPEC})
    return ("statefulsets", "shop", f"{name}-broker")


def answer(status: int) -> web.Response:
    return web.json_response({"kind": "Status", "code": status, "message": "no"}, status=status)


@pytest.mark.parametrize("status", [503, 429, 401])
def test_the_operator_survives_an_api_server_that_rejects_every_request(
    tmp_path: pathlib.Path, status: int
) -> None:
    async def story() -> None:
        api = WatchedKubernetes(runs_pods=False)
        refused: list[str] = []

        def refuse(request: web.Request) -> web.Response:
            refused.append(request.path)
            api.changed.set()
            return answer(status)

        first = put_cluster(api, "one")
        async with api.serve() as configuration:
            file = program.write_kubeconfig(tmp_path / "file", configuration.host)
            environ = program.environment(tmp_path, KUBECONFIG=str(file))
            async with program.started(environ) as operator:
                await program.until(lambda: first in api.objects and api.watched, api.changed)
                api.trouble, began = refuse, time.monotonic()
                api.end_watches()
                leases = "/leases/quorate-operator"
                await program.until(
                    lambda: sum(path.endswith(leases) for path in refused) >= RENEWALS, api.changed
                )
                watches = sum(path.endswith("/brokerclusters") for path in refused)
                assert watches
                if status == 401:
                    assert watches <= 3 + (time.monotonic() - began) / LOGIN_INTERVAL_S
                api.trouble = lambda _: None
                second = put_cluster(api, "two")
                await program.until(lambda: second in api.objects, api.changed)
                assert operator.process.returncode is None
            assert operator.process.returncode == 0

    asyncio.run(story())


def test_an_error_event_in_a_watch_restarts_the_watches(tmp_path: pathlib.Path) -> None:
    async def story() -> None:
        api = WatchedKubernetes(runs_pods=False)
        first = put_cluster(api, "one")
        async with api.serve() as configuration:
            file = program.write_kubeconfig(tmp_path / "file", configuration.host)
            environ = program.environment(tmp_path, KUBECONFIG=str(file))
            async with program.started(environ) as operator:
                await program.until(lambda: first in api.objects and api.watched, api.changed)
                error = {"kind": "Status", "code": 500, "message": "etcdserver: no leader"}
                api.send("brokerclusters", {"type": "ERROR", "object": error})
                await operator.says("the watches have ended and restart")
                second = put_cluster(api, "two")
                await program.until(lambda: second in api.objects, api.changed)
            assert operator.process.returncode == 0

    asyncio.run(story())


def test_the_operator_manages_clusters_where_the_other_definitions_are_not_installed(
    tmp_path: pathlib.Path,
) -> None:
    """The operator's chart may be upgraded before that of the definitions."""

    async def story() -> None:
        api = WatchedKubernetes(runs_pods=False)

        def without_topics(request: web.Request) -> web.Response | None:
            if request.path.endswith(("/brokertopics", "/brokermirrors")):
                return answer(404)
            if request.path.strip("/") == "apis/quorate.dev/v1alpha1":
                verbs = ["get", "list", "watch", "patch"]
                known = {"name": "brokerclusters", "kind": "BrokerCluster", "namespaced": True}
                resource = {**known, "singularName": "brokercluster", "verbs": verbs}
                version = "quorate.dev/v1alpha1"
                return web.json_response({"groupVersion": version, "resources": [resource]})
            return None

        api.trouble = without_topics
        first = put_cluster(api, "one")
        async with api.serve() as configuration:
            file = program.write_kubeconfig(tmp_path / "file", configuration.host)
            environ = program.environment(tmp_path, KUBECONFIG=str(file))
            async with program.started(environ) as operator:
                await program.until(lambda: first in api.objects and api.watched, api.changed)
                second = put_cluster(api, "two")
                await program.until(lambda: second in api.objects, api.changed)
                assert "cannot list broker" not in operator.printed.lower()
                assert "the watches have ended" not in operator.printed
            assert operator.process.returncode == 0

    asyncio.run(story())
