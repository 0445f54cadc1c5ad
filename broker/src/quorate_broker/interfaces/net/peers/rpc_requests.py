"""Requests between brokers. `RpcClient` sends requests, and `RpcServer` handles incoming requests.

A response is sent on the connection that carried the request. When that connection is lost, the
request fails immediately. The number of requests in progress per connection is limited, and further
requests are refused immediately, so that a fast peer cannot queue up work on this broker.

A request times out on `silence`. It moves while it is sent, while its handler transfers bytes for
it, and while its response arrives. Read next: `mesh`.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import msgspec

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers import rpc
from quorate_broker.interfaces.net.peers.handshake import decode
from quorate_broker.interfaces.net.peers.peer_connections import PeerConnection
from quorate_broker.interfaces.net.peers.peers import NoResponse, PeerLost
from quorate_broker.interfaces.net.peers.rpc import Buffer, Frame, Kind, RpcProtocol
from quorate_broker.shared import silence
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.net.peers.rpc_requests")

MAX_IN_FLIGHT = 512
_NOTICE = 0
"""The correlation id of `Moving`. No request has it."""

Serve = Callable[[Peer, str, bytes, memoryview], Awaitable[bytes]]
"""See `peers.Handler.on_request`."""


class RequestHead(msgspec.Struct, frozen=True):
    method: str
    body: bytes


class ResponseHead(msgspec.Struct, frozen=True):
    """`error` is (Kafka error code, message) when the request failed."""

    body: bytes
    error: tuple[int, str | None] | None = None


class Moving(msgspec.Struct, frozen=True):
    """Says that the handler of a request has moved bytes, for example to a third broker."""

    correlation: int


@dataclass(slots=True)
class _Exchange:
    """A request that waits for its response."""

    protocol: RpcProtocol
    number: int
    response: asyncio.Future[bytes]
    end: int | None = None
    """The position behind the request in the connection's stream, once it has had its turn."""
    steps: int = 0
    """Counts the progress that is not measured in bytes."""
    first_later: int = 0
    """The number of the first request that began after this one's timeout, once that is over."""

    @property
    def group(self) -> str:
        """Requests with records take turns with the appends, as the partitions of one topic."""
        return f"requests-{self.number}"

    def count_moved(self) -> int:
        """Count what brings this request nearer to its response. Later traffic does not."""
        protocol = self.protocol
        if self.end is None and protocol.is_queued(self.group):
            self.steps += 1  # the queue is fair, and a connection that stops moving is closed
            return self.steps
        if self.end is None:
            self.end = protocol.count_written()
        arriving = protocol.find_arriving()
        received = arriving.size if arriving and arriving.correlation == self.number else 0
        return self.steps + max(0, min(self.end, protocol.count_delivered())) + received


class RpcClient:
    """Sends requests, and tracks them until their responses arrive."""

    def __init__(self) -> None:
        self._exchanges: dict[int, _Exchange] = {}
        self._next = 1

    async def request(
        self, protocol: RpcProtocol, request: RequestHead, bulk: Sequence[Buffer], timeout_ms: int
    ) -> bytes:
        """See `peers.Peers.request`."""
        number = self._next
        self._next += 1
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        exchange = self._exchanges[number] = _Exchange(protocol, number, future)
        head = msgspec.msgpack.encode(request)
        try:
            frame = rpc.encode(Kind.REQUEST, number, head, bulk)
            if bulk:
                is_sent = protocol.send_in_turn(exchange.group, False, frame)
            else:
                is_sent = protocol.send(frame)
                exchange.end = protocol.count_written()
            if not is_sent:
                raise PeerLost("the connection is closed, or its send buffer is full")
            expire = functools.partial(self._expire, exchange)
            watch = silence.Watch(timeout_ms / 1000, exchange.count_moved, expire)
            try:
                return await future
            finally:
                watch.stop()
        finally:
            del self._exchanges[number]
            if future.done() and not future.cancelled():
                future.exception()  # a cancelled caller has not retrieved it

    def _expire(self, exchange: _Exchange) -> None:
        # A response that was sent in time can only be behind those to the requests until now.
        exchange.first_later = exchange.first_later or self._next
        arriving = exchange.protocol.find_arriving()
        if arriving is not None and _NOTICE < arriving.correlation < exchange.first_later:
            silence.note_progress()
        elif not exchange.response.done():
            exchange.response.set_exception(TimeoutError())

    def handle_response(self, frame: Frame) -> None:
        """Complete the request that a response belongs to. Raises rpc.FrameError."""
        if frame.correlation == _NOTICE:
            if moving := self._exchanges.get(decode(frame, Moving).correlation):
                moving.steps += 1
            return
        exchange = self._exchanges.get(frame.correlation)
        if exchange is None or (future := exchange.response).done():
            return
        response = decode(frame, ResponseHead)
        if response.error is None:
            future.set_result(response.body)
            return
        code, message = response.error
        known = code in ErrorCode.__members__.values()  # a newer peer may send an unknown code
        error = ErrorCode(code) if known else ErrorCode.UNKNOWN_SERVER_ERROR
        future.set_exception(KafkaError(error, message))

    def fail_requests(self, protocol: RpcProtocol | None, error: Exception) -> None:
        for exchange in self._exchanges.values():
            if exchange.protocol is protocol and not exchange.response.done():
                exchange.response.set_exception(error)


