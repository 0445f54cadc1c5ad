"""Manages the connections from a flanking node (a proxy node without storage) to the brokers.

Each user has a separate set of connections, and all anonymous clients share one set.

Connections open on demand, and each connection authenticates separately. The brokers therefore
always control what the user may do. When the password changes or the token expires, the brokers
close the user's connections and reject the next authentication. Read next: `remote`, which uses the
connections; `remote_users`, which tracks all users.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from dataclasses import dataclass, field

from quorate_broker.features.proxy.client_tls import ClientTls
from quorate_broker.interfaces.client import connection
from quorate_broker.interfaces.client.address import Address
from quorate_broker.interfaces.client.network import Dialer, NetworkTransport
from quorate_broker.interfaces.client.sign_in import Credential
from quorate_broker.shared import config
from quorate_broker.shared.config.network import parse_address

MAX_SIGN_INS = 50
"""The maximum number of concurrent authentications across all users. The limit exists because
brokers limit the number of unauthenticated connections from one address."""


@dataclass(slots=True)
class Brokers:
    """Opens this node's connections to the brokers. `source` must be a secure random generator."""

    settings: config.Settings
    """The node replaces them when the cluster's settings change."""
    tls: ClientTls
    source: random.Random
    signing_in: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_SIGN_INS))

    def transport(self, credential: Credential | None = None) -> NetworkTransport:
        """Return the connections of one user, or of clients that do not authenticate."""
        parsed = map(parse_address, self.settings.bootstrap_servers)
        bootstrap = [Address(one.host, one.port) for one in parsed]
        self.source.shuffle(bootstrap)  # spreads the flanking nodes over the brokers
        client_id = f"quorate-flanking-{self.settings.node_id}"
        dialer = Dialer(
            bootstrap=bootstrap,
            connect=lambda address: connection.connect(address, self.tls.kafka, client_id),
            source=self.source,
            credential=lambda: credential,
            signing_in=self.signing_in,
        )
        return NetworkTransport(dialer)

    async def probe(self) -> None:
        """Check, without authenticating, that a broker responds. Raises KafkaError."""
        with contextlib.closing(self.transport()) as transport:
            await transport.connect()
