"""Creates, describes, promotes, reverses and deletes mirrors.

All requests are idempotent, and none waits for a topic to reach its state. No response and no log
line contains a credential. Read next: `mirroring.service.service`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate_broker.core.metadata.mirrors import (
    AWS_MSK_IAM,
    OAUTHBEARER,
    AwsIam,
    MirrorSpec,
    OAuthClient,
    Source,
    SourceRegistry,
)
from quorate_broker.core.security import audit
from quorate_broker.features.mirroring.rules.shapes import (
    Action,
    MirrorList,
    MirrorStatus,
    Plan,
    Verb,
)
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.http import access, requests
from quorate_broker.interfaces.admin.http.openapi import Endpoint, Query

MAX_BODY_BYTES = 512 * 1024
"""A bundle of certificate authorities can have several hundred kilobytes."""
MAX_AUDIT_CHARACTERS = 1_000
_ACTIONS: dict[Verb, str] = {
    "pause": "Stop copying topics, or cancel a promotion that is still waiting",
    "resume": "Continue to copy paused or failed topics",
    "promote": "Make mirrored topics writable",
    "reverse": "Make topics read-only, so that the other cluster can take them over",
    "follow": "Make promoted topics read-only, and copy them from the source again",
}
_SENT_SECRETS = {"PLAIN": "password", OAUTHBEARER: "oauth", AWS_MSK_IAM: "aws"}
"""The field that a source could reuse after a sign-in, or whose token it could, by mechanism."""


Fields = dict[str, Any]


class MirrorOAuth(OAuthClient, frozen=True, forbid_unknown_fields=True):
    """The client credentials for OAUTHBEARER. Each extension has the form NAME=VALUE."""


class MirrorAws(AwsIam, frozen=True, forbid_unknown_fields=True):
    """The identity for AWS_MSK_IAM. Without an access key, each broker uses its own credentials."""


class MirrorRegistry(SourceRegistry, frozen=True, forbid_unknown_fields=True):
    """A schema registry that is copied through its REST API."""


class MirrorSource(Source, frozen=True, forbid_unknown_fields=True):
    """How brokers connect to the source cluster. No response contains the credentials."""

    oauth: MirrorOAuth | None = None
    aws: MirrorAws | None = None
    schema_registry: MirrorRegistry | None = None


class MirrorRequest(MirrorSpec, frozen=True, forbid_unknown_fields=True):
    """What a mirror copies. Patterns may contain `*` and `?`."""

    source: MirrorSource


class MirrorPlanRequest(Action, frozen=True, forbid_unknown_fields=True):
    """The body of an action, and its verb."""

    verb: Verb = "promote"


class Mirrors(Protocol):
    """The mirrors of the cluster. The methods raise KafkaError."""

    async def put(self, name: str, spec: MirrorSpec) -> MirrorStatus: ...
    async def act(self, name: str, verb: Verb, action: Action) -> MirrorStatus: ...
    async def plan(self, name: str, verb: Verb, action: Action) -> Plan: ...
    async def delete(self, name: str) -> None: ...
    async def status(self, name: str, partitions: bool = False) -> MirrorStatus: ...
    async def statuses(self) -> list[MirrorStatus]: ...


def routes(view: AdminView, mirrors: Callable[[], Awaitable[Mirrors]]) -> list[Endpoint]:
    """`mirrors` raises KafkaError while the broker is starting."""
    handlers = _Handlers(view, mirrors)
    return [
        Endpoint("GET /v1/mirrors", handlers.list_all, "List the mirrors and their topics"),
        Endpoint(
            "GET /v1/mirrors/{name}",
            handlers.describe,
            "Get a mirror and its topics",
            query=[Query("partitions", bool, "Whether to list the offsets of each partition.")],
        ),
        Endpoint(
            "PUT /v1/mirrors/{name}",
            handlers.put,
            "Create a mirror, or replace its spec",
            body=MirrorRequest,
        ),
        Endpoint(
            "PATCH /v1/mirrors/{name}",
            handlers.patch,
            "Change some fields of a mirror's spec, such as the password",
            body=Fields,
        ),
        Endpoint(
            "DELETE /v1/mirrors/{name}",
            handlers.delete,
            "Delete a mirror, and keep its topics",
            status=204,
        ),
        *(
            Endpoint(f"POST /v1/mirrors/{{name}}/{verb}", handlers.act(verb), summary, body=Action)
            for verb, summary in _ACTIONS.items()
        ),
        Endpoint(
            "POST /v1/mirrors/{name}/plan",
            handlers.plan,
            "Get what an action would do, and change nothing",
            body=MirrorPlanRequest,
        ),
    ]


class _Handlers:
    def __init__(self, view: AdminView, mirrors: Callable[[], Awaitable[Mirrors]]) -> None:
        self._view = view
        self._mirrors = mirrors

    async def list_all(self, request: Request) -> MirrorList:
        if self._view.serving and not self._view.image.mirrors:
            return MirrorList(())
        mirrors = await self._mirrors()
        return MirrorList(tuple(await mirrors.statuses()))

    async def describe(self, request: Request) -> MirrorStatus:
        partitions = requests.flag(request, "partitions", False)
        mirrors = await self._mirrors()
        return await mirrors.status(request.path_params["name"], partitions)

    async def put(self, request: Request) -> MirrorStatus:
        return await self._store(
            request, await requests.decode_body(request, MirrorRequest, MAX_BODY_BYTES)
        )

    async def patch(self, request: Request) -> MirrorStatus:
        fields = await requests.decode_body(request, Fields, MAX_BODY_BYTES)
        mirror = self._view.image.mirrors.get(name := request.path_params["name"])
        if mirror is None or mirror.is_deleted:
            raise HTTPException(404, f"there is no mirror {name!r}")
        stored = msgspec.to_builtins(mirror.spec)
        if isinstance(source := fields.get("source"), dict):
            fields["source"] = _merge_source(stored["source"], source)
        return await self._store(request, _to_spec(stored | fields))

    async def _store(self, request: Request, spec: MirrorSpec) -> MirrorStatus:
        mirrors = await self._mirrors()
        # The body's subclasses would never be equal to the classes of a stored spec.
        spec = msgspec.convert(msgspec.to_builtins(spec), MirrorSpec)
        status = await mirrors.put(request.path_params["name"], spec)
        _audit(request, f"set the spec of mirror {status.name!r}", (status.source, status.spec))
        return status

    async def delete(self, request: Request) -> None:
        mirrors = await self._mirrors()
        await mirrors.delete(request.path_params["name"])

    async def plan(self, request: Request) -> Plan:
        asked = await requests.decode_body(request, MirrorPlanRequest, MAX_BODY_BYTES)
        action = Action(*(getattr(asked, one) for one in Action.__struct_fields__))
        return await (await self._mirrors()).plan(request.path_params["name"], asked.verb, action)

    def act(self, verb: Verb) -> Callable[[Request], Awaitable[MirrorStatus]]:
        async def handle(request: Request) -> MirrorStatus:
            action = await requests.decode_body(request, Action, MAX_BODY_BYTES)
            mirrors = await self._mirrors()
            status = await mirrors.act(request.path_params["name"], verb, action)
            _audit(request, f"asked mirror {status.name!r} to {verb}", action)
            return status

        return handle


def _to_spec(fields: dict[str, Any]) -> MirrorSpec:
    try:
        return msgspec.convert(fields, MirrorRequest)
    except msgspec.ValidationError as error:
        raise HTTPException(400, f"malformed body: {error}") from None


def _merge_source(stored: Fields, given: Fields) -> Fields:
    """A new destination must learn neither the stored password nor a token of the stored client."""
    merged = stored | given
    route = ("bootstrap_servers", "tls", "ca_pem", "sasl_mechanism")
    changed = [name for name in route if merged[name] != stored[name]]
    secret = _SENT_SECRETS.get(mechanism := str(merged["sasl_mechanism"]))
    if changed and secret and secret not in given:
        what = secret if secret == "password" else f"credentials in {secret}"
        raise HTTPException(
            400, f"with {mechanism}, a change of {changed[0]} needs the {what} again"
        )
    return stored | {"oauth": None, "aws": None} | given if "sasl_mechanism" in changed else merged


def _audit(request: Request, line: str, details: object) -> None:
    text = msgspec.json.encode(details, order="sorted").decode()[:MAX_AUDIT_CHARACTERS]
    audit.log_change(access.client_of(request.scope), f"{line}: {audit.quote(text)}")
