"""Typed calls between brokers.

Each call is declared once, as a `Method` with its request and response types:

    MAY_LEAVE = Method[RemovalRequest, RemovalGranted]("may-leave", timeout_ms=2_000)

The component that serves the method passes its handler to `Calls.handle`. Any broker can then `ask`
one broker, or `ask_all`. A call to the local broker runs the handler directly.

These calls need no ACL check, because the calling broker is identified when it connects. A broker
that acts for a client authorizes the client first, or names the client in its request.

The name and the types of a method are a wire format, which the previous release must understand
during a rolling upgrade. `None` is an empty body, `bytes` is the body itself, `str` is UTF-8, and
every other type is MessagePack. Read next: `peers`.
"""

from __future__ import annotations

import asyncio
import functools
import typing
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from types import NoneType
from typing import Any

import msgspec

from quorate_broker.interfaces.net.peers.peers import REQUEST_TIMEOUT_MS, NoResponse, Peers
from quorate_broker.interfaces.net.peers.rpc import Buffer
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import ErrorCode, KafkaError, still_starting


@dataclass(frozen=True, slots=True)
class Codec[T]:
    """Turns the requests or the responses of a method into bytes, and back."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]


def _choose_codec(kind: Any) -> Codec[Any]:
    if kind is NoneType:
        return Codec(lambda _: b"", lambda _: None)
    if kind is bytes:
        return Codec(bytes, bytes)
    if kind is str:
        return Codec(str.encode, bytes.decode)
    return Codec(msgspec.msgpack.encode, msgspec.msgpack.Decoder(kind).decode)


class Method[Request, Response]:
    """A call between brokers. `timeout_ms` limits how long the call may make no progress."""

    __orig_class__: Any
    """`Method[Request, Response]` with the declared types. The module `typing` sets it."""

    def __init__(self, name: str, timeout_ms: int = REQUEST_TIMEOUT_MS) -> None:
        self.name = name
        self.timeout_ms = timeout_ms

    @property
    def types(self) -> tuple[Any, ...]:
        """The type of the request, and the type of the response."""
        return typing.get_args(self.__orig_class__)

    @functools.cached_property
    def request(self) -> Codec[Request]:
        return _choose_codec(self.types[0])

    @functools.cached_property
    def response(self) -> Codec[Response]:
        return _choose_codec(self.types[1])


@dataclass(frozen=True, slots=True)
class Responses[Response]:
    """The result of `ask_all`. Each broker that was asked is in exactly one of the two maps."""

    received: dict[int, Response]
    failed: dict[int, NoResponse | KafkaError]


@dataclass(frozen=True, slots=True)
class _Served:
    method: Method[Any, Any]
    handler: Callable[[Any, memoryview], Any]

    async def run(self, request: Any, bulk: memoryview) -> Any:
        try:
            return await waiting.for_result(self.handler(request, bulk))
        except (msgspec.MsgspecError, ValueError) as error:  # such as a topic ID that is no UUID
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from error


class Calls:
    """Calls the methods of any broker, and serves the methods of this one."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._served: dict[str, _Served] = {}
        self._is_starting = True

    @property
    def methods(self) -> Collection[Method[Any, Any]]:
        """The methods that this broker serves."""
        return [served.method for served in self._served.values()]

    def handle[Request, Response](
        self,
        method: Method[Request, Response],
        handler: Callable[[Request], Response | Awaitable[Response]],
    ) -> None:
        """Serve `method` from now on. A KafkaError of the handler is raised at the caller, and a
        ValueError arrives there as INVALID_REQUEST."""
        self.handle_with_bulk(method, lambda request, _: handler(request))

    def handle_with_bulk[Request, Response](
        self,
        method: Method[Request, Response],
        handler: Callable[[Request, memoryview], Response | Awaitable[Response]],
    ) -> None:
        """Like `handle`, for a method whose requests carry records that are not copied."""
        assert method.name not in self._served, f"the method {method.name} has two handlers"
        self._served[method.name] = _Served(method, handler)

    def finish_start(self) -> None:
        """Declare that all handlers are added. Until then, an unknown method may be retried."""
        self._is_starting = False

    async def ask[Request, Response](
        self,
        node_id: int,
        method: Method[Request, Response],
        request: Request,
        *,
        bulk: Sequence[Buffer] = (),
        timeout_ms: int | None = None,
    ) -> Response:
        """Call a broker, which may be this one. A call to this broker has no timeout.

        Raises the handler's KafkaError, or NoResponse. After NoResponse, the broker may or may not
        have served the request.
        """
        if node_id == self._peers.me.node_id:
            served = self._find(method.name)
            return typing.cast(Response, await served.run(request, memoryview(b"".join(bulk))))
        body = method.request.encode(request)
        limit_ms = method.timeout_ms if timeout_ms is None else timeout_ms
        try:
            response = await self._peers.request(node_id, method.name, body, bulk, limit_ms)
        except TimeoutError as error:
            raise NoResponse(f"broker {node_id} did not respond within {limit_ms} ms") from error
        return method.response.decode(response)

    async def ask_all[Request, Response](
        self, node_ids: Iterable[int], method: Method[Request, Response], request: Request
    ) -> Responses[Response]:
        """Call the brokers at the same time. The results keep the order of `node_ids`."""

        async def attempt(node_id: int) -> Response | NoResponse | KafkaError:
            try:
                return await self.ask(node_id, method, request)
            except (NoResponse, KafkaError) as error:
                return error

        asked = list(node_ids)
        results = await asyncio.gather(*map(attempt, asked))
        responses: Responses[Response] = Responses({}, {})
        for node_id, result in zip(asked, results, strict=True):
            if isinstance(result, NoResponse | KafkaError):
                responses.failed[node_id] = result
            else:
                responses.received[node_id] = result
        return responses

    async def serve(self, name: str, body: bytes, bulk: memoryview) -> bytes:
        """Serve another broker's request, and return the response's body. Raises KafkaError."""
        served = self._find(name)
        try:
            request = served.method.request.decode(body)
        except (msgspec.MsgspecError, ValueError) as error:
            text = f"cannot decode the request of RPC method {name!r}: {error}"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text) from error
        return served.method.response.encode(await served.run(request, bulk))

    def _find(self, name: str) -> _Served:
        if name in self._served:
            return self._served[name]
        if self._is_starting:
            raise still_starting()
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"unknown RPC method {name!r}")
