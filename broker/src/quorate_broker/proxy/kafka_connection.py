"""A connection to a broker, from a flanking node (a proxy node without storage) or from `quorate`.

Several requests may be in flight, and their responses come in the same order. API versions are not
negotiated, because every broker release supports the versions in `VERSIONS`. Read next: `sign_in`,
then `connections`.
"""

from __future__ import annotations

import asyncio
import ssl
import struct
from collections import deque
from dataclasses import dataclass
from typing import Any, Protocol

from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.tcp import writing
from quorate_broker.wire import frames
from quorate_broker.wire.apis import BY_REQUEST
from quorate_broker.wire.messages import (
    api_versions,
    describe_cluster,
    init_producer_id,
    metadata,
    produce,
    sasl,
)

VERSIONS = {
    metadata.MetadataRequest: 9,
    produce.ProduceRequest: 9,
    init_producer_id.InitProducerIdRequest: 0,
    describe_cluster.DescribeClusterRequest: 0,
    api_versions.ApiVersionsRequest: 0,
    sasl.SaslHandshakeRequest: 1,
    sasl.SaslAuthenticateRequest: 1,
}
CONNECT_SECONDS = 5.0
MAX_RESPONSE_BYTES = 64 * 1024 * 1024
"""The maximum size of a response. It is large enough for the metadata of a million partitions."""
_SIZE = struct.Struct(">I")


class Address(Protocol):
    """A broker's address. Importing `config.Address` would slow down the start of `quorate`."""

    @property
    def host(self) -> str: ...

    @property
    def port(self) -> int: ...


@dataclass(frozen=True, slots=True)
class _Sent:
    """An in-flight request."""

    correlation_id: int
    api_key: int
    version: int
    response: asyncio.Future[Any]


class KafkaConnection(asyncio.Protocol):
    """A client connection to a broker; `connect` creates it."""

    def __init__(self, address: Address, client_id: str) -> None:
        self._address = address
        self._client_id = client_id
        self._transport: asyncio.Transport
        self._received = bytearray()
        self._sent: deque[_Sent] = deque()
        self._last_id = 0
        self.is_open = False
        self.lost_reason = "it closed the connection"

    async def ask(self, request: object, version: int | None = None) -> Any:
        """Send a request and return its response. Raises KafkaError NETWORK_EXCEPTION."""
        if not self.is_open:
            raise self._error()
        api = BY_REQUEST[type(request)]
        version = VERSIONS[type(request)] if version is None else version
        self._last_id += 1
        sent = _Sent(self._last_id, api.key, version, asyncio.get_running_loop().create_future())
        self._sent.append(sent)
        frame = frames.encode_request(request, version, self._last_id, self._client_id)
        writing.write(self._transport, frame)
        try:
            return await sent.response
        except asyncio.CancelledError:
            # The caller timed out. If this is the oldest unanswered request, the broker may be
            # down, so the connection is aborted.
            if self._sent and self._sent[0] is sent:
                self.abort()
            raise

    def close(self) -> None:
        if self.is_open:
            self.is_open = False
            self._transport.close()

    def abort(self) -> None:
        self.is_open = False
        self._transport.abort()

    def _error(self) -> KafkaError:
        message = f"broker at {self._address}: {self.lost_reason}"
        return KafkaError(ErrorCode.NETWORK_EXCEPTION, message)

    # -- called by the transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self.is_open = True

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_open = False
        while self._sent:
            response = self._sent.popleft().response
            if not response.done():
                response.set_exception(self._error())

    def data_received(self, data: bytes) -> None:
        self._received += data
        while len(self._received) >= _SIZE.size:
            size: int = _SIZE.unpack_from(self._received)[0]
            if size > MAX_RESPONSE_BYTES or not self._sent:
                self.lost_reason = "it sent an invalid response"
                self.abort()
                return
            end = _SIZE.size + size
            if len(self._received) < end:
                return
            frame = bytes(memoryview(self._received)[_SIZE.size : end])
            del self._received[:end]
            self._take(self._sent.popleft(), frame)

    def _take(self, sent: _Sent, frame: bytes) -> None:
        try:
            number, message = frames.decode_response(sent.api_key, sent.version, memoryview(frame))
        except frames.WireError as error:
            number, message = -1, error
        if number != sent.correlation_id:
            self._sent.appendleft(sent)
            self.lost_reason = "it sent an invalid response"
            self.abort()
        elif not sent.response.done():
            sent.response.set_result(message)


async def connect(
    address: Address, context: ssl.SSLContext | None, client_id: str
) -> KafkaConnection:
    """Connect to a broker, with TLS if a context is given.

    Raises KafkaError NETWORK_EXCEPTION with the reason.
    """
    connection = KafkaConnection(address, client_id)
    host_and_port = (address.host, address.port)

    def note(reason: str) -> None:
        connection.lost_reason = reason

    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            if context is None:
                loop = asyncio.get_running_loop()
                await loop.create_connection(lambda: connection, *host_and_port)
            else:
                from quorate_broker.tcp import tls  # slow to import, like `config`

                await tls.connect(connection, context, host_and_port, lambda _: None, note)
    except TimeoutError:
        connection.lost_reason = f"no connection within {CONNECT_SECONDS:.0f} s"
        raise connection._error() from None
    except OSError as error:
        connection.lost_reason = error.strerror or str(error)
        raise connection._error() from None
    return connection
