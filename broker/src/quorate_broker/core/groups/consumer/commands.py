"""The commands of consumer-protocol groups, and their replies. Next: `manager`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorate_broker.core.groups.commands import GroupCommand
from quorate_broker.core.groups.consumer.member import Member, Partition


def _allow_all(topic: str) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class ConsumerHeartbeat(GroupCommand["ConsumerHeartbeatReply"]):
    """Join, stay in or leave a group. None means that a field is unchanged since the last
    heartbeat."""

    group_id: str
    member_id: str
    epoch: int
    """The member epoch, or 0 to join, -1 to leave, or -2 for a static member to leave
    temporarily."""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    topics: frozenset[str] | None = None
    regex: str | None = None
    assignor: str | None = None
    owned: frozenset[Partition] | None = None
    """The partitions that the member currently consumes."""
    client_id: str = ""
    client_host: str = ""
    may_see: Callable[[str], bool] = _allow_all
    """A function that returns whether the client may describe a topic. A regular expression matches
    only topics that the client may describe."""

    @property
    def is_complete(self) -> bool:
        """Whether the heartbeat has all fields; the response then has the full assignment."""
        subscribes = self.topics is not None or self.regex is not None
        return self.rebalance_timeout_ms != -1 and subscribes and self.owned is not None


@dataclass(frozen=True, slots=True)
class ConsumerHeartbeatReply:
    """The member's epoch, and its partitions unless it is known to have them."""

    member_id: str
    epoch: int
    heartbeat_interval_ms: int = 0
    assigned: frozenset[Partition] | None = None


@dataclass(frozen=True, slots=True)
class DescribeConsumerGroup(GroupCommand["ConsumerGroupDescription"]):
    """Describe a consumer group. Fails with GROUP_ID_NOT_FOUND if no consumer group has this id."""

    group_id: str


@dataclass(frozen=True, slots=True)
class ConsumerGroupDescription:
    """A group in ConsumerGroupDescribe."""

    state: str
    epoch: int
    target_epoch: int
    assignor: str
    members: tuple[tuple[Member, frozenset[Partition]], ...]
    """The members, each with its target assignment."""
