"""Opens, checks and ends the sessions of users who have signed in with OpenID Connect.

The page sends a session's secret as a bearer token, which only the dashboard's routes accept. The
secret ends with the time of the sign-in, so that a broker that is behind with the metadata can tell
a session that it has yet to learn of from one that has ended. Read next:
`core.metadata.security.sessions`.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from dataclasses import dataclass

from starlette.requests import Request

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.security.principal import Principal
from quorate_broker.core.security.sasl import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    CheckPassword,
    CheckToken,
    Identity,
)
from quorate_broker.interfaces.kafka.broker_context import BrokerContext

PREFIX = "quorate-session-"
SECRET_BYTES = 32
NEW_MS = 60_000
"""For how long a session may still be on its way. A broker that lags for longer is fenced."""
ARRIVAL_S = 2
"""How long a request waits for such a session, before the page is told to retry."""
_OPENED_MS = re.compile(r"\.([0-9]{1,15})$")


def secret_of(request: Request) -> str | None:
    """Return the secret of the request's session, or None if it has other credentials."""
    token = request.headers.get("authorization", "").partition(" ")[2].strip()
    return token if token.startswith(PREFIX) else None


@dataclass(frozen=True, slots=True)
class Sessions:
    """Implements `CredentialChecker` for the cluster's users and for sessions."""

    context: BrokerContext

    @property
    def has_users(self) -> bool:
        has_provider = bool(self.context.settings.dashboard_oidc_issuer_url)
        return has_provider or self.context.authenticator.has_users

    @property
    def accepts_tokens(self) -> bool:
        return self.context.authenticator.accepts_tokens

    async def check(self, step: CheckPassword | CheckToken) -> Identity:
        if not (isinstance(step, CheckToken) and step.token.startswith(PREFIX)):
            return await self.context.authenticator.check(step)
        if (session := await self.wait_for(step.token)) is None:
            raise AuthenticationFailed("the session in the dashboard has ended")
        return Identity(
            Principal(session.user), None, session.expires_ms, frozenset(session.groups)
        )

    def find(self, secret: str) -> records.Session | None:
        """Return the session, unless it has ended or expired."""
        session = self.context.image.sessions.get(self._digest(secret))
        return session if session and self.context.clock.wall_ms() < session.expires_ms else None

    async def wait_for(self, secret: str) -> records.Session | None:
        """Like `find`, on a broker that may be behind. Raises AuthenticationUnavailable."""
        if await self.context.leader_changes.until(lambda: not self._may_arrive(secret), ARRIVAL_S):
            return self.find(secret)
        raise AuthenticationUnavailable(
            f"broker {self.context.me} has not received the session yet"
        )

    def _may_arrive(self, secret: str) -> bool:
        image = self.context.image
        digest = self._digest(secret)
        opened = _OPENED_MS.search(secret)
        if opened is None or digest in image.sessions or digest in image.ended_sessions:
            return False
        age_ms = self.context.clock.wall_ms() - int(opened[1])
        return secret.startswith(self._prefix) and abs(age_ms) < NEW_MS

    async def open(self, user: Identity, browser: str = "") -> str:
        """Return the secret of a new session. `browser` is the provider's id of the browser's
        session there, if it has one. Raises KafkaError."""
        now_ms = self.context.clock.wall_ms()
        secret = f"{self._prefix}{secrets.token_urlsafe(SECRET_BYTES)}.{now_ms}"
        session = records.Session(
            self._digest(secret),
            user.principal.name,
            tuple(sorted(user.groups)),
            now_ms + self.context.settings.dashboard_oidc_session_ms,
            self._digest(ascii(browser)) if browser else b"",
        )
        await self.context.controller(commands.OpenSession(session, now_ms))
        return secret

    async def end(self, session: records.Session) -> None:
        """End a session and the others of its browser, on all brokers. Raises KafkaError."""
        others = [
            stored.digest
            for stored in self.context.image.sessions.values()
            if stored.browser and (stored.user, stored.browser) == (session.user, session.browser)
            if stored.digest != session.digest
        ]
        for digest in (*others, session.digest):  # the last one lets the user retry
            await self.context.controller(commands.EndSession(digest))

    @property
    def _prefix(self) -> str:
        """The beginning of the secrets for this provider and client."""
        return PREFIX + self._digest("")[:4].hex()

    def _digest(self, secret: str) -> bytes:
        """The digest includes the provider and the client, so changing them ends all sessions."""
        settings = self.context.settings
        parts = settings.dashboard_oidc_issuer_url, settings.dashboard_oidc_client_id, secret
        return hashlib.sha256("\0".join(parts).encode()).digest()
