"""Members that use the classic protocol in a consumer-protocol group, during a migration.

The coordinator assigns the partitions of these members too, so there is no group leader. A member's
epoch serves as its generation id, and REBALANCE_IN_PROGRESS notifies the member that its assignment
has changed. The classic requests work as follows:

    JoinGroup   reports the subscription and the owned partitions, like ConsumerGroupHeartbeat
    SyncGroup   gets the assignment
    Heartbeat   makes the member join again when it has partitions to revoke or to receive

Source: KIP-848, "Upgrading to the new protocol". Next: `membership`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from quorate_broker.core.groups.commands import (
    Heartbeat,
    JoinGroup,
    JoinGroupReply,
    LeaveGroup,
    LeavingMember,
    SyncGroup,
    SyncGroupReply,
)
from quorate_broker.core.groups.consumer import embedded_protocol
from quorate_broker.core.groups.consumer.group import ConsumerGroup
from quorate_broker.core.groups.consumer.member import (
    JOIN_EPOCH,
    ClassicProtocol,
    Member,
    MemberState,
)
from quorate_broker.core.groups.consumer.membership import Change, Membership
from quorate_broker.core.groups.departures import Reason, classify
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.shared.errors import ErrorCode, KafkaError

Command = JoinGroup | SyncGroup | Heartbeat | LeaveGroup

_ID_PREFIX_LENGTH = 255


class ClassicMembers:
    """Handles the requests of classic members in consumer-protocol groups."""

    def __init__(self, membership: Membership, new_member_id: Callable[[str], str]) -> None:
        self._membership = membership
        self._new_member_id = new_member_id

    def handle(
        self, result: OutcomeBuilder, group: ConsumerGroup, ticket: int, command: Command
    ) -> None:
        """Handle a request. Raises KafkaError before anything has changed."""
        match command:
            case JoinGroup():
                self._join(result, group, ticket, command)
            case SyncGroup():
                self._sync(result, group, ticket, command)
            case Heartbeat():
                self._heartbeat(result, group, ticket, command)
            case LeaveGroup():
                codes = tuple(self._leave(result, group, one) for one in command.members)
                result.answer(ticket, codes)

    def _join(
        self, result: OutcomeBuilder, group: ConsumerGroup, ticket: int, command: JoinGroup
    ) -> None:
        settings = self._membership.settings
        if not (settings.consumer.upgrades or settings.consumer.downgrades):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if not _has_common_protocol(group, command):  # Kafka's response has no member id
            result.answer(ticket, JoinGroupReply("", ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
            return
        member_id = command.member_id
        if not member_id:
            name = command.client_id if command.instance_id is None else command.instance_id
            member_id = self._new_member_id(name[:_ID_PREFIX_LENGTH])
        self._membership.check_size(group, member_id, command.instance_id)
        if not command.member_id and command.instance_id is None and command.needs_member_id:
            result.answer(ticket, JoinGroupReply(member_id, ErrorCode.MEMBER_ID_REQUIRED))
            return
        protocol = command.protocols[0]
        if sum(len(one.metadata) for one in command.protocols) > settings.max_group_bytes:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the subscription is too large")
        cluster = self._membership.cluster
        subscription = embedded_protocol.read_subscription(protocol.metadata, cluster)
        if command.member_id and subscription.owned and member_id not in group.members:
            # The coordinator has removed this member, and other members may own its partitions by
            # now. UNKNOWN_MEMBER_ID makes the client give up these partitions.
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        before, replaced = _find_or_create(group, command, member_id)
        member = replace(
            before,
            instance_id=command.instance_id,
            rack_id=subscription.rack_id,
            client_id=command.client_id,
            client_host=command.client_host,
            topics=subscription.topics,
            regex="",
            rebalance_timeout_ms=command.rebalance_timeout_ms,
            assignor=None,
            classic=ClassicProtocol(command.session_timeout_ms, command.protocols),
        )
        change = Change(before, member, replaced)
        member = self._membership.advance(result, group, change, subscription.owned, may_see=None)
        reply = JoinGroupReply(
            member_id=member_id,
            generation=member.epoch,
            protocol_type=embedded_protocol.PROTOCOL_TYPE,
            protocol=protocol.name,
        )
        result.answer(ticket, reply)

    def _sync(
        self, result: OutcomeBuilder, group: ConsumerGroup, ticket: int, command: SyncGroup
    ) -> None:
        member, classic = _find(group, command)
        protocol = classic.protocols[0]
        if command.protocol_type not in (None, embedded_protocol.PROTOCOL_TYPE):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if command.protocol not in (None, protocol.name):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        self._membership.restart_session(result, group, member)
        has_joined_for_it = member.state is MemberState.UNREVOKED_PARTITIONS
        if self._membership.has_newer_target(result, group, member) and not has_joined_for_it:
            self._membership.time_rejoin(result, group, member)
            result.refuse(ticket, ErrorCode.REBALANCE_IN_PROGRESS)
            return
        assignment = embedded_protocol.write_assignment(
            member.assigned, self._membership.cluster, protocol.metadata
        )
        reply = SyncGroupReply(embedded_protocol.PROTOCOL_TYPE, protocol.name, assignment)
        result.answer(ticket, reply)

    def _heartbeat(
        self, result: OutcomeBuilder, group: ConsumerGroup, ticket: int, command: Heartbeat
    ) -> None:
        member, _ = _find(group, command)
        self._membership.restart_session(result, group, member)
        newer = self._membership.has_newer_target(result, group, member)
        if newer or _has_to_join(group, member):
            self._membership.time_rejoin(result, group, member)
            result.refuse(ticket, ErrorCode.REBALANCE_IN_PROGRESS)
        else:
            result.answer(ticket, None)

    def _leave(
        self, result: OutcomeBuilder, group: ConsumerGroup, leaving: LeavingMember
    ) -> ErrorCode:
        """Remove one member. Administrators can remove members of either protocol."""
        member_id, instance_id, client_reason = leaving
        if instance_id is not None:
            if instance_id not in group.static:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if member_id not in ("", group.static[instance_id]):
                return ErrorCode.FENCED_INSTANCE_ID
            member_id = group.static[instance_id]
        member = group.members.get(member_id)
        is_known = member is not None and self._membership.has_session(group, member_id)
        if member is None or not is_known:
            return ErrorCode.UNKNOWN_MEMBER_ID
        may_be_own_request = leaving.member_id and member.classic is not None
        reason = classify(client_reason) if may_be_own_request else Reason.REMOVED
        self._membership.remove(result, group, member, reason, client_reason)
        return ErrorCode.NONE


def _has_common_protocol(group: ConsumerGroup, command: JoinGroup) -> bool:
    """Whether all classic members have a protocol in common.

    The group needs a common protocol in case it is downgraded.
    """
    names = {protocol.name for protocol in command.protocols}
    for member in group.members.values():
        if member.classic is not None and member.member_id != command.member_id:
            names &= {protocol.name for protocol in member.classic.protocols}
    return command.protocol_type == embedded_protocol.PROTOCOL_TYPE and bool(names)


def _find_or_create(
    group: ConsumerGroup, command: JoinGroup, member_id: str
) -> tuple[Member, str | None]:
    """Return the member's state before this request, and the id of the member that it replaces.

    Only a restarted static member replaces another member.
    """
    former_id = group.static.get(command.instance_id or "")
    if command.instance_id is None or former_id in (None, member_id):
        return group.members.get(member_id, Member(member_id)), None
    if command.member_id:
        raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
    former = group.members[former_id]
    restarted = replace(former, member_id=member_id, epoch=JOIN_EPOCH, previous_epoch=JOIN_EPOCH)
    return restarted, former_id


def _find(group: ConsumerGroup, command: SyncGroup | Heartbeat) -> tuple[Member, ClassicProtocol]:
    """Returns the member that sent the request. Raises KafkaError UNKNOWN_MEMBER_ID,
    FENCED_INSTANCE_ID or ILLEGAL_GENERATION."""
    if command.instance_id is not None:
        current = group.static.get(command.instance_id)
        if current is not None and current != command.member_id:
            raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
    member = group.members.get(command.member_id)
    if member is None or member.classic is None:
        raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
    if command.generation != member.epoch:
        raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
    return member, member.classic


def _has_to_join(group: ConsumerGroup, member: Member) -> bool:
    """Whether the member has to rejoin.

    It has to rejoin to revoke partitions, or to receive partitions that other members have
    released.
    """
    if member.state is MemberState.UNREVOKED_PARTITIONS:
        return True
    if member.state is not MemberState.UNRELEASED_PARTITIONS:
        return False
    awaited = group.targets.get(member.member_id, frozenset()) - member.assigned.keys()
    return all(group.owners.get(partition) is None for partition in awaited)
