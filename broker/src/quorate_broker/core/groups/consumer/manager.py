"""The consumer-protocol groups (KIP-848) of one `__consumer_offsets` partition.

A heartbeat does up to four things, each by writing records:

1. It creates or updates the member.
2. If subscriptions or subscribed topics have changed, it increases the group's epoch.
3. If the target assignment is older than that epoch, it computes a new target assignment.
4. It moves the member's assignment one step towards the target assignment (`reconciliation`).

`membership` implements these steps, including for members that still use the classic protocol
(`classic_members`).

All state is in the log, so a new coordinator continues where the previous one stopped, and restarts
the members' session timeouts. The rules and error codes are those of Kafka's coordinator. A group
notices changed topics at its next heartbeat. Regular expressions are resolved during the heartbeat,
whereas Kafka resolves them in the background.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

from quorate_broker.core.groups import records
from quorate_broker.core.groups.commands import (
    Heartbeat,
    JoinGroup,
    LeaveGroup,
    OffsetCommit,
    SyncGroup,
    group_not_found,
)
from quorate_broker.core.groups.consumer import record_values
from quorate_broker.core.groups.consumer.classic_members import ClassicMembers
from quorate_broker.core.groups.consumer.commands import (
    ConsumerGroupDescription,
    ConsumerHeartbeat,
    ConsumerHeartbeatReply,
    DescribeConsumerGroup,
)
from quorate_broker.core.groups.consumer.group import ConsumerGroup
from quorate_broker.core.groups.consumer.member import (
    JOIN_EPOCH,
    LEAVE_EPOCH,
    STATIC_LEAVE_EPOCH,
    Member,
    MemberState,
)
from quorate_broker.core.groups.consumer.membership import Change, Membership
from quorate_broker.core.groups.consumer.target import preferred_assignor
from quorate_broker.core.groups.consumer.topic_regex import compile_regex
from quorate_broker.core.groups.departures import Reason
from quorate_broker.core.groups.group_settings import GroupSettings
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.timers import Key, Kind, Timers
from quorate_broker.core.groups.topics import ClusterTopics
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages.consumer_group_records import Key as ConsumerKey
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.groups.consumer.manager")


class ConsumerGroups:
    """Manages the consumer-protocol groups. Implements `groups.protocol.GroupProtocol`."""

    type_name = "consumer"

    def __init__(
        self,
        settings: GroupSettings,
        timers: Timers,
        cluster: ClusterTopics,
        new_member_id: Callable[[str], str],
    ) -> None:
        self._membership = Membership(settings, timers, cluster)
        self._classic_members = ClassicMembers(self._membership, new_member_id)
        self.session_timeout_ms = self._membership.member_session_timeout_ms
        self._timers = timers
        self.groups: dict[str, ConsumerGroup] = {}

    @property
    def _settings(self) -> GroupSettings:
        return self._membership.settings

    def configure(self, settings: GroupSettings) -> None:
        if settings.consumer.assignors != self._settings.consumer.assignors:
            for group in self.groups.values():
                group.checked_version = -1
        self._membership.settings = settings

    def replay(self, key: Any, value: Any) -> None:
        group = self.groups.get(key.group_id)
        if group is None:
            if value is None:
                return
            group = self.groups[key.group_id] = ConsumerGroup(key.group_id)
        group.replay(key, value)
        if group.is_deleted:
            del self.groups[key.group_id]

    def start_leading(self, result: OutcomeBuilder) -> None:
        for group in self.groups.values():
            self._restart_timers(result, group)

    def handle(self, result: OutcomeBuilder, ticket: int, command: object) -> None:
        match command:
            case ConsumerHeartbeat(epoch=epoch) if epoch in (LEAVE_EPOCH, STATIC_LEAVE_EPOCH):
                self._leave(result, ticket, command)
            case ConsumerHeartbeat():
                self._heartbeat(result, ticket, command)
            case DescribeConsumerGroup():
                result.answer(ticket, self._describe(self._get(command.group_id)))
            case JoinGroup() | SyncGroup() | Heartbeat() | LeaveGroup():
                group = self._get(command.group_id)
                self._classic_members.handle(result, group, ticket, command)
            case _:
                raise AssertionError(f"unknown group coordinator command: {command!r}")

    def check_commit(self, result: OutcomeBuilder, command: OffsetCommit) -> None:
        """Validate an offset commit.

        A commit with an outdated member epoch is accepted if the member has owned all partitions of
        the commit since that epoch (KIP-1251).
        """
        group = self._get(command.group_id)
        if command.generation < 0 and group.is_empty:
            return
        member = _find(group, command.member_id)
        if member.classic is not None:
            if command.generation != member.epoch:
                raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
            self._membership.restart_session(result, group, member)
            return
        if not command.knows_unknown_group:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                "members of this group need version 9 of OffsetCommit or a later one",
            )
        owned = {**member.assigned, **member.revoking}
        if command.generation != member.epoch and not (
            0 <= command.generation < member.epoch
            and all(
                owned.get((offset.topic_id, offset.partition), member.epoch) <= command.generation
                for offset in command.offsets
            )
        ):
            raise KafkaError(ErrorCode.STALE_MEMBER_EPOCH)

    def expire(self, result: OutcomeBuilder, key: Key) -> None:
        group = self.groups.get(key.group_id)
        if group is None or key.member_id not in group.members:
            return
        reason = Reason.SESSION_TIMEOUT
        detail = "no heartbeat in time"
        if key.kind is Kind.REVOCATION:
            reason = Reason.REBALANCE_TIMEOUT
            detail = "it did not revoke its partitions within the rebalance timeout"
        log.info("group %s: member %s is removed: %s", key.group_id, key.member_id, detail)
        self._membership.remove(result, group, group.members[key.member_id], reason)

    # --- changes of the protocol

    def adopt(
        self, result: OutcomeBuilder, group_id: str, converted: Iterable[batch.Record]
    ) -> None:
        """Create a group from the converted records of a classic group.

        The records are replayed again once they are in the log. The second replay changes nothing.
        """
        group = self.groups[group_id] = ConsumerGroup(group_id)
        for record in converted:
            entry = records.parse(record)
            assert entry is not None
            key, value = entry
            assert isinstance(key, ConsumerKey)
            group.replay(key, value)
        self._restart_timers(result, group)

    def abandon(self, group_id: str) -> None:
        """Undo `adopt`, so that the group stays classic."""
        group = self.groups.pop(group_id)
        for member_id in group.members:
            self._membership.cancel_timers(group, member_id)

    def hand_over(self, result: OutcomeBuilder, group_id: str) -> None:
        """Remove a group that is downgraded to the classic protocol."""
        group = self.groups[group_id]
        for member_id in group.members:
            self._membership.cancel_timers(group, member_id)
            result.records += record_values.member_tombstones(group_id, member_id)
        self.delete(result, group_id)

    def delete(self, result: OutcomeBuilder, group_id: str) -> None:
        group = self.groups[group_id]
        for regex in group.regexes:
            result.records.append(record_values.regular_expression(group_id, regex, None))
        result.records += record_values.group_tombstones(group_id)

    # --- heartbeats

    def _heartbeat(self, result: OutcomeBuilder, ticket: int, command: ConsumerHeartbeat) -> None:
        assignors = self._settings.consumer.assignors
        if command.assignor is not None and command.assignor not in assignors:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_ASSIGNOR,
                f"there is no assignor {command.assignor!r}; use one of: {', '.join(assignors)}",
            )
        group = self._get_or_create(command)
        before, replaced = _find_or_create_member(group, command)
        member = _update(before, command)
        if member.regex != before.regex:
            compile_regex(member.regex)  # rejects an invalid expression before any write
        self.groups.setdefault(group.group_id, group)
        change = Change(before, member, replaced)
        member = self._membership.advance(result, group, change, command.owned, command.may_see)
        shows_all = command.epoch == JOIN_EPOCH or command.is_complete
        _track_confirmation(group, before, member, command)
        is_known = member.member_id in group.confirmed
        reply = ConsumerHeartbeatReply(
            member_id=member.member_id,
            epoch=member.epoch,
            heartbeat_interval_ms=self._membership.heartbeat_interval_ms(result, group),
            assigned=frozenset(member.assigned) if shows_all or not is_known else None,
        )
        result.answer(ticket, reply)

    def _get_or_create(self, command: ConsumerHeartbeat) -> ConsumerGroup:
        group = self.groups.get(command.group_id)
        if group is None:
            if command.epoch != JOIN_EPOCH:
                raise group_not_found(command.group_id)
            if len(self.groups) >= self._settings.max_groups:
                raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, "too many groups")
            return ConsumerGroup(command.group_id)
        self._membership.check_size(group, command.member_id, command.instance_id)
        return group

    def _leave(self, result: OutcomeBuilder, ticket: int, command: ConsumerHeartbeat) -> None:
        group = self._get(command.group_id)
        member = _find(group, command.member_id, command.instance_id)
        if command.epoch == STATIC_LEAVE_EPOCH and member.instance_id is not None:
            # The member keeps its partitions until its session times out.
            away = replace(member, epoch=STATIC_LEAVE_EPOCH, revoking={})
            result.records.append(record_values.current_assignment(group.group_id, away))
            self._timers.cancel(Key(Kind.REVOCATION, group.group_id, member.member_id))
        else:
            self._membership.remove(result, group, member, Reason.LEFT)
        result.answer(ticket, ConsumerHeartbeatReply(member.member_id, command.epoch))

    # --- helpers

    def _restart_timers(self, result: OutcomeBuilder, group: ConsumerGroup) -> None:
        for member in group.members.values():
            self._membership.restart_session(result, group, member)
            self._membership.time_revocation(result, group, member)

    def _describe(self, group: ConsumerGroup) -> ConsumerGroupDescription:
        members = group.members.values()
        return ConsumerGroupDescription(
            state=group.state_name,
            epoch=group.epoch,
            target_epoch=group.target_epoch,
            assignor=preferred_assignor(members, self._settings.consumer.assignors),
            members=tuple(
                (member, group.targets.get(member.member_id, frozenset())) for member in members
            ),
        )

    def _get(self, group_id: str) -> ConsumerGroup:
        group = self.groups.get(group_id)
        if group is None:
            raise group_not_found(group_id)
        return group


def _find_or_create_member(
    group: ConsumerGroup, command: ConsumerHeartbeat
) -> tuple[Member, str | None]:
    """Return the member's state before this heartbeat, and the id of the member that it replaces.

    Only a restarted static member replaces another member.
    """
    if command.epoch != JOIN_EPOCH:
        member = _find(group, command.member_id, command.instance_id)
        _check_epoch(member, command)
        return member, None
    if command.instance_id is None or command.instance_id not in group.static:
        return group.members.get(command.member_id, Member(command.member_id)), None
    former = group.members[group.static[command.instance_id]]
    if former.member_id == command.member_id:
        return former, None
    # The instance id is free only if its previous member has announced a temporary leave (epoch
    # -2). The classic protocol has no temporary leave, so a classic member can always be replaced.
    if former.epoch != STATIC_LEAVE_EPOCH and former.classic is None:
        raise KafkaError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"instance id {command.instance_id!r} is in use by member {former.member_id}",
        )
    member = replace(
        former,
        member_id=command.member_id,
        epoch=JOIN_EPOCH,
        previous_epoch=JOIN_EPOCH,
        classic=None,
    )
    return member, former.member_id


def _find(group: ConsumerGroup, member_id: str, instance_id: str | None = None) -> Member:
    """Returns the member. Raises KafkaError UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another
    process has taken over the instance id."""
    if instance_id is not None and group.static.get(instance_id, member_id) != member_id:
        raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
    member = group.members.get(member_id)
    if member is None or (instance_id is not None and instance_id not in group.static):
        raise KafkaError(
            ErrorCode.UNKNOWN_MEMBER_ID, f"{member_id!r} is not a member of {group.group_id!r}"
        )
    return member


def _check_epoch(member: Member, command: ConsumerHeartbeat) -> None:
    """Raises KafkaError FENCED_MEMBER_EPOCH for a wrong epoch. The member then gives up its
    partitions and joins again."""
    owned = command.owned
    # Accept the previous epoch too, because the response with the new epoch may have been lost.
    repeats = command.epoch == member.previous_epoch and (
        owned is not None and owned <= member.assigned.keys()
    )
    is_valid = command.epoch == member.epoch or (command.epoch < member.epoch and repeats)
    if not is_valid or member.state is MemberState.UNKNOWN:
        raise KafkaError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"member {member.member_id} is in epoch {member.epoch}, not {command.epoch}: "
            "give up all partitions and join again",
        )


def _track_confirmation(
    group: ConsumerGroup, before: Member, member: Member, command: ConsumerHeartbeat
) -> None:
    """Record whether the member is known to have its assignment. Until then, responses repeat it.

    librdkafka waits only one heartbeat interval for a response, and its next heartbeat does not
    reveal that it has missed one.
    """
    assigned = member.assigned.keys()
    if assigned != before.assigned.keys() or command.owned not in (None, assigned):
        group.confirmed.discard(member.member_id)
    elif command.owned is not None:
        group.confirmed.add(member.member_id)


def _update(member: Member, command: ConsumerHeartbeat) -> Member:
    """Returns the member with the subscription changes of the heartbeat applied."""
    changes: dict[str, Any] = {
        name: value
        for name in ("instance_id", "rack_id", "topics", "regex", "assignor")
        if (value := getattr(command, name)) is not None
    }
    if command.epoch == JOIN_EPOCH:  # a client that joins omits only what it does not have
        changes = {"rack_id": None, "topics": frozenset(), "regex": "", "assignor": None} | changes
    if command.rebalance_timeout_ms != -1:
        changes["rebalance_timeout_ms"] = command.rebalance_timeout_ms
    changes |= {"client_id": command.client_id, "client_host": command.client_host}
    if all(getattr(member, name) == value for name, value in changes.items()):
        return member
    return replace(member, **changes)
