"""The operator polls a namespace only on the Kubernetes versions whose watch is broken."""

import asyncio
import contextlib

import pytest
from aiohttp import test_utils, web
from kubernetes.aio import client

from quorate_operator.clients.kube import WATCH_S, Kube


@pytest.mark.parametrize(
    ("version", "timeout_s"),
    [
        ("v1.30.0", 1),
        ("v1.30.3-gke.1639000", 1),
        ("v1.30.4", WATCH_S),
        ("v1.30.13+k3s1", WATCH_S),
        ("v1.34.1", WATCH_S),
        pytest.param(None, WATCH_S, id="forbidden"),
    ],
)
def test_the_timeout_of_the_watch_depends_on_the_version(version, timeout_s):
    timeouts = []

    async def get_version(request):
        return web.json_response({"gitVersion": version}, status=200 if version else 403)

    async def watch(request):
        timeouts.append(int(request.query["timeoutSeconds"]))
        return web.Response()

    async def story():
        app = web.Application()
        app.router.add_get("/version", get_version)
        app.router.add_get("/api/v1/watch/namespaces/shop", watch)
        async with test_utils.TestServer(app) as server:
            configuration = client.Configuration(host=f"http://127.0.0.1:{server.port}")
            async with contextlib.aclosing(Kube(configuration)) as kube:
                await kube.watch("Namespace", "shop", lambda *_: None)

    asyncio.run(story())
    assert timeouts == [timeout_s]
