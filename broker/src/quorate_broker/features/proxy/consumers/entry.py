"""Adds the routes of consumers to the HTTP Proxy, and imports their code on first use."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from quorate_broker.features.proxy.reading import entry as reading_entry
from quorate_broker.shared import lazy_imports

if TYPE_CHECKING:
    from quorate_broker.features.proxy.consumers.forwarding import Cluster
    from quorate_broker.features.proxy.consumers.service import Consumers

_INSTANCE = "/consumers/{group}/instances/{name}"
_ROUTES = {
    "create": ("POST", "/consumers/{group}"),
    "forwarded": ("POST", "/forwarded"),
    "delete": ("DELETE", _INSTANCE),
    "subscribe": ("POST", f"{_INSTANCE}/subscription"),
    "subscription": ("GET", f"{_INSTANCE}/subscription"),
    "unsubscribe": ("DELETE", f"{_INSTANCE}/subscription"),
    "assign": ("POST", f"{_INSTANCE}/assignments"),
    "assignments": ("GET", f"{_INSTANCE}/assignments"),
    "seek": ("POST", f"{_INSTANCE}/positions"),
    "seek_to_beginning": ("POST", f"{_INSTANCE}/positions/beginning"),
    "seek_to_end": ("POST", f"{_INSTANCE}/positions/end"),
    "commit": ("POST", f"{_INSTANCE}/offsets"),
    "committed": ("GET", f"{_INSTANCE}/offsets"),
    "poll": ("GET", f"{_INSTANCE}/records"),
    "topic": ("GET", "/topics/{topic}"),
    "partitions": ("GET", "/topics/{topic}/partitions"),
    "partition": ("GET", "/topics/{topic}/partitions/{partition}"),
    "offsets": ("GET", "/topics/{topic}/partitions/{partition}/offsets"),
}


class Loader:
    """Creates a node's `Consumers` on first use."""

    def __init__(self, reading: reading_entry.Loader, cluster: Callable[[], Cluster]) -> None:
        self._reading = reading
        self._cluster = cluster
        self._consumers: Consumers | None = None

    def get(self) -> Consumers:
        if self._consumers is None:
            from quorate_broker.features.proxy.consumers.service import Consumers

            self._consumers = Consumers(self._reading.get(), self._cluster())
        return self._consumers

    def add_to(self, proxy: Starlette) -> None:
        for operation, (method, path) in _ROUTES.items():
            route = Route(path, functools.partial(self._handle, operation))
            # HEAD is not allowed, because it would consume records without delivering them.
            route.methods = {method}
            proxy.router.routes.append(route)

    async def close(self) -> None:
        """Let all instances leave their groups. Call this after the HTTP server has stopped."""
        if self._consumers is not None:
            await self._consumers.close()

    async def _handle(self, operation: str, request: Request) -> Response:
        await lazy_imports.prepare("features.proxy.consumers.service")
        if "topic" in request.path_params:
            from quorate_broker.features.proxy.consumers import topic_details

            gateway = self._reading.get().admit(request).gateway
            return await topic_details.describe(operation, gateway, request)
        return await self.get().handle(operation, request)
