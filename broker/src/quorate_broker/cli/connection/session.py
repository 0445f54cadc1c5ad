"""The connections of one `quorate` command. Each is imported and opened when it is first used."""

from __future__ import annotations

import contextlib
import functools
from argparse import Namespace
from typing import TYPE_CHECKING

from quorate_broker.cli.connection import profile
from quorate_broker.cli.output import CommandError

if TYPE_CHECKING:
    from quorate_broker.cli.connection.admin import Admin
    from quorate_broker.cli.connection.broker_cluster import BrokerCluster
    from quorate_broker.cli.connection.kafka import Kafka
    from quorate_broker.cli.connection.target import Login, Target


class Session:
    """Gives a command the Kafka API and the Admin API of the chosen cluster."""

    def __init__(self, chosen: Namespace, may_prompt: bool = True) -> None:
        self._chosen = chosen
        self._may_prompt = may_prompt
        self._opened = contextlib.ExitStack()

    def close(self) -> None:
        self._opened.close()

    @functools.cached_property
    def options(self) -> profile.Profile:
        return profile.resolve(self._chosen)

    @functools.cached_property
    def kafka(self) -> Kafka:
        from quorate_broker.cli.connection import kafka, target

        if self.options.cluster:
            found = self._resource.kafka_target()
        else:
            found = target.kafka_target(self.options, self._login)
        return self._opened.enter_context(
            contextlib.closing(kafka.Kafka(found, self._chosen.timeout))
        )

    @functools.cached_property
    def admin(self) -> Admin:
        from quorate_broker.cli.connection import admin, target

        if self.options.cluster:
            return admin.Admin(self._resource.admin_target(), self._chosen.timeout)
        found = target.admin_target(self.options, self._login)
        made = admin.Admin(found, self._chosen.timeout)
        if self.options.brokers and not self.options.admin:
            # The default Admin API port may belong to another cluster on the same host.
            expected = self.kafka.metadata([]).cluster_id
            if made.health()["cluster_id"] != expected:
                raise CommandError(
                    f"the Admin API at {found.addresses[0]} belongs to a different cluster than "
                    f"{self.options.brokers}: give the right address with --admin"
                )
        return made

    def find_registry(self) -> Target | None:
        """Return None if the cluster has no schema registry. Raises CommandError."""
        from quorate_broker.cli.connection import registry, target

        if self.options.registry:
            return target.registry_target(self.options, self._login)
        if self.options.cluster:
            return self._resource.registry_target()
        return registry.discover(self.kafka)

    @functools.cached_property
    def _login(self) -> Login:
        from quorate_broker.cli.connection import target

        return target.read_login(self.options, self._may_prompt)

    @functools.cached_property
    def _resource(self) -> BrokerCluster:
        from quorate_broker.cli.connection import broker_cluster

        made = broker_cluster.BrokerCluster(self.options, self._login, self._chosen.timeout)
        return self._opened.enter_context(contextlib.closing(made))
