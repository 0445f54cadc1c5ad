"""The share groups on one `__consumer_offsets` partition.

Members and the group epoch are in the log. Assignments are not stored. They are computed from the
members and their topics, so another coordinator computes the same assignments. A partition may be
assigned to several members, so a member can receive a partition without waiting for another member
to revoke it. The rules and error codes are Kafka's. Next: `assignment`.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Any

from quorate_broker.core.groups.commands import JoinGroup, OffsetCommit, group_not_found
from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeatReply
from quorate_broker.core.groups.consumer.member import (
    EMPTY_GROUP_EPOCH,
    JOIN_EPOCH,
    LEAVE_EPOCH,
    Partition,
)
from quorate_broker.core.groups.group_settings import GroupSettings
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.share import added_partitions, states
from quorate_broker.core.groups.share.assignment import assign
from quorate_broker.core.groups.share.commands import (
    DeleteShareOffsets,
    DescribedMember,
    DescribeShareGroup,
    FetchShareOffsets,
    MoveShareOffsets,
    OpenShareState,
    ReadSchedule,
    SaveShareState,
    SaveShareStates,
    ShareGroupDescription,
    ShareHeartbeat,
    TakeTurn,
)
from quorate_broker.core.groups.share.group import (
    ShareGroup,
    ShareMember,
    group_record,
    member_record,
)
from quorate_broker.core.groups.share.stored_pages import SharePartitionKey, StoredPages
from quorate_broker.core.groups.timers import Key, Kind, Timers
from quorate_broker.core.groups.topics import ClusterTopics
from quorate_broker.shared.config.group_configs import (
    SHARE_ASSIGNMENT_INTERVAL,
    SHARE_HEARTBEAT_INTERVAL,
    SHARE_SESSION_TIMEOUT,
    choice_of,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.groups.share.manager")


class ShareGroups:
    """Manages the share groups of one coordinator. Implements `groups.protocol.GroupProtocol`."""

    type_name = "share"

    def __init__(
        self,
        settings: GroupSettings,
        timers: Timers,
        cluster: ClusterTopics,
        offsets: states.Offsets,
    ) -> None:
        self._settings = settings
        self._timers = timers
        self._cluster = cluster
        self._offsets = offsets
        self.groups: dict[str, ShareGroup] = {}
        self.pages = StoredPages()

    def configure(self, settings: GroupSettings) -> None:
        self._settings = settings

    def replay(self, key: Any, value: Any, header: bytes | None = None) -> None:
        group = self.groups.get(key.group_id)
        if group is None:
            if value is None:
                return
            group = self.groups[key.group_id] = ShareGroup(key.group_id)
        group.replay(key, value, header)
        if group.is_deleted:
            del self.groups[key.group_id]

    def start_leading(self, result: OutcomeBuilder) -> None:
        for group in self.groups.values():
            for member_id in group.members:
                self._restart_session(result, group, member_id)

    def handle(self, result: OutcomeBuilder, ticket: int, command: object) -> None:
        match command:
            case ShareHeartbeat(epoch=epoch) if epoch == LEAVE_EPOCH:
                group = self._get(command.group_id)
                _find(group, command.member_id)
                self._remove(result, group, command.member_id)
                result.answer(ticket, ConsumerHeartbeatReply(command.member_id, LEAVE_EPOCH))
            case ShareHeartbeat():
                self._heartbeat(result, ticket, command)
            case DescribeShareGroup():
                result.answer(ticket, self.describe(command.group_id, result.now_ms))
            case OpenShareState() | SaveShareState() | SaveShareStates() | FetchShareOffsets():
                counts = self._get(command.group_id).first_counts
                result.answer(ticket, states.handle(result, self._offsets, counts, command))
            case ReadSchedule():
                owner = SharePartitionKey(command.group_id, command.topic_id, command.partition)
                result.answer(
                    ticket, self.pages.read(owner, command.generation, command.first_slot)
                )
            case TakeTurn(member_id=member_id, duration_ms=duration_ms):
                group = self._get(command.group_id)
                where = (command.topic_id, command.partition)
                result.answer(ticket, group.take_turn(member_id, where, result.now_ms, duration_ms))
            case MoveShareOffsets() if command.group_id not in self.groups:
                # As in Kafka, setting the offsets of an unknown group creates the group.
                result.records.append(group_record(command.group_id, EMPTY_GROUP_EPOCH))
                result.answer(ticket, states.administer(result, self._offsets, command))
            case MoveShareOffsets() | DeleteShareOffsets():
                result.answer(ticket, self._administer(result, command))
            case JoinGroup():
                raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
            case _:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)

    def check_commit(self, result: OutcomeBuilder, command: OffsetCommit) -> None:
        raise KafkaError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            (
                f"{command.group_id!r} is a share group: it acknowledges records instead of "
                "committing offsets"
            ),
        )

    def expire(self, result: OutcomeBuilder, key: Key) -> None:
        group = self.groups.get(key.group_id)
        if group is not None and key.member_id in group.members:
            log.info("share group %s: member %s is removed: no heartbeat in time", *key[1:])
            self._remove(result, group, key.member_id)

    def delete(self, result: OutcomeBuilder, group_id: str) -> None:
        result.records.append(group_record(group_id, None))

    def _administer(
        self, result: OutcomeBuilder, command: MoveShareOffsets | DeleteShareOffsets
    ) -> tuple[str, ...]:
        group = self._get(command.group_id)
        if not group.is_empty:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP, "the group has members")
        if isinstance(command, DeleteShareOffsets):
            gone = {one.id for one in map(self._cluster.topics.get, command.topics) if one}
            counts = {one: count for one, count in group.first_counts.items() if one not in gone}
            if counts != group.first_counts:
                result.records.append(group_record(group.group_id, group.epoch, counts))
        return states.administer(result, self._offsets, command)

    # --- members

    def _heartbeat(self, result: OutcomeBuilder, ticket: int, command: ShareHeartbeat) -> None:
        group = self._get_or_create(command)
        before = group.members.get(command.member_id)
        if command.epoch != JOIN_EPOCH:
            _check_epoch(group, _find(group, command.member_id), command)
        elif before is None and len(group.members) >= self._settings.share.max_size:
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"the share group has the maximum of {self._settings.share.max_size} members",
            )
        member = _update(before or ShareMember(), command)
        self.groups.setdefault(group.group_id, group)
        members = {**group.members, command.member_id: member}
        targets = self._targets(group, members, result.now_ms)
        epoch = max(group.epoch, EMPTY_GROUP_EPOCH)
        if member != before or targets != group.targets:
            epoch += 1
            if member != before:
                result.records.append(member_record(group.group_id, command.member_id, member))
            stored = self._offsets.of(group.group_id).values()
            names = member.topics | group.subscribed_topics()
            counts = added_partitions.update(group.first_counts, stored, names, self._cluster)
            result.records.append(group_record(group.group_id, epoch, counts))
        if targets is not group.targets:
            group.targets = targets
            group.assigned_version = -1
            if not self._is_early(group, result.now_ms):
                group.assigned_version = self._cluster.topics_version
                group.assigned_ms = result.now_ms
        self._restart_session(result, group, command.member_id)
        own = targets[command.member_id]
        has_missed_response = command.epoch != group.epochs.get(command.member_id)
        is_new = has_missed_response or group.sent.get(command.member_id) != own
        group.sent[command.member_id] = own
        group.epochs[command.member_id] = epoch
        interval_ms = self._group_setting(group, SHARE_HEARTBEAT_INTERVAL)
        reply = ConsumerHeartbeatReply(
            command.member_id, epoch, interval_ms, own if is_new else None
        )
        result.answer(ticket, reply)

    def _targets(
        self, group: ShareGroup, members: dict[str, ShareMember], now_ms: int
    ) -> dict[str, frozenset[Partition]]:
        """The target assignment of each member. It changes only when members or topics change."""
        if members == group.members and self._cluster.topics_version == group.assigned_version:
            return group.targets
        if self._is_early(group, now_ms):
            return {name: group.targets.get(name, frozenset()) for name in members}
        return assign({name: one.topics for name, one in members.items()}, self._cluster)

    def _is_early(self, group: ShareGroup, now_ms: int) -> bool:
        """Whether the previous assignment stays in effect, so that the next covers more changes."""
        own = self._cluster.group_configs.get(group.group_id, {})
        interval_ms = int(choice_of(own, SHARE_ASSIGNMENT_INTERVAL))
        return group.assigned_ms is not None and now_ms < group.assigned_ms + interval_ms

    def _remove(self, result: OutcomeBuilder, group: ShareGroup, member_id: str) -> None:
        self._timers.cancel(Key(Kind.SHARE_SESSION, group.group_id, member_id))
        result.records.append(member_record(group.group_id, member_id, None))
        result.records.append(group_record(group.group_id, group.epoch + 1, group.first_counts))
        group.assigned_version = -1

    def _restart_session(self, result: OutcomeBuilder, group: ShareGroup, member_id: str) -> None:
        key = Key(Kind.SHARE_SESSION, group.group_id, member_id)
        self._timers.set(key, result.now_ms + self._group_setting(group, SHARE_SESSION_TIMEOUT))

    def _group_setting(self, group: ShareGroup, name: str) -> int:
        """Returns the group's override of a setting, or else the broker's default."""
        defaults = {
            SHARE_SESSION_TIMEOUT: self._settings.share.session_timeout_ms,
            SHARE_HEARTBEAT_INTERVAL: self._settings.share.heartbeat_interval_ms,
        }
        return int(self._cluster.group_configs.get(group.group_id, {}).get(name, defaults[name]))

    def _get_or_create(self, command: ShareHeartbeat) -> ShareGroup:
        group = self.groups.get(command.group_id)
        if group is not None:
            return group
        if command.epoch != JOIN_EPOCH:
            raise group_not_found(command.group_id)
        if len(self.groups) >= self._settings.max_groups:
            raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, "too many groups")
        return ShareGroup(command.group_id)

    def _get(self, group_id: str) -> ShareGroup:
        group = self.groups.get(group_id)
        if group is None:
            raise group_not_found(group_id)
        return group

    def describe(self, group_id: str, now_ms: int) -> ShareGroupDescription:
        group = self._get(group_id)
        targets = self._targets(group, group.members, now_ms)
        members = (
            DescribedMember(
                member_id=name,
                rack_id=member.rack_id,
                epoch=group.epochs.get(name, group.epoch),
                client_id=member.client_id,
                client_host=member.client_host,
                topics=member.topics,
                assigned=targets.get(name, frozenset()),
            )
            for name, member in group.members.items()
        )
        return ShareGroupDescription(group.state_name, group.epoch, tuple(members))


def _update(member: ShareMember, command: ShareHeartbeat) -> ShareMember:
    return replace(
        member,
        rack_id=member.rack_id if command.rack_id is None else command.rack_id,
        topics=member.topics if command.topics is None else command.topics,
        client_id=command.client_id,
        client_host=command.client_host,
    )


def _find(group: ShareGroup, member_id: str) -> ShareMember:
    member = group.members.get(member_id)
    if member is None:
        raise KafkaError(
            ErrorCode.UNKNOWN_MEMBER_ID, f"{member_id!r} is not a member of {group.group_id!r}"
        )
    return member


def _check_epoch(group: ShareGroup, member: ShareMember, command: ShareHeartbeat) -> None:
    """Raise KafkaError if the member's epoch is too high.

    An older epoch is accepted, because the member may have missed a response, or may have received
    its epoch from the previous coordinator.
    """
    known = group.epochs.get(command.member_id, group.epoch)
    if command.epoch > known:
        raise KafkaError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"member {command.member_id} is in epoch {known}, not {command.epoch}: join again",
        )
