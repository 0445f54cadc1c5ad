"""Manages the connections from a flanking node (a proxy node without storage) to the brokers.

Each user has a separate set of connections, and all anonymous clients share one set.

Connections open on demand, and each connection authenticates separately. The brokers therefore
always control what the user may do. When the password changes or the token expires, the brokers
close the user's connections and reject the next authentication. Read next: `remote`, which uses the
connections; `remote_users`, which tracks all users.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable
from dataclasses import dataclass, field

from quorate_broker import config
from quorate_broker.clock import new_uuid
from quorate_broker.config.network import Address, parse_address
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy import kafka_connection, sign_in
from quorate_broker.proxy.client_tls import ClientTls
from quorate_broker.proxy.kafka_connection import KafkaConnection
from quorate_broker.proxy.sign_in import Credential
from quorate_broker.security.sasl import AuthenticationFailed
from quorate_broker.wire.messages import api_versions

SIGN_IN_SECONDS = 5.0
MAX_SIGN_INS = 50
"""The maximum number of concurrent authentications across all users. The limit exists because
brokers limit the number of unauthenticated connections from one address."""


@dataclass(frozen=True, slots=True)
class Brokers:
    """Opens this node's connections to the brokers. `source` must be a secure random generator."""

    settings: config.Settings
    tls: ClientTls
    source: random.Random
    signing_in: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_SIGN_INS))

    @property
    def bootstrap(self) -> list[Address]:
        """The bootstrap servers in random order, so that flanking nodes spread over the brokers."""
        found = [parse_address(text) for text in self.settings.bootstrap_servers]
        self.source.shuffle(found)
        return found

    async def connect(self, address: Address) -> KafkaConnection:
        """Opens a connection without authenticating. Raises KafkaError NETWORK_EXCEPTION."""
        client_id = f"quorate-flanking-{self.settings.node_id}"
        return await kafka_connection.connect(address, self.tls.kafka, client_id)

    async def probe(self) -> None:
        """Check, without authenticating, that a broker responds. Raises KafkaError
        NETWORK_EXCEPTION."""
        failure = KafkaError(ErrorCode.NETWORK_EXCEPTION, "bootstrap.servers names no broker")
        for address in self.bootstrap:
            try:
                connection = await self.connect(address)
                try:
                    async with asyncio.timeout(SIGN_IN_SECONDS):
                        await connection.ask(api_versions.ApiVersionsRequest())
                        return
                finally:
                    connection.close()
            except KafkaError as error:
                failure = error
            except TimeoutError:
                failure = KafkaError(ErrorCode.NETWORK_EXCEPTION, f"{address} does not answer")
        raise failure


class Connections:
    """The connections of one user; `credential` is None if clients do not authenticate."""

    def __init__(self, brokers: Brokers, credential: Credential | None = None) -> None:
        self._brokers = brokers
        self._credential = credential
        self._mechanisms = sign_in.mechanisms_for(credential) if credential else ()
        self._open: dict[Address, KafkaConnection] = {}
        self._opening: dict[Address, asyncio.Lock] = {}

    async def any(self, known: Iterable[Address] = ()) -> KafkaConnection:
        """Returns an open connection, or opens a connection to a `known` broker or a bootstrap
        server.

        Raises AuthenticationFailed, or KafkaError BROKER_NOT_AVAILABLE.
        """
        for connection in self._open.values():
            if connection.is_open:
                return connection
        reason = "bootstrap.servers names no broker"
        for address in dict.fromkeys([*self._brokers.bootstrap, *known]):
            try:
                return await self.to(address)
            except KafkaError as error:
                reason = error.message or reason
        raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"no broker is reachable: {reason}")

    async def to(self, address: Address) -> KafkaConnection:
        """Returns the connection to this broker.

        Raises AuthenticationFailed, or KafkaError NETWORK_EXCEPTION.
        """
        async with self._opening.setdefault(address, asyncio.Lock()):
            found = self._open.get(address)
            if found is None or not found.is_open:
                found = self._open[address] = await self._connect(address)
            return found

    def close(self) -> None:
        for connection in self._open.values():
            connection.close()
        self._open.clear()

    async def _connect(self, address: Address) -> KafkaConnection:
        if self._credential is None:
            return await self._brokers.connect(address)
        reason = ""
        async with self._brokers.signing_in:
            for mechanism in self._mechanisms:
                try:
                    connection = await self._sign_in(address, self._credential, mechanism)
                except AuthenticationFailed as failure:
                    reason = reason or str(failure)
                else:
                    self._mechanisms = (mechanism,)
                    return connection
        raise AuthenticationFailed(reason)

    async def _sign_in(
        self, address: Address, credential: Credential, mechanism: str
    ) -> KafkaConnection:
        """Connect and authenticate. Raises AuthenticationFailed, KafkaError NETWORK_EXCEPTION."""
        connection = await self._brokers.connect(address)
        nonce = new_uuid(self._brokers.source).hex
        try:
            async with asyncio.timeout(SIGN_IN_SECONDS):
                await sign_in.sign_in(connection, credential, mechanism, nonce)
        except TimeoutError:
            message = f"broker at {address}: no answer within {SIGN_IN_SECONDS:.0f} s"
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, message) from None
        except BaseException:
            connection.close()
            raise
        return connection
