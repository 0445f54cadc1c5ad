"""Registers the balancer with the broker."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.next_steps import Finding
from quorate_broker.features.balancing import findings, summary
from quorate_broker.features.balancing.rules.status import BalancerStatus, ClusterTraffic
from quorate_broker.features.balancing.service.balancer import METHOD, Balancer
from quorate_broker.interfaces.admin.view import Overview
from quorate_broker.runtime.feature import Feature, Requests, Tasks

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from quorate_broker.interfaces.admin.http.openapi import Endpoint


class BalancingFeature(Feature):
    """Implements `routes.Balancing`."""

    @functools.cached_property
    def balancer(self) -> Balancer:
        broker = self.broker
        return Balancer(broker.parts, broker.disk_space, broker.dns, self._view.refresh_soon)

    def tasks(self) -> Tasks:
        return {"balancer": self.balancer.run()}

    def requests(self) -> Requests:
        return {METHOD: lambda body: self.balancer.serve(body)}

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
