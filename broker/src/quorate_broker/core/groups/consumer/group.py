"""The state of a consumer group, which is built from its records in `__consumer_offsets`.

The state changes only in `replay`: `manager` writes records, and the code that runs the state
machine replays them immediately. The `_ms` and `_version` fields of `ConsumerGroup` record when
work was last done, so that the work is not repeated. These fields and `confirmed` are kept only in
memory, and are reset when the coordinator changes. Next: `manager`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorate_broker.core.groups import group_memory
from quorate_broker.core.groups.consumer import record_values
from quorate_broker.core.groups.consumer.member import Interest, Member, Partition
from quorate_broker.core.wire.messages import consumer_group_records as wire

NEVER_MS = -(1 << 62)


@dataclass(frozen=True, slots=True)
class ResolvedRegex:
    """The topics that a regular expression matched."""

    topics: frozenset[str]
    wall_ms: int


def topics_of(
    interests: Iterable[Interest], regexes: Mapping[str, ResolvedRegex]
) -> frozenset[str]:
    """The topics that these subscriptions name or match."""
    found: set[str] = set()
    for topics, regex in interests:
        found.update(topics, regexes[regex].topics if regex in regexes else ())
    return frozenset(found)


def _measure(member: Member) -> int:
    size = group_memory.MEMBER_BYTES + group_memory.measure_topics(member.topics)
    if member.classic is not None:
        size += group_memory.measure_protocols(member.classic.protocols)
    return size + len(member.regex)


class ConsumerGroup:
    """The state of one group."""

    __slots__ = (
        "_subscription_bytes",
        "assigned_ms",
        "changed_ms",
        "checked_version",
        "confirmed",
        "epoch",
        "group_id",
        "interests",
        "members",
        "metadata_hash",
        "owners",
        "regexes",
        "regexes_checked_ms",
        "regexes_version",
        "static",
        "target_epoch",
        "targets",
    )

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = 0
        """The group epoch, which increases when members, subscriptions or topics change."""
        self.metadata_hash = 0
        """The hash of the topics that the members subscribe to."""
        self.target_epoch = 0
        """The group epoch for which the target assignment was computed."""
        self.members: dict[str, Member] = {}
        self._subscription_bytes = 0
        self.interests: Counter[Interest] = Counter()
        """The number of members with each subscription. Most groups have only one or two."""
        self.static: dict[str, str] = {}
        """Instance id -> member id."""
        self.targets: dict[str, frozenset[Partition]] = {}
        self.owners: dict[Partition, str] = {}
        """Partition -> the member that owns it or has not revoked it yet."""
        self.confirmed: set[str] = set()
        """The members that have reported their current assignment as the partitions they own."""
        self.regexes: dict[str, ResolvedRegex] = {}
        self.assigned_ms = NEVER_MS
        """The monotonic time at which the target assignment was last computed."""
        self.changed_ms = NEVER_MS
        """The monotonic time at which the group epoch last increased."""
        self.checked_version = -1
        """The cluster's `topics_version` at the time when `metadata_hash` was last checked."""
        self.regexes_checked_ms = NEVER_MS
        """The monotonic time at which the regular expressions were last matched."""
        self.regexes_version = -1
        """The cluster's `topics_version` when the regular expressions were last matched."""

    # --- the interface `groups.protocol.Group`

    protocol_type = "consumer"
    emptied_wall_ms = None

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.epoch > self.target_epoch:
            return "Assigning"
        if all(member.is_reconciled_to(self.target_epoch) for member in self.members.values()):
            return "Stable"
        return "Reconciling"

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def is_disposable(self) -> bool:
        return not self.members

    def subscribed_topics(self) -> frozenset[str]:
        return topics_of(self.interests, self.regexes)

    def list_interests(self, without: Iterable[str]) -> list[Interest]:
        """The different subscriptions of the members that remain `without` these member ids."""
        gone = Counter(self.members[one].interest for one in without if one in self.members)
        return [one for one, count in self.interests.items() if count > gone[one]]

    @property
    def member_bytes(self) -> int:
        matches = sum(len(regex.topics) for regex in self.regexes.values())
        assigned_bytes = (len(self.owners) + matches) * group_memory.PARTITION_BYTES
        return self._subscription_bytes + assigned_bytes

    # --- records

    def replay(self, key: wire.Key, value: Any) -> None:
        """Apply one record; a value of None deletes its key."""
        match key:
            case wire.ConsumerGroupMetadataKey():
                self.epoch = 0 if value is None else value.epoch
                self.metadata_hash = 0 if value is None else value.metadata_hash
            case wire.ConsumerGroupTargetAssignmentMetadataKey():
                self.target_epoch = 0 if value is None else value.assignment_epoch
            case wire.ConsumerGroupTargetAssignmentMemberKey():
                if value is None:
                    self.targets.pop(key.member_id, None)
                else:
                    self.targets[key.member_id] = record_values.partitions_of(value)
            case wire.ConsumerGroupMemberMetadataKey():
                self._replay_subscription(key.member_id, value)
            case wire.ConsumerGroupCurrentMemberAssignmentKey():
                self._replay_assignment(key.member_id, value)
            case wire.ConsumerGroupRegularExpressionKey():
                if value is None:
                    self.regexes.pop(key.regular_expression, None)
                else:
                    found = ResolvedRegex(frozenset(value.topics), value.timestamp)
                    self.regexes[key.regular_expression] = found

    @property
    def is_deleted(self) -> bool:
        """Whether all records of the group have been deleted."""
        numbers = self.epoch or self.target_epoch
        return not (numbers or self.members or self.targets or self.regexes)

    def _replay_subscription(self, member_id: str, value: Any) -> None:
        before = self.members.get(member_id)
        if before is not None and self.static.get(before.instance_id or "") == member_id:
            del self.static[before.instance_id or ""]
        if value is None:
            self._replay_assignment(member_id, None)
            self._put(member_id, None)
            return
        changes: dict[str, Any] = record_values.subscription_fields(value)
        member = replace(before or Member(member_id), **changes)
        self._put(member_id, member)
        if member.instance_id is not None:
            self.static[member.instance_id] = member_id

    def _put(self, member_id: str, member: Member | None) -> None:
        if (before := self.members.get(member_id)) is not None:
            self._subscription_bytes -= _measure(before)
            self.interests[before.interest] -= 1
            if not self.interests[before.interest]:
                del self.interests[before.interest]
        if member is None:
            self.members.pop(member_id, None)
            self.confirmed.discard(member_id)
        else:
            self.members[member_id] = member
            self._subscription_bytes += _measure(member)
            self.interests[member.interest] += 1

    def _replay_assignment(self, member_id: str, value: Any) -> None:
        before = self.members.get(member_id)
        if before is None:
            if value is None:
                return
            self._put(member_id, before := Member(member_id))
        for partition in (*before.assigned, *before.revoking):
            if self.owners.get(partition) == member_id:
                del self.owners[partition]
        changes: dict[str, Any] = (
            {"epoch": 0, "assigned": {}, "revoking": {}}
            if value is None
            else record_values.assignment_fields(value)
        )
        member = self.members[member_id] = replace(before, **changes)
        for partition in (*member.assigned, *member.revoking):
            self.owners[partition] = member_id
