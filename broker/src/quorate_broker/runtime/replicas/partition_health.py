"""Finds the partitions that are leaderless, under-replicated or below `min.insync.replicas`.

`admin.view.PartitionState` has the same facts for a single partition. This module makes one scan
without building such an object for each partition, since most partitions are healthy and the counts
are requested often.
"""

from __future__ import annotations

import collections
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas.failure_points import Quorum
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.interfaces.kafka.leadership import Leadership
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.shared import pacing
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.config import DynamicConfig, Settings
from quorate_broker.shared.restart_limits import RESTARTS

MANY_PARTITIONS = 16
"""The result for a topic with so many partitions is kept until the topic or its leaders change."""
BUCKETS: Final = (1000, 100, 10, 1, 0)
MAJORITY_WITHOUT_ONE: Final = 3
"""The fewest replicas that still have a majority when one of them is lost."""


@dataclass(frozen=True, slots=True)
class PartitionHealth:
    """The unhealthy partitions, as paths such as `kafka/topic/0`."""

    leaderless: tuple[str, ...]
    leaderless_singles: int
    """The number of leaderless partitions that have only one replica. They stay offline until their
    broker returns."""
    under_replicated: tuple[str, ...]
    """Partitions that have a leader, and at least one replica that is out of sync."""
    unwritable: tuple[str, ...]
    """Partitions that have a leader, but fewer in-sync replicas than `min.insync.replicas`."""
    behind: Mapping[int, int]
    """The number of replicas that are not in sync, by node id."""
    quorums: Mapping[Quorum, list[str]]
    """The partitions that have a leader, by the state of their replicas and as topic names."""
    has_transfers: bool
    """Whether some partitions count with their former leaders, so that this result will expire."""


_QuorumKey = tuple[tuple[int, ...], int, int]


class _Inputs(NamedTuple):
    """All that a topic's health depends on, unless one of its leaderships is being transferred."""

    topic: Topic
    leaders: list[Leadership]
    members: Collection[Member]
    down: Collection[Member]
    settings: Settings


class _Condition(NamedTuple):
    """What a topic's partitions with the same replicas and in-sync replicas have in common."""

    lacks_majority: bool
    quorum: _QuorumKey
    is_under_replicated: bool = False
    is_unwritable: bool = False
    behind: Collection[int] = ()


class _Tally:
    """Collects the `PartitionHealth` of one topic, or of several."""

    def __init__(self) -> None:
        self.quorums: dict[_QuorumKey, list[str]] = collections.defaultdict(list)
        self.leaderless: list[str] = []
        self.leaderless_singles = 0
        self.has_transfers = False
        self.under_replicated: list[str] = []
        self.unwritable: list[str] = []
        self.behind: collections.Counter[int] = collections.Counter()

    def count(
        self, inputs: _Inputs, is_transfer: Callable[[Leadership, int | None], bool]
    ) -> pacing.Steps[None]:
        topic, leaders, members, down, settings = inputs
        conditions: dict[object, _Condition] = {}
        for info, known in zip(topic.partitions, leaders, strict=True):
            if info.index % MANY_PARTITIONS == MANY_PARTITIONS - 1:
                yield
            lead = known
            if known.former is not None and is_transfer(known.former, known.election_ms):
                lead = known.former
                self.has_transfers = True
            key = lead.isr, info.voters, info.target
            if (condition := conditions.get(key)) is None:
                min_in_sync = topic.min_in_sync(info.index, settings)
                condition = conditions[key] = _judge(info, lead.isr, min_in_sync, members, down)
            if lead.leader_id == NO_LEADER or condition.lacks_majority:
                self.leaderless.append(f"kafka/{topic.name}/{info.index}")
                if len(info.voters) == 1:
                    self.leaderless_singles += 1
                continue
            self.quorums[condition.quorum].append(topic.name)
            if condition.is_under_replicated:
                self.under_replicated.append(f"kafka/{topic.name}/{info.index}")
                for node_id in condition.behind:
                    self.behind[node_id] += 1
            if condition.is_unwritable:
                self.unwritable.append(f"kafka/{topic.name}/{info.index}")

    def add(self, other: _Tally) -> None:
        for key, names in other.quorums.items():
            self.quorums[key] += names
        self.leaderless += other.leaderless
        self.leaderless_singles += other.leaderless_singles
        self.has_transfers |= other.has_transfers
        self.under_replicated += other.under_replicated
        self.unwritable += other.unwritable
        self.behind.update(other.behind)


