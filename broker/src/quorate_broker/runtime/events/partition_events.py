"""Logs elections, lost leaders, lost quorums and moved replicas.

    leader lost          a local follower's leader timed out, and an election begins
    leader               a local replica was elected, or another broker replaced a lost leader
    quorum lost          the leader steps down because no majority answers, or no leader is elected
    replicas changed     `membership.membership_reconciler` has moved a replica

`event_log` writes the lines and limits their rate.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.runtime.events.event_log import LINES, WINDOW_MS, EventLog, Kind
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.log_rate_limit import LogRateLimit

log = logging.getLogger("quorate_broker.node.events.partition_events")

LEADERLESS_MS = 5_000
"""A partition that has no leader for this long is reported as having lost its quorum. A successful
election takes less time."""


@dataclass(slots=True)
class _LastState:
    """The last known state of a local replica."""

    term: int = -1
    leader_id: int = NO_LEADER
    serves: bool = False
    last_leader_id: int = NO_LEADER
    since_ms: int = 0
    """When the partition became leaderless."""
    is_reported: bool = False
    """Whether the missing leader has been logged."""


class PartitionEvents:
    """Turns the state changes of replicas into log events. Call `tick` several times a second."""

    def __init__(
        self,
        clock: Clock,
        node_id: int,
        event_log: EventLog,
        alive: Callable[[int], bool],
    ) -> None:
        self._clock = clock
        self._node_id = node_id
        self._event_log = event_log
        self._alive = alive
        self._known: dict[str, _LastState] = {}
        self._leaderless: dict[str, Partition] = {}
        self._brokers = LogRateLimit(2 * LINES, WINDOW_MS)

    def remove(self, group: str) -> None:
        """Drop the state of a replica that was removed from this broker."""
        self._known.pop(group, None)
        self._leaderless.pop(group, None)

    def leadership_changed(self, partition: Partition) -> None:
        """Log the events that follow from a change of a local replica's term, leader or role."""
        now_ms = self._clock.monotonic_ms()
        group = partition.group
        state = partition.state
        known = self._known.setdefault(group, _LastState(since_ms=now_ms))
        term = state.term
        leader_id = state.leader_id
        serves = state.serving
        if leader_id == NO_LEADER:
            if known.leader_id != NO_LEADER:
                known.since_ms = now_ms
            if known.leader_id != NO_LEADER and term == known.term and not partition.is_stopped:
                self._report_leader_lost(partition, known)
            self._leaderless[group] = partition
        else:
            self._leaderless.pop(group, None)
            is_news = serves and not (known.serves and known.term == term)
            if is_news or (known.is_reported and leader_id != self._node_id):
                self._report_leader(group, known, leader_id, term)
            if leader_id != self._node_id or serves:
                known.is_reported = False
                known.last_leader_id = leader_id
        known.term = term
        known.leader_id = leader_id
        known.serves = serves

    def _report_leader(self, group: str, known: _LastState, leader_id: int, term: int) -> None:
        before = known.last_leader_id
        was = "" if before == NO_LEADER else f" (was broker {before})"
        if before == leader_id:
            was = " (again)"
        what = f"broker {leader_id} is leader in term {term}{was}"
        self._event_log.report(Kind.LEADER, group, what)

    def _report_leader_lost(self, partition: Partition, known: _LastState) -> None:
        voters = sorted(peer.node_id for peer in partition.state.members.voters)
        if known.leader_id != self._node_id:
            known.is_reported = True
            what = f"leader lost: broker {known.leader_id} (term {known.term}) does not answer"
            self._event_log.report(
                Kind.LEADER_LOST, partition.group, f"{what}; electing a new leader"
            )
        elif self._node_id in voters:
            known.is_reported = True
            what = f"broker {self._node_id} lost its quorum in term {known.term}"
            why = f"it cannot reach a majority of the replicas (brokers {_join_ids(voters)})"
            end = "It has stepped down, and writes wait for a new leader"
            self._event_log.report(
                Kind.QUORUM_LOST, partition.group, f"{what}, because {why}. {end}"
            )

    def replicas_changed(self, group: str, before: Iterable[int], after: Iterable[int]) -> None:
        """Log that a partition has moved to other brokers, or to other disks of its brokers."""
        what = f"replicas are on brokers {_join_ids(after)} (were on {_join_ids(before)})"
        self._event_log.report(Kind.REPLICAS, group, what)

    def brokers_changed(self, before: Collection[int], now: Collection[int]) -> None:
        """Log the brokers that have become reachable or unreachable."""
        now_ms = self._clock.monotonic_ms()
        for node_id in sorted(set(before) ^ set(now)):
            if node_id != self._node_id and self._brokers.take(now_ms):
                if node_id in now:
                    log.info("Broker %d is reachable", node_id)
                else:
                    log.warning("Broker %d is no longer reachable", node_id)

    def members_changed(self, before: Iterable[Member], now: Iterable[Member]) -> None:
        """Log the brokers that have joined or left the cluster, or have a new disk."""
        old = {one.node_id for one in before}
        new = {one.node_id for one in now}
        for node_id in sorted(new - old):
            log.info(
                "Broker %d joined the cluster, which now has brokers %s", node_id, _join_ids(new)
            )
        for node_id in sorted(old - new):
            log.info(
                "Broker %d left the cluster, which now has brokers %s", node_id, _join_ids(new)
            )
        for member in sorted({*now} - {*before}):
            if member.node_id in old:
                log.info(
                    "Broker %d has a new data directory; re-replicating its partitions",
                    member.node_id,
                )

    def tick(self, now_ms: int) -> None:
        """Log the partitions that have had no leader for too long, and any pending summaries."""
        for group in [*self._leaderless]:
            known = self._known[group]
            if now_ms - known.since_ms >= LEADERLESS_MS:
                self._report_no_quorum(self._leaderless.pop(group), known)
        self._event_log.tick(now_ms)

    def _report_no_quorum(self, partition: Partition, known: _LastState) -> None:
        if partition.is_stopped:
            return
        voters = sorted(peer.node_id for peer in partition.state.members.voters)
        away = [one for one in voters if one != self._node_id and not self._alive(one)]
        known.is_reported = True
        why = f" (replicas: {_join_ids(voters)}; unreachable: {_join_ids(away)})" if away else ""
        what = f"no leader for {LEADERLESS_MS // 1000} s{why}; reads and writes wait for a leader"
        self._event_log.report(Kind.QUORUM_LOST, partition.group, what)


def _join_ids(node_ids: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(node_ids)))
