"""Opens, checks and ends the sessions of users who have signed in with OpenID Connect.

The page sends a session's secret as a bearer token, which only the dashboard's routes accept.
Read next: `core.metadata.security.sessions`.
"""

from __future__ import annotations

import hashlib
import secrets
from dataclasses import dataclass

from starlette.requests import Request

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.security.principal import Principal
from quorate_broker.core.security.sasl import (
    AuthenticationFailed,
    CheckPassword,
    CheckToken,
    Identity,
)
from quorate_broker.interfaces.kafka.dispatch import BrokerContext

PREFIX = "quorate-session-"
SECRET_BYTES = 32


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
        if (session := self.find(step.token)) is None:
            raise AuthenticationFailed("the session in the dashboard has ended")
        return Identity(
            Principal(session.user), None, session.expires_ms, frozenset(session.groups)
        )

    def find(self, secret: str) -> records.Session | None:
        """Return the session, unless it has ended or expired."""
        session = self.context.image.sessions.get(self._digest(secret))
        return session if session and self.context.clock.wall_ms() < session.expires_ms else None

    async def open(self, user: Identity) -> str:
        """Return the secret of a new session. Raises KafkaError."""
        secret, now_ms = PREFIX + secrets.token_urlsafe(SECRET_BYTES), self.context.clock.wall_ms()
        session = records.Session(
            self._digest(secret),
            user.principal.name,
            tuple(sorted(user.groups)),
            now_ms + self.context.settings.dashboard_oidc_session_ms,
        )
        await self.context.controller(commands.OpenSession(session, now_ms))
        return secret

    async def end(self, secret: str) -> None:
        """End a session on all brokers. Raises KafkaError."""
        await self.context.controller(commands.EndSession(self._digest(secret)))

    def _digest(self, secret: str) -> bytes:
        """The digest includes the provider and the client, so changing them ends all sessions."""
        settings = self.context.settings
        parts = settings.dashboard_oidc_issuer_url, settings.dashboard_oidc_client_id, secret
        return hashlib.sha256("\0".join(parts).encode()).digest()
