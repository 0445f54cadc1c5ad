"""Decides when each partition of a broker runs: its timers, elections, transfers and catch-up.

The departure or return of another broker is one event here. The event visits each partition once,
without I/O, and queues only the partitions that have work to do (`turns`). The metadata and the
coordinators' partitions have a timer of their own, and go first in every queue.
Read next: `raft.shared_heartbeats`, `liveness`.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.contacts import BrokerContacts
from quorate_broker.core.raft.health import BrokerHealth
from quorate_broker.core.raft.state import Role
from quorate_broker.runtime.replicas import election_gate
from quorate_broker.runtime.replicas.deadlines import Deadlines
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP
from quorate_broker.runtime.replicas.turns import Priority, Start, Turns, Waves
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.restart_limits import RESTARTS


class Scheduler:
    """The timers and queues of a broker's partitions."""

    def __init__(self, clock: Clock, find_leader: Callable[[str], int]) -> None:
        """`find_leader` returns the broker that has last claimed to lead a group, or -1."""
        self._clock = clock
        self._find_leader = find_leader
        self.health = BrokerHealth()
        self.contacts = BrokerContacts()
        self._internal = Deadlines(clock, self.tick)
        self._ordinary = Deadlines(clock, self.tick)
        self._deadlines: dict[Partition, Deadlines] = {}
        self.elections = Turns(clock, RESTARTS.max_elections, _is_campaigning)
        self.transfers = Waves(clock, _is_changing_leader, are_urgent=True)
        self.balancing = Waves(clock, _is_changing_leader, are_urgent=False)
        """The transfers to preferred leaders. A hand-over does not wait for them."""
        self.catch_ups = Turns(clock, RESTARTS.min_catch_ups, _is_catching_up)
        self._queues = (self.elections, self.transfers, self.balancing, self.catch_ups)
        self._timeout_factor = 1
        self.election_gate = election_gate.ElectionGate(clock.monotonic_ms())

    @property
    def replica_count(self) -> int:
        return len(self._deadlines)

    def add(self, partition: Partition, is_internal: bool) -> None:
        self._deadlines[partition] = self._internal if is_internal else self._ordinary

    def remove(self, partition: Partition) -> None:
        self._deadlines.pop(partition).remove(partition)

    def close(self) -> None:
        self._deadlines.clear()
        self._internal.close()
        self._ordinary.close()

    def update(self, partition: Partition) -> None:
        """Reschedules a partition whose state may have changed."""
        if (deadlines := self._deadlines.get(partition)) is None:
            return
        deadlines.update(partition)
        for turns in self._queues:
            if partition in turns.running:
                turns.review(partition)
        if partition.state.awaits_turn:
            turns = self.catch_ups if self._is_led(partition) else self.elections
            self.enqueue(turns, partition, self._start_election)
            self.election_gate.election_queued(len(self.elections))
        else:
            self.elections.cancel(partition)
        if self.election_gate.is_closed:
            self.review_leader(partition)

    def review_leader(self, partition: Partition) -> None:
        """Opens the election gate if clients can now find the last of the new leaders."""
        gate = self.election_gate
        state = partition.state
        if partition in gate.leaderless and self._has_leader(partition):
            if state.serving or self._is_led(partition):
                gate.leader_found(partition, self._clock.monotonic_ms())
            else:
                gate.leader_elected(partition, self._clock.monotonic_ms())
        if gate.is_closed and not (gate.leaderless or self.elections):
            gate.elections_ended(self._clock.monotonic_ms())

    def await_first_leaders(self) -> None:
        """Closes the election gate of a starting broker if many partitions still need a leader.

        Most of their elections run on other brokers, so this broker's queue does not count them.
        """
        leaderless = [
            each for each in self._deadlines if not (each.state.serving or self._is_led(each))
        ]
        self.election_gate.leaders_lost(leaderless, self._clock.monotonic_ms())

    def enqueue(self, turns: Turns, partition: Partition, start: Start) -> None:
        """Calls `start` when it is the partition's turn."""
        turns.add(partition, self._prioritize(partition), start)

    def _prioritize(self, partition: Partition) -> Priority:
        if self._deadlines.get(partition) is self._internal:
            return Priority.METADATA if partition.group == METADATA_GROUP else Priority.COORDINATOR
        is_active = self._clock.monotonic_ms() - partition.state.appended_ms < RESTARTS.active_ms
        return Priority.ACTIVE if is_active else Priority.IDLE

    def _has_leader(self, partition: Partition) -> bool:
        state = partition.state
        return state.role is Role.LEADER or state.leader_id in self.contacts.reachable

    def _is_led(self, partition: Partition) -> bool:
        """Whether a pre-vote will probably just make another broker's leader resume replication."""
        return self._find_leader(partition.group) in self.contacts.reachable

    def _start_election(self, partition: Partition) -> None:
        if partition.state.awaits_turn:
            self.subtract_pause(now_ms := self._clock.monotonic_ms())
            partition.take_turn(now_ms)

    # -- time

    def tick(self, now_ms: int) -> None:
        """Ticks partitions whose deadline has passed. `Deadlines` calls this automatically."""
        self.subtract_pause(now_ms)
        for deadlines in (self._internal, self._ordinary):
            for partition in deadlines.pop_due(now_ms):
                partition.tick(now_ms)
                deadlines.update(partition)

    def subtract_pause(self, now_ms: int) -> None:
        """Keeps the broker from blaming others for a time in which it did not run itself."""
        if pause_ms := self.health.take_pause_ms(now_ms):
            self.contacts.subtract_pause(pause_ms, now_ms)

    def review(self, now_ms: int) -> None:
        """Ends overdue turns, and shortens the timers after an overload. Call it regularly."""
        for turns in self._queues:
            turns.expire(now_ms)
        self.election_gate.review(len(self.elections), self.health.timeout_factor, now_ms)
        self.catch_ups.limit = max(
            RESTARTS.min_catch_ups, self.replica_count // RESTARTS.replicas_per_catch_up
        )
        before = self._timeout_factor
        self._timeout_factor = self.health.timeout_factor
        if self._timeout_factor < before:
            self._internal.update_all()
            self._ordinary.update_all()

    # -- other brokers

    def peer_lost(self, node_id: int) -> None:
        """Handles a broken connection to another broker, which is reported several times."""
        self.contacts.record_disconnect(node_id)
        self.contacts.notice_ms = self.replica_count // RESTARTS.replicas_per_ms
        affected = [one for one in self._deadlines if one.state.relies_on(node_id)]
        leaderless = [one for one in affected if one.state.leader_id == node_id]
        for partition in affected:
            partition.peer_lost(node_id)
        for partition in self.catch_ups.list_waiting():
            if partition.state.awaits_turn:
                self.update(partition)  # its catch-up may have become an election
        self.election_gate.leaders_lost(leaderless, self._clock.monotonic_ms())

    def contacts_changed(self, node_ids: Set[int]) -> None:
        """Handles brokers that have become reachable or unreachable."""
        have_returned = node_ids <= self.contacts.reachable
        for partition in self._deadlines:
            state = partition.state
            if state.awaits_turn:
                self.update(partition)
            elif state.role is Role.FOLLOWER and state.leader_id not in node_ids:
                continue
            elif have_returned and partition.is_leader:
                self.enqueue(self.catch_ups, partition, self._start_catch_up)
            else:
                partition.contact_changed(self._clock.monotonic_ms(), is_quiet=True)

    def _start_catch_up(self, partition: Partition) -> None:
        now_ms = self._clock.monotonic_ms()
        partition.contact_changed(now_ms)
        partition.tick(now_ms)


def _is_campaigning(partition: Partition) -> bool:
    return partition.state.role is not Role.FOLLOWER and partition.state.is_electing


def _is_catching_up(partition: Partition) -> bool:
    """A follower with a loan has caught up, even if the extension has not reported that yet."""
    state = partition.state
    return (state.loan is None and state.is_electing) or bool(state.catching_up)


def _is_changing_leader(partition: Partition) -> bool:
    return partition.state.is_transferring or partition.state.leader is None
