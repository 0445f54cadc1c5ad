"""The input of one round of planning, and the plan that the goals add their moves to.

The plan shows each broker as it will be after all running and planned moves. Functions that scan
partitions are generators (`Steps`), so that their caller can serve clients in between.
Read next: `repairs`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

from quorate_broker.core.log import reserve
from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.core.metadata.replicas import placement
from quorate_broker.core.metadata.topics.topics import eligible_brokers
from quorate_broker.features.balancing.rules.reports import BrokerReport
from quorate_broker.features.balancing.rules.status import (
    BalancerMove,
    BalancerProblem,
    Cause,
    Goal,
    Key,
    RoomCheck,
)
from quorate_broker.shared.config import Settings
from quorate_broker.shared.text import counted

MAX_NAMED_TOPICS = 10
HEADROOM_PERCENT = 5
"""How far a move for disk usage or load keeps its target below the disk threshold."""
AMPLE_BYTES = 5 << 30
AMPLE_FACTOR = 5
"""Free space is ample if it is at least `AMPLE_BYTES`, and this many times a broker's replicas."""
TARGET_MARGIN = 2
"""A target needs this multiple of ample space, so that a little growth does not undo the move."""
PINNED = "The topics are pinned (balancer.pinned)."
NO_ROOM = "No other broker can take the replicas."
NOT_IN_SYNC = "The balancer waits until the partitions are in sync and have finished moving."
NEEDS_MAJORITY = "A partition moves only while most of its replicas are in sync."
MIN_MOVE_LIMIT = 8
PARTITIONS_PER_MOVE = 100
"""At most 8 partitions are copied at a time, or 1% of all partitions if that is more."""