class RpcServer:
    """Handles incoming requests in the task group `tasks`, which `Mesh.run` provides."""

    def __init__(self, serve: Serve) -> None:
        self._serve_request = serve
        self.tasks: asyncio.TaskGroup | None = None
        self._running: dict[tuple[RpcProtocol, int], silence.Progress] = {}

    def report_progress(self) -> None:
        """Restart the timeouts of the requests whose handlers move bytes. Call it regularly."""
        for (protocol, correlation), progress in self._running.items():
            if progress.look():
                notice = msgspec.msgpack.encode(Moving(correlation))
                protocol.send(rpc.encode(Kind.RESPONSE, _NOTICE, notice))

    def handle_request(self, connection: PeerConnection, frame: Frame) -> None:
        """Handle one request in its own task. Raises rpc.FrameError."""
        request = decode(frame, RequestHead)
        assert connection.protocol is not None
        if connection.requests >= MAX_IN_FLIGHT:
            busy = f"{connection.requests} requests of this connection are in progress"
            _respond(connection.protocol, frame, _failed(ErrorCode.THROTTLING_QUOTA_EXCEEDED, busy))
        elif self.tasks is not None:
            connection.requests += 1
            self.tasks.create_task(
                self._serve(connection, request, frame), name=f"peer {request.method}"
            )

    async def _serve(self, connection: PeerConnection, request: RequestHead, frame: Frame) -> None:
        assert connection.peer is not None
        assert connection.protocol is not None
        key = connection.protocol, frame.correlation
        try:
            with silence.Progress() as self._running[key]:
                response = await self._answer(connection.peer, request, frame)
        finally:
            self._running.pop(key, None)
            connection.requests -= 1
        _respond(connection.protocol, frame, response)

    async def _answer(self, sender: Peer, request: RequestHead, frame: Frame) -> ResponseHead:
        try:
            body = await self._serve_request(sender, request.method, request.body, frame.bulk)
        except KafkaError as error:
            return _failed(error.code, error.message)
        except (NoResponse, TimeoutError) as error:
            return _failed(ErrorCode.REQUEST_TIMED_OUT, str(error))
        except Exception:  # as with clients, one failed request must not stop the broker
            log.exception("Request %s of broker %d failed", request.method, sender.node_id)
            return _failed(ErrorCode.UNKNOWN_SERVER_ERROR, None)
        return ResponseHead(body)


def _failed(code: ErrorCode, message: str | None) -> ResponseHead:
    return ResponseHead(b"", (int(code), message))


def _respond(protocol: RpcProtocol, frame: Frame, response: ResponseHead) -> None:
    packed = msgspec.msgpack.encode(response)
    try:
        buffers = rpc.encode(Kind.RESPONSE, frame.correlation, packed)
    except rpc.FrameError as error:  # the response is too long for a frame
        refusal = msgspec.msgpack.encode(_failed(ErrorCode.UNKNOWN_SERVER_ERROR, str(error)))
        buffers = rpc.encode(Kind.RESPONSE, frame.correlation, refusal)
    protocol.send(buffers)