class HealthScan:
    """Measures a broker's `PartitionHealth` repeatedly, and skips the unchanged large topics."""

    def __init__(
        self,
        image: Image,
        leaders: Leaders,
        peers: Peers,
        clock: Clock,
        dynamic_config: DynamicConfig,
    ) -> None:
        self._image = image
        self._leaders = leaders
        self._peers = peers
        self._clock = clock
        self._dynamic_config = dynamic_config
        self._topics: dict[str, tuple[_Inputs, _Tally]] = {}

    def measure(self) -> PartitionHealth:
        return pacing.at_once(self.measure_in_steps())

    def measure_in_steps(self) -> pacing.Steps[PartitionHealth]:
        """Scans the topics that exist at the first step. Several scans may overlap."""
        total = _Tally()
        before = self._topics
        kept = {}
        members = frozenset(self._image.members)
        me = self._dynamic_config.current.node_id
        down = {one for one in members if one.node_id != me and not self._peers.alive(one.node_id)}
        for topic in tuple(self._image.topics.values()):
            yield
            leaders = self._leaders.get_all(topic.groups)
            inputs = _Inputs(topic, leaders, members, down, self._dynamic_config.current)
            if len(leaders) < MANY_PARTITIONS:
                yield from total.count(inputs, self._is_transfer)
                continue
            counted, tally = before.get(topic.name, (None, None))
            if tally is None or tally.has_transfers or counted != inputs:
                tally = _Tally()
                yield from tally.count(inputs, self._is_transfer)
            kept[topic.name] = inputs, tally
            total.add(tally)
        self._topics = kept
        return PartitionHealth(
            tuple(total.leaderless),
            total.leaderless_singles,
            tuple(total.under_replicated),
            tuple(total.unwritable),
            total.behind,
            {Quorum(*key): names for key, names in total.quorums.items()},
            total.has_transfers,
        )

    def _is_transfer(self, former: Leadership, began_ms: int | None) -> bool:
        if began_ms is None or self._clock.monotonic_ms() - began_ms >= RESTARTS.transfer_ms:
            return False
        return self._peers.alive(former.leader_id) and former.leader_id not in self._leaders.hung


def _judge(
    info: PartitionInfo,
    in_sync: tuple[int, ...],
    min_in_sync: int,
    members: Collection[Member],
    down: Collection[Member],
) -> _Condition:
    voters = len(info.voters)
    lacks_majority = bool(down) and _lacks_majority(info, down)
    if info.target is None and len(in_sync) >= voters:
        return _Condition(lacks_majority, (in_sync, voters, min_in_sync))
    known = in_sync_with_current_disk(in_sync, info.voters, members)
    return _Condition(
        lacks_majority,
        (known, voters, min_in_sync),
        is_under_replicated=count_missing(in_sync, info, members) > 0,
        is_unwritable=len(in_sync) < min_in_sync,
        behind={one.node_id for one in info.voters}.difference(known),
    )


def _lacks_majority(info: PartitionInfo, down: Collection[Member]) -> bool:
    """Whether too few voters run to have a leader. A broker without a replica of the partition
    would otherwise report the last leader, because no successor announces itself."""
    return info.target is None and 2 * sum(one in down for one in info.voters) >= len(info.voters)


def in_sync_with_current_disk(
    in_sync: Iterable[int], voters: Iterable[Member], members: Collection[Member]
) -> tuple[int, ...]:
    """Return the voters in `in_sync`, except for brokers whose disk has been replaced.

    A leader reports its in-sync replicas by node id only. If a broker returns with an empty disk,
    its id may stay in that list for a while. Counting that broker as in sync could make it look
    safe to stop another broker.
    """
    sound = {one.node_id for one in voters if one in members}
    return tuple(node_id for node_id in in_sync if node_id in sound)


def is_at_risk(leader_id: int, replicas: Collection[int], in_sync: Iterable[int]) -> bool:
    """Whether a partition has to be considered before a broker is stopped or its disk deleted."""
    has_few_replicas = len(replicas) < MAJORITY_WITHOUT_ONE
    return leader_id == NO_LEADER or has_few_replicas or not set(in_sync).issuperset(replicas)


def count_missing(
    in_sync: Collection[int], info: PartitionInfo, members: Collection[Member]
) -> int:
    """Return the number of the partition's replicas that are not in sync.

    During a reassignment, the current and the target assignment are counted separately, and the
    smaller count is returned. A replica that is being rebuilt on a broker's new disk never counts
    as in sync, because the node id in `in_sync` may still refer to the old disk.
    """
    missing = len(info.voters) - len(in_sync_with_current_disk(in_sync, info.voters, members))
    if info.target is None or not missing:
        return missing
    before = {one.node_id for one in info.voters}
    sure = [one for one in info.target if one in info.voters or one.node_id not in before]
    return min(missing, len(info.target) - len(in_sync_with_current_disk(in_sync, sure, members)))


def round_down(count: int) -> int:
    """Round `count` down to one of `BUCKETS`, so that the reported status changes only a few times
    while a broker catches up."""
    return next(one for one in BUCKETS if count >= one)
