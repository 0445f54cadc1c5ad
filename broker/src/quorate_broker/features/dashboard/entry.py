"""The first middleware of the Admin API's port: it separates the dashboard from the Admin API.

It also refuses the requests of other web sites, with the checks of `web.other_sites`. Programs may
reach /v1 under any host name, so only requests from browsers are checked there. Read next: `app`.
"""

from __future__ import annotations

from collections.abc import Callable

from starlette.datastructures import Headers
from starlette.responses import RedirectResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.interfaces.admin.app import error_response
from quorate_broker.interfaces.web import other_sites
from quorate_broker.shared import config, lazy_imports

PREFIX = "/ui/"


class Entry:
    """Passes requests below /ui/ to the app that `dashboard` returns, and the others to `app`."""

    def __init__(
        self,
        app: ASGIApp,
        settings: Callable[[], config.Settings],
        dashboard: Callable[[], ASGIApp],
    ) -> None:
        self._app = app
        self._settings = settings
        self._dashboard = dashboard

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["path"].startswith(PREFIX):
            await lazy_imports.prepare("features.dashboard.app", "features.dashboard.on_broker")
        await self._choose(scope)(scope, receive, send)

    def _choose(self, scope: Scope) -> ASGIApp:
        path = scope["path"]
        headers = Headers(scope=scope)
        if other_sites.is_browser(headers) or path.startswith(PREFIX):
            if other_sites.is_from_another_site(scope["method"], headers):
                return error_response(403, "requests from other web sites are not accepted")
            if problem := other_sites.find_host_problem(headers, self._settings()):
                return error_response(403, problem)
        if path in ("/", "/ui"):
            return RedirectResponse("ui/")
        return self._dashboard() if path.startswith(PREFIX) else self._app
