"""Moves a member one step from its current assignment towards its target assignment.

::

    Stable               --partitions must be revoked----------> UnrevokedPartitions
    Stable               --other members own new partitions----> UnreleasedPartitions
    UnrevokedPartitions  --revoked; new partitions are free----> Stable
    UnrevokedPartitions  --revoked; others own new partitions--> UnreleasedPartitions
    UnreleasedPartitions --the other members revoked them------> Stable

A partition is assigned only after its former owner has confirmed the revocation, by omitting the
partition from a heartbeat. So no partition ever has two owners, and members continue to consume the
partitions that they keep. Next: `manager`, which calls this module at each heartbeat.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace

from quorate_broker.core.groups.consumer.member import Member, MemberState, Partition


@dataclass(frozen=True, slots=True)
class Target:
    """The target assignment of one member."""

    epoch: int
    partitions: AbstractSet[Partition]


def reconcile(
    member: Member,
    target: Target,
    owned: AbstractSet[Partition] | None,
    is_free: Callable[[Partition], bool],
) -> Member:
    """Return the member's state after its heartbeat.

    `owned` has the partitions that the member reported, or is None if it did not report them.
    `is_free` returns whether no other member owns a partition.
    """
    match member.state:
        case MemberState.STABLE:
            if member.epoch == target.epoch and member.assigned.keys() <= target.partitions:
                return member
            epoch = member.epoch
        case MemberState.UNREVOKED_PARTITIONS:
            if _still_owns(member.revoking, owned):
                return _revoke_more(member, target)
            # The revocation is complete. Advance by only one epoch, because the target assignment
            # may have changed meanwhile and may require another revocation.
            epoch = min(member.epoch + 1, target.epoch)
        case MemberState.UNRELEASED_PARTITIONS:
            epoch = member.epoch
        case _:  # the member has joined again, without partitions
            epoch = target.epoch
    return _next_assignment(member, epoch, target, owned, is_free)


def _next_assignment(
    member: Member,
    epoch: int,
    target: Target,
    owned: AbstractSet[Partition] | None,
    is_free: Callable[[Partition], bool],
) -> Member:
    kept = {p: since for p, since in member.assigned.items() if p in target.partitions}
    revoking = {p: since for p, since in member.assigned.items() if p not in target.partitions}
    if revoking and _still_owns(revoking, owned):
        return replace(
            member,
            epoch=epoch,
            previous_epoch=member.epoch,
            state=MemberState.UNREVOKED_PARTITIONS,
            assigned=kept,
            revoking=revoking,
        )
    missing = target.partitions - kept.keys()
    free = {p for p in missing if is_free(p)}
    complete = len(free) == len(missing)
    return replace(
        member,
        epoch=target.epoch,
        previous_epoch=member.epoch,
        state=MemberState.STABLE if complete else MemberState.UNRELEASED_PARTITIONS,
        assigned=kept | dict.fromkeys(free, target.epoch),
        revoking={},
    )


def _revoke_more(member: Member, target: Target) -> Member:
    """Revoke further partitions if the target has changed during a revocation."""
    more = {p: since for p, since in member.assigned.items() if p not in target.partitions}
    if not more:
        return member
    kept = {p: since for p, since in member.assigned.items() if p in target.partitions}
    return replace(member, assigned=kept, revoking={**member.revoking, **more})


def _still_owns(revoking: Mapping[Partition, int], owned: AbstractSet[Partition] | None) -> bool:
    """Whether the member still owns partitions that it must revoke.

    If the member did not report its partitions (`owned` is None), it is assumed to still own them.
    """
    return owned is None or not owned.isdisjoint(revoking)
