"""Runs the periodic work of a broker. Partitions have their own timers. Read next: `broker`."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from quorate_broker.node.local_replicas import LocalReplicas
from quorate_broker.runtime import memory_watch
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.maintenance.replica_reconciler import ReplicaReconciler
from quorate_broker.runtime.membership import conflicts, copies
from quorate_broker.runtime.membership.flanking_nodes import FlankingNodes
from quorate_broker.runtime.membership.gossip import GossipService
from quorate_broker.runtime.metadata.fence import Fence
from quorate_broker.runtime.replicas.liveness import Liveness
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.runtime.storage.slow_disk import StallWatch


@dataclass(eq=False, kw_only=True)
class Ticker:
    """`run` is the background task. It ticks several times within a broker's timeout."""

    resources: BrokerResources
    replicas: LocalReplicas
    parts: BrokerComponents
    context: NodeContext
    reconciler: ReplicaReconciler
    flanking_nodes: FlankingNodes
    gossip: GossipService

    def __post_init__(self) -> None:
        self._view = self.resources.view
        self._me = self.parts.peers.me.node_id
        self._alive: list[int] = []
        self._wrong_clocks: list[int] = []

    async def run(self) -> None:
        parts = self.parts
        clock = parts.clock
        scheduler = parts.replica_manager.scheduler
        began_ms = clock.monotonic_ms()
        liveness = Liveness(scheduler, parts.peers, parts.leaders, parts.conditions, parts.settings)
        fence = Fence(
            parts.controller, parts.leaders, parts.conditions, parts.dynamic_config, began_ms
        )
        stalls = StallWatch(parts.disks, scheduler.health, began_ms)
        if (collector := self.resources.environment.collector) is not None:
            collector.follow_work()
        while True:
            now_ms = clock.monotonic_ms()
            liveness.tick(now_ms)
            fence.tick(now_ms, self._view.servers)
            if collector is not None:
                collector.review(scheduler.replica_count, now_ms, self._count_client_bytes)
            if self._view.serving and self.reconciler.has_tried_all:
                parts.leaders.starting.discard(self._me)
            alive = self.list_alive()
            self.context.metadata_cache.brokers.record(alive, now_ms)
            self.replicas.events.tick(now_ms)
            self.replicas.slow_disk.tick(now_ms)
            stalls.tick(now_ms)
            self._review_brokers(alive)
            if parts.drop_report.tick(now_ms):
                self._view.refresh_soon()
            self._review_clocks(alive)
            self._report_conflicts()
            self.flanking_nodes.tick(now_ms)
            self.gossip.tick(now_ms)
            parts.leaders.changes.notify()
            parts.controller.changes.notify()
            await asyncio.sleep(liveness.interval_ms / 1000)
            woken_ms = clock.monotonic_ms()
            scheduler.health.record_delay(woken_ms - now_ms - liveness.interval_ms, woken_ms)

    def list_alive(self) -> list[int]:
        """Return the seeds and the registered brokers that are alive, including this one."""
        seeds = {seed.node_id for seed in self.resources.settings.seeds}
        known = seeds.union(self.parts.controller.image.brokers)
        return sorted(filter(self.parts.peers.alive, known))

    def _review_brokers(self, alive: list[int]) -> None:
        """No callback reports that a broker has timed out, so this method polls for changes."""
        before = self._alive
        self._alive = alive
        if alive == before:
            return
        self.replicas.events.brokers_changed(before, alive)
        self.replicas.timeline.brokers_changed(before, alive)
        for node_id in sorted(set(before) - set(alive)):
            self.parts.replica_manager.peer_timed_out(node_id)
        self._view.refresh_soon()

    def _review_clocks(self, alive: list[int]) -> None:
        found = self.parts.clock.find_wrong(self._me, alive)
        if found != self._wrong_clocks:
            self._wrong_clocks = found
            self._view.refresh_soon()

    def _report_conflicts(self) -> None:
        parts = self.parts
        members = self.resources.cluster_memory.known.members
        conflicts.report(parts.peers.list_conflicts(), members, parts.conditions)
        copies.report_unconfirmed(
            self.resources.datadir, parts.controller, parts.peers, parts.conditions
        )

    def _count_client_bytes(self) -> int:
        kinds = self.context.memory_uses.divide(0)
        return sum(kinds.values()) - kinds[memory_watch.REQUESTS] - kinds[memory_watch.RESPONSES]
