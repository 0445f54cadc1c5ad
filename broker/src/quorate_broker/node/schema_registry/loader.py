"""Builds a broker's parts of the schema registry when they are first needed."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from quorate_broker.node.components import BrokerComponents
from quorate_broker.registry.entry import Loader
from quorate_broker.security.principal import Authorizer

if TYPE_CHECKING:
    from quorate_broker.node.schema_registry.log_leader import LogLeader
    from quorate_broker.registry.calls import Backend


class SchemaTopic:
    """A broker's part in the registry. It serves other brokers even if its own registry is
    disabled, so that a rolling restart can enable the registry."""

    def __init__(self, parts: BrokerComponents, authorizer: Authorizer) -> None:
        self._parts = parts
        self._authorizer = authorizer

    @functools.cached_property
    def leader(self) -> LogLeader:
        from quorate_broker.node.schema_registry.log_leader import LogLeader

        return LogLeader(self._parts)

    def make_service(self, loader: Loader) -> Backend:
        from quorate_broker.node.schema_registry.log_client import LogClient
        from quorate_broker.registry.service import Ports, Service

        parts = self._parts
        ports = Ports(
            LogClient(parts, self.leader),
            loader.worker,
            self._authorizer,
            parts.quota_manager,
            parts.clock,
            lambda: parts.settings,
        )
        return Service(ports, loader.statistics)
