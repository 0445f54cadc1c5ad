"""Moves leadership back to the preferred leader, the first replica of each partition.

Replica placement spreads the first replicas evenly over the brokers, so leaders are balanced as
long as the preferred replicas lead. After a restart or a failover, another replica may be the
leader. That leader transfers the leadership back once the preferred replica is in sync. In
addition, its broker must have been alive for five seconds, and must be ready to lead (`fitness`).

Each transfer waits for its turn (`turns`), so that a returning broker is not overloaded. A broker
transfers only partitions that it has led for at least five seconds. If a user chose the current
leader (`leadership_transfer`), the balancer waits five minutes instead, the default of Kafka's
leader.imbalance.check.interval.seconds. Read next:
`partition.partition.Partition.transfer_leadership`.
"""

from __future__ import annotations

import functools
from collections import Counter

from quorate_broker.core.metadata.image import Image, PartitionInfo
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.replicas.fitness import Fitness, Ranking
from quorate_broker.runtime.replicas.leadership_transfer import try_transfer
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing, waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.restart_limits import RESTARTS

CHECK_INTERVAL_S = 1.0
"""The pause between two checks. Balance is not urgent, and each transfer delays clients."""
MANUAL_HOLD_MS = 300_000
"""How long the balancer leaves a leadership alone that an administrator has moved."""


class LeaderBalancer:
    """Transfers this broker's leaderships to the preferred leaders. `run` is the background
    task."""

    def __init__(
        self,
        replica_manager: ReplicaManager,
        ranking: Ranking,
        peers: Peers,
        clock: Clock,
        dynamic_config: DynamicConfig,
    ) -> None:
        self._replica_manager = replica_manager
        self._ranking = ranking
        self._leaders = ranking.leaders
        self._peers = peers
        self._clock = clock
        self._dynamic_config = dynamic_config
        self._alive_since: dict[int, int] = {}
        self._led_since: dict[str, tuple[int, int]] = {}
        """For each group that this broker leads: the term, and the time when this broker became
        leader."""
        self._asked_ms: dict[str, int] = {}
        self._balanced_at: tuple[int, int] | None = None
        """The versions of the metadata and of the leader table at the last check, if this broker
        was then the preferred leader of all partitions that it led."""

    async def run(self) -> None:
        await waiting.every(CHECK_INTERVAL_S, self._run_round)

    async def _run_round(self) -> None:
        if self._dynamic_config.current.auto_leader_rebalance_enable:
            await pacing.finish(self.rebalance(self._clock.monotonic_ms()))

    def rebalance(self, now_ms: int) -> pacing.Steps[int]:
        """Queue transfers to preferred leaders, and return how many were queued."""
        image = self._ranking.image
        self._track_alive(image, now_ms)
        scheduler = self._replica_manager.scheduler
        is_busy = scheduler.balancing or scheduler.catch_ups or scheduler.election_gate.is_closed
        if len(self._alive_since) < 2 or is_busy:
            return 0
        versions = image.version, self._leaders.version
        if versions == self._balanced_at and not self._asked_ms:
            return 0
        self._balanced_at = versions
        begun = 0
        me = self._peers.me.node_id
        led: dict[str, tuple[int, int]] = {}
        for topic, info in image.list_partitions():
            yield
            partition = self._replica_manager.peek(topic.id, info.index)
            if partition is None or not partition.is_leader:
                continue
            group = partition.group
            term = partition.state.term
            since = self._led_since.get(group, (-1, 0))
            led[group] = since if since[0] == term else (term, now_ms)
            if info.wanted[0].node_id == me:
                continue
            self._balanced_at = None
            if self._should_transfer(partition, info, now_ms - led[group][1], now_ms):
                self._asked_ms[group] = now_ms
                begun += 1
                scheduler.enqueue(
                    scheduler.balancing, partition, functools.partial(self._start, info.wanted[0])
                )
        self._led_since = led
        self._asked_ms = {
            g: at for g, at in self._asked_ms.items() if now_ms < at + RESTARTS.return_retry_ms
        }
        return begun

    def list_waiting(self, now_ms: int) -> list[int]:
        """Returns the restarted brokers to which many leaderships have yet to return.

        If another broker stopped now, it would have to hand over those leaderships as well as its
        own. The operator therefore waits until this list is empty.
        """
        image = self._ranking.image
        returned = {
            member
            for member in image.members
            if now_ms - self._alive_since.get(member.node_id, now_ms) < RESTARTS.max_return_ms
            and self._ranking.of_broker(member.node_id) <= Fitness.STARTING
        }
        if not (returned and self._dynamic_config.current.auto_leader_rebalance_enable):
            return []
        missing: Counter[Member] = Counter()
        for topic in image.topics.values():
            groups = topic.groups
            leaders = self._leaders.get_all(groups)
            for info, lead in zip(topic.partitions, leaders, strict=True):
                if info.target is None and lead.leader_id != info.wanted[0].node_id:
                    missing[info.wanted[0]] += 1
        return sorted(one.node_id for one in returned if missing[one] > RESTARTS.few_leaderships)

    def _start(self, preferred: Member, partition: Partition) -> None:
        """Begins a transfer, unless the situation has changed while the partition waited."""
        is_busy = self._replica_manager.scheduler.election_gate.is_closed
        if not is_busy and self._can_lead(preferred, partition):
            try_transfer(partition, preferred.node_id)

    def _track_alive(self, image: Image, now_ms: int) -> None:
        alive = [i for i in image.brokers if self._peers.alive(i)]
        if self._alive_since.keys() != set(alive):
            self._balanced_at = None
        self._alive_since = {i: self._alive_since.get(i, now_ms) for i in alive}

    def _should_transfer(
        self, partition: Partition, info: PartitionInfo, led_ms: int, now_ms: int
    ) -> bool:
        """Whether the preferred replica, which is on another broker, can take over."""
        preferred = info.wanted[0]
        return (
            now_ms - self._alive_since.get(preferred.node_id, now_ms) >= RESTARTS.settle_ms
            and led_ms
            >= (MANUAL_HOLD_MS if self._was_moved_by_user(partition) else RESTARTS.settle_ms)
            and info.target is None
            and partition.group not in self._asked_ms
            and self._can_lead(preferred, partition)
        )

    def _can_lead(self, preferred: Member, partition: Partition) -> bool:
        fitness = self._ranking.of_replica(partition.state, preferred.node_id)
        return fitness is Fitness.READY and preferred in self._ranking.image.members

    def _was_moved_by_user(self, partition: Partition) -> bool:
        moved = self._leaders.by_hand
        return moved.get(partition.group) == partition.state.term
