"""The routes of the HTTP Proxy. Bodies are decoded in `payload`.

The size of a body is limited, and so is the total size of all bodies that are being read. If a
request would exceed the total limit, the proxy responds with the status 503 and `Retry-After: 0`.
An invalid request does not affect other requests.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import Scope

from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy import payload
from quorate_broker.proxy.payload import Refusal
from quorate_broker.proxy.port import ProxyPort
from quorate_broker.proxy.remote_users import RemoteIdentity
from quorate_broker.security.principal import (
    UNKNOWN,
    AllowAll,
    Authorizer,
    Client,
    Operation,
    ResourceType,
)
from quorate_broker.web import bodies, paths

log = logging.getLogger(__name__)

ALLOW_ALL = AllowAll()
ClientOf = Callable[[Scope], Client]
"""Finds the client that sent a request."""
MAX_BODY_BYTES = 4 * 1024 * 1024
BODY_SECONDS = 30
BODY_BUDGET_FACTOR = 8
"""The number of maximum-size request bodies that may be in memory at the same time."""


def build(
    port: ProxyPort,
    max_body_bytes: int = MAX_BODY_BYTES,
    authorizer: Authorizer = ALLOW_ALL,
    middleware: Sequence[Middleware] = (),
    client_of: ClientOf = lambda scope: UNKNOWN,
) -> Starlette:
    """Build the app for `web.serve`. Call `app.state.limit` to change the maximum body size."""
    handlers = _Handlers(port, max_body_bytes, authorizer, client_of)
    app = paths.build(
        [
            Route("/topics", handlers.topics, methods=["GET"]),
            Route("/topics/{topic}", handlers.produce, methods=["POST"]),
            Route("/brokers", handlers.brokers, methods=["GET"]),
            Route("/status/ready", handlers.ready, methods=["GET"]),
        ],
        ERROR_HANDLERS,
        middleware,
    )
    app.state.limit = handlers.limit
    return app


class _Handlers:
    def __init__(
        self, port: ProxyPort, max_body_bytes: int, authorizer: Authorizer, client_of: ClientOf
    ) -> None:
        self._port = port
        self.limit(max_body_bytes)
        self._buffered_bytes = 0
        self._authorizer = authorizer
        self._client_of = client_of

    def limit(self, max_body_bytes: int) -> None:
        """Set the maximum size of a body."""
        self._max_body_bytes = max_body_bytes
        self._budget_bytes = max_body_bytes * BODY_BUDGET_FACTOR

    def _port_of(self, request: Request) -> ProxyPort:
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
        client, shows = self._client_of(request.scope), self._authorizer.shows
        names = [
            name
            for name in await self._port_of(request).topics()
            if shows(client, Operation.DESCRIBE, ResourceType.TOPIC, name)
        ]
        return JSONResponse(names, media_type=media_type)

    async def brokers(self, request: Request) -> Response:
        media_type = payload.response_type(request.headers.get("accept"))
        brokers = await self._port_of(request).brokers()
        return JSONResponse({"brokers": brokers}, media_type=media_type)

    async def produce(self, request: Request) -> Response:
        media_type = payload.response_type(request.headers.get("accept"))
        form = payload.record_format(request.headers.get("content-type"))
        topic = request.path_params["topic"]
        client = self._client_of(request.scope)
        if not self._authorizer.allows(client, Operation.WRITE, ResourceType.TOPIC, topic):
            raise KafkaError(
                ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"no permission to write to topic {topic}"
            )
        body = bytearray()
        try:
            await bodies.read_into(body, request, self._max_body_bytes, BODY_SECONDS, self._count)
            port, records = self._port_of(request), payload.records(bytes(body), form)
            placed = await port.produce(topic, records, client)
        finally:
            self._buffered_bytes -= len(body)
        results = payload.encode_results(placed)
        if (refusal := payload.find_refusal(placed)) is not None:
            return _refuse(refusal, results)
        return JSONResponse(results, media_type=media_type)

    def _count(self, size: int) -> None:
        """Add received or decompressed bytes to the total size of all buffered bodies."""
        self._buffered_bytes += size
        if self._buffered_bytes > self._budget_bytes:
            raise Refusal(503, "too many concurrent requests; try again")


def error_response(status: int, message: str) -> JSONResponse:
    """Build an error response whose error code is just the HTTP status."""
    return _refuse(Refusal(status, message))


def _refuse(refusal: Refusal, results: dict[str, object] | None = None) -> JSONResponse:
    return JSONResponse(
        {"error_code": refusal.code, "message": refusal.message, **(results or {})},
        status_code=refusal.status,
        headers={"Retry-After": str(refusal.retry_after_s)}
        if refusal.status in (429, 503)
        else None,
        media_type=payload.CONTROL,
    )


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
