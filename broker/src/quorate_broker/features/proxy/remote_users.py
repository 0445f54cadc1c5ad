"""Tracks the authenticated users of a flanking node (a node that only serves the HTTP Proxy). Each
user has separate connections to the brokers.

The brokers check every credential: this node stores no users and has no permissions of its own.
When the brokers reject a credential, the node caches the rejection for a short time, so that the
client's retries do not keep the brokers busy. A user who is idle for a minute is removed, together
with the password and the connections.

Each credential has its own connections, because two tokens of one user may differ in their groups
and their expiry. A client may fetch a new token for each request, so a new credential replaces the
least recently used one of its user, or on a full node that of the user who has the most. A replaced
credential stays valid, and connects again at its next use. Read next: `remote`.
"""

from __future__ import annotations

import collections
import hmac
from dataclasses import dataclass, field

from quorate_broker.core.security.principal import Principal
from quorate_broker.core.security.sasl import (
    AuthenticationFailed,
    AuthenticationUnavailable,
    CheckToken,
    Identity,
)
from quorate_broker.features.proxy.connections import Brokers
from quorate_broker.features.proxy.consumers.owners import owner_of
from quorate_broker.features.proxy.remote import RemotePort
from quorate_broker.interfaces.client.sign_in import Credential
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import KafkaError

MAX_USERS = 200
"""The maximum number of credentials with connections. Each has a connection to every partition
leader that its user writes to."""
MAX_PER_USER = 50
"""The maximum number of such credentials of one user, whose programs may each have a token."""
MAX_UNCHECKED = 1_000
"""The maximum number of credentials that wait for the brokers' decision."""
IDLE_MS = 60_000
REFUSED_MS = 2_000
MAX_REFUSED = 1_000
KEY_BYTES = 32
TOKEN_OWNER = Principal("the owner of the token")
"""The placeholder principal for a token, since only the brokers know the owner's name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteIdentity(Identity):
    """A client that the brokers have authenticated, together with its connections to the
    brokers."""

    port: RemotePort
    credential: Credential = field(repr=False)


class RemoteUsers:
    """Implements `security.sasl.CredentialChecker`."""

    has_users = True
    accepts_tokens = True

    def __init__(self, brokers: Brokers, clock: Clock) -> None:
        self._brokers = brokers
        self._clock = clock
        self._key = brokers.source.randbytes(KEY_BYTES)
        self._users: dict[bytes, RemotePort] = {}
        """The connections of the accepted credentials, by a digest of the credential."""
        self._owners: dict[bytes, str] = {}
        """The user of each accepted credential."""
        self._unchecked: dict[bytes, RemotePort] = {}
        """These replace no others, because a token can claim any name until it is verified."""
        self._refused: BoundedMap[bytes, int] = BoundedMap(MAX_REFUSED)
        """The expiry time of each cached rejection, by the digest of the credential."""

    async def check(self, step: Credential) -> RemoteIdentity:
        """Authenticate to the brokers as this user, unless a connection is already open.

        Raises AuthenticationFailed, AuthenticationUnavailable.
        """
        digest = self._digest(step)
        if self._refused.get(digest, 0) > self._clock.monotonic_ms():
            raise AuthenticationFailed("the brokers have just refused the same credential")
        port = self._users.get(digest) or self._unchecked.get(digest) or self._begin(digest, step)
        try:
            await port.connect()
            if digest not in self._users:
                self._accept(digest, port, owner_of(step))
        except AuthenticationFailed:
            self._refuse(digest)
            raise
        except KafkaError as error:
            raise AuthenticationUnavailable(error.message) from None
        finally:
            if self._unchecked.get(digest) is port:
                del self._unchecked[digest]
            if self._users.get(digest) is not port:
                port.retire()
        principal = TOKEN_OWNER if isinstance(step, CheckToken) else Principal(step.name)
        return RemoteIdentity(principal, port=port, credential=step)

    def close_idle(self) -> None:
        """Remove idle users and close their connections. Call this method regularly."""
        before_ms = self._clock.monotonic_ms() - IDLE_MS
        for digest in [key for key, port in self._users.items() if port.used_ms < before_ms]:
            self._remove(digest)

    def close(self) -> None:
        for port in (*self._users.values(), *self._unchecked.values()):
            port.close()
        self._users.clear()
        self._owners.clear()

    def _digest(self, step: Credential) -> bytes:
        if isinstance(step, CheckToken):
            return hmac.digest(self._key, b"token " + step.token.encode(), "sha256")
        name = step.name.encode()
        return hmac.digest(self._key, b"%d %b %b" % (len(name), name, step.password), "sha256")

    def _begin(self, digest: bytes, step: Credential) -> RemotePort:
        if len(self._unchecked) >= MAX_UNCHECKED:
            raise AuthenticationUnavailable(f"{MAX_UNCHECKED} clients are signing in at this node")
        port = self._unchecked[digest] = RemotePort(self._brokers, self._clock, step)
        return port

    def _accept(self, digest: bytes, port: RemotePort, owner: str) -> None:
        counts = collections.Counter([owner, *self._owners.values()])
        largest = owner if counts[owner] > MAX_PER_USER else max(counts, key=counts.__getitem__)
        if counts[owner] > MAX_PER_USER or len(self._users) >= MAX_USERS:
            if counts[largest] == 1:
                raise AuthenticationUnavailable(
                    f"{MAX_USERS} users are already authenticated at this node, which is the limit"
                )
            own = (key for key, name in self._owners.items() if name == largest)
            self._remove(min(own, key=lambda key: self._users[key].used_ms))
        port.is_retired = False  # another request with this credential may have given up
        self._users[digest] = port
        self._owners[digest] = owner

    def _remove(self, digest: bytes) -> None:
        if port := self._users.pop(digest, None):
            del self._owners[digest]
            port.retire()

    def _refuse(self, digest: bytes) -> None:
        self._remove(digest)
        self._refused[digest] = self._clock.monotonic_ms() + REFUSED_MS
