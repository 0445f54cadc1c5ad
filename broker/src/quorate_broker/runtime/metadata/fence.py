"""Keeps clients away from a broker whose metadata may allow what the cluster has revoked.

A *fenced* broker is listed in `Leaders.fenced`, here and on the other brokers. It then

- closes the connections of Kafka clients, including those that the native extension serves,
- answers 503 on the ports of the HTTP Proxy and the schema registry,
- authorizes only super users in the Admin API, and is not ready,
- hands over its leaderships (`replicas.fitness`), and is left out of Metadata responses.

Read next: `freshness`, which decides when.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable

from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.interfaces.net.clients.server import Server
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.metadata.freshness import MAX_LAG_MS, Freshness
from quorate_broker.runtime.replicas.leaders import Leaders, Report
from quorate_broker.shared.config import DynamicConfig

log = logging.getLogger("quorate_broker.node.metadata.fence")

OUTDATED = f"it has lacked a change of the cluster's metadata for over {MAX_LAG_MS // 1000} s"
ISOLATED = "it has heard of no cluster leader for longer than broker.isolation.timeout.ms"


class Fence:
    """Call `tick` several times a second."""

    def __init__(
        self,
        controller: Controller,
        leaders: Leaders,
        conditions: Conditions,
        dynamic_config: DynamicConfig,
        now_ms: int,
    ) -> None:
        self._controller = controller
        self._leaders = leaders
        self._conditions = conditions
        self._dynamic_config = dynamic_config
        self._freshness = Freshness(now_ms)

    def tick(self, now_ms: int, servers: Iterable[Server]) -> None:
        """`servers` are the open Kafka listeners."""
        self._review(now_ms)
        if (reason := self._find_reason()) != self._controller.refusal:
            self._change(reason)
        for server in servers:
            server.refuse(reason)

    def _review(self, now_ms: int) -> None:
        controller = self._controller
        leaders = self._leaders
        partition = controller.partition
        term = partition.log.term_at(partition.state.commit_index) or 0
        own = Report(term, controller.applied_offset)
        heard = leaders.metadata_reports.values()
        self._freshness.review(now_ms, own, controller.leader_id >= 0, heard)
        leaders.metadata_report = self._freshness.report

    def _find_reason(self) -> str:
        if self._freshness.is_outdated:
            return OUTDATED
        timeout_ms = self._dynamic_config.current.broker_isolation_timeout_ms
        is_isolated = timeout_ms and self._freshness.unheard_ms >= max(timeout_ms, MAX_LAG_MS)
        return ISOLATED if is_isolated else ""

    def _change(self, reason: str) -> None:
        me = self._dynamic_config.current.node_id
        self._controller.refusal = reason
        if reason:
            log.warning(
                "This broker refuses clients, because %s. Check its disk, and the network between "
                "the brokers",
                reason,
            )
            self._leaders.fenced.add(me)
            self._conditions.report(Condition(Trouble.BROKER_FENCED, reason))
        else:
            log.info("This broker has the cluster's metadata, and serves clients again")
            self._leaders.fenced.discard(me)
            self._conditions.clear(Trouble.BROKER_FENCED)
