"""Runs a Kafka request for a user of the dashboard or the HTTP Proxy, who has no Kafka connection.

The request goes through the handler of the Kafka API, so the same ACLs, quotas and validation apply
as for any client. Read next: `throttling`.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import math
from collections.abc import Awaitable, Callable

import msgspec

from quorate_broker.core.quotas.quotas import (
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from quorate_broker.core.security.principal import Client, Principal
from quorate_broker.core.wire import codec
from quorate_broker.core.wire.apis import APIS, BY_REQUEST, ApiKey
from quorate_broker.core.wire.messages import fetch
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.interfaces.kafka.context import Call, CloseAfterResponse, Pending
from quorate_broker.interfaces.kafka.dispatch import ROUTES, CloseConnection
from quorate_broker.interfaces.net.clients.request_time import RequestTimer
from quorate_broker.interfaces.net.clients.throttling import ConnectionThrottle
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

BYTE_RATES: dict[int, str] = {ApiKey.PRODUCE: PRODUCER_BYTE_RATE, ApiKey.FETCH: CONSUMER_BYTE_RATE}


class RunRequest(msgspec.Struct, frozen=True, tag="request"):
    """Run an encoded Kafka request for a user. The answer is the encoded response."""

    principal_kind: str
    principal_name: str
    host: str
    api_key: int
    version: int
    body: bytes
    omits_records: bool = False
    """Whether a Fetch response is needed only for its offsets."""
    groups: frozenset[str] = frozenset()


KAFKA_REQUEST = Method[RunRequest, bytes]("kafka-request")


def encode(
    client: Client, request: object, version: int, omits_records: bool = False
) -> RunRequest:
    user = client.principal
    key = BY_REQUEST[type(request)].key
    body = b"".join(codec.encode(request, version))
    return RunRequest(
        user.kind, user.name, client.host, key, version, body, omits_records, client.groups
    )


def handle(calls: Calls, context: BrokerContext, refuse_if_fenced: Callable[[], None]) -> None:
    """Serve the HTTP Proxies of all brokers, as long as this broker may serve clients."""

    def serve_unless_fenced(asked: RunRequest) -> Awaitable[bytes]:
        refuse_if_fenced()
        return serve(context, asked)

    calls.handle(KAFKA_REQUEST, serve_unless_fenced)


async def serve(context: BrokerContext, asked: RunRequest) -> bytes:
    """Run a request of an HTTP Proxy. A Fetch that exceeds a quota gets an empty response."""
    try:
        return await run(context, asked, "")
    except _QuotaExceeded as exceeded:
        if asked.api_key != ApiKey.FETCH:
            raise
        empty = fetch.FetchResponse(throttle_time_ms=exceeded.wait_ms)
        return b"".join(codec.encode(empty, asked.version))


async def run(context: BrokerContext, asked: RunRequest, client_id: str) -> bytes:
    """Return the encoded response. Raises KafkaError."""
    client = Client(Principal(asked.principal_name, asked.principal_kind), asked.host, asked.groups)
    # Metadata names only those leaders that have an address for the listener. An assigned address
    # may still be missing.
    listener = min(context.settings.listeners, key=lambda listener: listener.is_assigned)
    call = Call(asked.version, client_id, listener.name, client)
    body = memoryview(bytearray(asked.body))  # Produce writes offsets into its batches
    request = await pacing.finish(
        codec.decode_in_steps(APIS[asked.api_key].request, asked.version, body)
    )
    _check_quota(context, call, REQUEST_PERCENTAGE)
    if asked.api_key in BYTE_RATES:
        _check_quota(context, call, BYTE_RATES[asked.api_key])
    throttle = ConnectionThrottle(context.quota_manager, context.clock, resume=lambda: None)
    with contextlib.closing(throttle):
        throttle.received(call, request, len(body))
        timer = RequestTimer(throttle)
        timer.begin(call, asked.api_key)
        response = await timer.measure_steps(_handle(context, call, asked.api_key, request))
        if asked.omits_records and isinstance(response, fetch.FetchResponse):
            for topic in response.responses:
                for partition in topic.partitions:
                    partition.records = ()
        encoding = codec.encode_in_steps(throttle.answer(response), asked.version, bytearray())
        return b"".join(await pacing.finish(encoding))


def _check_quota(context: BrokerContext, call: Call, quota: str) -> None:
    """Refuse the request if the user has exceeded a quota.

    The Kafka API would pause the client's connection, but this request has no Kafka connection.
    """
    user = call.client.principal
    now_ms = context.clock.monotonic_ms()
    if wait_ms := context.quota_manager.throttle(quota, user.name, call.client_id or "", 0, now_ms):
        raise _QuotaExceeded(user, quota, wait_ms)


class _QuotaExceeded(KafkaError):
    def __init__(self, user: Principal, quota: str, wait_ms: int) -> None:
        super().__init__(
            ErrorCode.THROTTLING_QUOTA_EXCEEDED,
            f"{user} has exceeded the quota {quota}: try again in {math.ceil(wait_ms / 1000)} s",
        )
        self.wait_ms = wait_ms


async def _handle(context: BrokerContext, call: Call, api_key: int, request: object) -> object:
    try:
        result = ROUTES[api_key].handle(context, call, request)
        if inspect.iscoroutine(result):
            result = await result
        while isinstance(result, Pending):
            result = await _finish(result)
    except CloseConnection as error:
        raise KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
    return result.response if isinstance(result, CloseAfterResponse) else result


async def _finish(pending: Pending[object]) -> object:
    try:
        if pending.futures:
            await asyncio.wait(pending.futures)
    except asyncio.CancelledError:
        if pending.abandon is not None:
            pending.abandon()
        raise
    response = pending.finish()
    return await response if inspect.iscoroutine(response) else response
