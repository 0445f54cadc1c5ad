"""Trades a user's password for a bearer token, as Iceberg's clients expect.

DuckDB and Trino do not send Basic authentication, but ask the catalog for a token with OAuth's
client credentials. A token is `PREFIX.EXPIRY.SIGNATURE.USER`. It is signed with the user's stored
credential, so every broker can check it without any state, and a new password invalidates it. Only
the catalog accepts these tokens.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote, unquote

from quorate_broker.core.metadata.security.credentials import Credentials
from quorate_broker.core.security.principal import Principal
from quorate_broker.core.security.sasl import (
    AuthenticationFailed,
    CheckPassword,
    CheckToken,
    CredentialChecker,
    Identity,
)
from quorate_broker.core.security.verifiers import Verifier

PREFIX = "quorate-catalog."
LIFETIME_S = 3_600


def issue(name: str, verifier: Verifier, now_ms: int) -> str:
    expiry = str(now_ms + LIFETIME_S * 1000)
    return f"{PREFIX}{expiry}.{_sign(name, verifier, expiry)}.{quote(name, safe='')}"


def verify(token: str, credentials: Credentials, now_ms: int) -> Identity:
    """Return the user to whom a token was issued. Raises AuthenticationFailed."""
    expiry, _, rest = token.removeprefix(PREFIX).partition(".")
    signature, _, quoted = rest.partition(".")
    name = unquote(quoted)
    for verifier in credentials.of(name).values():
        expected = _sign(name, verifier, expiry)
        if hmac.compare_digest(signature.encode(), expected.encode()) and now_ms < int(expiry):
            return Identity(Principal(name), verifier, int(expiry))
    raise AuthenticationFailed("the catalog's token is invalid, or has expired")


def _sign(name: str, verifier: Verifier, expiry: str) -> str:
    key = verifier.stored_key + verifier.server_key
    return hmac.digest(key, f"{PREFIX}{expiry}.{name}".encode(), "sha256").hex()


@dataclass(frozen=True, slots=True)
class TokenChecker:
    """Implements `CredentialChecker` for these tokens, and leaves all else to `others`."""

    others: CredentialChecker
    credentials: Credentials
    wall_ms: Callable[[], int]

    @property
    def has_users(self) -> bool:
        return self.others.has_users

    @property
    def accepts_tokens(self) -> bool:
        return True

    async def check(self, step: CheckPassword | CheckToken) -> Identity:
        if isinstance(step, CheckToken) and step.token.startswith(PREFIX):
            return verify(step.token, self.credentials, self.wall_ms())
        return await self.others.check(step)
