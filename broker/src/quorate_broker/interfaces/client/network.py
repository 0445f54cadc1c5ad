"""Opens, authenticates and reuses the connections of one user to the brokers.

Each connection authenticates separately, with the credential that is current at that time. A
connection is replaced before its session expires. Read next: `connection`, `sign_in`.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import itertools
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.core.wire.messages import (
    add_partitions_to_txn,
    fetch,
    find_coordinator,
    metadata,
    produce,
)
from quorate_broker.interfaces.client import sign_in
from quorate_broker.interfaces.client.address import Address
from quorate_broker.interfaces.client.connection import KafkaConnection
from quorate_broker.interfaces.client.gateway import ANY_BROKER
from quorate_broker.interfaces.client.tokens import Tokens
from quorate_broker.shared import silence
from quorate_broker.shared.errors import ErrorCode, KafkaError

NEXT_ADDRESS_S = 0.5
"""After this time without an answer, the next address is tried as well (as in RFC 8305)."""
MAX_SPARE = 4
"""The default number of idle connections that are kept for long requests, per broker."""


@dataclass(slots=True, kw_only=True)
class Dialer:
    """Opens connections that are ready for requests."""

    bootstrap: Iterable[Address]
    connect: Callable[[Address], Awaitable[KafkaConnection]]
    source: random.Random
    """A secure random generator, for the nonces of SCRAM."""
    credential: Callable[[], sign_in.Credential | None] = lambda: None
    mechanism: str = ""
    """The SASL mechanism. If it is empty, it becomes the first one that the brokers accept."""
    tokens: Tokens | None = None
    """If it is set, it takes the place of `credential` and `mechanism`."""
    extensions: tuple[str, ...] = ()
    """The SASL extensions that are sent with a token, each as NAME=VALUE."""
    cluster_id: str = ""
    """If it is set, brokers of other clusters are refused with INCONSISTENT_CLUSTER_ID."""
    timeout_s: float = 5.0
    signing_in: contextlib.AbstractAsyncContextManager[None] = field(
        default_factory=contextlib.nullcontext
    )
    """Limits the number of concurrent authentications."""

    async def open(self, address: Address) -> KafkaConnection:
        """Raises AuthenticationFailed, or KafkaError NETWORK_EXCEPTION."""
        if self.tokens:
            return await self.tokens.use(lambda token: self._open(address, token, sign_in.OAUTH))
        credential = self.credential()
        failures = []
        if credential is None:
            return await self._open(address, None, "")
        mechanisms = (self.mechanism,) if self.mechanism else sign_in.mechanisms_for(credential)
        async with self.signing_in:
            for mechanism in mechanisms:
                try:
                    connection = await self._open(address, credential, mechanism)
                except AuthenticationFailed as failure:
                    failures.append(failure)
                else:
                    self.mechanism = mechanism
                    return connection
        raise failures[0]

    async def _open(
        self, address: Address, credential: sign_in.Credential | None, mechanism: str
    ) -> KafkaConnection:
        connection = await self.connect(address)
        with contextlib.ExitStack() as on_error:
            on_error.callback(connection.close)
            try:
                async with silence.Timeout(self.timeout_s):
                    await connection.negotiate()
                    if credential is not None:
                        nonce = self.source.randbytes(18).hex()
                        await sign_in.sign_in(
                            connection, credential, mechanism, nonce, self.extensions
                        )
                    if self.cluster_id:
                        await self._check_cluster(connection, address)
            except TimeoutError:
                message = f"broker at {address}: no response in {self.timeout_s:g} s"
                raise KafkaError(ErrorCode.NETWORK_EXCEPTION, message) from None
            on_error.pop_all()
        return connection

    async def _check_cluster(self, connection: KafkaConnection, address: Address) -> None:
        found = (await connection.ask(metadata.MetadataRequest(topics=[]))).cluster_id
        if found != self.cluster_id:
            message = f"the broker at {address} belongs to cluster {found}, not {self.cluster_id}"
            raise KafkaError(ErrorCode.INCONSISTENT_CLUSTER_ID, message)


class _Pool:
    """At most one connection to each broker."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._open: dict[Address, KafkaConnection] = {}
        self._opening: dict[Address, asyncio.Lock] = collections.defaultdict(asyncio.Lock)
        self._last_attempt: dict[Address, int] = {}
        self._attempts = itertools.count(1)

    async def any(self, known: Iterable[Address]) -> KafkaConnection:
        for connection in self._open.values():
            if connection.is_usable:
                return connection
        addresses = dict.fromkeys([*self._dialer.bootstrap, *known])
        # An unresponsive broker costs time, so the next call tries it last.
        ordered = sorted(addresses, key=lambda address: self._last_attempt.get(address, 0))
        errors: list[KafkaError] = []
        for result in await self._race(collections.deque(ordered)):
            if not isinstance(result, Exception):
                return result
            if not isinstance(result, KafkaError):
                raise result
            errors.append(result)
        for error in errors:
            if error.code is ErrorCode.INCONSISTENT_CLUSTER_ID:
                raise error
        reason = errors[0].message if errors else "bootstrap.servers names no broker"
        raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"no broker is reachable: {reason}")

    async def _race(
        self, addresses: collections.deque[Address]
    ) -> list[KafkaConnection | Exception]:
        """Try the addresses until one gives more than a KafkaError, and return all results."""
        results: list[KafkaConnection | Exception] = []
        running: list[asyncio.Task[None]] = []

        async def attempt(address: Address) -> None:
            try:
                results.append(await self.to(address))
            except Exception as error:  # noqa: BLE001 - the caller raises it, outside the group
                results.append(error)

        async with asyncio.TaskGroup() as tasks:
            while (addresses or running) and all(isinstance(one, KafkaError) for one in results):
                if addresses:
                    running.append(tasks.create_task(attempt(addresses.popleft())))
                pause_s = NEXT_ADDRESS_S if addresses else None
                await asyncio.wait(running, timeout=pause_s, return_when=asyncio.FIRST_COMPLETED)
                running = [one for one in running if not one.done()]
            for task in running:
                task.cancel()
        return results

    async def to(self, address: Address) -> KafkaConnection:
        async with self._opening[address]:
            if address in self._open and not self._open[address].is_usable:
                self._open.pop(address).close_when_answered()
            if address not in self._open:
                self._last_attempt[address] = next(self._attempts)
                self._open[address] = await self._dialer.open(address)
            return self._open[address]

    def close(self) -> None:
        while self._open:
            self._open.popitem()[1].close()


