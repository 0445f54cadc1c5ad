"""Registers the balancer with the broker."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.next_steps import Finding
from quorate_broker.features.balancing import findings, summary
from quorate_broker.features.balancing.rules.status import BalancerStatus, ClusterTraffic
from quorate_broker.features.balancing.service.balancer import REQUESTS, Balancer
from quorate_broker.features.balancing.service.intake import Intake
from quorate_broker.features.balancing.service.meter import Meter
from quorate_broker.interfaces.admin.view import Overview
from quorate_broker.runtime.feature import Feature, JoinedBroker, Tasks
from quorate_broker.runtime.membership.reassignment_progress import request_sizes

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from quorate_broker.interfaces.admin.http.openapi import Endpoint


class BalancingFeature(Feature):
    """Implements `routes.Balancing`."""

    @functools.cached_property
    def balancer(self) -> Balancer:
        broker = self.broker
        parts = broker.parts
        meter = Meter(parts.clock, parts.controller, parts.replica_manager, broker.disk_space)
        intake = Intake(
            dynamic_config=parts.dynamic_config,
            peers=parts.peers,
            controller=parts.controller,
            leaders=parts.leaders,
            replica_manager=parts.replica_manager,
            disk=broker.disk_space,
            request_sizes=functools.partial(request_sizes, parts.peers, parts.calls),
        )
        return Balancer(
            dynamic_config=parts.dynamic_config,
            clock=parts.clock,
            peers=parts.peers,
            calls=parts.calls,
            controller=parts.controller,
            leaders=parts.leaders,
            replica_manager=parts.replica_manager,
            meter=meter,
            intake=intake,
            dns=broker.dns,
            changed=self._view.refresh_soon,
        )

    def join(self, broker: JoinedBroker) -> None:
        super().join(broker)
        broker.parts.calls.handle(REQUESTS, self.balancer.serve)

    def tasks(self) -> Tasks:
        return {"balancer": self.balancer.run()}

    def routes(self) -> list[Endpoint]:
        from quorate_broker.features.balancing import routes

        return routes.routes(self._view, self)

    def metrics(self) -> Iterable[Metric]:
        from quorate_broker.features.balancing import metrics

        return metrics.collect(self.balancer.counters()) if self._joined else ()

    def amend(self, overview: Overview) -> Overview:
        found = summary.summarize(self._view.settings.balancer_mode, self.balancer.latest)
        room = summary.summarize_room(self.balancer.latest)
        return dataclasses.replace(overview, balancer=found, room=room)

    def findings(self, overview: Overview) -> Iterable[Finding]:
        latest = self.balancer.latest
        return findings.explain(latest, overview, self._view.settings) if latest else ()

    async def gather_findings(self, overview: Overview) -> Iterable[Finding]:
        if not any(
            one.is_alive and one.node_id == overview.controller_id for one in overview.members
        ):
            return ()
        return findings.explain(await self.balancer_status(), overview, self._view.settings)

    def avoids(self, node_id: int) -> bool:
        return self._joined is not None and node_id in self.balancer.avoided

    async def balancer_status(self) -> BalancerStatus:
        if self._joined is None:
            return BalancerStatus("starting", self._view.settings.balancer_mode)
        status = await self.balancer.status()
        return findings.add_steps(status, self._view.overview(), self._view.settings)

    async def traffic(self, limit: int) -> ClusterTraffic:
        return await self.balancer.traffic(limit) if self._joined else ClusterTraffic()

    async def level_leaders(self) -> None:
        if self._joined:
            await self.balancer.level_leaders()
