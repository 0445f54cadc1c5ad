"""Finds the balancer's moves whose new replicas do not catch up.

A copy never ends if producers write faster than the throttle allows. Read next: `planner`.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate_broker.cluster.balancing.plan import Plan, describe_duration
from quorate_broker.cluster.balancing.status import BalancerMove

STALL_MS = 5 * 60_000
STALLED = (
    f"A new replica has come no closer to its leader for {describe_duration(STALL_MS)}. Raise "
    "leader.replication.throttled.rate above the rate of writes, or check the disks and network."
)


class CopyProgress:
    def __init__(self) -> None:
        self._best: dict[BalancerMove, tuple[int, int]] = {}
        """For each move, the fewest bytes that were left to copy, and the time of that figure."""

    def review(self, plan: Plan, running: Iterable[BalancerMove]) -> None:
        """Report the copies that have stalled although their brokers are running."""
        before, self._best, now_ms = self._best, {}, plan.seen.now_ms
        for move in running:
            one = plan.partitions.get(move.key)
            if one is None or not plan.has_majority(one):
                continue
            targets = [node_id for node_id in one.info.adding if node_id in plan.seen.reports]
            if not targets:
                continue
            left = sum(plan.size(one) - plan.size_on(one, node_id) for node_id in targets)
            least, since_ms = before.get(move, (left, now_ms))
            if left < least:
                since_ms = now_ms
            elif now_ms - since_ms >= STALL_MS:
                plan.stalled.append(move.key)
                plan.report(move.goal, STALLED, (), one)
                least = left  # any gain ends the report, however far behind the replica is by now
            self._best[move] = min(least, left), since_ms
