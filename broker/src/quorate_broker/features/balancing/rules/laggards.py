"""Measures for how long replicas have been out of sync, whatever the cause.

A broker is *behind* while it is unreachable, is starting or stopping, has a disk that hangs, or has
most of its replicas out of sync. Its times add up until it has been in sync for a while, so a crash
loop counts as one absence. On other brokers, each replica that is out of sync has its own time.

The time stands still while the replicas come closer to their leaders, because a replacement would
have more to copy. Read next: `repairs`, which replaces the replicas.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from quorate_broker.features.balancing.rules.plan import Plan, Steps, describe_duration
from quorate_broker.features.balancing.rules.status import Cause, Goal, Key

RECOVERY_MS = 3 * 60_000
"""An absence ends after so long in sync, or after `balancer.broker.absence.ms` if that is less."""


@dataclass(slots=True)
class _Timer:
    behind_ms: int = 0
    in_sync_ms: int = 0
    is_behind: bool = False
    is_gaining: bool = False
    missing_bytes: int | None = None
    """What the replicas lacked in the previous round, if their broker reported it."""

    def advance(self, elapsed_ms: int, is_behind: bool, missing_bytes: int | None) -> None:
        """Add the elapsed time to the state of the previous round, and note the new state."""
        before = self.missing_bytes
        self.missing_bytes = missing_bytes
        self.is_gaining = (
            before is not None and missing_bytes is not None and missing_bytes < before
        )
        self.behind_ms += elapsed_ms if self.is_behind and not self.is_gaining else 0
        self.in_sync_ms = 0 if is_behind or self.is_behind else self.in_sync_ms + elapsed_ms
        self.is_behind = is_behind

    @property
    def is_running(self) -> bool:
        return self.is_behind and not self.is_gaining


class Laggards:
    """The cluster leader's timers. `behind_ms` has the times that its predecessor has measured."""

    def __init__(self, behind_ms: Mapping[int, int]) -> None:
        self._brokers = {node_id: _Timer(ms) for node_id, ms in behind_ms.items()}
        self._replicas: dict[tuple[Key, int], _Timer] = {}
        self._reviewed_ms: int | None = None
        self._replaced: set[int] = set()
        self.recovered: set[int] = set()
        """The brokers that counted as absent although they ran, and are in sync again."""

    @property
    def behind_ms(self) -> dict[int, int]:
        return {node_id: one.behind_ms for node_id, one in self._brokers.items() if one.behind_ms}

    def review(self, plan: Plan) -> Steps:
        """Advance the timers, and note in the plan which brokers and replicas count as absent."""
        seen = plan.seen
        elapsed_ms = 0 if self._reviewed_ms is None else seen.now_ms - self._reviewed_ms
        self._reviewed_ms = seen.now_ms
        missing: dict[tuple[Key, int], int] = {}
        counts = Counter[int]()
        sums = Counter[int]()
        for assignment in plan.partitions.values():
            in_sync = seen.in_sync(assignment.topic, assignment.info.index)
            for member in assignment.info.voters if in_sync else ():
                node_id = member.node_id
                if node_id not in in_sync and member in assignment.info.wanted:
                    missing[assignment.key, node_id] = plan.count_missing(assignment, node_id)
                    counts[node_id] += 1
                    sums[node_id] += missing[assignment.key, node_id]
            yield
        before = self._brokers
        self._brokers = {}
        for member in seen.image.members:
            node_id = member.node_id
            timer = before.get(member.node_id) or _Timer()
            is_behind = node_id in seen.absent_ms or node_id in seen.restarting
            is_behind |= node_id in seen.hung or 2 * counts[node_id] > plan.held[node_id]
            is_measured = node_id in seen.reports and counts[node_id]
            timer.advance(elapsed_ms, is_behind, sums[node_id] if is_measured else None)
            self._judge_broker(plan, node_id, timer)
        yield from self._review_replicas(plan, missing, elapsed_ms)

    def _judge_broker(self, plan: Plan, node_id: int, timer: _Timer) -> None:
        seen = plan.seen
        delay_ms = plan.settings.balancer_broker_absence_ms
        timer.behind_ms = min(delay_ms, max(timer.behind_ms, seen.absent_ms.get(node_id, 0)))
        self._brokers[node_id] = timer
        if timer.in_sync_ms >= min(RECOVERY_MS, delay_ms):
            timer.behind_ms = 0
            self.recovered |= self._replaced & {node_id}
            self._replaced.discard(node_id)
        if not timer.is_running:
            return
        plan.exclude(node_id)
        if node_id in seen.absent_ms:
            plan.absent_ms[node_id] = max(timer.behind_ms, seen.absent_ms[node_id])
        elif timer.behind_ms >= delay_ms:
            plan.absent_ms[node_id] = timer.behind_ms
            self._replaced.add(node_id)
        elif timer.behind_ms and node_id not in seen.restarting:
            message = (
                f"Broker {node_id} runs, but its replicas do not keep up. The balancer replaces "
                f"them after {describe_duration(delay_ms)} (balancer.broker.absence.ms)."
            )
            plan.report(Goal.ABSENT_BROKER, Cause.OUT_OF_SYNC, message, (node_id,), waiting=True)

    def _review_replicas(
        self, plan: Plan, missing: Mapping[tuple[Key, int], int], elapsed_ms: int
    ) -> Steps:
        before = self._replicas
        self._replicas = {}
        for (key, node_id), size in missing.items():
            broker = self._brokers.get(node_id)
            if node_id in plan.seen.alive and broker is not None and not broker.is_behind:
                timer = self._replicas[key, node_id] = before.get((key, node_id)) or _Timer()
                # A replica may wait for its turn while the broker's other replicas catch up.
                counted_ms = 0 if broker.is_gaining else elapsed_ms
                timer.advance(counted_ms, True, size if node_id in plan.seen.reports else None)
                if timer.is_running and timer.behind_ms >= plan.settings.balancer_broker_absence_ms:
                    plan.stale_ms.setdefault(key, {})[node_id] = timer.behind_ms
            yield
