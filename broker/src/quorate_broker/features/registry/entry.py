"""Imports the registry on first use, so that it costs neither memory nor start time until then."""

from __future__ import annotations

import collections
import contextlib
import functools
from collections.abc import Callable
from dataclasses import field
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.core.security.principal import Client
from quorate_broker.interfaces.web import authentication, paths
from quorate_broker.interfaces.web.other_sites import RebindingGuard
from quorate_broker.shared import config, lazy_imports
from quorate_broker.shared.data_classes import dataclass

if TYPE_CHECKING:
    from quorate_broker.features.registry.calls import Backend
    from quorate_broker.features.registry.client import RegistryClient
    from quorate_broker.features.registry.schemas.engine import SchemaEngine


@dataclass(slots=True)
class Statistics:
    """The values of a broker's metrics. The sizes are those at the broker's last request."""

    requests: collections.Counter[int] = field(default_factory=collections.Counter)
    """The number of requests by HTTP status."""
    subjects: int = 0
    schemas: int = 0
    size_bytes: int = 0


class Loader:
    """A node's access to the registry."""

    def __init__(
        self,
        settings: Callable[[], config.Settings],
        make_backend: Callable[[Loader], Backend],
        has_child_processes: bool = True,
    ) -> None:
        self.is_enabled = settings().registry_enable
        self.statistics = Statistics()
        self._settings = settings
        self._make_backend = make_backend
        self._has_child_processes = has_child_processes
        self._opened = contextlib.AsyncExitStack()

    @functools.cached_property
    def worker(self) -> SchemaEngine:
        """The node's parser of schemas, which also encodes and decodes records."""
        from quorate_broker.features.registry.schemas.engine import InProcessEngine
        from quorate_broker.features.registry.schemas.worker import WorkerEngine

        engine = WorkerEngine() if self._has_child_processes else InProcessEngine()
        self._opened.push_async_callback(engine.close)
        return engine

    @functools.cached_property
    def backend(self) -> Backend:
        """Return the backend that answers calls. Raises RegistryError if the registry is
        disabled."""
        if not self.is_enabled:
            from quorate_broker.features.registry.errors import RegistryError

            raise RegistryError(404, "the schema registry is disabled: set registry.enable=true")
        backend = self._make_backend(self)
        self._opened.push_async_callback(backend.close)
        return backend

    def client(self, scope: Scope) -> RegistryClient:
        """Return a client that acts as the user of an authenticated HTTP request."""
        from quorate_broker.features.registry import app, client

        return client.RegistryClient(self.backend, app.caller_of(scope))

    def client_for(self, user: Client) -> RegistryClient:
        """Return a client that acts as this user. Only brokers can do that."""
        from quorate_broker.features.registry import calls, client

        return client.RegistryClient(self.backend, calls.Caller(user))

    def build_app(self, sign_in: authentication.SignIn | None) -> Starlette:
        """Build the app of the registry's port."""

        @functools.cache
        def load() -> ASGIApp:
            from quorate_broker.features.registry.app import App

            return App(self.backend)

        async def serve(scope: Scope, receive: Receive, send: Send) -> None:
            await lazy_imports.prepare("features.registry.service", "features.registry.app")
            await load()(scope, receive, send)

        ready = Route("/status/ready", JSONResponse({"status": "ready"}))
        app = paths.build([ready], {}, authentication.middleware(sign_in, _refuse))
        app.router.default = serve
        app.add_middleware(RebindingGuard, self._settings, _refuse)
        return app

    async def close(self) -> None:
        await self._opened.aclose()


def _refuse(status: int, message: str) -> Response:
    return JSONResponse({"error_code": status, "message": message}, status)
