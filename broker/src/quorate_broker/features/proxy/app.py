"""Builds the app of the HTTP Proxy, and formats its errors. `produce` has the routes that write."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Sequence

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import Scope

from quorate_broker.core.security.principal import (
    UNKNOWN,
    AllowAll,
    Authorizer,
    Client,
    Operation,
    ResourceType,
)
from quorate_broker.features.proxy import payload
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.port import ProxyPort
from quorate_broker.features.proxy.produce.refusals import Refusals
from quorate_broker.features.proxy.produce.routes import ProduceRoutes
from quorate_broker.features.proxy.remote_users import RemoteIdentity
from quorate_broker.interfaces.web import paths
from quorate_broker.shared import config
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.proxy.app")

ALLOW_ALL = AllowAll()
ClientOf = Callable[[Scope], Client]
"""Finds the client that sent a request."""
MAX_BODY_BYTES = 16 * 1024 * 1024


def build(
    port: ProxyPort,
    max_body_bytes: int = MAX_BODY_BYTES,
    authorizer: Authorizer = ALLOW_ALL,
    middleware: Sequence[Middleware] = (),
    client_of: ClientOf = lambda scope: UNKNOWN,
) -> Starlette:
    """Build the app for `web.serve`. Call `app.state.limit` to change the maximum body size.
    A node replaces `app.state.refusals` and `app.state.settings` before the first request. A
    broker also replaces `app.state.request_bytes`, the most memory for produce requests."""
    handlers = _Handlers(port, authorizer, client_of)
    writes = ProduceRoutes(handlers.port_of, authorizer, client_of, max_body_bytes)
    app = paths.build(
        [
            Route("/topics", handlers.topics, methods=["GET"]),
            *writes.routes(),
            Route("/brokers", handlers.brokers, methods=["GET"]),
            Route("/status/ready", handlers.ready, methods=["GET"]),
        ],
        ERROR_HANDLERS,
        middleware,
    )
    app.state.limit = writes.limit
    app.state.refusals = Refusals(SystemClock())
    app.state.settings = config.Settings
    app.state.request_bytes = lambda: sys.maxsize
    return app


class _Handlers:
    def __init__(self, port: ProxyPort, authorizer: Authorizer, client_of: ClientOf) -> None:
        self._port = port
        self._authorizer = authorizer
        self._client_of = client_of

    def port_of(self, request: Request) -> ProxyPort:
        """Return the `ProxyPort` for a request. On a flanking node (a proxy node without storage),
        each user has a separate `ProxyPort`.
        """
        identity = request.scope.get("state", {}).get("identity")
        return identity.port if isinstance(identity, RemoteIdentity) else self._port

    async def ready(self, request: Request) -> Response:
        ready = self._port.ready
        status = {"status": "ready" if ready else "booting"}
        return JSONResponse(status, status_code=200 if ready else 503)

    async def topics(self, request: Request) -> Response:
        media_type = payload.response_type(request.headers.get("accept"))
        client = self._client_of(request.scope)
        shows = self._authorizer.shows
        names = [
            name
            for name in await self.port_of(request).topics()
            if shows(client, Operation.DESCRIBE, ResourceType.TOPIC, name)
        ]
        return JSONResponse(names, media_type=media_type)

    async def brokers(self, request: Request) -> Response:
        media_type = payload.response_type(request.headers.get("accept"))
        brokers = await self.port_of(request).brokers()
        return JSONResponse({"brokers": brokers}, media_type=media_type)


def error_response(status: int, message: str) -> JSONResponse:
    """Build an error response whose error code is just the HTTP status."""
    return _refuse(Refusal(status, message))


def _refuse(refusal: Refusal) -> JSONResponse:
    return JSONResponse(refusal.content, refusal.status, refusal.headers, payload.CONTROL)


async def _on_refusal(request: Request, error: Exception) -> Response:
    assert isinstance(error, Refusal)
    return _refuse(error)


async def _on_kafka(request: Request, error: Exception) -> Response:
    assert isinstance(error, KafkaError)
    return _refuse(payload.refusal_of(error))


async def _on_bug(request: Request, error: Exception) -> Response:
    log.error("request failed", exc_info=error)
    return _refuse(Refusal(500, f"internal error: {type(error).__name__}"))


ERROR_HANDLERS: paths.Handlers = {
    Refusal: _on_refusal,
    KafkaError: _on_kafka,
    HTTPException: paths.on_http(error_response),
    Exception: _on_bug,
}
