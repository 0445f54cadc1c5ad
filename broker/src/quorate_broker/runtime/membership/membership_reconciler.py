"""Applies the replica assignments in the metadata to the Raft groups that this broker leads.

A partition reassignment has three steps:

1. The metadata records the target assignment.
2. The partition leader changes the Raft membership to match the target (`want_members`).
3. The leader sends `SettlePartitions`, which makes the target the current assignment.

The reconciler is level-triggered: each reconciliation pass applies the whole target again, so a new
leader continues where the previous leader stopped. Partitions are reconciled only while this
broker's metadata is up to date. Even stale metadata would cause only unnecessary moves, not data
loss, because a new replica cannot vote until it has caught up.

The cluster leader (Kafka's controller) reconciles the Raft group of the metadata log, whose voters
`voters` chooses. It also removes a broker that is being decommissioned, once the balancer has moved
its replicas away and it has lingered. Read next: `replica_reconciler`, which opens newly
assigned replicas.
"""

from __future__ import annotations

import asyncio
import logging
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Image, PartitionInfo
from quorate_broker.core.metadata.membership import voters
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime import scan_interval
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing, waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.membership.membership_reconciler")

BUSY_INTERVAL_S = 0.1
"""The interval between passes while a membership change is in progress."""
WAITING_INTERVAL_S = 2.0
"""The interval between passes while brokers linger, or a better spread of the voters waits."""
KEEPS_UP_MS = 3_000
SCAN_US_PER_PARTITION = 12
MAX_SETTLED = 500
"""The most moves that one command completes. The next scan finds the others again."""

_Arrivals = dict[commands.Settled, tuple[str, list[int], list[int]]]
"""The finished moves, each with its group's name and its brokers before and after the move."""
Moved = Callable[[str, Iterable[int], Iterable[int]], None]


