"""Handles produce requests: authorize, read the body, parse all of it, write, choose the status.

No record is written before the whole body has been parsed. An invalid body in the v2 format stores
nothing, whereas each record of the other formats is judged by itself.
Read next: `formats`, `delivery`, `statuses`, `topic_writer`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import hashlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass, field

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Scope

from quorate_broker.core.security.principal import Authorizer, Client, Operation, ResourceType
from quorate_broker.features.proxy import payload, throttling
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.port import ProxyPort, ProxyRecord, RecordResult
from quorate_broker.features.proxy.produce import (
    cloud_events,
    delivery,
    formats,
    options,
    statuses,
    v2_format,
)
from quorate_broker.features.proxy.produce.budget import MemoryBudget, Reserve
from quorate_broker.features.proxy.produce.refusals import Example, Outcome, Reason, Refusals
from quorate_broker.features.proxy.produce.schema_format import Conversion
from quorate_broker.features.proxy.schema_access import SchemaAccess
from quorate_broker.interfaces.web import bodies, other_sites, switches
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import Pacer

BODY_SECONDS = 30
MAX_RECORDS = 250_000
MAX_TOTAL_HEADERS = 500_000
MAX_GROWTH = 2
"""The records of a request may be this many times as large as the largest body. Records can be
larger than their body because a key, headers or an OTLP resource are repeated in each of them."""
BUDGET_FACTOR = 4
"""The memory budget as a multiple of the largest body."""
MIN_BUDGET_BYTES = 32 * 1024 * 1024
RECORD_MEMORY_BYTES = 256
"""The approximate size of the Python objects for a record with its result."""
HEADER_MEMORY_BYTES = 128
"""The approximate size of the Python objects for a header."""
REFUSED_HEADER = "Quorate-Refused-Records"
_STEP_COST = 64
"""The work for which a parser yields None, as a number of items for `pacing`."""
_DIGEST_STEP_BYTES = 256 * 1024
_REQUEST_REASONS = {
    400: Reason.INVALID_REQUEST,
    403: Reason.NOT_ALLOWED,
    404: Reason.UNKNOWN_TOPIC,
    413: Reason.TOO_LARGE,
    415: Reason.INVALID_REQUEST,
    422: Reason.INVALID_REQUEST,
}
_WITHOUT_PREFLIGHT = ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data")


@dataclass(frozen=True, slots=True)
class Handlers:
    port_of: Callable[[Request], ProxyPort]
    authorizer: Authorizer
    client_of: Callable[[Scope], Client]
    max_body_bytes: Callable[[], int]
    refusals: Refusals
    recent: delivery.RecentRequests
    _budget: MemoryBudget = field(default_factory=MemoryBudget)

    async def records(self, request: Request) -> Response:
        """Handle POST /topics/NAME/records."""
        with self._counting_refusals(request):
            _check_site(request)
            self._authorize(request, request.path_params["topic"])
            asked = options.parse(request.query_params.multi_items(), request.headers)
            if formats.is_cloud_event(request.headers):
                copied = cloud_events.with_utf8_values(asked.headers)
                asked = dataclasses.replace(asked, headers=copied)
            parse = formats.with_options(formats.choose(request.headers, asked), asked)
            with _errors_for_senders():
                async with self._share(request) as reserve:
                    if not formats.is_v2(request.headers, asked):
                        return await self._deliver(request, asked, parse, reserve)
                    placed = await self._produce(request, parse, reserve)
        content: dict[str, object] = {"stored": statuses.count_stored(placed)}
        return _respond(content, "application/json", statuses.unless_all_stored(placed))

    async def _deliver(
        self, request: Request, asked: options.Options, parse: formats.Parser, reserve: Reserve
    ) -> Response:
        """Store every record that can be stored, and count the others."""
        topic = request.path_params["topic"]
        client = self.client_of(request.scope)
        port = self.port_of(request)
        body = await self._read(request, reserve)
        name = _name_of(request)
        digest = await _digest(request, (client.principal, asked, name), body)
        parsed = parse(body)
        del body
        records = await self._parse(request, parsed, reserve)

        async def write(target: str, some: Sequence[ProxyRecord]) -> list[RecordResult]:
            self._authorize(request, target)
            return await port.produce(target, some, client, judge_each=True)

        dead_letters = None
        if asked.dead_letter_topic is not None:
            dead_letters = functools.partial(write, asked.dead_letter_topic)
        async with self.recent.resume(digest, name is not None) as progress:
            attempt = delivery.Attempt(records, progress, name is not None)
            report = functools.partial(self.refusals.report, topic)
            await attempt.run(functools.partial(write, topic), dead_letters, report)
            is_batch = formats.is_batch(request.headers, asked)
            refusal = statuses.of_progress(progress, len(records), is_batch)
            if refusal is not None and progress.undone:
                self._count_refusal(request, refusal.status, refusal.message)
            return _answer(request, asked, progress, refusal)

    @contextlib.contextmanager
    def _counting_refusals(self, request: Request) -> Iterator[None]:
        try:
            yield
        except KafkaError as error:
            refusal = payload.refusal_of(error)
            self._count_refusal(request, refusal.status, refusal.message)
            raise
        except Refusal as refusal:
            self._count_refusal(request, refusal.status, refusal.message)
            raise
        except HTTPException as error:
            self._count_refusal(request, error.status_code, error.detail)
            raise

    def _count_refusal(self, request: Request, status: int, message: str) -> None:
        if reason := _REQUEST_REASONS.get(status):
            example = Example(Outcome.REFUSED_REQUESTS, reason, message[:500])
            self.refusals.report(request.path_params["topic"], example)

    async def list_refusals(self, request: Request) -> Response:
        """Handle GET /topics/NAME/refusals."""
        topic = request.path_params["topic"]
        client = self.client_of(request.scope)
        is_allowed = self.authorizer.allows(client, Operation.READ, ResourceType.TOPIC, topic)
        if not is_allowed or not await self.port_of(request).may_read(topic):
            message = f"no permission to read topic {topic}"
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)
        examples = self.refusals.examples(topic, _may_see_records(request, client))
        return _respond({"refusals": examples}, "application/json", None)

    async def v2(self, request: Request) -> Response:
        """Handle POST /topics/NAME and POST /topics/NAME/partitions/NUMBER."""
        media_type = payload.response_type(request.headers.get("accept"))
        content_type = request.headers.get("content-type", "")
        form = v2_format.record_format(content_type)
        number = request.path_params.get("partition")
        partition = None if number is None else options.parse_partition(str(number))
        conversion = Conversion(form, SchemaAccess.of(request)) if form.has_schema else None
        parse = formats.with_options(
            conversion.parse if conversion else functools.partial(v2_format.records, form=form),
            options.Options(partition=partition),
        )
        parse = formats.with_charset(parse, content_type)
        # Clients of Confluent's and Redpanda's proxies expect 200 after a partial failure.
        is_strict = partition is not None or payload.bare_media_type(content_type) != form
        errors = _errors_for_senders() if is_strict else contextlib.nullcontext()
        with errors:
            async with self._share(request) as reserve:
                placed = await self._produce(request, parse, reserve, conversion)
                offsets = bytearray()
                async for piece in pacing.paced(v2_format.encode_offsets(placed)):
                    offsets += piece
        judge = statuses.unless_all_stored if is_strict else statuses.unless_any_stored
        ids = conversion.schema_ids if conversion else {}
        return _respond({"offsets": msgspec.Raw(offsets), **ids}, media_type, judge(placed))

    @contextlib.asynccontextmanager
    async def _share(self, request: Request) -> AsyncIterator[Reserve]:
        wanted_bytes = max(MIN_BUDGET_BYTES, BUDGET_FACTOR * self.max_body_bytes())
        limit_bytes = min(wanted_bytes, request.app.state.request_bytes())
        try:
            with self._budget.share(limit_bytes) as reserve:
                yield reserve
        except Refusal:
            await bodies.discard(request, self.max_body_bytes(), BODY_SECONDS)
            raise

    async def _produce(
        self,
        request: Request,
        parse: formats.Parser,
        reserve: Reserve,
        conversion: Conversion | None = None,
    ) -> list[RecordResult]:
        topic = request.path_params["topic"]
        self._authorize(request, topic)
        parsed = parse(await self._read(request, reserve))
        records = await self._parse(request, parsed, reserve)
        port = self.port_of(request)
        if conversion is not None:
            max_bytes = MAX_GROWTH * self.max_body_bytes()
            await conversion.encode(records, _limited(reserve, max_bytes))
            await conversion.register(topic, port)
            framed = conversion.frame(records)  # `encode` has reserved their memory
            records, size = await _collect(framed, max_bytes, lambda size: None)
            throttling.charge_at_least(request.scope, size)
        return await port.produce(topic, records, self.client_of(request.scope))

    def _authorize(self, request: Request, topic: str) -> None:
        client = self.client_of(request.scope)
        if not self.authorizer.allows(client, Operation.WRITE, ResourceType.TOPIC, topic):
            raise KafkaError(
                ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"no permission to write to topic {topic}"
            )

    async def _read(self, request: Request, reserve: Reserve) -> bytes:
        body = bytearray()
        try:
            await bodies.read_into(body, request, self.max_body_bytes(), BODY_SECONDS, reserve)
            return bytes(body)
        finally:
            body.clear()  # a refusal keeps this frame while the rest of the body is discarded

    async def _parse(
        self, request: Request, parsed: Iterator[ProxyRecord | None], reserve: Reserve
    ) -> list[ProxyRecord]:
        try:
            records, size = await _collect(parsed, MAX_GROWTH * self.max_body_bytes(), reserve)
        except ValueError as error:
            raise Refusal(422, f"malformed body: {error}") from None
        throttling.charge_at_least(request.scope, size)
        return records


def _may_see_records(request: Request, client: Client) -> bool:
    """Apply the rules that the routes for reading have beside ACLs."""
    settings = request.app.state.settings()
    if other_sites.find_reading_problem(request.headers, settings, changes=False):
        return False
    return switches.find_refusal(settings, client.principal, switches.PROXY_RECORDS) is None


def _name_of(request: Request) -> tuple[str | None, ...] | None:
    """Return the sender's name for a request. The id of a structured event is in its body."""
    key = request.headers.get("idempotency-key")
    return (key,) if key or formats.is_cloud_event(request.headers) else None


