"""A port that serves only metrics, for scrapers that must not reach the Admin API.

The Admin API serves the same metrics, but also accepts requests that change the cluster. The
metrics port requires no authentication, as is usual for metrics. Any client that reaches the port
may read the metrics, even if the Admin API would refuse that client.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from starlette.applications import Starlette
from starlette.routing import Route

from quorate_broker.interfaces.admin.app import ERROR_HANDLERS, error_response
from quorate_broker.interfaces.web import paths, serve
from quorate_broker.interfaces.web.other_sites import RebindingGuard
from quorate_broker.shared import config

PATHS = ("/public_metrics", "/metrics")


def build(admin: Starlette) -> Starlette:
    """Build an app with only the metrics pages of the Admin API, and none of its middleware."""
    pages = [one for one in admin.routes if isinstance(one, Route) and one.path in PATHS]
    return paths.build(pages, ERROR_HANDLERS)


def build_guarded(admin: Starlette, settings: Callable[[], config.Settings]) -> Starlette:
    """Like `build`, but the app refuses the requests of other sites' pages."""
    pages = build(admin)
    pages.add_middleware(RebindingGuard, settings, error_response)
    return pages


async def open_if_wanted(
    stack: contextlib.AsyncExitStack, admin: Starlette, settings: Callable[[], config.Settings]
) -> None:
    """Serve the metrics port, if it is configured, until `stack` is closed. Raises OSError if the
    port cannot be bound."""
    if settings().metrics_port:
        pages = build_guarded(admin, settings)
        await stack.enter_async_context(
            serve.serving(pages, settings().metrics_host, settings().metrics_port)
        )
