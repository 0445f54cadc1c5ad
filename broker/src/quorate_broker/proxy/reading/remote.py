"""Reads on a flanking node, over Kafka connections that sign in with the client's credential."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from starlette.types import Scope

from quorate_broker import config
from quorate_broker.clock import Clock
from quorate_broker.config.network import Address
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.connections import Brokers, Connections
from quorate_broker.proxy.reading.gateway import ANY_BROKER
from quorate_broker.proxy.remote_users import RemoteIdentity
from quorate_broker.proxy.sign_in import Credential
from quorate_broker.wire.messages import fetch, find_coordinator, metadata

MAX_SPARE = 4
"""The maximum number of idle connections that are kept for long polls, per user and broker."""


class RemoteBackend:
    """Implements `service.Backend`."""

    def __init__(
        self, brokers: Brokers, clock: Clock, settings: Callable[[], config.Settings]
    ) -> None:
        self.clock = clock
        self._brokers = brokers
        self._settings = settings

    @property
    def settings(self) -> config.Settings:
        return self._settings()

    def user_of(self, scope: Scope) -> Credential | None:
        identity = scope.get("state", {}).get("identity")
        return identity.credential if isinstance(identity, RemoteIdentity) else None

    def connect(self, user: Credential | None) -> RemoteTransport:
        return RemoteTransport(lambda: Connections(self._brokers, user))

    def watch_credential(self, scope: Scope) -> Callable[[], None]:
        return lambda: None  # the brokers close the connections of an invalid credential


class RemoteTransport:
    """Implements `gateway.Transport`.

    A broker answers the requests of a connection in order, and pauses a connection that exceeds a
    quota. Fetches therefore have separate connections, and each long poll gets its own connection.
    """

    def __init__(self, make: Callable[[], Connections]) -> None:
        self._make = make
        self._control, self._fetching = make(), make()
        self._spare: dict[int, list[Connections]] = {}
        self._addresses: dict[int, Address] = {}

    async def ask(self, node_id: int, request: object, version: int, wait_ms: int) -> Any:
        if not wait_ms:
            shared = self._fetching if isinstance(request, fetch.FetchRequest) else self._control
            return await self._ask(shared, node_id, request, version)
        spare = self._spare.setdefault(node_id, [])
        own = spare.pop() if spare else self._make()
        try:
            return await self._ask(own, node_id, request, version)
        finally:
            if len(spare) < MAX_SPARE:
                spare.append(own)
            else:
                own.close()

    def close(self) -> None:
        self._control.close()
        self._fetching.close()
        for spare in self._spare.values():
            while spare:
                spare.pop().close()

    async def _ask(self, over: Connections, node_id: int, request: object, version: int) -> Any:
        if node_id == ANY_BROKER:
            connection = await over.any(self._addresses.values())
        elif node_id in self._addresses:
            connection = await over.to(self._addresses[node_id])
        else:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {node_id} is not available")
        response = await connection.ask(request, version)
        if isinstance(response, metadata.MetadataResponse):
            self._addresses |= {b.node_id: Address(b.host, b.port) for b in response.brokers}
        elif isinstance(response, find_coordinator.FindCoordinatorResponse) and response.host:
            self._addresses[response.node_id] = Address(response.host, response.port)
        return response
