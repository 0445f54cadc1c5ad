"""Declares the endpoints of the Admin API, and generates the OpenAPI 3.1 document from them.

A handler returns a typed value, and its `Endpoint` encodes that value as JSON. The response schema
comes from the handler's return annotation, so mypy checks the document against the code. A handler
that returns None responds with an empty body. A handler that needs another status or encoding adds
`| Response` to its annotation. Read next: `responses`, then `app`.
"""

from __future__ import annotations

import re
import types
import typing
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, NamedTuple, TypedDict, Unpack

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Route

from quorate_broker.interfaces.admin.http import access
from quorate_broker.interfaces.admin.http.responses import MAX_INTEGER, Error, NonNegative
from quorate_broker.shared import pacing

Json = dict[str, Any]
Integer = Annotated[int, msgspec.Meta(ge=-MAX_INTEGER, le=MAX_INTEGER)]
NonEmpty = Annotated[str, msgspec.Meta(min_length=1)]

_REFERENCE = "#/components/schemas/{name}"
_SECURITY_SCHEMES = {
    "password": {"type": "http", "scheme": "basic"},
    "token": {"type": "http", "scheme": "bearer"},
    "certificate": {"type": "mutualTLS"},
}

_ITEMS_PER_STEP = 200


class Query(NamedTuple):
    """A query parameter. `kind` is its Python type."""

    name: str
    kind: object
    description: str
    is_required: bool = False


class Details(TypedDict, total=False):
    """The optional arguments of an `Endpoint`."""

    query: Sequence[Query]
    body: object
    """The type of the JSON request body."""
    status: int
    """The status of a successful response. The default is 200."""
    media_type: str
    """The media type of a successful response. The default is JSON."""
    errors: Mapping[int, object]
    """The types of the error responses that are not an `Error`, by status."""


class Endpoint(Route):
    """A route with its description. `target` is a method and a path, such as `GET /v1/brokers`."""

    def __init__(
        self,
        target: str,
        handler: Callable[[Request], Awaitable[object]],
        summary: str,
        **details: Unpack[Details],
    ) -> None:
        self.method, path = target.split()
        self.handler = handler
        self.summary = summary
        self.details = details
        self.status = details.get("status", 200)
        super().__init__(path, self._respond, methods=[self.method])

    async def _respond(self, request: Request) -> Response:
        for name, value in request.path_params.items():
            if isinstance(value, int) and value > MAX_INTEGER:
                raise HTTPException(404, f"{name} must be at most {MAX_INTEGER}, not {value}")
        result = await self.handler(request)
        if result is None:
            return Response(status_code=self.status)
        if isinstance(result, msgspec.Struct):
            result = msgspec.to_builtins(result)
        if isinstance(result, list) and len(result) > _ITEMS_PER_STEP:
            return Response(await _encode_list(result), self.status, None, JSONResponse.media_type)
        return result if isinstance(result, Response) else JSONResponse(result, self.status)


async def _encode_list(items: list[object]) -> bytes:
    parts = [
        JSONResponse(items[at : at + _ITEMS_PER_STEP]).body[1:-1]
        async for at in pacing.paced(range(0, len(items), _ITEMS_PER_STEP))
    ]
    return b"[%b]" % b",".join(parts)


def document(routes: Iterable[BaseRoute], version: str) -> Json:
    """Return the OpenAPI document of all routes that are an `Endpoint`."""
    schemas = _Schemas()
    paths: dict[str, Json] = {}
    for route in routes:
        if isinstance(route, Endpoint):
            operations = paths.setdefault(route.path_format, {})
            operations[route.method.lower()] = _operation(route, schemas)
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Quorate Admin API",
            "version": version,
            "description": "If the cluster has an authorizer, GET requests require the Describe "
            "permission on the cluster, and all other requests require Alter. In paths, `ns` is "
            "`kafka` for all Kafka topics, and `p` is a partition number.",
        },
        "security": [{}, *({name: []} for name in _SECURITY_SCHEMES)],
        "paths": dict(sorted(paths.items())),
        "components": {"schemas": schemas.resolve(), "securitySchemes": _SECURITY_SCHEMES},
    }


class _Schemas:
    """Converts all types in one step, so that two types with the same name stay distinct."""

    def __init__(self) -> None:
        self._pending: list[tuple[object, Json]] = []

    def add(self, kind: object) -> Json:
        """Return an empty schema for the type, which `resolve` fills in."""
        self._pending.append((kind, {}))
        return self._pending[-1][1]

    def content(self, kind: object, media_type: str = "application/json") -> Json:
        return {"content": {media_type: {"schema": self.add(kind)}}}

    def resolve(self) -> Json:
        """Fill in all schemas, and return the named schemas that they refer to."""
        kinds = [kind for kind, _ in self._pending]
        schemas, named = msgspec.json.schema_components(kinds, ref_template=_REFERENCE)
        for (_, placeholder), schema in zip(self._pending, schemas, strict=True):
            placeholder.update(schema)
        return dict(sorted(named.items()))


def _operation(endpoint: Endpoint, schemas: _Schemas) -> Json:
    details = endpoint.details
    success: Json = {"description": "The request succeeded."}
    if (kind := _response_type(endpoint)) is not types.NoneType:
        success |= schemas.content(kind, details.get("media_type", "application/json"))
    responses = {str(endpoint.status): success}
    for status, error in (*details.get("errors", {}).items(), ("4XX", Error), ("5XX", Error)):
        responses[str(status)] = {"description": "The request failed.", **schemas.content(error)}
    words = re.findall(r"\w+", endpoint.path_format.removeprefix("/v1").replace("{", "by_"))
    operation: Json = {
        "operationId": "_".join([endpoint.method.lower(), *words]),
        "summary": endpoint.summary,
        "parameters": list(_parameters(endpoint, schemas)),
        "responses": responses,
    }
    if "body" in details:
        operation["requestBody"] = {"required": True, **schemas.content(details["body"])}
    if endpoint.path in access.OPEN_PATHS:
        operation["security"] = []
    return operation


def _response_type(endpoint: Endpoint) -> object:
    annotation = typing.get_type_hints(endpoint.handler)["return"]
    is_union = typing.get_origin(annotation) in (types.UnionType, typing.Union)
    members = typing.get_args(annotation) if is_union else (annotation,)
    kinds = [one for one in members if one is not Response]
    assert len(kinds) == 1, f"annotate the handler of {endpoint.path} with one response type"
    return kinds[0]


def _parameters(endpoint: Endpoint, schemas: _Schemas) -> Iterator[Json]:
    for name, is_integer in re.findall(r"\{(\w+)(:int)?\}", endpoint.path):
        schema = schemas.add(NonNegative if is_integer else NonEmpty)
        yield {"name": name, "in": "path", "required": True, "schema": schema}
    for query in endpoint.details.get("query", ()):
        yield {
            "name": query.name,
            "in": "query",
            "description": query.description,
            "required": query.is_required,
            "schema": schemas.add(query.kind),
        }
