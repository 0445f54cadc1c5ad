"""Lets the routes of the HTTP Proxy call the schema registry on behalf of their client.

Read next: `produce.schema_format`, `registry.decoding`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from starlette.requests import Request

from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.decoding import RecordDecoder
from quorate_broker.features.registry.entry import Loader
from quorate_broker.features.registry.schemas.engine import SchemaEngine

DISABLED = (
    "this format needs the schema registry, which is disabled: set registry.enable to true, or "
    "spec.schemaRegistry.enabled in a BrokerCluster"
)


@dataclass(frozen=True, slots=True)
class SchemaAccess:
    """The proxy's access to the schema registry. Nothing is loaded until `open` is called."""

    loader: Loader | None
    make_client: Callable[[Loader], RegistryClient]

    @classmethod
    def of(cls, request: Request) -> SchemaAccess:
        loader = getattr(request.app.state, "registry", None)
        scope = request.scope
        return cls(loader, lambda loader: loader.client(scope))

    def open(self, code_if_disabled: int) -> tuple[RegistryClient, SchemaEngine]:
        """Return the user's client and the node's worker. Raises Refusal."""
        if self.loader is None or not self.loader.is_enabled:
            raise Refusal(code_if_disabled, DISABLED)
        return self.make_client(self.loader), self.loader.worker

    def decoder(self, *, tagged_unions: bool) -> RecordDecoder:
        return RecordDecoder(*self.open(406), tagged_unions=tagged_unions)
