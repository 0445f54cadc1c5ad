"""Protects the HTTP ports from other web sites that are open in an administrator's browser.

Such a site can send requests to a port in two ways:

- It uses the port's address (cross-site request forgery). The browser then identifies the site in
  `Sec-Fetch-Site` or `Origin`.
- It points its own DNS name at the port's address (DNS rebinding). `Host` then has that name.

`dashboard.entry` refuses both kinds on a broker's Admin API. All other ports use `RebindingGuard`.
On those ports, a forged request can change nothing. Only the HTTP Proxy and the schema registry
accept writes. They refuse every cross-site write that a browser can send without a CORS preflight,
and they never approve the preflight of a write.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.shared import config


class RebindingGuard:
    """Middleware that refuses a browser's request to a loopback address under an unknown name.

    This protects a node on the browser's machine, and a port that `kubectl port-forward` forwards.
    Other addresses are checked only with `http.host.check.always`, because a web application may
    use the name of an Ingress. A container needs that setting: connections to its published ports
    arrive on its own address.
    """

    def __init__(
        self,
        app: ASGIApp,
        settings: Callable[[], config.Settings],
        error_response: Callable[[int, str], Response],
    ) -> None:
        self._app = app
        self._settings = settings
        self._error_response = error_response

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_checked = scope["type"] != "lifespan" and (
            _is_to_loopback(scope) or self._settings().http_host_check_always
        )
        problem = self._find_problem(Headers(scope=scope)) if is_checked else None
        app = self._error_response(403, problem) if problem else self._app
        await app(scope, receive, send)

    def _find_problem(self, headers: Headers) -> str | None:
        # Browsers send Sec-Fetch-Site only to localhost or over HTTPS, and scripts cannot set it.
        # DNS rebinding works in neither case, so a local reverse proxy with TLS may use any name.
        if "sec-fetch-site" in headers or not is_browser(headers):
            return None
        return find_host_problem(headers, self._settings())


def _is_to_loopback(scope: Scope) -> bool:
    address: str = scope["server"][0] if scope.get("server") else ""
    return address == "::1" or address.startswith(("127.", "::ffff:127."))


def is_browser(headers: Headers) -> bool:
    if "origin" in headers or "sec-fetch-site" in headers:
        return True
    # A GET over plain HTTP has neither header. Firefox lets scripts replace User-Agent, so
    # Accept-Language also marks a browser. Node.js sends that header too, but adds Sec-Fetch-Mode.
    has_language = "accept-language" in headers and "sec-fetch-mode" not in headers
    return has_language or "Gecko" in headers.get("user-agent", "")


def is_from_another_site(method: str, headers: Headers) -> bool:
    site = headers.get("sec-fetch-site")
    if site is not None:
        follows_link = method == "GET" and headers.get("sec-fetch-dest") == "document"
        return site not in ("same-origin", "none") and not follows_link
    origin = headers.get("origin")
    return origin is not None and origin.partition("://")[2] != headers.get("host")


def is_allowed_origin(origin: str, settings: config.Settings) -> bool:
    listed = (one.strip().lower().rstrip("/") for one in settings.proxy_allowed_origins.split(","))
    return "://" in origin and origin in listed  # any site can send the origin `null`


def find_reading_problem(headers: Headers, settings: config.Settings, changes: bool) -> str | None:
    """Return an error message if a request for records may come from another site.

    `changes` is true if the request has an effect even if the site cannot see the response.
    """
    if not is_browser(headers) or is_allowed_origin(headers.get("origin", ""), settings):
        return None
    is_foreign = is_from_another_site("POST" if changes else "GET", headers)
    if changes and "sec-fetch-site" not in headers and "origin" not in headers:
        # Over plain HTTP, only Referer reveals that another site has embedded this URL.
        is_foreign = headers.get("referer", "").split("/")[2:3] != [headers.get("host")]
    if is_foreign:
        return (
            "pages of other sites may not read records: add the page's origin to the setting "
            "proxy.allowed.origins"
        )
    return None if "sec-fetch-site" in headers else find_host_problem(headers, settings)


def find_host_problem(headers: Headers, settings: config.Settings) -> str | None:
    """Return an error message if `Host` is neither an IP address nor a name of this node."""
    host = _host_name(headers.get("host", ""))
    if _is_own_host(host, settings):
        return None
    return (
        f"browsers may not reach this port under the name {host!r}: use an IP address "
        "or localhost, or add the name to the setting dashboard.allowed.hosts"
    )


def _host_name(header: str) -> str:
    if header.startswith("["):
        return header[1:].partition("]")[0]
    return header.partition(":")[0].lower().removesuffix(".")


def _is_own_host(host: str, settings: config.Settings) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        names = ["localhost", settings.rpc_advertised.host]
        names += [settings.admin_host, settings.proxy_host, settings.metrics_host]
        names.append(settings.registry_host)
        names += [listener.advertised_host for listener in settings.listeners]
        names += settings.dashboard_allowed_hosts.split(",")
        names += map(_host_name, settings.dashboard_oidc_redirect_url.split("/")[2:3])
        return bool(host) and host in {name.strip().lower().removesuffix(".") for name in names}
    return True
