"""The commands of share groups, and their replies. Next: `manager`.

The commands for a partition's share state are serializable, because the partition's leader sends
them and may be on a different broker than the coordinator.
"""

from __future__ import annotations

import uuid
from dataclasses import dataclass

import msgspec

from quorate_broker.core.groups.commands import CommittedOffset, GroupCommand
from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeatReply
from quorate_broker.core.groups.consumer.member import Partition


@dataclass(frozen=True, slots=True)
class ShareHeartbeat(GroupCommand[ConsumerHeartbeatReply]):
    """Join, stay in or leave a group. A field that is None has not changed."""

    group_id: str
    member_id: str
    epoch: int
    """The member epoch, or 0 to join, or -1 to leave."""
    rack_id: str | None = None
    topics: frozenset[str] | None = None
    client_id: str = ""
    client_host: str = ""


@dataclass(frozen=True, slots=True)
class DescribeShareGroup(GroupCommand["ShareGroupDescription"]):
    """Describe a share group. Fails with GROUP_ID_NOT_FOUND if no share group has this id."""

    group_id: str


@dataclass(frozen=True, slots=True)
class DescribedMember:
    """A member in ShareGroupDescribe."""

    member_id: str
    rack_id: str | None
    epoch: int
    client_id: str
    client_host: str
    topics: frozenset[str]
    assigned: frozenset[Partition]


@dataclass(frozen=True, slots=True)
class ShareGroupDescription:
    """A group in ShareGroupDescribe."""

    state: str
    epoch: int
    members: tuple[DescribedMember, ...]


UNKNOWN_START = -1


class OpenShareState(msgspec.Struct, GroupCommand["ShareState"], frozen=True, tag=True):
    """Load a group's share state. A partition's leader sends this before it serves the group.

    The reply is the state that the previous leader stored, or a new `ShareState` if there is none.
    From then on, the coordinator rejects writes from the previous leader.
    """

    group_id: str
    topic: str
    topic_id: uuid.UUID
    partition: int
    leader_epoch: int
    start: int
    """The start offset to use if the group has no state for this partition. With `UNKNOWN_START`,
    the coordinator creates no state, and replies with that start offset instead. Neither applies
    to `added_partitions`."""
    is_check: bool = False
    """Whether the leader only wants to verify its cached state. In that case the coordinator writes
    no record."""
    renews_version: bool = False
    """Whether the state gets a new version, unless this is a check. A save that this leader sent
    before, and that is still under way, can then no longer change the state."""


class SaveShareState(msgspec.Struct, GroupCommand["ShareState"], frozen=True, tag=True):
    """Store the leader's current state. The reply is a `ShareState`, or FENCED_STATE_EPOCH if the
    stored state has a different version."""

    group_id: str
    topic: str
    topic_id: uuid.UUID
    partition: int
    leader_epoch: int
    version: int
    start: int
    deliveries: str
    pages: dict[int, bytes | None] = {}
    """The changes of the schedule, by slot."""


class ReadSchedule(msgspec.Struct, GroupCommand[list[tuple[int, bytes]]], frozen=True, tag=True):
    """Read some pages of a schedule. The reply has them with their slots, in ascending order."""

    group_id: str
    topic_id: uuid.UUID
    partition: int
    generation: int
    first_slot: int


class TakeTurn(msgspec.Struct, GroupCommand[bool], frozen=True, tag=True):
    """Ask to give a member records that have failed often. The reply is False while the member has
    such records of another partition, because one of them may crash it."""

    group_id: str
    member_id: str
    topic_id: uuid.UUID
    partition: int
    duration_ms: int
    """The time for which other partitions have to wait. With 0, the turn ends."""


Refusals = list[tuple[int, str | None] | None]
"""For each state, None if it was stored, and otherwise an error code and a message."""


class SaveShareStates(msgspec.Struct, GroupCommand[Refusals], frozen=True, tag=True):
    """Store the states of several partitions of one group in a single batch."""

    group_id: str
    saves: list[SaveShareState]


class ShareState(msgspec.Struct, frozen=True):
    """The delivery state of a group in one partition; see `deliveries`."""

    start: int
    deliveries: str = ""
    version: int = 0
    """The state's version, which increases when an administrator changes `start`. The first version
    is the timestamp of the state's creation, so a group that is deleted and created again gets a
    different version."""


StateCommand = OpenShareState | SaveShareState
LeaderCommand = StateCommand | SaveShareStates | ReadSchedule | TakeTurn
"""The commands that a partition's leader sends."""


@dataclass(frozen=True, slots=True)
class FetchShareOffsets(GroupCommand[tuple[CommittedOffset, ...]]):
    """Read a share group's start offsets in `partitions`. None selects all partitions."""

    group_id: str
    partitions: tuple[tuple[str, int], ...] | None


@dataclass(frozen=True, slots=True)
class ListShareGroups(GroupCommand[tuple[str, ...]]):
    """List the ids of a coordinator's share groups."""


@dataclass(frozen=True, slots=True)
class MoveShareOffsets(GroupCommand[tuple[str, ...]]):
    """Set the start offsets of a group without members. The reply is empty."""

    group_id: str
    starts: tuple[tuple[str, int, uuid.UUID, int], ...]
    """The new start offsets, as (topic name, partition, topic id, offset)."""


@dataclass(frozen=True, slots=True)
class DeleteShareOffsets(GroupCommand[tuple[str, ...]]):
    """Delete the offsets of an empty group. The reply lists the topics that had no offsets."""

    group_id: str
    topics: tuple[str, ...]
