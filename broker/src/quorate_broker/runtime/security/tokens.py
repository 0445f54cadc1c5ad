"""Verifies bearer tokens with the issuer's keys, which are fetched from its JWKS endpoint.

    run:    fetches the keys at startup, then every sasl.oauthbearer.jwks.endpoint.refresh.ms
    check:  fetches the keys if a token has an unknown key, because keys may rotate at any time

Requests to the issuer are at least ten seconds apart, regardless of what clients send. If the
issuer does not answer, the broker still starts and serves other clients, and the last fetched keys
stay valid.

If a token is signed with an unknown key, the broker's keys may simply be outdated. The broker
therefore rejects the token only if it has fetched the keys since the token arrived. Otherwise it
returns a retriable error, because most clients never retry a rejected token. Read next:
`security.oauth`, `security.jwks`.
"""

from __future__ import annotations

import asyncio
import logging
import pathlib
import re
from collections.abc import Mapping
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

import aiohttp

from quorate_broker.core.security import membership, oauth
from quorate_broker.core.security.jwks import KeySet
from quorate_broker.core.security.sasl import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    CheckToken,
    Identity,
)
from quorate_broker.shared import config
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.config.definitions.sign_on_settings import LOOPBACK
from quorate_broker.shared.config.loading import text_file
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.log_rate_limit import LogRateLimit
from quorate_broker.shared.tcp.certificates import client_context

log = logging.getLogger("quorate_broker.node.security.tokens")

RETRY_MS = 10_000
FETCH_SECONDS = 5.0
MAX_BYTES = 1 << 20
WARNINGS_PER_MINUTE = 5
_HEADERS = {
    # Kubernetes serves only the first media type (RFC 7517, section 8.5). Most other providers
    # serve the second.
    "Accept": "application/jwk-set+json, application/json, */*;q=0.1",
    # Disable compression, so that a response cannot expand beyond MAX_BYTES in memory.
    "Accept-Encoding": "identity",
}
_TOKEN_SETTING = "sasl.oauthbearer.jwks.endpoint.token.location"
_BEARER_TOKEN = re.compile(r"[A-Za-z0-9._~+/-]+=*")
"""The syntax of a bearer token (RFC 6750, section 2.1)."""


class UnknownGroupsLog:
    """Warns of clients whose groups are unknown. `prefix` begins the names of the settings."""

    def __init__(self, clock: Clock, prefix: str) -> None:
        self._clock = clock
        self._prefix = prefix
        self._limit = LogRateLimit(WARNINGS_PER_MINUTE, 60_000)

    def write(self, user: Identity) -> None:
        if user.groups_problem and self._limit.take(self._clock.monotonic_ms(), user.principal):
            log.warning(
                "The groups of %r are unknown, so the denials of all groups apply: %s. Check "
                "%s.groups.claim.name. If the provider omits the claim only for users without "
                "groups, set %s.groups.claim.optional to true",
                *(str(user.principal), user.groups_problem, self._prefix, self._prefix),
            )


class Tokens:
    """Validates the bearer tokens that a broker receives."""

    def __init__(self, settings: config.Settings, clock: Clock) -> None:
        self._url = settings.sasl_oauthbearer_jwks_endpoint_url
        self._authorities = settings.sasl_oauthbearer_ssl_truststore_location
        self._token_file = settings.sasl_oauthbearer_jwks_endpoint_token_location
        self._refresh_ms = settings.sasl_oauthbearer_jwks_endpoint_refresh_ms
        self._rules = oauth.TokenRules(
            settings.sasl_oauthbearer_expected_issuer,
            tuple(settings.sasl_oauthbearer_expected_audience),
            settings.sasl_oauthbearer_sub_claim_name,
            settings.sasl_oauthbearer_clock_skew_seconds,
            settings.sasl_oauthbearer_aud_claim_name,
            membership.Claim(
                settings.sasl_oauthbearer_groups_claim_name,
                settings.sasl_oauthbearer_groups_claim_optional,
            ),
        )
        self._clock = clock
        self._unknown_groups = UnknownGroupsLog(clock, "sasl.oauthbearer")
        self._keys: KeySet | None = None
        self._tried_ms: int | None = None
        """The start time of the last request to the issuer."""
        self._fetched_ms: int | None = None
        """The start time of the request that returned `_keys`."""
        self._fetching = asyncio.Lock()

    async def run(self) -> None:
        """Keep the keys fresh, so that clients seldom wait for the issuer."""
        while True:
            await self._refresh()
            assert self._tried_ms is not None
            period_ms = self._refresh_ms if self._fetched_ms == self._tried_ms else RETRY_MS
            wait_ms = self._tried_ms + period_ms - self._clock.monotonic_ms()
            await asyncio.sleep(max(0, wait_ms) / 1000)

    async def check(self, step: CheckToken) -> Identity:
        """Validate the token, and return the client's identity.

        Raises AuthenticationFailed, AuthenticationUnavailable.
        """
        arrived_ms = self._clock.monotonic_ms()
        token = oauth.read_token(step.token, self._rules, self._clock.wall_ms())
        if step.authzid not in ("", token.claimed.principal.name):
            raise AuthenticationFailed("a client asked to act as another user")
        keys = self._keys
        identity = None if keys is None else keys.verify(token)
        if identity is None:
            await self._refresh()
            if self._keys is not None and self._keys is not keys:
                identity = self._keys.verify(token)
        if identity is not None:
            self._unknown_groups.write(identity)
            return identity
        if self._fetched_ms is None or self._fetched_ms < arrived_ms:
            raise AuthenticationUnavailable("the token's signing key is not known yet")
        raise AuthenticationFailed("token refused: its signing key is not one of the issuer's keys")

    async def _refresh(self) -> None:
        """Fetch the keys, unless the last attempt was less than `RETRY_MS` ago."""
        async with self._fetching:
            now_ms = self._clock.monotonic_ms()
            if self._tried_ms is not None and now_ms - self._tried_ms < RETRY_MS:
                return
            self._tried_ms = now_ms
            try:
                content = await fetch(self._url, self._authorities, self._token_file)
                self._keys = await asyncio.to_thread(KeySet, content)
            except (aiohttp.ClientError, OSError, TimeoutError, ValueError) as error:
                kept = "the previous keys stay in use" if self._keys else "no token is accepted yet"
                reason = str(error) or type(error).__name__
                log.warning(
                    "Keys for tokens could not be read from %s: %s; %s", self._url, reason, kept
                )
            else:
                self._fetched_ms = now_ms


