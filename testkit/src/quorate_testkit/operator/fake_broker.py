"""A broker's Admin API over HTTP, with prepared answers, for the tests of the operator's clients.

`GET /v1/watch` is a long poll for state changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable
from typing import Any

from aiohttp import web

from quorate_operator.clients.brokers import Addresses
from quorate_operator.facts import View
from quorate_operator.model.node_settings import OLDEST_RELEASE

Json = dict[str, Any]


class FakeBroker:
    """Sends a prepared state to every client of the long poll."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.port = 0
        self.asked: list[tuple[int, int]] = []
        """(after, timeout_ms) of each request."""
        self.hangs = False
        """Whether to accept requests and never answer, as a stopped process does."""
        self.drops = 0
        """Number of requests whose connection is closed without a response."""
        self.status = 200
        self.answers: dict[str, tuple[int, Any]] = {}
        """Responses to other requests (`GET /v1/brokers`), with status and body."""
        self.called: list[str] = []
        """Requests other than the watch."""
        self._body: Json = answer()
        self._news = asyncio.Condition()

    async def update(self, **changes: Any) -> None:
        """Changes the state and answers all waiting requests."""
        async with self._news:
            self._body = {**self._body, **changes, "version": self._body["version"] + 1}
            self._news.notify_all()

    @contextlib.asynccontextmanager
    async def serve(
        self, port: int = 0, context: ssl.SSLContext | None = None
    ) -> AsyncIterator[FakeBroker]:
        """Serves the API during the block, over HTTPS if a `context` is given."""
        app = web.Application()
        app.router.add_get("/v1/watch", self._watch)
        app.router.add_route("*", "/{path:.*}", self._other)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await runner.setup()
        try:
            await web.TCPSite(runner, self.address, port, ssl_context=context).start()
            self.port = runner.addresses[0][1]
            yield self
        finally:
            await runner.cleanup()

    async def _other(self, request: web.Request) -> web.Response:
        call = f"{request.method} {request.path_qs}"
        self.called.append(call)
        if self.hangs:
            await asyncio.Event().wait()
        status, body = self.answers.get(call, (404, {"message": "no such path", "code": 404}))
        return web.json_response(body, status=status)

    async def _watch(self, request: web.Request) -> web.Response:
        after, timeout_ms = int(request.query["after"]), int(request.query["timeout_ms"])
        self.asked.append((after, timeout_ms))
        if self.drops and request.transport is not None:
            self.drops -= 1
            request.transport.abort()
        if self.hangs:
            await asyncio.Event().wait()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_ms / 1000), self._news:
                await self._news.wait_for(lambda: self._body["version"] > after)
        return web.json_response(self._body, status=self.status)


class FakeSources:
    """The long polls without HTTP. A test sends the views, and no broker answers until then."""

    def __init__(self) -> None:
        self.addresses = Addresses()
        self.on_view: dict[str, Callable[[View | None], None]] = {}
        self.rechecked: list[str] = []

    async def follow(self, host: str, on_view: Callable[[View | None], None]) -> None:
        self.on_view[host.partition(".")[0]] = on_view
        on_view(None)
        await asyncio.Event().wait()

    def recheck(self, host: str) -> None:
        self.rechecked.append(host.partition(".")[0])


def answer(leader: int | None = None, term: int = 0, **other: Any) -> Json:
    """A body of /v1/watch."""
    return {
        "version": 1,
        "cluster_id": "id-1",
        "leader": {"node_id": leader, "term": term} if leader else None,
        "transitions": max(term - 1, 0),
        "members": [
            {"node_id": n, "incarnation": f"inc-{n}", "alive": True, "rack": "", "version": "1"}
            for n in (1, 2, 3)
        ],
        "flanking": [],
        "feature_level": OLDEST_RELEASE.level,
        "healthy": True,
        "unhealthy_reasons": [],
        **other,
    }
