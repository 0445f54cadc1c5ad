"""Sends calls to a registry over HTTP, for flanking nodes, mirrors and the `quorate` command.

The brokers do not trust a flanking node, so each request carries its user's Authorization header.
"""

from __future__ import annotations

import io
import ssl
from collections.abc import Callable, Sequence
from urllib.parse import quote, urlencode

import aiohttp
from yarl import URL

from quorate_broker.features.registry.calls import MEDIA_TYPE, Call, Caller, Reply
from quorate_broker.features.registry.errors import Code, RegistryError
from quorate_broker.interfaces.web.outgoing import FollowedConnector
from quorate_broker.shared import silence

CONNECT_S = 3.0
TIMEOUT_S = 45.0
SHORT_TIMEOUT_S = 6.0
"""How long an attempt may be silent, if its request can safely be retried."""
MIN_ATTEMPTS = 3
"""The minimum number of attempts. Even a single URL is retried, because it may be a Kubernetes
Service that sends the next attempt to another broker."""
MAX_RESPONSE_BYTES = 128 * 1024 * 1024
_FORWARDED_HEADERS = ("Allow", "Retry-After", "WWW-Authenticate")
_NOT_SENT = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError)


class RemoteRegistry:
    """Implements `calls.Backend`. It uses one URL until that URL fails."""

    def __init__(self, urls: Sequence[str], tls: Callable[[], ssl.SSLContext | None]) -> None:
        self._urls = [url.rstrip("/") for url in urls]
        self._tls = tls
        self._session = aiohttp.ClientSession(
            connector=FollowedConnector(limit=0, use_dns_cache=False),
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(sock_connect=CONNECT_S),
            middlewares=(_send_once,),
        )

    async def answer(self, caller: Caller, call: Call) -> Reply:
        # A repeated deletion of the version `latest` would delete a second version.
        can_repeat = call.method != "DELETE"
        for left in reversed(range(max(MIN_ATTEMPTS, len(self._urls)))):
            url = self._urls[0]
            try:
                async with silence.Timeout(SHORT_TIMEOUT_S if can_repeat and left else TIMEOUT_S):
                    reply = await self._send(url, caller, call)
            except (aiohttp.ClientError, OSError) as error:
                problem = f"the registry at {url} did not answer: {str(error) or 'timed out'}"
                self._avoid(url)
                if not can_repeat and not isinstance(error, _NOT_SENT):
                    break
            else:
                if reply.status >= 500:
                    self._avoid(url)
                return reply
        return Reply.refusing(RegistryError(Code.FORWARDING_FAILED, problem))

    async def close(self) -> None:
        await self._session.close()

    def _avoid(self, url: str) -> None:
        self._urls.remove(url)
        self._urls.append(url)

    async def _send(self, url: str, caller: Caller, call: Call) -> Reply:
        path = "/".join(quote(part, safe="") for part in call.path)
        headers = {"Content-Type": MEDIA_TYPE}
        if caller.authorization:
            headers["Authorization"] = caller.authorization
        async with self._session.request(
            call.method,
            URL(f"{url}/{path}?{urlencode(call.query)}", encoded=True),
            data=io.BytesIO(call.body) if call.body else None,
            headers=headers,
            ssl=self._tls() or True,
            allow_redirects=False,
        ) as response:
            found = response.headers
            kept = {name: found[name] for name in _FORWARDED_HEADERS if name in found}
            body = bytearray()
            async for chunk in response.content.iter_any():
                body += chunk
                if len(body) > MAX_RESPONSE_BYTES:
                    raise OSError(f"its response has more than {MAX_RESPONSE_BYTES} bytes")
            return Reply(response.status, bytes(body), kept)


async def _send_once(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Hide a lost connection from aiohttp, which would otherwise repeat a DELETE request."""
    try:
        return await send(request)
    except _NOT_SENT:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(str(error)) from error