Steps = Iterator[None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """What the cluster leader knows at the start of a round."""

    image: Image
    settings: Settings
    now_ms: int
    wall_ms: int
    reports: Mapping[int, BrokerReport]
    alive: Collection[int]
    able: Collection[int]
    """The brokers that can take replicas and leaderships now."""
    in_sync: Callable[[Topic, int], Collection[int]]
    """Returns a partition's in-sync replicas, or nothing if it has no leader."""
    max_moves: int
    absent_ms: Mapping[int, int] = field(default_factory=dict)
    restarting: Collection[int] = ()
    hung: Collection[int] = ()
    """The running brokers whose disk has stopped completing writes."""
    is_requested: bool = False
    """Whether a user has asked to level the leaders now."""


class Assignment(msgspec.Struct, gc=False):
    """One partition. `replicas` are its brokers after all running and planned moves.

    The garbage collector ignores these objects, because their number would cause full collections.
    """

    topic: Topic
    info: PartitionInfo
    replicas: tuple[int, ...]
    is_pinned: bool
    is_moving: bool

    @property
    def key(self) -> Key:
        return self.topic.name, self.info.index


class Plan:
    """The moves and problems of one round. Run `survey` first."""

    def __init__(self, seen: Observation) -> None:
        self.seen = seen
        self.settings = seen.settings
        self.members = [one.node_id for one in eligible_brokers(seen.image)]
        self.takers = [node_id for node_id in self.members if node_id in seen.able]
        self.excluded: list[int] = []
        self.racks = placement.map_racks(seen.image.brokers.values())
        self.partitions: dict[Key, Assignment] = {}
        self.moving: list[Assignment] = []
        """The partitions that were already moving when the round began."""
        self.absent_ms = dict(seen.absent_ms)
        """The unreachable brokers, and those that have been out of sync for too long."""
        self.stale_ms: dict[Key, dict[int, int]] = {}
        """The replicas on other brokers that have been out of sync for too long."""
        self.held: Counter[int] = Counter()
        self.led: Counter[int] = Counter()
        self.arriving_bytes: Counter[int] = Counter()
        self.replica_bytes = {
            node_id: sum(sum(sizes.values()) for sizes in report.sizes.values())
            for node_id, report in seen.reports.items()
        }
        self.copies = 0
        """The number of running and planned moves that copy data, and can make progress."""
        self.replacements = 0
        """How many of `copies` replace an absent broker. Other moves never delay these."""
        self.moves: list[BalancerMove] = []
        self.problems: dict[str, BalancerProblem] = {}
        self.room: RoomCheck | None = None
        self.margins: Mapping[int, int] = {}
        """The bytes that a new move has to leave free on a broker, beyond its reserves."""
        self.without_majority: list[Key] = []
        self.stalled: list[Key] = []
        """The partitions whose new replicas do not catch up."""
        self.filled: dict[int, str] = {}
        """The brokers whose filling ends, each with a description of what it has got."""

    def survey(self) -> Steps:
        for topic in tuple(self.seen.image.topics.values()):
            is_pinned = topic.is_pinned
            for info in topic.partitions:
                replicas = tuple([member.node_id for member in info.wanted])
                assignment = Assignment(topic, info, replicas, is_pinned, info.target is not None)
                self.partitions[assignment.key] = assignment
                self._count(replicas, 1)
                if assignment.is_moving:
                    self.moving.append(assignment)
                    self._count_copy(assignment, [member.node_id for member in info.incoming])
                yield

    def _count(self, replicas: tuple[int, ...], change: int) -> None:
        self.led[replicas[0]] += change
        for node_id in replicas:
            self.held[node_id] += change

    def _count_copy(self, assignment: Assignment, targets: Collection[int]) -> None:
        if targets and all(i in self.takers for i in targets) and self.has_majority(assignment):
            self.copies += 1
            if self.find_absent(assignment, assignment.info.replicas):
                self.replacements += 1
        for node_id in targets:
            self.arriving_bytes[node_id] += self.count_missing(assignment, node_id)

    def exclude(self, node_id: int) -> None:
        """Move nothing to this broker."""
        self.takers = [other for other in self.takers if other != node_id]
        self.excluded.append(node_id)

    def find_absent(self, assignment: Assignment, node_ids: Iterable[int]) -> dict[int, int]:
        """Return for how long each of these replicas has been absent, if it is."""
        stale_ms = self.stale_ms.get(assignment.key)
        absent_ms = self.absent_ms | stale_ms if stale_ms else self.absent_ms
        return {node_id: absent_ms[node_id] for node_id in node_ids if node_id in absent_ms}

    @property
    def is_full(self) -> bool:
        """Whether further copies have to wait for a later round."""
        return self.copies >= self.seen.max_moves

    def size_on(self, assignment: Assignment, node_id: int) -> int:
        report = self.seen.reports.get(node_id)
        return 0 if report is None else report.size_of(*assignment.key)

    def size(self, assignment: Assignment) -> int:
        return max([self.size_on(assignment, member.node_id) for member in assignment.info.voters])

    def count_missing(self, assignment: Assignment, node_id: int) -> int:
        """The bytes that the broker lacks for a complete replica."""
        return max(0, self.size(assignment) - self.size_on(assignment, node_id))

    def percent_with(self, node_id: int, size: int) -> float:
        """The disk usage after all copies and `size` more bytes have arrived, or 0 if unknown."""
        report = self.seen.reports.get(node_id)
        if report is None or not report.disk_bytes:
            return 0
        return 100 * (report.used_bytes + self.arriving_bytes[node_id] + size) / report.disk_bytes

    def has_ample_space(self, node_id: int, size: int = 0, margin: int = 1) -> bool:
        """Whether the disk's percentage does not matter, even after `size` more bytes have arrived.
        That is the case on a large disk that mostly holds other files, such as a laptop's."""
        report = self.seen.reports[node_id]
        added = self.arriving_bytes[node_id] + size
        needed = max(AMPLE_BYTES, AMPLE_FACTOR * (self.replica_bytes[node_id] + added))
        return report.disk_bytes - report.used_bytes - added >= margin * needed

    def reserve_of(self, report: BrokerReport) -> int:
        configured = self.settings.storage_min_free_bytes
        return report.reserve_bytes or reserve.choose(configured, report.disk_bytes)

    def keeps_reserves(self, node_id: int, size: int, reserves: float) -> bool:
        """Whether so many reserves stay free after `size` more bytes, as far as is known."""
        report = self.seen.reports.get(node_id)
        if report is None or not report.disk_bytes:
            return True
        each = self.reserve_of(report)
        free = report.disk_bytes - report.used_bytes - self.arriving_bytes[node_id] - size
        return free >= reserves * each + reserve.count_margin(self.settings, each)

    def has_room(self, node_id: int, size: int, ceiling: float, is_new: bool = True) -> bool:
        """Whether `size` bytes keep the disk within `ceiling` percent, or leave ample space. In any
        case, the broker must not have to delete anything for them. A new move needs a margin, so
        that a little growth does not cancel it."""
        reserves = reserve.TO_START if is_new else reserve.TO_COPY
        margin = self.margins.get(node_id, 0) if is_new else 0
        if not self.keeps_reserves(node_id, size + margin, reserves):
            return False
        is_below = self.percent_with(node_id, size) <= ceiling
        return is_below or self.has_ample_space(node_id, size, TARGET_MARGIN if is_new else 1)

    def ceiling(self, goal: Goal) -> float:
        """The disk usage up to which a move may fill its target."""
        threshold = self.settings.balancer_disk_threshold_percent
        if goal.is_essential:
            return (threshold + 100) / 2
        return threshold if goal is Goal.RACKS else threshold - HEADROOM_PERCENT

    def is_measured(self, assignment: Assignment, node_id: int) -> bool:
        """Whether the partition's size and the broker's free space are known."""
        seen = self.seen
        voters = (member.node_id for member in assignment.info.voters)
        has_size = any(i in seen.reports and i not in seen.restarting for i in voters)
        return has_size and node_id in seen.reports

    def fits(self, assignment: Assignment, node_id: int, goal: Goal) -> bool:
        """Whether the broker has room for a replica. An essential move may go without
        measurements, unless a full disk would delete records."""
        may_guess = goal.is_essential and self.settings.storage_full_policy != "drop-oldest"
        if not (may_guess or self.is_measured(assignment, node_id)):
            return False
        return self.has_room(node_id, self.count_missing(assignment, node_id), self.ceiling(goal))

    def find_takers(self, assignment: Assignment, goal: Goal) -> list[int]:
        """Return the brokers that have no replica of the partition, and room for one."""
        return [
            i
            for i in self.takers
            if i not in assignment.replicas and self.fits(assignment, i, goal)
        ]

    def keeps_racks(self, assignment: Assignment, giver: int, taker: int) -> bool:
        """Whether the spread over racks gets no worse if `taker` replaces `giver`."""
        others = [self.racks.get(node_id) for node_id in assignment.replicas if node_id != giver]
        return others.count(self.racks.get(taker)) <= others.count(self.racks.get(giver))

    def find_successors(self, assignment: Assignment, giver: int, goal: Goal) -> list[int]:
        """Like `find_takers`, without the brokers that would worsen the spread over racks."""
        return [
            i for i in self.find_takers(assignment, goal) if self.keeps_racks(assignment, giver, i)
        ]

    def find_behind(self, assignment: Assignment) -> list[int]:
        """Return the voters that are down or not in sync."""
        in_sync = self.seen.in_sync(assignment.topic, assignment.info.index)
        voters = (member.node_id for member in assignment.info.voters)
        return [i for i in voters if i not in in_sync or i not in self.seen.alive]

    def has_majority(self, assignment: Assignment) -> bool:
        return 2 * len(self.find_behind(assignment)) < len(assignment.info.voters)

    def is_steady(self, assignment: Assignment, leaving: int | None = None) -> bool:
        """Whether nothing else moves the partition, and all replicas but `leaving` are in sync."""
        if assignment.is_moving or not all(
            node_id in self.members for node_id in assignment.replicas
        ):
            return False
        behind = self.find_behind(assignment)
        return not behind or (behind == [leaving] and self.has_majority(assignment))

    def move(self, assignment: Assignment, after: tuple[int, ...], goal: Goal, reason: str) -> None:
        assert goal.is_requested or not assignment.is_pinned
        assert len(set(after)) == len(after)
        targets = [node_id for node_id in after if node_id not in assignment.replicas]
        size = self.size(assignment) * len(targets)
        wall_ms = self.seen.wall_ms
        self.moves.append(
            BalancerMove(
                *assignment.key, assignment.replicas, after, goal, reason, "advised", size, wall_ms
            )
        )
        self._count_copy(assignment, targets)
        self._count(assignment.replicas, -1)
        self._count(after, 1)
        assignment.replicas = after
        assignment.is_moving = True

    def report(  # noqa: PLR0913 - the fields of a problem
        self,
        goal: Goal,
        cause: Cause,
        message: str,
        brokers: Iterable[int] = (),
        assignment: Assignment | None = None,
        *,
        waiting: bool = False,
    ) -> None:
        """Add a problem. Partitions with the same message share one entry."""
        if message not in self.problems:
            self.problems[message] = BalancerProblem(
                goal, message, tuple(brokers), waiting=waiting, cause=cause.value
            )
        if assignment is not None:
            problem = self.problems[message]
            problem.partitions += 1
            if (
                assignment.topic.name not in problem.topics
                and len(problem.topics) < MAX_NAMED_TOPICS
            ):
                problem.topics += (assignment.topic.name,)


def max_concurrent_moves(image: Image) -> int:
    return max(MIN_MOVE_LIMIT, image.partition_count // PARTITIONS_PER_MOVE)


def replaced(replicas: Iterable[int], giver: int, taker: int) -> tuple[int, ...]:
    return tuple(taker if node_id == giver else node_id for node_id in replicas)


def describe_duration(duration_ms: int) -> str:
    seconds = duration_ms // 1000
    if seconds < 120:
        return counted(seconds, "second")
    return counted(seconds // 60, "minute") if seconds < 7200 else counted(seconds // 3600, "hour")
