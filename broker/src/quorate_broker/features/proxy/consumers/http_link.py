"""Forwards calls over HTTP, which is used if the sender or the receiver is a flanking node.

Brokers do not trust flanking nodes, so the receiver authenticates the client's own Authorization
header, and the sender presents no certificate. A request that came over HTTPS is forwarded only
over HTTPS, to a node whose certificate is trusted.
"""

from __future__ import annotations

import errno
import re
import ssl

import aiohttp
import msgspec
from starlette.datastructures import Headers
from starlette.types import Scope

from quorate_broker.features.proxy.consumers.calls import MEDIA_TYPE, Call, Reply
from quorate_broker.features.proxy.consumers.forwarding import ABSENT, Unreachable
from quorate_broker.features.proxy.reading.pages import Budget
from quorate_broker.interfaces.web.outgoing import FollowedConnector
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.tcp.certificates import client_context
from quorate_broker.shared.tcp.reloading import CHECK_INTERVAL_S, FileReloader

_ADDRESS = re.compile(r"([\w.-]+|\[[0-9a-fA-F:.]+\]):[0-9]{1,5}", re.ASCII)
_NOT_FOR_THIS_USER = (401, 403, 404)
"""The statuses of a node that rejects the user, or whose version does not support consumers. Such a
node cannot have the user's instance."""


class HttpLink:
    """An HTTP client for other nodes. `truststore` is a PEM file, or empty for the system's CAs."""

    def __init__(self, truststore: str, budget: Budget, clock: Clock) -> None:
        self._files = TlsFiles(truststore=truststore)
        self._budget = budget
        self._clock = clock
        self._tls: FileReloader[ssl.SSLContext] | None = None
        self._tls_checked_ms = 0
        self.session = aiohttp.ClientSession(
            connector=FollowedConnector(limit=0, use_dns_cache=False),
            timeout=aiohttp.ClientTimeout(),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
        )

    async def send(self, node_id: int, address: str, call: Call, scope: Scope) -> Reply:
        """Implements `forwarding.Cluster.send`."""
        if not _ADDRESS.fullmatch(address):
            raise Unreachable(node_id, "the address of its HTTP Proxy is unknown")
        headers = {"content-type": MEDIA_TYPE}
        if credential := Headers(scope=scope).get("authorization"):
            headers["authorization"] = credential
        try:
            async with self.session.post(
                f"{scope['scheme']}://{address}/forwarded",
                data=msgspec.msgpack.encode(call),
                headers=headers,
                ssl=self._context() if scope["scheme"] == "https" else True,
                allow_redirects=False,
            ) as response:
                if response.status in _NOT_FOR_THIS_USER:
                    return ABSENT
                return await self._read(response)
        except (aiohttp.ClientError, OSError, ValueError, msgspec.DecodeError) as error:
            if isinstance(error, OSError) and error.errno == errno.ECONNREFUSED:
                return ABSENT  # the process has ended, and its instances with it
            raise Unreachable(node_id, str(error) or type(error).__name__) from None

    async def _read(self, response: aiohttp.ClientResponse) -> Reply:
        size = response.content_length
        if response.status != 200 or response.content_type != MEDIA_TYPE or size is None:
            raise ValueError(f"it sent an unexpected response with the status {response.status}")
        if self._budget.held_bytes + size > self._budget.limit_bytes:
            raise ValueError(f"this node has no memory left for its response of {size} bytes")
        with self._budget.holding(size):
            return msgspec.msgpack.decode(await response.read(), type=Reply)

    def _context(self) -> ssl.SSLContext:
        now_ms = self._clock.monotonic_ms()
        if self._tls is None:
            self._tls = FileReloader("Client of the HTTP Proxy", self._files, client_context)
        elif now_ms - self._tls_checked_ms >= CHECK_INTERVAL_S * 1000:
            self._tls_checked_ms = now_ms
            self._tls.reload_if_changed()
        return self._tls.current
