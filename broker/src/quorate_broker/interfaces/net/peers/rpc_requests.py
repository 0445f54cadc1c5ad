"""Requests between brokers. `RpcClient` sends requests, and `RpcServer` handles incoming requests.

A response is sent on the connection that carried the request. When that connection is lost, the
request fails immediately. The number of requests in progress per connection is limited, and further
requests are refused immediately, so that a fast peer cannot queue up work on this broker. Read
next: `mesh`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers import rpc
from quorate_broker.interfaces.net.peers.handshake import decode
from quorate_broker.interfaces.net.peers.peer_connections import PeerConnection
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.interfaces.net.peers.rpc import Buffer, Frame, Kind, RpcProtocol
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.net.peers.rpc_requests")

MAX_IN_FLIGHT = 512
_GROUP = "requests-0"
"""Requests with records take turns with the appends, as if they were one topic."""

Serve = Callable[[Peer, str, bytes, memoryview], Awaitable[bytes]]
"""See `peers.Handler.on_request`."""


class RequestHead(msgspec.Struct, frozen=True):
    method: str
    body: bytes


class ResponseHead(msgspec.Struct, frozen=True):
    """`error` is (Kafka error code, message) when the request failed."""

    body: bytes
    error: tuple[int, str | None] | None = None


class RpcClient:
    """Sends requests, and tracks them until their responses arrive."""

    def __init__(self) -> None:
        self._futures: dict[int, asyncio.Future[bytes]] = {}
        self._owners: dict[int, RpcProtocol] = {}
        self._next = 1

    async def request(
        self, protocol: RpcProtocol, request: RequestHead, bulk: Sequence[Buffer], timeout_ms: int
    ) -> bytes:
        """See `peers.Peers.request`."""
        number = self._next
        self._next += 1
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._futures[number] = future
        self._owners[number] = protocol
        head = msgspec.msgpack.encode(request)
        try:
            frame = rpc.encode(Kind.REQUEST, number, head, bulk)
            if not (protocol.send_in_turn(_GROUP, False, frame) if bulk else protocol.send(frame)):
                raise PeerLost("the connection is closed, or its send buffer is full")
            return await _await_response(protocol, future, timeout_ms)
        finally:
            del self._futures[number], self._owners[number]
            if not future.cancel():
                future.exception()  # a cancelled caller has not retrieved it

    def handle_response(self, frame: Frame) -> None:
        """Complete the request that a response belongs to. Raises rpc.FrameError."""
        future = self._futures.get(frame.correlation)
        if future is None or future.done():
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
        for number, owner in list(self._owners.items()):
            future = self._futures[number]
            if owner is protocol and not future.done():
                future.set_exception(error)


async def _await_response(
    protocol: RpcProtocol, response: asyncio.Future[bytes], timeout_ms: int
) -> bytes:
    """Raises TimeoutError unless the request is still being sent, or its response may be arriving.
    A connection that stops moving bytes is closed, which also ends the wait."""
    was_busy = False
    while not response.done():
        await asyncio.wait([response], timeout=timeout_ms / 1000)
        is_busy = protocol.is_sending(_GROUP) or protocol.is_receiving
        if not (response.done() or is_busy or was_busy):
            raise TimeoutError
        was_busy = is_busy
    return response.result()


class RpcServer:
    """Handles incoming requests in the task group `tasks`, which `Mesh.run` provides."""

    def __init__(self, serve: Serve) -> None:
        self._serve_request = serve
        self.tasks: asyncio.TaskGroup | None = None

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
        try:
            response = await self._answer(connection.peer, request, frame)
        finally:
            connection.requests -= 1
        _respond(connection.protocol, frame, response)

    async def _answer(self, sender: Peer, request: RequestHead, frame: Frame) -> ResponseHead:
        try:
            body = await self._serve_request(sender, request.method, request.body, frame.bulk)
        except KafkaError as error:
            return _failed(error.code, error.message)
        except (PeerLost, TimeoutError) as error:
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
