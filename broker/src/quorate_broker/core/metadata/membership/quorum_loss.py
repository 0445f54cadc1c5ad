"""Assesses a cluster that has lost disks, and chooses the replicas to recover from. Does no I/O.

Each broker that answers reports the log end and the voters of each of its replicas
(`ReplicaState`). The reports give one of these results for the metadata Raft group and for each
partition's group:

    whole        the remaining voters are a quorum: the group elects a leader automatically
    complete     there is no quorum, but a replica has all acknowledged records
    incomplete   the newest acknowledged records may be on lost disks only
    lost         no replica is left
    offline      a replica whose files may be intact is offline; a recovery leaves the group alone

A `complete` or `incomplete` group is recovered from the replica with the highest (last term, last
index); `raft.quorum_recovery` explains why. A log in a broker's folder retired/ is used if it has
more than every replica, and so are the intact batches of a damaged log. An unreachable broker might
be only temporarily down, so recovery is refused until that broker answers or a user declares its
disk lost. Read next: `runtime.recovery.quorum_recovery`, which collects the reports and carries out
the result.
"""

from __future__ import annotations

import enum
import uuid
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.core.metadata.membership import recoveries
from quorate_broker.core.metadata.records import Member, Recovery
from quorate_broker.core.metadata.topics.tiered_topics import is_tiered
from quorate_broker.core.raft import quorum_recovery
from quorate_broker.core.raft.membership import Membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.quorum_recovery import era_of


class ReplicaState(msgspec.Struct, frozen=True, array_like=True):
    """The state of a replica, as its broker reports it."""

    group: str
    term: int
    last_term: int
    last_index: int
    start_offset: int
    end_offset: int
    members: Membership
    votes: bool
    """Whether the replica can vote: its data is intact, and it has lost none of its entries."""
    is_readable: bool = True
    """False if the replica's disk has failed or its data is damaged."""
    is_offline: bool = False
    """Whether it is unreadable although no damage was found, so that it may come back whole."""
    holes: tuple[tuple[int, int], ...] = ()
    """For a damaged log, the first ranges of lost offsets, each with its first and last offset."""
    damaged_records: int = 0
    """The number of offsets in all these ranges."""
    aborted_transactions: int = 0
    """The transactions that the salvage aborts, because their markers may be among the losses."""
    may_revive_keys: bool = False
    """Whether the topic is compacted, and the losses may include tombstones or newer values."""

    @property
    def has_anything(self) -> bool:
        """Whether a group could be recovered from this replica, possibly with an empty log."""
        return self.is_readable and (self.last_index >= 0 or self.votes)


