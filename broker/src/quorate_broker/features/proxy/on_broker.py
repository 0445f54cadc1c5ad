"""Builds a broker's HTTP Proxy, which imports reads and consumers at their first use."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate_broker.features.proxy import app as proxy_app
from quorate_broker.features.proxy import throttling
from quorate_broker.features.proxy.consumers import entry as consumer_entry
from quorate_broker.features.proxy.local import LocalPort
from quorate_broker.features.proxy.produce.refusals import Refusals
from quorate_broker.features.proxy.reading.entry import Loader
from quorate_broker.features.registry import entry as registry_entry
from quorate_broker.interfaces.admin.http import access
from quorate_broker.interfaces.web import authentication
from quorate_broker.interfaces.web.other_sites import RebindingGuard
from quorate_broker.runtime.feature import JoinedBroker
from quorate_broker.runtime.http_ports import HttpPorts
from quorate_broker.runtime.replicas import forwarded_appends

if TYPE_CHECKING:
    from quorate_broker.features.proxy.consumers.forwarding import Cluster
    from quorate_broker.features.proxy.reading.on_broker import LocalBackend


class BrokerProxy:
    """The app of the proxy's port, with the state of its reads and its consumers."""

    def __init__(
        self,
        broker: JoinedBroker,
        ports: HttpPorts,
        registry: registry_entry.Loader,
        refusals: Refusals,
    ) -> None:
        self._broker = broker
        parts = broker.parts
        context = broker.context
        sign_in = ports.make_sign_in(parts.settings.proxy_authentication_required)
        self.app = app = proxy_app.build(
            LocalPort(context, forwarded_appends.ProxyAppends(parts, context).append),
            parts.settings.proxy_request_max_bytes,
            context.authorizer,
            middleware=[
                *authentication.middleware(sign_in, proxy_app.error_response),
                throttling.middleware(parts.quota_manager, parts.clock, proxy_app.error_response),
            ],
            client_of=access.client_of,
        )
        app.state.refusals = refusals
        app.state.settings = lambda: parts.settings
        app.state.request_bytes = lambda: parts.memory.proxy_request_bytes(parts.settings)
        app.state.registry = registry
        self.reading = Loader(self._load_backend, ports.tasks, parts.memory.proxy_response_bytes())
        self.reading.add_to(app, lambda: parts.settings)
        self.consumers = consumer_entry.Loader(self.reading, self._load_cluster)
        self.consumers.add_to(app)
        app.add_middleware(RebindingGuard, lambda: parts.settings, proxy_app.error_response)

    async def close(self) -> None:
        try:
            await self.consumers.close()
        finally:
            self.reading.close()

    def _load_backend(self) -> LocalBackend:
        from quorate_broker.features.proxy.reading.on_broker import LocalBackend

        return LocalBackend(self._broker.context, self._broker.parts.peers)

    def _load_cluster(self) -> Cluster:
        from quorate_broker.features.proxy.consumers import on_broker

        return on_broker.LocalCluster(self._broker, self.reading.get())
