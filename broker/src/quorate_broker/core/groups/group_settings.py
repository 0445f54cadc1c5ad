"""Settings and limits of groups. Next: `classic.states`."""

from __future__ import annotations

from dataclasses import dataclass

MINUTE_MS = 60_000


@dataclass(frozen=True, slots=True)
class ConsumerSettings:
    """Kafka's settings `group.consumer.*`, for groups that use the consumer protocol."""

    session_timeout_ms: int = 45_000
    min_session_timeout_ms: int = 45_000
    max_session_timeout_ms: int = 60_000
    heartbeat_interval_ms: int = 5_000
    """The heartbeat interval that the coordinator sends to members."""
    rebalance_heartbeat_interval_ms: int = 1_000
    """The longest heartbeat interval while partitions move, or 0 for no such limit."""
    min_heartbeat_interval_ms: int = 5_000
    max_heartbeat_interval_ms: int = 15_000
    assignment_interval_ms: int = 1_000
    """The minimum time between two target assignments of a group."""
    min_assignment_interval_ms: int = 0
    max_assignment_interval_ms: int = 15_000
    max_size: int = 10_000
    """The maximum number of members in one group."""
    assignors: tuple[str, ...] = ("uniform", "range")
    """The permitted assignors. The first one is the default."""
    upgrades: bool = True
    """Whether a non-empty classic group is upgraded when a consumer-protocol member joins."""
    downgrades: bool = True
    """Whether a group is downgraded when only classic members are left."""

    def __post_init__(self) -> None:
        assert 0 < self.min_session_timeout_ms <= self.max_session_timeout_ms
        assert 0 < self.min_heartbeat_interval_ms <= self.max_heartbeat_interval_ms
        assert self.max_size > 0
        assert self.assignors


@dataclass(frozen=True, slots=True)
class ShareSettings:
    """Kafka's settings `group.share.*`, for share groups."""

    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5_000
    max_size: int = 200
    """The maximum number of members in one group."""


@dataclass(frozen=True, slots=True)
class GroupSettings:
    """Kafka's group settings under Kafka's names, followed by this broker's own limits."""

    min_session_timeout_ms: int = 6_000
    max_session_timeout_ms: int = 1_800_000
    initial_rebalance_delay_ms: int = 3_000
    """How long the first members of a group wait for others, so that all of them join the same
    generation."""
    max_size: int = 10_000
    """The maximum number of members in one group (`group.max.size`)."""
    new_member_join_timeout_ms: int = 5 * MINUTE_MS
    """How long a new member may wait for its first JoinGroup reply before it is removed. The member
    cannot send heartbeats during that time."""
    offset_metadata_max_bytes: int = 4_096
    offsets_retention_ms: int = 7 * 24 * 60 * MINUTE_MS
    """How long offsets are kept after their group has become empty or has unsubscribed from their
    topic (`offsets.retention.minutes`)."""
    offsets_retention_check_ms: int = 10 * MINUTE_MS

    consumer: ConsumerSettings = ConsumerSettings()
    share: ShareSettings = ShareSettings()

    max_groups: int = 100_000
    """The maximum number of groups on one partition of `__consumer_offsets`."""
    max_pending_members: int = 10_000
    """The maximum number of clients per group that have received a member id but not joined yet."""
    max_group_bytes: int = 16 * 1024 * 1024
    """The maximum size of a group's subscriptions and assignments, which form one record."""

    def __post_init__(self) -> None:
        assert 0 <= self.min_session_timeout_ms <= self.max_session_timeout_ms
        assert self.initial_rebalance_delay_ms >= 0
        assert self.max_size > 0
        assert self.offsets_retention_ms > 0
        assert self.offsets_retention_check_ms > 0