class Extent(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledged offsets of a partition, as its leader of `term` has announced them."""

    term: int
    start_offset: int
    end_offset: int

    def newest(self, other: Extent | None) -> Extent:
        """Returns the later one of two announcements. Only a recovery can lower the end offset."""
        if other is None or era_of(other.term) < era_of(self.term):
            return self
        is_later = era_of(other.term) == era_of(self.term) and other.end_offset <= self.end_offset
        return self if is_later else other

    def exceeds(self, term: int, end_offset: int) -> bool:
        """Whether a replica with this term and log end offset lacks what was announced."""
        if era_of(self.term) != era_of(term):
            return self.term > term
        return self.end_offset > end_offset


def unreadable_replica(group: str) -> ReplicaState:
    """A replica whose log cannot be opened."""
    return ReplicaState(
        group, 0, 0, -1, 0, 0, Membership(), votes=False, is_readable=False, is_offline=True
    )


class Recoverability(enum.StrEnum):
    """Whether a Raft group can be recovered. The module docstring defines the values."""

    WHOLE = "whole"
    COMPLETE = "complete"
    INCOMPLETE = "incomplete"
    LOST = "lost"
    OFFLINE = "offline"


@dataclass(frozen=True, slots=True)
class GroupAssessment:
    """The recovery assessment of one Raft group."""

    recoverability: Recoverability
    survivor: int = 0
    """The id of the broker whose replica is the source of the recovery. The id is 0 if no recovery
    is needed or possible."""
    remaining: Mapping[int, ReplicaState] = field(default_factory=dict)
    """The remaining replicas, by node id."""
    retired: ReplicaState | None = None
    """The log in the survivor's folder retired/, if that log takes the place of its replica."""
    salvaged: ReplicaState | None = None
    """The survivor's damaged log, if its intact batches take the place of its replica."""

    @property
    def source(self) -> ReplicaState | None:
        """The log with which the group continues after a recovery."""
        return self.salvaged or self.retired or self.remaining.get(self.survivor)


class DiskState(enum.StrEnum):
    """The state of a broker's disk, as far as it is known."""

    ALIVE = "alive"
    LOST = "lost"
    """A user has declared the disk lost."""
    REPLACED = "replaced"
    """The broker is running with a new disk, and is waiting to rejoin the cluster."""
    GIVEN_UP = "given-up"
    """An earlier recovery has retired the disk."""
    DOWN = "down"


def assess_group(replicas: Mapping[Peer, ReplicaState]) -> GroupAssessment:
    """Assess whether a group can continue with the replicas whose brokers have answered."""
    replicas_by_node = {peer.node_id: held for peer, held in replicas.items()}
    usable = {peer: held for peer, held in replicas.items() if held.has_anything}
    if not usable:
        return GroupAssessment(Recoverability.LOST, remaining=replicas_by_node)
    best = max(usable, key=lambda peer: (log_position(usable[peer]), -peer.node_id))
    voter_sets = usable[best].members.voter_sets
    voting = [peer for peer, held in usable.items() if held.votes]
    # An intact replica wins the election of two voters even if the other has lost entries.
    is_pair = len(voter_sets) == 1 and len(voter_sets[0]) == 2
    is_intact_partner = is_pair and best in voting and best in voter_sets[0]
    readable = [peer for peer, held in replicas.items() if held.is_readable]
    if quorum_recovery.may_elect(voter_sets, readable if is_intact_partner else voting):
        return GroupAssessment(Recoverability.WHOLE, remaining=replicas_by_node)
    others = frozenset().union(*voter_sets).difference(voting)
    could_commit = not all(voter_sets) or quorum_recovery.may_elect(voter_sets, others)
    outcome = Recoverability.INCOMPLETE if could_commit else Recoverability.COMPLETE
    return GroupAssessment(outcome, best.node_id, replicas_by_node)


def compare_extent(found: GroupAssessment, extent: Extent | None) -> GroupAssessment:
    """Call no replica complete if a leader has announced records that it lacks."""
    source = found.source
    if found.recoverability is not Recoverability.COMPLETE or source is None or extent is None:
        return found
    if not extent.exceeds(source.last_term, source.end_offset):
        return found
    return GroupAssessment(Recoverability.INCOMPLETE, found.survivor, found.remaining)


def compare_recovery(found: GroupAssessment, last: Recovery | None) -> GroupAssessment:
    """Call no replica complete if it has missed a recovery on a disk that cannot be asked."""
    source = found.source
    if found.recoverability is not Recoverability.COMPLETE or source is None or last is None:
        return found
    if not recoveries.has_missed(last, source.last_term) or _has_witness(found, last):
        return found
    return GroupAssessment(Recoverability.INCOMPLETE, found.survivor, found.remaining)


def _has_witness(found: GroupAssessment, recovery: Recovery) -> bool:
    """Whether the recovery's own replica still has its log, and so shows if it has taken place."""
    held = found.remaining.get(recovery.member.node_id)
    disk = Peer(recovery.member.node_id, recovery.member.incarnation)
    return held is not None and held.votes and any(disk in one for one in held.members.voter_sets)


def add_retired(found: GroupAssessment, retired: Mapping[int, ReplicaState]) -> GroupAssessment:
    """Use the best of the retired logs, given by node id, if the group would lose less with it."""
    if found.recoverability not in (Recoverability.INCOMPLETE, Recoverability.LOST):
        return found
    usable = [i for i, one in retired.items() if one.has_anything and i in found.remaining]
    best = max(usable, key=lambda i: (log_position(retired[i]), -i), default=None)
    if best is None or (found.source and log_position(found.source) >= log_position(retired[best])):
        return found
    return GroupAssessment(Recoverability.INCOMPLETE, best, found.remaining, retired[best])


def add_damaged(found: GroupAssessment, damaged: Mapping[int, ReplicaState]) -> GroupAssessment:
    """Use the best of the damaged logs, given by node id, if the group would lose less with it."""
    if found.recoverability not in (Recoverability.INCOMPLETE, Recoverability.LOST):
        return found
    usable = [i for i in damaged if i in found.remaining and gains(damaged[i], found.source)]
    if (best := max(usable, key=lambda i: (worth(damaged[i]), -i), default=None)) is None:
        return found
    return GroupAssessment(Recoverability.INCOMPLETE, best, found.remaining, None, damaged[best])


def gains(damaged: ReplicaState, other: ReplicaState | None) -> bool:
    """Whether a damaged log ends later than another log, by more records than it has lost."""
    if other is None or not other.has_anything:
        return True
    return damaged.last_term >= other.last_term and worth(damaged) > worth(other)


def worth(held: ReplicaState) -> tuple[int, int]:
    """The sort key of damaged logs."""
    return era_of(held.last_term), held.end_offset - held.damaged_records


def spare_offline(found: GroupAssessment) -> GroupAssessment:
    """Give up no records while a running broker may still have them."""
    would_lose = found.recoverability in (Recoverability.INCOMPLETE, Recoverability.LOST)
    if would_lose and any(one.is_offline for one in found.remaining.values()):
        return GroupAssessment(Recoverability.OFFLINE, remaining=found.remaining)
    return found


def log_position(held: ReplicaState) -> tuple[int, int, bool]:
    """The sort key of replicas. A group is recovered from the replica with the highest key."""
    return held.last_term, held.last_index, held.votes


@dataclass(frozen=True, slots=True)
class Partition:
    """The recovery assessment of one partition."""

    topic: str
    index: int
    group: str
    replicas: tuple[int, ...]
    assessment: GroupAssessment
    is_tiered: bool = False
    extent: Extent | None = None
    """What a leader has last announced, if a broker remembers it."""
    topic_id: str = ""
    last_recovery: Recovery | None = None

    @property
    def known_term(self) -> int:
        """The highest term that an announcement or an earlier recovery shows."""
        term = self.extent.term if self.extent else 0
        if (last := self.last_recovery) is None:
            return term
        if _has_witness(self.assessment, last):
            return max(term, last.known_term)
        return max(term, quorum_recovery.next_term(last.known_term, last.member.node_id))

    @property
    def kept_records(self) -> int | None:
        """The number of offsets on disk after a recovery, or None if the partition needs none."""
        if self.assessment.recoverability in (Recoverability.WHOLE, Recoverability.OFFLINE):
            return None
        source = self.assessment.source
        return (
            0
            if source is None
            else source.end_offset - source.start_offset - source.damaged_records
        )

    @property
    def lost_records(self) -> int | None:
        """The number of offsets that were certainly acknowledged, and that a recovery would give
        up. More may have been acknowledged after the last announcement. None means unknown."""
        if self.assessment.recoverability not in (Recoverability.INCOMPLETE, Recoverability.LOST):
            return 0
        extent = self.extent
        source = self.assessment.source
        damaged = 0 if source is None else source.damaged_records
        if extent is None or (source and era_of(source.last_term) > era_of(extent.term)):
            return damaged or None
        kept_to = max(extent.start_offset, 0 if source is None else source.end_offset)
        return damaged + max(0, extent.end_offset - kept_to)


@dataclass(frozen=True, slots=True)
class Findings:
    """The assessment that a user reviews before the cluster continues without the lost disks."""

    cluster_id: str
    members: tuple[Member, ...]
    disks: Mapping[int, DiskState]
    refusal: str
    """Why recovery must not start yet; empty if it may."""
    metadata: GroupAssessment
    partitions: tuple[Partition, ...]
    peers: Mapping[int, Peer]
    """The brokers that answered, by node id."""
    empty: Collection[int] = ()
    """The ids of the brokers whose new disk has been admitted, but has received no data yet."""
    with_retired_files: Collection[int] = ()
    """The ids of the brokers whose folder retired/ is not empty."""

    def of(self, *results: Recoverability) -> list[Partition]:
        """The partitions with one of these results."""
        return [one for one in self.partitions if one.assessment.recoverability in results]

    @property
    def is_needed(self) -> bool:
        """Whether any Raft group has lost its quorum but still has a replica to recover from."""
        recoverable = (Recoverability.COMPLETE, Recoverability.INCOMPLETE)
        return self.metadata.recoverability in recoverable or bool(self.of(*recoverable))

    def voting(self, assessment: GroupAssessment) -> tuple[Peer, ...]:
        """The members of a group that can still vote."""
        return tuple(self.peers[node] for node, held in assessment.remaining.items() if held.votes)


@dataclass(frozen=True, slots=True)
class SurveyResponses:
    """The answers of the brokers to the request for their replica states."""

    replicas: Mapping[Peer, Mapping[str, ReplicaState]]
    """The replica states of each member that answered, by Raft group."""
    replaced: Collection[int] = ()
    """Node ids that are connected with a different disk from the one that is registered."""
    empty: Collection[int] = ()
    """The ids of the brokers whose new disk has been admitted, but has received no data yet. This
    happens if the metadata quorum is lost right after a disk was replaced."""
    reasons: Mapping[int, str] = field(default_factory=dict)
    """The error of each broker that did not answer, by node id."""
    retired: Mapping[str, Mapping[int, ReplicaState]] = field(default_factory=dict)
    """The logs in the brokers' folders retired/, by Raft group and node id."""
    extents: Mapping[str, Extent] = field(default_factory=dict)
    with_retired_files: Collection[int] = ()
    damaged: Mapping[str, Mapping[int, ReplicaState]] = field(default_factory=dict)
    """What a salvage would make of the brokers' damaged logs, by Raft group and node id."""


def assess_cluster(
    image: Image,
    answers: SurveyResponses,
    lost: Collection[int],
    metadata_group: str,
    name_of: Callable[[uuid.UUID, int], str],
) -> Findings:
    """Assess all Raft groups. `lost` has the node ids whose disks a user has declared lost, and
    `name_of` returns the name of a partition's Raft group."""
    alive = [Member(peer.node_id, peer.incarnation) for peer in answers.replicas]
    found = disk_states(image, alive, {*answers.replaced, *answers.empty}, lost)

    def assessment(group: str) -> GroupAssessment:
        holders = answers.replicas.items()
        return assess_group({peer: held[group] for peer, held in holders if group in held})

    def assess(topic: Topic, info: PartitionInfo) -> Partition:
        group = name_of(topic.id, info.index)
        extent = answers.extents.get(group)
        last = topic.recoveries.get(info.index)
        result = spare_offline(compare_recovery(compare_extent(assessment(group), extent), last))
        result = add_retired(result, answers.retired.get(group, {}))
        result = add_damaged(result, answers.damaged.get(group, {}))
        return Partition(
            topic.name,
            info.index,
            group,
            info.replicas,
            result,
            is_tiered(topic),
            extent,
            str(topic.id),
            last,
        )

    partitions = tuple(
        assess(topic, info)
        for _, topic in sorted(image.topics.items())
        for info in topic.partitions
    )
    return Findings(
        image.cluster_id,
        image.members,
        found,
        refusal_reason(image, found, lost, answers.reasons),
        assessment(metadata_group),
        partitions,
        {peer.node_id: peer for peer in answers.replicas},
        answers.empty,
        answers.with_retired_files,
    )


def disk_states(
    image: Image, alive: Collection[Member], replaced: Collection[int], lost: Collection[int]
) -> dict[int, DiskState]:
    """Returns the disk state of every member, by node id.

    `replaced` has the node ids that are connected with another disk.
    """

    def of(member: Member) -> DiskState:
        if member in alive:
            return DiskState.ALIVE
        if member.node_id in replaced:
            return DiskState.REPLACED
        if member.is_given_up:
            return DiskState.GIVEN_UP
        return DiskState.LOST if member.node_id in lost else DiskState.DOWN

    return {member.node_id: of(member) for member in image.members}


def refusal_reason(
    image: Image, found: Mapping[int, DiskState], lost: Collection[int], reasons: Mapping[int, str]
) -> str:
    """Return why recovery must not start yet, or an empty string if it may start.

    `reasons` has the error of each broker that did not answer.
    """
    unknown = sorted(set(lost) - found.keys())
    if unknown:
        return f"this cluster has no broker {_ids(unknown)} (its members are brokers {_ids(found)})"
    before = set(image.retired.values())
    living = [i for i in sorted(lost) if found[i] is DiskState.ALIVE and i not in before]
    if living:
        return f"broker {_ids(living)} is alive: stop it first, or remove it from --lost"
    down = [i for i, standing in found.items() if standing is DiskState.DOWN]
    if not down:
        return ""
    said = "".join(f" ({reasons[i]})" for i in down[:1] if i in reasons)
    named = ",".join(map(str, sorted({*lost, *down})))
    if len(down) == 1:
        return (
            f"broker {down[0]} does not answer{said}, and may have data that the other brokers "
            f"lack. Start it. Use --lost {named} only if its disk is permanently lost"
        )
    return (
        f"brokers {_ids(down)} do not answer{said}, and may have data that the other brokers "
        f"lack. Start them. Use --lost {named} only if their disks are permanently lost"
    )


def _ids(node_ids: Collection[int]) -> str:
    return ", ".join(map(str, sorted(node_ids)))


def disks_to_retire(found: Findings) -> Iterator[Member]:
    """Yields the members whose disks are lost and must be retired permanently."""
    for member in found.members:
        if member.node_id in found.empty:  # this broker's old disk is already retired
            continue
        is_lost = found.disks[member.node_id] in (DiskState.LOST, DiskState.REPLACED)
        if is_lost and not member.is_given_up:
            yield member
