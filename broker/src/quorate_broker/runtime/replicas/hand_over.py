"""Gives this broker's leaderships to fitter brokers (`fitness`).

A broker does so when it stops, while it is in maintenance mode or fenced, while its disk hangs, and
while its disk space is low. In the last case it keeps the metadata and the coordinators, which it
can still write. The transfers begin in waves (`turns`). Read next: `leader_balancer`, the way back.
"""

from __future__ import annotations

import logging

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.quorum import majority
from quorate_broker.runtime.replicas.fitness import Fitness, Ranking
from quorate_broker.runtime.replicas.leadership_transfer import try_transfer
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.restart_limits import RESTARTS

log = logging.getLogger("quorate_broker.node.replicas.leadership_transfer")

CHECK_INTERVAL_S = 0.5
"""How soon a broker that should not lead offers its leaderships. Each check visits them all."""


class HandOver:
    """Queues the transfers. `run` is the background task, and `finish` precedes the shutdown."""

    def __init__(
        self, node_id: int, replica_manager: ReplicaManager, ranking: Ranking, clock: Clock
    ) -> None:
        self._me = node_id
        self._replica_manager = replica_manager
        self._ranking = ranking
        self._leaders = ranking.leaders
        self._clock = clock
        self._attempts: dict[str, tuple[int, int]] = {}
        """For each group of the current hand-over: the time and the target of its last transfer."""
        self._begun_ms = 0
        """When the last partition began its first transfer."""

    async def run(self) -> None:
        await waiting.every(CHECK_INTERVAL_S, self._run_round)

    def _run_round(self) -> None:
        if self._me not in self._leaders.stopping:  # `finish` takes over
            self.review()

    def review(self) -> None:
        """Queue transfers if this broker should not lead, unless the previous ones still wait."""
        scheduler = self._replica_manager.scheduler
        if self._ranking.of_broker(self._me) < Fitness.IN_MAINTENANCE:
            self._attempts.clear()
        elif not scheduler.transfers:
            for partition in filter(self._is_due, self._replica_manager):
                scheduler.enqueue(scheduler.transfers, partition, self._start)

    async def finish(self, timeout_ms: int) -> int:
        """Hand over all leaderships of this broker, which has announced that it is stopping.

        The broker waits until each new leader serves, because its own vote may be needed. It gives
        up `timeout_ms` after the last partition has begun its first transfer.

        Returns the time for the clients to follow: a millisecond for each leadership, or 0 after
        giving up.
        """
        clock = self._clock
        self._attempts.clear()
        began_ms = self._begun_ms = now_ms = clock.monotonic_ms()
        last_ms = began_ms + RESTARTS.max_hand_over_ms
        while (left_ms := min(self._begun_ms + timeout_ms, last_ms) - now_ms) > 0:
            if self._has_ended():
                return min(len(self._attempts), RESTARTS.max_follow_ms)
            self.review()
            await self._leaders.changes.until(self._has_next_step, left_ms / 1000)
            now_ms = clock.monotonic_ms()
        log.warning(
            "The hand-over of leaderships did not finish in %d s: the other replicas will elect the"
            " remaining leaders. Check whether the other brokers are running and not overloaded",
            (now_ms - began_ms) // 1000,
        )
        return 0

    def _has_ended(self) -> bool:
        manager = self._replica_manager
        return not manager.scheduler.transfers and not any(map(self._is_pending, manager))

    def _has_next_step(self) -> bool:
        manager = self._replica_manager
        is_idle = not manager.scheduler.transfers
        return is_idle and (self._has_ended() or any(map(self._is_due, manager)))

    def _is_due(self, partition: Partition) -> bool:
        retry_ms = self._clock.monotonic_ms() - RESTARTS.transfer_retry_ms
        asked_ms, _ = self._attempts.get(partition.group, (retry_ms, -1))
        return asked_ms <= retry_ms and bool(self._list_successors(partition))

    def _start(self, partition: Partition) -> None:
        """Begin one transfer, because two candidates would split the vote.

        The target of the previous attempt is the last choice.
        """
        now_ms = self._clock.monotonic_ms()
        previous = self._attempts.get(partition.group)
        successors = self._list_successors(partition, len(self._attempts) + 1)
        if previous is None:
            self._begun_ms = now_ms
        else:
            successors.sort(key=lambda node_id: node_id == previous[1])
        target = next((one for one in successors if try_transfer(partition, one)), -1)
        self._attempts[partition.group] = now_ms, target

    def _list_successors(self, partition: Partition, turn: int = 0) -> list[int]:
        if not partition.is_leader or self._may_keep(partition):
            return []
        successors = self._ranking.list_successors(partition.state, self._me, turn)
        is_hung = self._me in self._leaders.hung
        if is_hung and len(successors) < majority(len(partition.state.members.voters)):
            return []  # the election needs this broker's vote, but a hung disk cannot store it
        return successors

    def _may_keep(self, partition: Partition) -> bool:
        """Whether this broker can serve the partition, although it may be unfit for others."""
        if self._me in self._ranking.image.maintenance:
            return False
        fitness = self._ranking.of_broker(self._me)
        if fitness is Fitness.LOW_DISK_SPACE:
            return self._replica_manager.is_internal(partition)
        return fitness < Fitness.IN_MAINTENANCE

    def _is_pending(self, partition: Partition) -> bool:
        """Whether a transfer of the partition is possible, or has not produced a leader yet."""
        if partition.is_leader:
            return bool(self._list_successors(partition))
        group = partition.group
        return group in self._attempts and self._leaders.get(group).leader_id in (
            -1,
            self._me,
        )
