"""Ranks the brokers that could lead a partition. This module does no I/O.

A leadership moves only to a broker that is fitter than its present leader, so no two brokers pass
it back and forth. Read next: `hand_over` and `leader_balancer`, which move leaderships.
"""

from __future__ import annotations

import enum
from collections.abc import Callable
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.runtime.replicas.leaders import Leaders


class Fitness(enum.IntEnum):
    """How well a broker can lead, from best to worst."""

    READY = enum.auto()
    UNRESOLVED = enum.auto()
    """Clients cannot reach the broker by its DNS name yet."""
    STARTING = enum.auto()
    CATCHING_UP = enum.auto()
    """The broker's replica is in sync, but is still receiving the entries that it has missed."""
    DRAINING = enum.auto()
    IN_MAINTENANCE = enum.auto()
    LOW_DISK_SPACE = enum.auto()
    """The broker serves consumers, but rejects records."""
    UNABLE = enum.auto()
    """The broker is down, stopping or fenced, or its disk hangs."""


@dataclass(frozen=True, slots=True)
class Ranking:
    """Judges brokers by what this broker knows at the time of each call."""

    image: Image
    leaders: Leaders
    is_alive: Callable[[int], bool]
    is_resolvable: Callable[[int], bool]

    def of_broker(self, node_id: int) -> Fitness:
        leaders = self.leaders
        is_out = node_id in leaders.stopping or node_id in leaders.hung or node_id in leaders.fenced
        if is_out or not self.is_alive(node_id):
            return Fitness.UNABLE
        if node_id in leaders.short:
            return Fitness.LOW_DISK_SPACE
        if node_id in self.image.maintenance:
            return Fitness.IN_MAINTENANCE
        if node_id in self.image.draining:
            return Fitness.DRAINING
        if node_id in leaders.starting:
            return Fitness.STARTING
        return Fitness.READY if self.is_resolvable(node_id) else Fitness.UNRESOLVED

    def of_replica(self, state: ReplicaState, node_id: int) -> Fitness:
        """Judge a follower. `state` is the state of the partition's leader."""
        if node_id not in state.in_sync:
            return Fitness.UNABLE
        floor = Fitness.CATCHING_UP if node_id in state.catching_up else Fitness.READY
        return max(floor, self.of_broker(node_id))

    def list_successors(self, state: ReplicaState, me: int, turn: int = 0) -> list[int]:
        """Return the followers that are fitter than this broker, with the fittest first.

        Successive values of `turn` spread the partitions over the fittest followers.
        """
        own = self.of_broker(me)
        ranked = sorted((self.of_replica(state, one), one) for one in state.in_sync - {me})
        fitter = [one for fitness, one in ranked if fitness < own]
        if equals := sum(fitness == ranked[0][0] < own for fitness, _ in ranked):
            first = turn % equals
            fitter[:equals] = fitter[first:equals] + fitter[:first]
        return fitter