async def _digest(request: Request, details: tuple[object, ...], body: bytes) -> bytes:
    """Return what a request has in common with its repetitions only. It covers the body and the
    attributes of an event, so a sender that reuses a name for other records loses none of them."""
    identity = request.scope.get("state", {}).get("identity")  # a flanking node has no `Client`
    headers = request.headers.get("content-type"), cloud_events.lasting_attributes(request.headers)
    head = (request.path_params["topic"], identity and identity.principal, headers, details)
    digest = hashlib.sha256(ascii(head).encode() + b"\n")
    pacer = Pacer()
    for at in range(0, len(body), _DIGEST_STEP_BYTES):
        digest.update(memoryview(body)[at : at + _DIGEST_STEP_BYTES])
        if pacer.is_due():
            await pacer.pause()
    return digest.digest()


def _answer(
    request: Request, asked: options.Options, progress: delivery.Progress, refusal: Refusal | None
) -> Response:
    content: dict[str, object] = {"stored": progress.stored}
    if message := statuses.describe(progress):
        content |= {"flawed": progress.flawed, "refused": progress.refused}
        if refusal is None:
            content["message"] = message
        if refusal is None and asked.split is options.Split.OTLP_LOGS:
            rejected = {"rejectedLogRecords": str(progress.refused)} if progress.refused else {}
            content["partialSuccess"] = rejected | {"errorMessage": message}
    if refusal is None and formats.is_cloud_event(request.headers):
        response = Response(status_code=204)  # the sender would take a body for a reply event
    else:
        response = _respond(content, "application/json", refusal)
    if progress.refused:
        response.headers[REFUSED_HEADER] = str(progress.refused)
    return response


