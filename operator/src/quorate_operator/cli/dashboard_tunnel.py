"""Connections to a broker's Admin API through a running `kubectl port-forward`.

kubectl exits if the pod resets one of its connections. The pod's kernel resets a connection that
the broker closes with unread bytes. This module therefore never sends the closing alert of TLS
(`close_notify`), and it sends a short body in one write with its head, because the broker may
respond without reading it. Read next: `dashboard.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import ssl
from collections.abc import AsyncIterator
from typing import Final, override

from quorate_operator.cli.dashboard_key import Request
from quorate_operator.cli.port_forward import HOST
from quorate_operator.cli.talk import BrokerUnavailable

CHECK_TIMEOUT_S: Final = 5.0
CHUNK_BYTES: Final = 64 * 1024
READINESS_REQUEST: Final = (
    b"GET /v1/status/ready HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"
)


@dataclasses.dataclass(frozen=True, slots=True)
class TunnelTls:
    """How to verify a broker's certificate through a forwarded port."""

    context: ssl.SSLContext
    host: str
    signed_in: ssl.SSLContext
    """The context with the operator's certificate, if the user may read it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Tunnel:
    """The local port of a running `kubectl port-forward`."""

    port: int
    https: TunnelTls | None

    async def check(self) -> None:
        """Raises BrokerUnavailable unless the broker responds that it is ready."""
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S), self._connect() as (reader, writer):
                writer.write(READINESS_REQUEST)
                status_line = await reader.readline()
                while await reader.read(CHUNK_BYTES):
                    pass
        except ssl.SSLCertVerificationError as error:
            reason = f"the broker's certificate is not trusted: {error.verify_message}"
            raise BrokerUnavailable(reason) from None
        except OSError:
            raise BrokerUnavailable("the broker does not respond") from None
        if status_line.split()[1:2] != [b"200"]:
            raise BrokerUnavailable("the broker is not ready")

    async def relay(
        self, request: Request, from_browser: asyncio.StreamReader, to_browser: asyncio.StreamWriter
    ) -> bool:
        """Passes on a request with its body, and the response. Returns True if the request may be
        sent again: no response has arrived, and the request only reads or was never sent."""
        may_repeat = True
        with contextlib.suppress(OSError):
            async with (
                self._connect(signs_in=request.has_key) as (from_broker, to_broker),
                asyncio.TaskGroup() as group,
            ):
                may_repeat = request.only_reads
                to_broker.write(request.head + request.short_body)
                upload = group.create_task(_upload(from_browser, to_broker))
                if await _copy(from_broker, to_browser):
                    may_repeat = False
                upload.cancel()
        return may_repeat

    @contextlib.asynccontextmanager
    async def _connect(
        self, *, signs_in: bool = False
    ) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        tcp, protocol = await loop.create_connection(lambda: _WithoutAlert(reader), HOST, self.port)
        writer = asyncio.StreamWriter(tcp, protocol, reader, loop)
        try:
            if self.https is not None:
                context = self.https.signed_in if signs_in else self.https.context
                await writer.start_tls(context, server_hostname=self.https.host)
            yield reader, writer
        finally:
            writer.transport.abort()


class _WithoutAlert(asyncio.StreamReaderProtocol):
    """Closes the TCP connection before asyncio answers the broker's closing alert with its own."""

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._abort = transport.abort
        super().connection_made(transport)

    @override
    def eof_received(self) -> None:
        super().eof_received()
        self._abort()


async def _upload(from_browser: asyncio.StreamReader, to_broker: asyncio.StreamWriter) -> None:
    """Copies a long body. A browser that hangs up also ends the response."""
    await _copy(from_browser, to_broker)
    to_broker.transport.abort()


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> int:
    """Copies until the source ends or a connection fails. Returns the number of bytes read."""
    count = 0
    with contextlib.suppress(OSError):
        while data := await source.read(CHUNK_BYTES):
            count += len(data)
            target.write(data)
            await target.drain()
    return count
