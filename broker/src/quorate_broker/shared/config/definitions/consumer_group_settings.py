"""Settings of consumer groups with the newer protocol (KIP-848).

A group may override the session timeout and the heartbeat interval (`group_configs`), within the
limits that are set here. Read next: `settings`.
"""

from __future__ import annotations

from quorate_broker.shared.config.definitions.rows import section, shared, string
from quorate_broker.shared.config.setting import Scope

_POLICIES = ("bidirectional", "upgrade", "downgrade", "disabled")


@section
class ConsumerGroupSettings:
    """The part of `settings.Settings` for consumer groups."""

    group_consumer_session_timeout_ms: int = shared(
        "group.consumer.session.timeout.ms",
        45_000,
        "Time without a heartbeat after which a member with group.protocol=consumer is removed",
        unit="ms",
    )
    group_consumer_min_session_timeout_ms: int = shared(
        "group.consumer.min.session.timeout.ms",
        45_000,
        "Lowest allowed value of group.consumer.session.timeout.ms and of the per-group setting"
        " consumer.session.timeout.ms",
        unit="ms",
    )
    group_consumer_max_session_timeout_ms: int = shared(
        "group.consumer.max.session.timeout.ms",
        60_000,
        "Highest allowed value of group.consumer.session.timeout.ms and of the per-group setting"
        " consumer.session.timeout.ms",
        unit="ms",
    )
    group_consumer_heartbeat_interval_ms: int = shared(
        "group.consumer.heartbeat.interval.ms",
        5_000,
        "Interval at which members with group.protocol=consumer send heartbeats",
        unit="ms",
    )
    group_consumer_rebalance_heartbeat_interval_ms: int = shared(
        "group.consumer.rebalance.heartbeat.interval.ms",
        1_000,
        "Longest heartbeat interval in the 10 s after a group with group.protocol=consumer changes,"
        " so that partitions are reassigned sooner. With 0, the interval stays as it is, like in"
        " Kafka",
        unit="ms",
        minimum=0,
    )
    group_consumer_min_heartbeat_interval_ms: int = shared(
        "group.consumer.min.heartbeat.interval.ms",
        5_000,
        "Lowest allowed value of group.consumer.heartbeat.interval.ms and of the per-group"
        " setting consumer.heartbeat.interval.ms",
        unit="ms",
    )
    group_consumer_max_heartbeat_interval_ms: int = shared(
        "group.consumer.max.heartbeat.interval.ms",
        15_000,
        "Highest allowed value of group.consumer.heartbeat.interval.ms and of the per-group"
        " setting consumer.heartbeat.interval.ms",
        unit="ms",
    )
    group_consumer_assignment_interval_ms: int = shared(
        "group.consumer.assignment.interval.ms",
        1_000,
        "Minimum time between two computations of the partition assignment of a group with"
        " group.protocol=consumer. Members that join within this time are handled by a single"
        " assignment",
        unit="ms",
        minimum=0,
    )
    group_consumer_min_assignment_interval_ms: int = shared(
        "group.consumer.min.assignment.interval.ms",
        0,
        "Lowest allowed value of group.consumer.assignment.interval.ms and of the per-group"
        " setting consumer.assignment.interval.ms",
        unit="ms",
        minimum=0,
    )
    group_consumer_max_assignment_interval_ms: int = shared(
        "group.consumer.max.assignment.interval.ms",
        15_000,
        "Highest allowed value of group.consumer.assignment.interval.ms and of the per-group"
        " setting consumer.assignment.interval.ms",
        unit="ms",
        minimum=0,
    )
    group_consumer_max_size: int = shared(
        "group.consumer.max.size",
        10_000,
        "Maximum number of members of a group with group.protocol=consumer",
        maximum=1_000_000,
    )
    group_consumer_assignors: str = string(
        "group.consumer.assignors",
        "uniform,range",
        "Assignors that members with group.protocol=consumer can choose. The first one is the"
        " default",
        scope=Scope.CLUSTER,
        choices=("uniform,range", "range,uniform", "uniform", "range"),
        is_list=True,
    )
    group_consumer_migration_policy: str = string(
        "group.consumer.migration.policy",
        "bidirectional",
        "Whether a group can switch between the classic and the consumer protocol while it has"
        " members. With `upgrade`, a classic group is converted when the first member with"
        " group.protocol=consumer joins. With `downgrade`, a group returns to the classic protocol"
        " when the last such member leaves. `bidirectional` allows both conversions, and"
        " `disabled` allows neither. `disabled` also refuses classic members in a group that has"
        " the consumer protocol",
        scope=Scope.CLUSTER,
        choices=(*_POLICIES, *map(str.upper, _POLICIES)),
    )