class NetworkTransport:
    """Implements `gateway.Transport`.

    A broker answers the requests of a connection in order, and pauses a connection that exceeds a
    quota. Writes and fetches therefore have separate connections, and each other request that may
    wait at the broker gets a connection to itself. The requests of one transactional id always use
    the same connection, because a broker takes those on an older connection for delayed ones.
    """

    def __init__(self, dialer: Dialer, max_spare: int = MAX_SPARE) -> None:
        self._dialer = dialer
        self._max_spare = max_spare
        self._control, self._fetching, self._writing = (_Pool(dialer) for _ in range(3))
        self._spare: dict[int, list[_Pool]] = {}
        self._transacting = [_Pool(dialer) for _ in range(max_spare)]
        self._by_transactional_id: dict[str, _Pool] = {}
        self._addresses: dict[int, Address] = {}

    async def connect(self) -> None:
        """Connect to any broker, unless a connection is open.

        Raises AuthenticationFailed, or KafkaError BROKER_NOT_AVAILABLE.
        """
        await self._control.any(self._addresses.values())

    async def ask(self, node_id: int, request: object, version: int | None, wait_ms: int) -> Any:
        if isinstance(request, produce.ProduceRequest):
            return await self._ask(self._writing, node_id, request, version)
        if not wait_ms:
            shared = self._fetching if isinstance(request, fetch.FetchRequest) else self._control
            return await self._ask(shared, node_id, request, version)
        if name := _find_transactional_id(request):
            known = self._by_transactional_id
            pools = self._transacting
            pool = known.setdefault(name, pools[len(known) % len(pools)])
            return await self._ask(pool, node_id, request, version)
        spare = self._spare.setdefault(node_id, [])
        own = spare.pop() if spare else _Pool(self._dialer)
        try:
            return await self._ask(own, node_id, request, version)
        finally:
            if len(spare) < self._max_spare and self._spare.get(node_id) is spare:
                spare.append(own)
            else:
                own.close()

    def close(self) -> None:
        shared = (self._control, self._fetching, self._writing)
        for pool in itertools.chain(shared, self._transacting, *self._spare.values()):
            pool.close()
        self._spare.clear()

    async def _ask(self, pool: _Pool, node_id: int, request: object, version: int | None) -> Any:
        if node_id == ANY_BROKER:
            connection = await pool.any(self._addresses.values())
        elif node_id in self._addresses:
            connection = await pool.to(self._addresses[node_id])
        else:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {node_id} is not available")
        response = await connection.ask(request, version)
        if isinstance(response, metadata.MetadataResponse):
            self._addresses |= {b.node_id: Address(b.host, b.port) for b in response.brokers}
        elif isinstance(response, find_coordinator.FindCoordinatorResponse) and response.host:
            self._addresses[response.node_id] = Address(response.host, response.port)
        return response


def _find_transactional_id(request: object) -> str | None:
    if isinstance(request, add_partitions_to_txn.AddPartitionsToTxnRequest):
        return request.v3_and_below_transactional_id
    return getattr(request, "transactional_id", None)