@dataclass(eq=False, kw_only=True)
class MembershipReconciler:
    """Reconciles the members of the groups that this broker leads. `run` is the background task."""

    controller: Controller
    replica_manager: ReplicaManager
    peers: Peers
    clock: Clock
    report: Moved
    """Called for each group that has reached its target."""

    def __post_init__(self) -> None:
        self._triggered = asyncio.Event()
        self._busy = False
        self._is_spread = True
        self._lingering_since_ms: int | None = None
        """Since when this broker has seen all leaving brokers without replicas. Followers measure
        it too, so that an election does not start the wait again."""
        self._settled: dict[tuple[uuid.UUID, int], tuple[int, tuple[Member, ...]]] = {}
        """The term and members of each partition that has reached its target assignment. Such a
        partition is skipped until its term or its target changes."""

    def trigger(self) -> None:
        """Request a pass, because the metadata has changed or this broker leads a new group."""
        self._triggered.set()

    async def run(self) -> None:
        scheduler = self.replica_manager.scheduler
        while True:
            is_waiting = not self._is_spread or self._lingering_since_ms is not None
            idle_s = WAITING_INTERVAL_S if is_waiting else None
            await waiting.at_most(BUSY_INTERVAL_S if self._busy else idle_s, self._triggered.wait())
            await scheduler.election_gate.wait()
            self._triggered.clear()
            try:
                await self._reconcile()
            except KafkaError as error:
                self._busy = True
                log.info("Could not commit the progress of reassignments, retrying: %s", error)
            image = self.controller.image
            await asyncio.sleep(
                scan_interval.scan_interval_s(image.partition_count, SCAN_US_PER_PARTITION)
            )

    async def _reconcile(self) -> None:
        controller = self.controller
        if not controller.caught_up:
            self._busy = self._reconcile_metadata_group() or True
            return
        self._busy = self._reconcile_metadata_group()
        settled, moving = await self._reconcile_partitions(controller.image)
        self._busy = self._busy or moving
        if settled:
            await self._command(commands.SettlePartitions(tuple(settled)))
            for group, before, after in settled.values():
                self.report(group, before, after)
        self._time_lingering(controller.image)
        is_removing = controller.leads and controller.image.draining
        if is_removing and not await self._linger(controller.image):
            self._busy = True
            await self._remove_drained(controller.image)

    async def _command(self, command: commands.Command[object]) -> None:
        await self.controller.command(command)

    def _reconcile_metadata_group(self) -> bool:
        """Apply the metadata group's target. Returns whether a change is still in progress."""
        controller = self.controller
        image = controller.image
        self._is_spread = True
        if not controller.leads or not image.cluster_id:
            return False
        present = controller.partition.state.members
        ready = {one.node_id for one in image.members if self._keeps_up(one)}
        seats = voters.Seats(image, {one.node_id for one in present.voters}, ready)
        chosen = seats.fill()
        self._is_spread = seats.is_spread(chosen)
        # Another target would make Raft revert a change that is in its joint configuration.
        if not present.joint and to_peers(chosen) == set(present.voters):
            chosen = seats.improve(chosen, self.peers.me.node_id)
        others = [one for one in image.members if not one.is_given_up and one not in chosen]
        return not self._set_members(controller.partition, chosen, others)

    def _keeps_up(self, member: Member) -> bool:
        peer = Peer(member.node_id, member.incarnation)
        if peer == self.peers.me:
            return True
        _, caught_up_ms = self.controller.partition.state.contact_with(peer)
        is_recent = self.clock.monotonic_ms() - caught_up_ms <= KEEPS_UP_MS
        return is_recent and self.peers.alive(member.node_id)

    async def _reconcile_partitions(self, image: Image) -> tuple[_Arrivals, bool]:
        """Return the groups that have reached their target, and whether others are still moving."""
        settled: _Arrivals = {}
        before = self._settled
        self._settled = {}
        moving = False
        async for topic, listed in pacing.paced(image.list_partitions()):
            partition = self.replica_manager.peek(topic.id, listed.index)
            if partition is None or not partition.is_leader:
                continue
            if (now := image.topics_by_id.get(topic.id)) is None:  # deleted during a pause
                continue
            info = now.partitions[listed.index]
            key = (topic.id, info.index)
            applied = (partition.state.term, info.wanted)
            wanted, has_lost_disk = _members_with_disk(image, info)
            is_stable = info.target is None or has_lost_disk
            is_applied = is_stable and before.get(key) == applied
            done = is_applied or self._set_members(partition, wanted)
            moving = moving or not done or not is_stable
            if done and is_stable:
                self._settled[key] = applied
            if done and info.target is not None and not is_stable and len(settled) < MAX_SETTLED:
                outcome = commands.Settled(str(topic.id), info.index, info.moves, info.target)
                settled[outcome] = partition.group, _list_ids(info.voters), _list_ids(info.target)
        return settled, moving

    def _set_members(
        self, partition: Partition, voting: Iterable[Member], learners: Iterable[Member] = ()
    ) -> bool:
        """Set the Raft group's target members, and return whether it already has them."""
        return partition.want_members(to_peers(voting), to_peers(learners))

    def _time_lingering(self, image: Image) -> None:
        if not image.departures or voters.is_moving_data(image, voters.list_drained(image)):
            self._lingering_since_ms = None
        elif self._lingering_since_ms is None:
            self._lingering_since_ms = self.clock.monotonic_ms()

    async def _linger(self, image: Image) -> bool:
        """End the planned departures whose time is over. Returns whether all leaving brokers are
        empty, and have to stay."""
        if self._lingering_since_ms is None:
            return False
        waited_ms = self.clock.monotonic_ms() - self._lingering_since_ms
        for node_id, linger_ms in image.departures.items():
            if waited_ms >= linger_ms and node_id in image.draining:
                await self._command(commands.PlanDeparture(node_id, None))
        return image.draining <= image.departures.keys()

    async def _remove_drained(self, image: Image) -> None:
        state = self.controller.partition.state
        for member in voters.list_drained(image):
            node_id = member.node_id
            if node_id in image.departures:
                continue
            # A removed broker is disconnected at once, so no majority may still need its vote.
            if state.membership_settled and to_peers([member]).isdisjoint(state.members.voters):
                log.info("Broker %d is drained and leaves the cluster", node_id)
                await self._command(commands.RemoveBroker(node_id, member.incarnation))
                return


def _list_ids(some: Iterable[Member]) -> list[int]:
    return [one.node_id for one in some]


def _members_with_disk(image: Image, info: PartitionInfo) -> tuple[list[Member], bool]:
    """Return the members that the partition should have, leaving out those with a lost disk.

    The second result is True if any member was left out. In that case the existing replicas are
    kept until the lost disk is replaced, even if the target assignment does not include them.
    """
    wanted = [one for one in info.wanted if not one.is_given_up]
    if len(wanted) == len(info.wanted):
        return wanted, False
    left = [one for one in info.voters if one in image.members and one not in wanted]
    return [*wanted, *left], True


def to_peers(some: Iterable[Member]) -> frozenset[Peer]:
    """Convert members of the metadata to Raft peers."""
    return frozenset(Peer(one.node_id, one.incarnation) for one in some)
