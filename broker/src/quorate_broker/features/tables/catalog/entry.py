"""Separates the REST catalog from the other routes of a port, and loads it at its first use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from starlette.types import ASGIApp, Receive, Scope, Send

from quorate_broker.features.tables.shapes import CATALOG_PATH
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.web.authentication import SignIn
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.errors import KafkaError

if TYPE_CHECKING:
    from quorate_broker.features.tables.catalog.service import Catalog


class Entry:
    """An ASGI middleware. It must precede the port's authentication and authorization, because the
    catalog has its own."""

    def __init__(
        self, app: ASGIApp, open_catalog: Callable[[], Awaitable[Catalog]], sign_in: SignIn
    ) -> None:
        self._app = app
        self._open_catalog = open_catalog
        self._sign_in = sign_in
        self._rest: ASGIApp | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_catalog = scope["type"] == "http" and scope["path"].startswith(f"{CATALOG_PATH}/")
        app = await self._load() if is_catalog else self._app
        await app(scope, receive, send)

    async def _load(self) -> ASGIApp:
        await lazy_imports.prepare("features.tables.catalog.rest")
        from quorate_broker.features.tables.catalog import rest

        try:
            catalog = await self._open_catalog()
        except KafkaError as error:
            return rest.refuse(503, message_of(error))
        if self._rest is None:
            self._rest = rest.build(catalog, self._sign_in)
        return self._rest
