"""The current replicas of one partition, and the target replicas of its reassignment.

    settled (target None) --TargetChanged (once or more)--> moving --Settled--> settled

The metadata stores only the target, not the intermediate steps. The partition's Raft group carries
out the change: it first adds the new replicas as non-voting learners, and then changes the set of
voters. The group's leader reports when the change is complete. Until then, every broker that may be
a member of the group keeps its replica. This includes the target brokers of a cancelled or replaced
reassignment (`former`), because the Raft group may already have added those brokers. Read next:
`image`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from quorate_broker.core.metadata.records import Member


@dataclass(frozen=True, slots=True)
class TargetChanged:
    """The partition has a new target assignment."""

    target: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class Settled:
    """The partition's Raft group now consists of these voters."""

    voters: tuple[Member, ...]


Change = TargetChanged | Settled


@dataclass(frozen=True, slots=True)
class PartitionInfo:
    """The replica assignment of one partition. The first replica is the preferred leader."""

    index: int
    voters: tuple[Member, ...]
    """The voters at creation, or after the last completed reassignment."""
    target: tuple[Member, ...] | None = None
    """The target assignment, until it is reached."""
    moves: int = 0
    """The number of reassignments that have been started for this partition."""
    former: tuple[Member, ...] = ()
    """The members of earlier targets that were replaced before the reassignment completed."""
    is_first_move: bool = False
    """Whether the partition has a target and has never completed a reassignment."""

    @property
    def founders(self) -> tuple[Member, ...] | None:
        """The voters with which the Raft group starts, or None once a reassignment has completed.

        These voters are still needed during the first reassignment, because that reassignment can
        be requested before any replica has started.
        """
        return self.voters if self.moves == 0 or self.is_first_move else None

    @property
    def wanted(self) -> tuple[Member, ...]:
        """The target assignment, or the current voters if there is no target."""
        return self.voters if self.target is None else self.target

    @property
    def is_resizing(self) -> bool:
        """Whether a reassignment is changing the number of replicas."""
        return len(self.wanted) != len(self.voters)

    @property
    def holders(self) -> frozenset[Member]:
        """The members that may be part of the Raft group, and therefore keep a replica."""
        return frozenset((*self.voters, *self.wanted, *self.former))

    @property
    def replicas(self) -> tuple[int, ...]:
        """The node ids in Kafka's order: preferred leader first, replicas being removed last."""
        if self.target is None:
            return tuple([one.node_id for one in self.voters])
        return tuple(dict.fromkeys(one.node_id for one in (*self.target, *self.voters)))

    @property
    def adding(self) -> tuple[int, ...]:
        """The ids of the brokers that gain a replica in the current reassignment."""
        return _ids_not_in(self.wanted, self.voters)

    @property
    def incoming(self) -> tuple[Member, ...]:
        """The disks that get a new replica. This includes a new disk that replaces a lost one."""
        return tuple([one for one in self.wanted if one not in self.voters])

    @property
    def removing(self) -> tuple[int, ...]:
        """The ids of the brokers that lose their replica in the current reassignment."""
        return _ids_not_in(self.voters, self.wanted)

    def with_replacement(self, old: Member, new: Member) -> tuple[Member, ...] | None:
        """The target assignment in which `new` replaces `old`; None if nothing changes."""
        if old not in self.wanted:
            return None
        return tuple(new if one == old else one for one in self.wanted)

    def has_lost_majority(self, members: Collection[Member]) -> bool:
        """Whether at least half of the voters were on disks that have left the cluster."""
        return 2 * sum(one in members for one in self.voters) <= len(self.voters)

    def needs_recovery(self, members: Collection[Member]) -> bool:
        """Like `has_lost_majority`, but one of two voters continues alone (`raft.survivor`)."""
        has_partner = len(self.voters) == 2 and any(one in members for one in self.voters)
        return self.has_lost_majority(members) and not has_partner

    def apply(self, change: Change) -> PartitionInfo:
        """Returns the assignment after the change."""
        match change:
            case TargetChanged():
                former = tuple(sorted({*self.former, *(self.target or ())}))
                return dataclasses.replace(
                    self,
                    target=change.target,
                    moves=self.moves + 1,
                    former=former,
                    is_first_move=self.founders is not None,
                )
            case Settled():
                return dataclasses.replace(
                    self, voters=change.voters, target=None, former=(), is_first_move=False
                )


def new_partitions(rows: Sequence[tuple[Member, ...]], first: int) -> tuple[PartitionInfo, ...]:
    """New partitions, numbered from `first`."""
    return tuple(PartitionInfo(first + i, voters) for i, voters in enumerate(rows))


def _ids_not_in(some: Iterable[Member], others: Iterable[Member]) -> tuple[int, ...]:
    known = {one.node_id for one in others}
    return tuple(one.node_id for one in some if one.node_id not in known)
