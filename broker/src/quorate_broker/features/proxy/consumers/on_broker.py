"""Forwards the requests of HTTP consumers from a broker, and serves those of other brokers.

Between brokers, a request travels over the peer connection and names its client. This also works
for a client that has presented a certificate. Read next: `proxy.consumers.forwarding`.
"""

from __future__ import annotations

import collections
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from starlette.datastructures import Headers
from starlette.types import Scope

from quorate_broker.core.security.principal import ANONYMOUS
from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.features.proxy.consumers import owners
from quorate_broker.features.proxy.consumers.calls import Call, Reply
from quorate_broker.features.proxy.consumers.forwarded import FORWARD, Forwarded
from quorate_broker.features.proxy.consumers.forwarding import ABSENT, Unreachable, timeout_s
from quorate_broker.features.proxy.consumers.service import Consumers
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.reading.fetching import Access
from quorate_broker.features.proxy.reading.service import Reading
from quorate_broker.features.proxy.schema_access import SchemaAccess
from quorate_broker.features.registry.entry import Loader
from quorate_broker.interfaces.admin.flanking.flanking_registry import FIRST_ID
from quorate_broker.interfaces.admin.http import access
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.membership import proxy_addresses
from quorate_broker.runtime.membership.flanking_nodes import FlankingNodes
from quorate_broker.runtime.replicas.forwarded_appends import Sender
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import KafkaError

if TYPE_CHECKING:
    from quorate_broker.features.proxy.consumers.http_link import HttpLink

MAX_IN_FLIGHT = 128
"""The number of slow requests to one broker. The rest of the peer connection's limit is left for
the brokers' own requests."""


@dataclass(eq=False, kw_only=True)
class LocalCluster:
    """Implements `proxy.consumers.forwarding.Cluster`. `list_brokers` returns the other brokers
    that are connected."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    calls: Calls
    list_brokers: Callable[[], list[int]]
    flanking_nodes: FlankingNodes
    reading: Reading

    def __post_init__(self) -> None:
        self._budget = self.reading.fetcher.budget
        self._in_flight: collections.Counter[int] = collections.Counter()
        self._link: HttpLink | None = None

    async def others(self) -> dict[int, str]:
        flanking = proxy_addresses.of_flanking(
            self.flanking_nodes.nodes(), self.dynamic_config.current
        )
        return dict.fromkeys(self.list_brokers(), "") | flanking

    async def send(self, node_id: int, address: str, call: Call, scope: Scope) -> Reply:
        client = access.client_of(scope)
        if node_id < FIRST_ID:
            return await self._ask_broker(node_id, Forwarded(Sender.of(client), call))
        if client.principal != ANONYMOUS and "authorization" not in Headers(scope=scope):
            return ABSENT  # flanking nodes do not accept client certificates
        await lazy_imports.prepare("features.proxy.consumers.http_link")
        if self._link is None:
            from quorate_broker.features.proxy.consumers.http_link import (
                HttpLink,  # aiohttp is large
            )

            truststore = self.dynamic_config.current.ssl_truststore_location
            self._link = HttpLink(truststore, self._budget, self.clock)
        return await self._link.send(node_id, address, call, scope)

    async def close(self) -> None:
        if self._link is not None:
            await self._link.session.close()

    async def _ask_broker(self, node_id: int, asked: Forwarded) -> Reply:
        is_slow = not asked.call.is_immediate
        if is_slow and self._in_flight[node_id] >= MAX_IN_FLIGHT:
            raise Unreachable(node_id, f"{MAX_IN_FLIGHT} requests to it are in progress")
        timeout_ms = int(timeout_s(asked.call) * 1000)
        slots = 1 if is_slow else 0
        self._in_flight[node_id] += slots
        try:
            return await self.calls.ask(node_id, FORWARD, asked, timeout_ms=timeout_ms)
        except NoResponse as error:
            raise Unreachable(node_id, str(error)) from None
        except KafkaError as error:
            if proxy_addresses.is_starting(error):
                return ABSENT
            raise Unreachable(node_id, error.message or error.code.name) from None
        finally:
            self._in_flight[node_id] -= slots


async def serve(consumers: Consumers, registry: Loader, asked: Forwarded) -> Reply:
    """Run a call from another broker, which has already admitted the client."""
    client = asked.sender.client
    schemas = SchemaAccess(registry, lambda loader: loader.client_for(client))
    admitted = Access(consumers.reading.gateway(client), check=lambda: None, schemas=schemas)
    try:
        return await consumers.registry.run(owners.owner_of(client), asked.call, admitted)
    except AuthenticationFailed as failure:  # from a later request to the same instance
        return Reply.refusing(Refusal(401, str(failure)))
