"""A member of a consumer group: its subscription, and its current assignment.

The subscription and the assignment are separate records in the log, and each is written when it
changes (`record_values`). Members are immutable. Next: `reconciliation`, which computes a member's
next assignment.
"""

from __future__ import annotations

import enum
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate_broker.core.groups.commands import Protocol

Partition = tuple[uuid.UUID, int]
"""A partition, as (topic id, partition index)."""

Interest = tuple[frozenset[str], str]
"""What a member subscribes to: names of topics, and a regular expression."""

EMPTY_GROUP_EPOCH = 1
"""As in Kafka, a new group has this epoch before its first member joins."""
JOIN_EPOCH = 0
"""The epoch with which a member joins, or joins again after it was fenced."""
LEAVE_EPOCH = -1
"""The epoch with which a member leaves."""
STATIC_LEAVE_EPOCH = -2
"""The epoch of a static member that has left and may return within its session timeout."""


class MemberState(enum.IntEnum):
    """A member's progress towards its target assignment. The values are the same as in Kafka."""

    STABLE = 0
    """The member owns its target assignment."""
    UNREVOKED_PARTITIONS = 1
    """The member must revoke partitions before it gets new ones."""
    UNRELEASED_PARTITIONS = 2
    """Some partitions of the member's target assignment still belong to other members."""
    UNKNOWN = 127
    """An unknown state that a newer broker version has written."""


@dataclass(frozen=True, slots=True)
class ClassicProtocol:
    """The session timeout and protocols of a member that still uses the classic protocol."""

    session_timeout_ms: int
    protocols: tuple[Protocol, ...]


@dataclass(frozen=True, slots=True)
class Member:
    """A member of a consumer group."""

    member_id: str
    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()
    """The topics that the member subscribes to by name."""
    regex: str = ""
    """The regular expression that the member subscribes to; empty if there is none."""
    rebalance_timeout_ms: int = -1
    """The time that the member has to revoke partitions."""
    assignor: str | None = None
    classic: ClassicProtocol | None = None
    """None if the member uses the consumer protocol."""

    epoch: int = JOIN_EPOCH
    previous_epoch: int = JOIN_EPOCH
    """The epoch before `epoch`. It is still accepted, since a response may have been lost."""
    state: MemberState = MemberState.STABLE
    assigned: Mapping[Partition, int] = field(default_factory=dict)
    """The partitions that the member may consume, each with the epoch in which it was assigned."""
    revoking: Mapping[Partition, int] = field(default_factory=dict)
    """The partitions that the member must revoke."""

    @property
    def interest(self) -> Interest:
        return self.topics, self.regex

    def is_reconciled_to(self, epoch: int) -> bool:
        """Whether the member has reached its target assignment for `epoch`."""
        return self.state is MemberState.STABLE and self.epoch == epoch

    def subscription(self) -> tuple[object, ...]:
        """The fields that the member's subscription record stores."""
        return (
            self.instance_id,
            self.rack_id,
            self.client_id,
            self.client_host,
            self.topics,
            self.regex,
            self.rebalance_timeout_ms,
            self.assignor,
            self.classic,
        )

    def assignment(self) -> tuple[object, ...]:
        """The fields that the member's current assignment record stores."""
        return self.epoch, self.previous_epoch, self.state, self.assigned, self.revoking
