"""The app of the registry's port. It answers readiness probes without importing the registry."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING

from starlette.applications import Starlette
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.interfaces.web import authentication, paths
from quorate_broker.interfaces.web.other_sites import RebindingGuard
from quorate_broker.shared import config, lazy_imports

if TYPE_CHECKING:
    from quorate_broker.features.registry.calls import Backend


def build(
    backend: Callable[[], Backend],
    settings: Callable[[], config.Settings],
    sign_in: authentication.SignIn | None,
) -> Starlette:
    @functools.cache
    def load() -> ASGIApp:
        from quorate_broker.features.registry.app import App

        return App(backend())

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        await lazy_imports.prepare("features.registry.service", "features.registry.app")
        await load()(scope, receive, send)

    ready = Route("/status/ready", JSONResponse({"status": "ready"}))
    app = paths.build([ready], {}, authentication.middleware(sign_in, _refuse))
    app.router.default = serve
    app.add_middleware(RebindingGuard, settings, _refuse)
    return app


def _refuse(status: int, message: str) -> Response:
    return JSONResponse({"error_code": status, "message": message}, status)
