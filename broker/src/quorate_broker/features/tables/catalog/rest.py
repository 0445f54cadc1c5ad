"""The read-only part of Iceberg's REST catalog API, below /iceberg. Read next: `tokens`.

It has one namespace, with a table for each topic that has one. The port's authentication applies,
and a client needs only READ on the topic. The catalog hands out no credentials for the store.
"""

from __future__ import annotations

import base64
import dataclasses
from collections.abc import Awaitable, Callable
from urllib.parse import parse_qsl

import msgspec
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.core.security.principal import ANONYMOUS
from quorate_broker.features.tables.catalog import tokens
from quorate_broker.features.tables.catalog.service import Catalog
from quorate_broker.features.tables.shapes import CATALOG_PATH, NAMESPACE
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.web import authentication, bodies, paths
from quorate_broker.interfaces.web.authentication import SignIn, client_of
from quorate_broker.shared.errors import ErrorCode, KafkaError

TOKEN_PATH = f"{CATALOG_PATH}/v1/oauth/tokens"
MAX_FORM_BYTES = 16 << 10
FORM_SECONDS = 10
"""A request for a token is read before its client is authenticated, so both limits are low."""
READ_ONLY = "the catalog is read-only: a table changes only through its topic"
_ENDPOINTS = (
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
)
_ERROR_TYPES = {
    400: "BadRequestException",
    401: "NotAuthorizedException",
    403: "ForbiddenException",
    404: "NotFoundException",
    503: "ServiceUnavailableException",
}


def refuse(status: int, message: str, kind: str = "") -> Response:
    kind = kind or _ERROR_TYPES.get(status, "RESTException")
    return JSONResponse({"error": {"message": message, "type": kind, "code": status}}, status)


def build(catalog: Catalog, sign_in: SignIn) -> ASGIApp:
    context = catalog.context

    def find_checker() -> tokens.TokenChecker | None:
        if (others := sign_in.authenticator()) is None:
            return None
        return tokens.TokenChecker(others, context.image.credentials, context.clock.wall_ms)

    with_tokens = dataclasses.replace(sign_in, authenticator=find_checker)
    handlers = _Handlers(catalog)
    namespaces = f"{CATALOG_PATH}/v1/namespaces"
    return paths.build(
        [
            Route(f"{CATALOG_PATH}/v1/config", handlers.config),
            Route(namespaces, handlers.list_namespaces),
            Route(namespaces + "/{namespace}", _in_namespace(handlers.load_namespace)),
            Route(namespaces + "/{namespace}/tables", _in_namespace(handlers.list_tables)),
            Route(namespaces + "/{namespace}/tables/{table}", _in_namespace(handlers.load_table)),
            Route(TOKEN_PATH, handlers.issue_token, methods=["POST"]),
        ],
        {HTTPException: paths.on_http(refuse), KafkaError: _on_kafka},
        [Middleware(_Gate, sign_in=with_tokens)],
    )


class _Gate:
    """Authenticates a request, and refuses changes. A request for a token may have the user's name
    and password in its form."""

    def __init__(self, app: ASGIApp, sign_in: SignIn) -> None:
        self._reads = authentication.Authenticate(app, sign_in, refuse)
        self._changes = authentication.Authenticate(refuse(403, READ_ONLY), sign_in, refuse)
        self._tokens = authentication.Authenticate(app, sign_in, _refuse_token)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        app: ASGIApp = self._reads if scope["method"] in ("GET", "HEAD") else self._changes
        if (scope["method"], scope["path"]) == ("POST", TOKEN_PATH):
            try:
                form = await bodies.read(Request(scope, receive), MAX_FORM_BYTES, FORM_SECONDS)
                scope = _with_credentials(scope, dict(parse_qsl(form.decode(errors="replace"))))
                app = self._tokens
            except HTTPException as error:
                app = _refuse_token(error.status_code, error.detail)
        await app(scope, receive, send)


def _with_credentials(scope: Scope, form: dict[str, str]) -> Scope:
    """Turn the form's credentials into Basic authentication. They replace the request's header,
    because clients send their expired token along with the form."""
    if "client_secret" not in form:
        return scope
    login = base64.b64encode(f"{form.get('client_id', '')}:{form['client_secret']}".encode())
    others = [header for header in scope["headers"] if header[0] != b"authorization"]
    return {**scope, "headers": [*others, (b"authorization", b"Basic " + login)]}


def _refuse_token(status: int, message: str) -> Response:
    """Return an error in the format of OAuth (RFC 6749, section 5.2)."""
    kind = "invalid_client" if status == 401 else "invalid_request"
    return JSONResponse({"error": kind, "error_description": message}, status)


Handler = Callable[[Request], Awaitable[Response]]


def _in_namespace(handler: Handler) -> Handler:
    async def handle(request: Request) -> Response:
        name = request.path_params["namespace"]
        return await handler(request) if name == NAMESPACE else _refuse_namespace(name)

    return handle


def _refuse_namespace(name: str) -> Response:
    message = f"the namespace {name!r} does not exist: all tables are in {NAMESPACE!r}"
    return refuse(404, message, "NoSuchNamespaceException")


class _Handlers:
    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    async def config(self, request: Request) -> Response:
        """Without `endpoints`, Java's client would send a report after each scan."""
        return JSONResponse({"defaults": {}, "overrides": {}, "endpoints": _ENDPOINTS})

    async def list_namespaces(self, request: Request) -> Response:
        parent = request.query_params.get("parent", "")
        if parent not in ("", NAMESPACE):
            return _refuse_namespace(parent)
        return JSONResponse({"namespaces": [] if parent else [[NAMESPACE]]})

    async def load_namespace(self, request: Request) -> Response:
        if request.method == "HEAD":
            return Response(status_code=204)
        return JSONResponse({"namespace": [NAMESPACE], "properties": {}})

    async def list_tables(self, request: Request) -> Response:
        names = await self._catalog.list_readable(client_of(request.scope))
        identifiers = [{"namespace": [NAMESPACE], "name": name} for name in names]
        return JSONResponse({"identifiers": identifiers})

    async def load_table(self, request: Request) -> Response:
        name = request.path_params["table"]
        pointer = await self._catalog.load_by_name(client_of(request.scope), name)
        if pointer is None:
            message = (
                f"the table {NAMESPACE}.{name} does not exist: its topic needs table.enable=true "
                "and a writer, see `quorate tables list`"
            )
            return refuse(404, message, "NoSuchTableException")
        if request.method == "HEAD":
            return Response(status_code=204)
        body = {
            "metadata-location": pointer.metadata_location,
            "metadata": msgspec.Raw(pointer.metadata),
            "config": {},
        }
        return Response(msgspec.json.encode(body), media_type=JSONResponse.media_type)

    async def issue_token(self, request: Request) -> Response:
        """A cluster without users ignores credentials, so it gives out a constant token."""
        context = self._catalog.context
        identity = request.scope["state"]["identity"]
        token = ANONYMOUS.name
        if identity.verifier is not None:
            name = identity.principal.name
            token = tokens.issue(name, identity.verifier, context.clock.wall_ms())
        elif context.authenticator.has_users:
            message = "send the name and the password of a user as client_id and client_secret"
            return _refuse_token(401, message)
        granted = {
            "access_token": token,
            "token_type": "bearer",
            "expires_in": tokens.LIFETIME_S,
            "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        }
        return JSONResponse(granted, headers={"Cache-Control": "no-store"})


async def _on_kafka(request: Request, error: Exception) -> Response:
    assert isinstance(error, KafkaError)
    is_denied = error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
    return refuse(403 if is_denied else 503, message_of(error))
