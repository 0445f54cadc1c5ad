"""Opens the Kafka API listeners, the HTTP Proxy and the schema registry at the end of startup.

Read next: `net.clients.server`, `proxy.app`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate_broker.core.security.sasl import AuthenticationUnavailable, Authenticator
from quorate_broker.features.proxy import app as proxy_app
from quorate_broker.features.proxy import throttling
from quorate_broker.features.proxy.consumers import entry as consumer_entry
from quorate_broker.features.proxy.local import LocalPort
from quorate_broker.features.proxy.reading.entry import Loader
from quorate_broker.interfaces.admin.http import access
from quorate_broker.interfaces.net.clients import server
from quorate_broker.interfaces.net.clients.limits import ConnectionLimits, choose_max_idle_ms
from quorate_broker.interfaces.net.tls_ports import make_https
from quorate_broker.interfaces.web import authentication
from quorate_broker.interfaces.web import serve as http
from quorate_broker.interfaces.web.other_sites import RebindingGuard
from quorate_broker.node import peer_requests
from quorate_broker.node.broker import Broker
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.replicas import forwarded_appends
from quorate_broker.runtime.security.http_sign_in import make_sign_in
from quorate_broker.runtime.security.security_status import SecurityState
from quorate_broker.shared import config, lazy_imports

if TYPE_CHECKING:
    from quorate_broker.features.proxy.consumers.forwarding import Cluster
    from quorate_broker.features.proxy.reading.on_broker import LocalBackend


class Listeners:
    """The client listeners of a starting broker. `stack` closes them."""

    def __init__(
        self, stack: contextlib.AsyncExitStack, tasks: asyncio.TaskGroup, broker: Broker
    ) -> None:
        self._stack, self._tasks, self._broker = stack, tasks, broker
        settings = broker.parts.settings
        self._servers = [
            server.Server(broker.context, one, limits(settings), tasks)
            for one in settings.listeners
        ]
        for each in self._servers:
            each.lending = None if broker.data_path is None else broker.data_path.clients
            stack.push_async_callback(each.close)

    async def open(
        self, security: SecurityState, requests: peer_requests.PeerRequests
    ) -> list[server.Server]:
        """Serve clients, and return the Kafka listeners. Raises OSError if a port is in use."""
        _follow_limits(self._broker.parts, self._servers)
        for each in self._servers:
            await each.open()
        await _open_proxy(self._stack, self._tasks, self._broker, security, requests)
        if self._broker.parts.settings.registry_enable:
            await _open_registry(self._stack, self._broker, security)
        return self._servers


def _follow_limits(parts: BrokerComponents, servers: Sequence[server.Server]) -> None:
    def limit() -> None:
        for each in servers:
            each.limit(limits(parts.settings))

    parts.dynamic_config.on_change(
        (
            "socket.request.max.bytes",
            "max.connections",
            "max.connections.per.ip",
            "connections.max.idle.ms",
        ),
        limit,
    )
    limit()


def _find_authenticator(broker: Broker) -> Authenticator:
    """Raises AuthenticationUnavailable, which an HTTP port answers with 503, while it is fenced."""
    if reason := broker.parts.controller.refusal:
        raise AuthenticationUnavailable(f"this broker serves no clients, because {reason}")
    return broker.context.authenticator


async def _open_registry(
    stack: contextlib.AsyncExitStack, broker: Broker, security: SecurityState
) -> None:
    parts, settings = broker.parts, broker.parts.settings
    sign_in = make_sign_in(
        parts.dynamic_config,
        parts.clock,
        settings.registry_authentication_required,
        lambda: _find_authenticator(broker),
    )
    https = make_https("Schema registry", settings.registry_tls, parts.clock)
    security.add_https("schema_registry", https)
    app = broker.features.registry.loader.build_app(sign_in)
    await stack.enter_async_context(
        http.serving(app, settings.registry_host, settings.registry_port, https)
    )


async def _open_proxy(
    stack: contextlib.AsyncExitStack,
    tasks: asyncio.TaskGroup,
    broker: Broker,
    security: SecurityState,
    requests: peer_requests.PeerRequests,
) -> None:
    parts, context, settings = broker.parts, broker.context, broker.parts.settings
    sign_in = make_sign_in(
        parts.dynamic_config,
        parts.clock,
        settings.proxy_authentication_required,
        lambda: _find_authenticator(broker),
    )
    proxy = proxy_app.build(
        LocalPort(context, forwarded_appends.ProxyAppends(parts, context).append),
        settings.proxy_request_max_bytes,
        context.authorizer,
        middleware=[
            *authentication.middleware(sign_in, proxy_app.error_response),
            throttling.middleware(context.quota_manager, context.clock, proxy_app.error_response),
        ],
        client_of=access.client_of,
    )
    proxy.state.registry = broker.features.registry.loader
    reading = Loader(lambda: _load_backend(broker), tasks)
    reading.add_to(proxy, lambda: parts.settings)
    stack.callback(reading.close)
    consumers = _make_consumers(broker, reading, requests)
    consumers.add_to(proxy)
    stack.push_async_callback(consumers.close)
    proxy.add_middleware(RebindingGuard, lambda: parts.settings, proxy_app.error_response)
    parts.dynamic_config.on_change(
        ("proxy.request.max.bytes",),
        lambda: proxy.state.limit(parts.settings.proxy_request_max_bytes),
    )
    https = make_https("HTTP Proxy", settings.proxy_tls, context.clock)
    security.add_https("rest_proxy", https)
    await stack.enter_async_context(
        http.serving(proxy, settings.proxy_host, settings.proxy_port, https)
    )
    stack.callback(reading.end_reads)


def _load_backend(broker: Broker) -> LocalBackend:
    from quorate_broker.features.proxy.reading.on_broker import LocalBackend

    return LocalBackend(broker.context, broker.parts.peers)


def _make_consumers(
    broker: Broker, reading: Loader, requests: peer_requests.PeerRequests
) -> consumer_entry.Loader:
    def load_cluster() -> Cluster:
        from quorate_broker.features.proxy.consumers import on_broker

        return on_broker.LocalCluster(broker.joined, reading.get())

    async def serve(body: bytes) -> bytes:
        await lazy_imports.prepare("features.proxy.consumers.service")
        from quorate_broker.features.proxy.consumers import on_broker

        return await on_broker.serve(consumers.get(), broker.features.registry.loader, body)

    consumers = consumer_entry.Loader(reading, load_cluster)
    requests.register(consumer_entry.PEER_METHOD, serve)
    return consumers


def limits(settings: config.Settings) -> ConnectionLimits:
    """Return the connection limits of a listener."""
    return dataclasses.replace(
        ConnectionLimits(),
        max_frame_bytes=settings.socket_request_max_bytes,
        max_connections=settings.max_connections,
        max_connections_per_ip=settings.max_connections_per_ip,
        max_idle_ms=choose_max_idle_ms(settings.connections_max_idle_ms),
    )