async def fetch(url: str, authorities: str = "", token_file: str = "") -> bytes:
    """Return the content of an http, https or file URL.

    `authorities` is a PEM file with the server's CAs; the default is the system's CAs. `token_file`
    contains a bearer token for the server. Raises ClientError, OSError, TimeoutError, ValueError.
    """
    parts = urlsplit(url)
    if parts.scheme == "file":
        return _within_limit(await asyncio.to_thread(_read_file, unquote(parts.path)))
    headers = {}
    if token_file:  # read each time, because the kubelet rotates the token
        headers["Authorization"] = f"Bearer {await asyncio.to_thread(_read_token, token_file)}"
    status, content = await ask_issuer(url, authorities, headers)
    if status in (401, 403):
        advice = "check the token in" if token_file else "if it needs a token, set"
        raise ValueError(f"status {status} ({advice} {_TOKEN_SETTING})")
    if status != 200:
        raise ValueError(f"status {status}")
    return content


async def ask_issuer(
    url: str, authorities: str, headers: Mapping[str, str], body: str | None = None
) -> tuple[int, bytes]:
    """Send a GET request, or POST a body. Returns the status and the content; raises as `fetch`."""
    trust = await asyncio.to_thread(client_context, TlsFiles(truststore=authorities))
    method = "GET" if body is None else "POST"
    timeout = aiohttp.ClientTimeout(total=FETCH_SECONDS)
    proxy = find_proxy(url)
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            # A proxy would also get the session's headers, so these belong to the request.
            session.request(
                *(method, url),
                headers={**_HEADERS, **headers},
                data=body,
                allow_redirects=False,
                ssl=trust,
                proxy=proxy,
            ) as response,
        ):
            content = b""
            while len(content) <= MAX_BYTES and (more := await response.content.read(MAX_BYTES)):
                content += more
    except (aiohttp.ClientError, TimeoutError) as error:
        if proxy is None:
            raise
        raise ValueError(_describe_failure(proxy, error)) from None
    return response.status, _within_limit(content)


def find_proxy(url: str) -> str | None:
    """Return the HTTP proxy that HTTPS_PROXY, HTTP_PROXY and NO_PROXY choose for a URL."""
    parts = urlsplit(url)
    proxy = getproxies().get(parts.scheme)
    if not proxy or proxy_bypass(parts.netloc):
        return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    if parts.hostname in LOOPBACK and urlsplit(proxy).hostname not in LOOPBACK:
        return None  # secrets may be sent there without TLS, so they must not leave the machine
    return proxy


def _describe_failure(proxy: str, error: Exception) -> str:
    """The proxy's URL may have a password, and some of aiohttp's messages repeat the URL."""
    reason = str(error) if isinstance(error, OSError) and str(error) else type(error).__name__
    if isinstance(error, aiohttp.ClientResponseError):
        reason = f"status {error.status}"
    address = proxy.partition("://")[2].rpartition("@")[2]
    return f"{reason}, through the HTTP proxy {address} (NO_PROXY lists the hosts that need none)"


def _within_limit(content: bytes) -> bytes:
    if len(content) > MAX_BYTES:
        raise ValueError(f"more than {MAX_BYTES} bytes")
    return content


def _read_file(path: str) -> bytes:
    with pathlib.Path(path).open("rb") as file:
        return file.read(MAX_BYTES + 1)


def _read_token(path: str) -> str:
    """Read a bearer token. Raises ValueError, with a message that hides the file's content."""
    try:
        token = text_file.read(pathlib.Path(path)).strip()
    except text_file.UnreadableError as error:
        raise ValueError(f"{path}: {error.text}") from None
    if not _BEARER_TOKEN.fullmatch(token):
        raise ValueError(f"{path}: the file must contain one bearer token and nothing else")
    return token
