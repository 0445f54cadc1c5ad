"""Registers the lag monitor and the diagnosis of groups with the broker."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate_broker.features.consumer_lag import (
    group_explanation,
    queue_states,
    record_sizes,
    unread_records,
)
from quorate_broker.features.consumer_lag.counters import ConsumerGroupCounters
from quorate_broker.features.consumer_lag.lag_monitor import LagMonitor
from quorate_broker.interfaces.admin.view import GroupExplanation
from quorate_broker.runtime.feature import Feature, Requests, Tasks

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from quorate_broker.interfaces.admin.http.openapi import Endpoint


class ConsumerLagFeature(Feature):
    """Implements `routes.GroupDiagnosis`."""

    @functools.cached_property
    def monitor(self) -> LagMonitor:
        context = self.broker.context
        return LagMonitor(self.broker.parts, context, context.groups.log_ends)

    def tasks(self) -> Tasks:
        return {"consumer lag": self.monitor.run()}

    def requests(self) -> Requests:
        return {
            unread_records.METHOD: lambda body: unread_records.serve(self.broker.parts, body),
            record_sizes.METHOD: lambda body: record_sizes.serve(self.broker.parts, body),
            queue_states.METHOD: lambda body: queue_states.serve(
                self.broker.parts, self.broker.context, body
            ),
            group_explanation.METHOD: lambda body: group_explanation.serve(
                self.broker.parts, self.broker.context, self.monitor.trends, body
            ),
        }

    def routes(self) -> list[Endpoint]:
        from quorate_broker.features.consumer_lag import routes

        return routes.routes(self)

    def metrics(self) -> Iterable[Metric]:
        from quorate_broker.features.consumer_lag import metrics

        return metrics.collect(self.counters()) if self._joined else ()

    def counters(self) -> ConsumerGroupCounters:
        context = self.broker.context
        return ConsumerGroupCounters(
            now_ms=context.clock.wall_ms(),
            lags=self.monitor.groups,
            rebalances=context.groups.rebalances,
        )

    async def explain_group(self, group_id: str) -> GroupExplanation:
        parts = self.broker.parts
        context = self.broker.context
        return await group_explanation.explain(parts, context, group_id, self.monitor.trends)