def _limited(reserve: Reserve, max_bytes: int) -> Reserve:
    """Limit the size of converted records, to which a schema can add large default values."""
    total_bytes = 0

    def reserve_within_limit(size: int) -> None:
        nonlocal total_bytes
        total_bytes += size
        if total_bytes > max_bytes:
            raise _too_many(f"{max_bytes} bytes of converted keys and values")
        reserve(size)

    return reserve_within_limit


async def _collect(
    parsed: Iterator[ProxyRecord | None], max_bytes: int, reserve: Reserve
) -> tuple[list[ProxyRecord], int]:
    """Return a parser's records and their total size. Raises Refusal if they exceed a limit."""
    records: list[ProxyRecord] = []
    total_bytes = 0
    total_headers = 0
    pacer = Pacer()
    for count, record in enumerate(parsed, start=1):
        if record is not None:
            size = record.size
            headers = len(record.headers)
            reserve(size + RECORD_MEMORY_BYTES + HEADER_MEMORY_BYTES * headers)
            records.append(record)
            total_bytes += size
            total_headers += headers
        if count > MAX_RECORDS:
            raise _too_many(f"{MAX_RECORDS} records")
        if total_headers > MAX_TOTAL_HEADERS:
            raise _too_many(f"{MAX_TOTAL_HEADERS} record headers")
        if total_bytes > max_bytes:
            raise _too_many(f"{max_bytes} bytes of keys, values and headers")
        if pacer.is_due(record.cost if record else _STEP_COST):
            await pacer.pause()
    return records, total_bytes


def _too_many(limit: str) -> Refusal:
    return Refusal(413, f"the request has more than {limit}: send smaller batches")


def _check_site(request: Request) -> None:
    """Refuse cross-site requests that a browser can send without a CORS preflight."""
    media_type = payload.bare_media_type(request.headers.get("content-type", ""))
    is_simple = not media_type or media_type.startswith(_WITHOUT_PREFLIGHT)
    if is_simple and other_sites.is_from_another_site(request.method, request.headers):
        raise Refusal(403, "another web site may not send text or forms: send application/json")


@contextlib.contextmanager
def _errors_for_senders() -> Iterator[None]:
    try:
        yield
    except KafkaError as error:
        raise statuses.for_senders(payload.refusal_of(error)) from None
    except HTTPException as error:
        if error.status_code != 408:
            raise
        raise statuses.for_senders(Refusal(408, error.detail)) from None
    except asyncio.CancelledError:  # the HTTP server would respond with 500
        raise statuses.for_senders(Refusal(503, "this node is stopping; try again")) from None


def _respond(content: dict[str, object], media_type: str, refusal: Refusal | None) -> Response:
    if refusal is None:
        return Response(msgspec.json.encode(content), media_type=media_type)
    body = msgspec.json.encode(refusal.content | content)
    return Response(body, refusal.status, refusal.headers, payload.CONTROL)
