"""The first middleware of the Admin API's port. It protects the port from other web sites.

A site that is open in an administrator's browser can send requests to this port in two ways:

- It names the port's address (cross-site request forgery). The browser then identifies that site
  in `Sec-Fetch-Site` or `Origin`.
- It points its own DNS name at the port's address (DNS rebinding). `Host` then has that name.

Programs reach /v1 under any name, so only a browser's `Host` is checked there. Read next: `app`.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable

from starlette.datastructures import Headers
from starlette.responses import RedirectResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker import config
from quorate_broker.admin.app import error_response

PREFIX = "/ui/"
PEER_METHOD = "dashboard"
"""The name of the request between brokers that carries one of `questions`."""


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
        await self._choose(scope)(scope, receive, send)

    def _choose(self, scope: Scope) -> ASGIApp:
        path, headers = scope["path"], Headers(scope=scope)
        is_browser = _is_browser(headers)
        if is_browser or path.startswith(PREFIX):
            if _is_from_another_site(scope["method"], headers):
                return error_response(403, "requests from other web sites are not accepted")
            host = _host_name(headers.get("host", ""))
            if not _is_own_host(host, self._settings()):
                return error_response(
                    403,
                    f"browsers may not reach this port under the name {host!r}: use an IP address "
                    "or localhost, or add the name to the setting dashboard.allowed.hosts",
                )
        if path == "/ui" or (path == "/" and is_browser):
            return RedirectResponse("ui/")
        return self._dashboard() if path.startswith(PREFIX) else self._app


def _is_browser(headers: Headers) -> bool:
    if "origin" in headers or "sec-fetch-site" in headers:
        return True
    # A GET over plain HTTP has neither header, and Firefox lets scripts replace User-Agent.
    # Node.js also sends Accept-Language, but together with Sec-Fetch-Mode.
    has_language = "accept-language" in headers and "sec-fetch-mode" not in headers
    return has_language or "Gecko" in headers.get("user-agent", "")


def _is_from_another_site(method: str, headers: Headers) -> bool:
    site = headers.get("sec-fetch-site")
    if site is not None:
        follows_link = method == "GET" and headers.get("sec-fetch-dest") == "document"
        return site not in ("same-origin", "none") and not follows_link
    origin = headers.get("origin")
    return origin is not None and origin.partition("://")[2] != headers.get("host")


def _host_name(header: str) -> str:
    if header.startswith("["):
        return header[1:].partition("]")[0]
    return header.partition(":")[0].lower().removesuffix(".")


def _is_own_host(host: str, settings: config.Settings) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        names = ["localhost", settings.admin_host, settings.rpc_advertised.host]
        names += [listener.advertised_host for listener in settings.listeners]
        names += settings.dashboard_allowed_hosts.split(",")
        return bool(host) and host in {name.strip().lower().removesuffix(".") for name in names}
    return True
