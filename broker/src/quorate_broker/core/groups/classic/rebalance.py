"""Rebalances of groups: joins, syncs, heartbeats, leaves and timeouts.

1. A member joins, leaves or times out, and the group enters PreparingRebalance.
2. The replies to heartbeats make the other members join again. Joins wait until all members have
   joined or the longest rebalance timeout has passed.
3. A generation begins: all joins are answered, and the leader's reply lists the members.
4. Members send SyncGroup and wait. The leader's SyncGroup contains the assignments, which the
   coordinator writes to the log in one record. Members get their assignments once that record is
   committed.

The rules are those of Kafka's coordinator: rebalance timeouts (KIP-62), the initial delay
(KIP-134), static members (KIP-345), required member ids (KIP-394), protocol checks (KIP-559) and
skipped assignments (KIP-814). There are two differences. When a member repeats a request that is
still waiting, the earlier request gets REBALANCE_IN_PROGRESS. A Stable group does not rebalance
when a pending member leaves. (A pending member has received a member id, but has not joined with
it.)

A ticket is the number that identifies a request until its reply is sent. Errors are raised as
`KafkaError` before anything has changed. Next: `coordinator`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from quorate_broker.core.groups import records
from quorate_broker.core.groups.classic.group import Group, Member
from quorate_broker.core.groups.classic.states import State
from quorate_broker.core.groups.commands import (
    Heartbeat,
    JoinGroup,
    JoinGroupReply,
    LeaveGroup,
    LeavingMember,
    SyncGroup,
    SyncGroupReply,
)
from quorate_broker.core.groups.departures import Reason, classify
from quorate_broker.core.groups.group_settings import GroupSettings
from quorate_broker.core.groups.membership_events import MemberActive, MemberLeft, Rebalance
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.timers import Key, Kind, Timers
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.groups.classic.rebalance")

_ID_PREFIX_LENGTH = 255
"""The maximum length of a member id's prefix. The prefix is taken from the client id or the
instance id, which can be up to 32 KB long."""
_LEADERLESS_WAIT_MS = 1_000


class Rebalancer:
    """Handles the requests and timeouts of all groups of one coordinator."""

    def __init__(
        self, settings: GroupSettings, timers: Timers, new_member_id: Callable[[str], str]
    ) -> None:
        self.settings = settings
        self._timers = timers
        self._new_member_id = new_member_id

    # --- joining

    def join(self, result: OutcomeBuilder, group: Group, ticket: int, command: JoinGroup) -> None:
        """Handle JoinGroup."""
        if not self._has_room(group, command.member_id):
            self._remove_rejected(result, group, command.member_id)
            result.refuse(ticket, ErrorCode.GROUP_MAX_SIZE_REACHED)
        elif not group.supports(command.protocol_type, command.protocols):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        elif not command.member_id:
            self._join_without_id(result, group, ticket, command)
        elif command.member_id in group.pending:
            if command.instance_id is not None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)  # only dynamic members are pending
            self._admit(result, group, ticket, command, command.member_id)
        else:
            self._rejoin(result, group, ticket, command)

    def _has_room(self, group: Group, member_id: str) -> bool:
        """Whether the group has room for the member.

        Current members may stay. During a rebalance, however, only the first `max_size` members
        that join are admitted.
        """
        member = group.members.get(member_id)
        if group.state is State.EMPTY:
            return True
        if group.state is State.PREPARING_REBALANCE:
            taken = len(group.joining)
            return (member is not None and member.join_ticket is not None) or (
                taken < self.settings.max_size
            )
        return member is not None or len(group) < self.settings.max_size

    def _remove_rejected(self, result: OutcomeBuilder, group: Group, member_id: str) -> None:
        member = group.members.get(member_id)
        if member is not None:
            self._evict(result, group, member, Reason.GROUP_FULL)
        else:
            self._remove_pending(group, member_id)
        self._complete_if_all_joined(result, group)

    def _join_without_id(
        self, result: OutcomeBuilder, group: Group, ticket: int, command: JoinGroup
    ) -> None:
        """Join without a member id: a new member, or a static member that was restarted."""
        name = command.client_id if command.instance_id is None else command.instance_id
        member_id = self._new_member_id(name[:_ID_PREFIX_LENGTH])
        assert member_id not in group.members, "the new member id is already in use"
        if command.instance_id is not None:
            old_id = group.static.get(command.instance_id)
            if old_id is None:
                self._admit(result, group, ticket, command, member_id)
            else:
                old = group.members[old_id]
                self._replace_static(result, group, ticket, (old, command, member_id))
        elif command.needs_member_id:
            if len(group.pending) >= self.settings.max_pending_members:
                raise KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED)
            group.pending.add(member_id)
            self._set(result, Kind.SESSION, group, command.session_timeout_ms, member_id)
            result.answer(ticket, JoinGroupReply(member_id, ErrorCode.MEMBER_ID_REQUIRED))
        else:
            self._admit(result, group, ticket, command, member_id)

    def _admit(
        self, result: OutcomeBuilder, group: Group, ticket: int, command: JoinGroup, member_id: str
    ) -> None:
        if group.state is State.PREPARING_REBALANCE and group.previous_state is State.EMPTY:
            group.has_new_members = True
        member = Member.of(command, member_id)
        group.add(member, command.protocol_type)
        self._report_poll(result, group, member)
        group.park_join(member, ticket)
        # A new member cannot send heartbeats before it gets the JoinGroup reply. If its connection
        # breaks meanwhile, the client joins again under a new id. This timeout then removes the
        # abandoned member.
        self._set(result, Kind.SESSION, group, self.settings.new_member_join_timeout_ms, member_id)
        self._rebalance_or_complete(
            result, group, Reason.MEMBER_JOINED, f"member {member_id} joins"
        )

    def _rejoin(
        self, result: OutcomeBuilder, group: Group, ticket: int, command: JoinGroup
    ) -> None:
        member = group.find(command.member_id, command.instance_id)
        changed = member.protocols != command.protocols
        self._report_poll(result, group, member)
        if group.state is State.COMPLETING_REBALANCE and not changed:
            # The member has repeated its JoinGroup because the reply was lost. Send the reply
            # again.
            result.answer(ticket, self._membership(group, member))
        elif group.state is State.STABLE and not changed and group.leader != member.member_id:
            result.answer(ticket, self._membership(group, member))
        else:
            # A rebalance is under way, or the subscription has changed, or the group leader has
            # rejoined. The leader rejoins to request a new assignment, for example for new
            # partitions.
            group.update(member, command)
            result.refuse(group.park_join(member, ticket), ErrorCode.REBALANCE_IN_PROGRESS)
            self._rebalance_or_complete(
                result,
                group,
                Reason.SUBSCRIPTION_CHANGED,
                f"member {member.member_id} joins again",
            )

    def _replace_static(
        self, result: OutcomeBuilder, group: Group, ticket: int, who: tuple[Member, JoinGroup, str]
    ) -> None:
        """Give a restarted static member a new id, without a rebalance if possible (KIP-345)."""
        old, command, member_id = who
        leader_before = group.leader
        self._timers.cancel(Key(Kind.SESSION, group.group_id, old.member_id))
        result.refuse(group.unpark_join(old), ErrorCode.FENCED_INSTANCE_ID)
        result.refuse(self._unpark_sync(old), ErrorCode.FENCED_INSTANCE_ID)
        self._report_departure(result, group, old, Reason.FENCED)
        member = group.replace(old, command, member_id)
        self._report_poll(result, group, member)
        self._restart_session(result, group, member)
        if group.state is State.STABLE and group.select_protocol() == group.protocol:
            self._write(result, group)
            result.answer(ticket, self._static_membership(group, member, command, leader_before))
            return
        group.park_join(member, ticket)
        if group.state is State.PREPARING_REBALANCE:
            self._complete_if_all_joined(result, group)
        else:
            # Rebalance, because the leader may be assigning partitions to the old id right now.
            self._prepare(
                result,
                group,
                Reason.MEMBER_JOINED,
                f"static member {command.instance_id} is back",
            )

    def _static_membership(
        self, group: Group, member: Member, command: JoinGroup, leader_before: str | None
    ) -> JoinGroupReply:
        """Build the JoinGroup reply for a static member that has restarted without a rebalance.

        If that member is the leader, it must not compute a new assignment. Clients that support
        KIP-814 get `skip_assignment`. Older clients get the leader's old member id, so that they do
        not consider themselves the leader.
        """
        if command.can_skip_assignment:
            leads = group.leader == member.member_id
            return self._membership(group, member, skip_assignment=leads)
        return JoinGroupReply(
            member_id=member.member_id,
            generation=group.generation,
            protocol_type=group.protocol_type,
            protocol=group.protocol,
            leader=leader_before or "",
        )

    def _membership(
        self, group: Group, member: Member, *, skip_assignment: bool = False
    ) -> JoinGroupReply:
        return JoinGroupReply(
            member_id=member.member_id,
            generation=group.generation,
            protocol_type=group.protocol_type,
            protocol=group.protocol,
            leader=group.leader or "",
            skip_assignment=skip_assignment,
            members=group.describe_members() if group.leader == member.member_id else (),
        )

    # --- preparing and completing

    def _rebalance_or_complete(
        self, result: OutcomeBuilder, group: Group, reason: Reason, detail: str
    ) -> None:
        if group.can_rebalance:
            self._prepare(result, group, reason, detail)
        else:
            self._complete_if_all_joined(result, group)

    def _prepare(self, result: OutcomeBuilder, group: Group, reason: Reason, detail: str) -> None:
        """Begin a rebalance: all members have to join again."""
        log.info("group %s rebalances: %s", group.group_id, detail)
        result.events.append(Rebalance(group.group_id, reason))
        self._drop_assignments(result, group, ErrorCode.REBALANCE_IN_PROGRESS)
        group.unsynced.clear()
        self._timers.cancel(Key(Kind.SYNC, group.group_id))
        initial = group.state is State.EMPTY
        delay_ms = self.settings.initial_rebalance_delay_ms
        group.transition(State.PREPARING_REBALANCE, result.wall_ms)
        if initial and delay_ms > 0:
            group.has_new_members = False
            group.remaining_delay_ms = max(group.rebalance_timeout_ms - delay_ms, 0)
            self._set(result, Kind.JOIN, group, delay_ms)
        elif initial or group.all_joined:
            self._complete(result, group)
        else:
            self._set(result, Kind.JOIN, group, group.rebalance_timeout_ms)

    def _complete_if_all_joined(self, result: OutcomeBuilder, group: Group) -> None:
        preparing = group.state is State.PREPARING_REBALANCE
        if preparing and group.previous_state is not State.EMPTY and group.all_joined:
            self._complete(result, group)

    def _complete(self, result: OutcomeBuilder, group: Group) -> None:
        """Begin a generation with the members that have joined.

        Static members stay in the group even if they have not joined, because they may be
        restarting.
        """
        self._timers.cancel(Key(Kind.JOIN, group.group_id))
        for member in list(group.members.values()):
            if member.join_ticket is None and member.instance_id is None:
                self._evict(result, group, member, Reason.REBALANCE_TIMEOUT)
        if group.members and not group.elect_joined_leader():
            # The only members left are static members that have not rejoined, so the group has no
            # leader. Wait until one of them joins or all of them time out. The wait must not be 0,
            # or this deadline would fire again immediately.
            wait_ms = max(group.rebalance_timeout_ms, _LEADERLESS_WAIT_MS)
            self._set(result, Kind.JOIN, group, wait_ms)
            return
        group.begin_generation(result.wall_ms)
        log.info(
            "group %s: generation %d with %d members", group.group_id, group.generation, len(group)
        )
        if group.state is State.EMPTY:
            self._write(result, group)
            return
        for member in group.members.values():
            ticket = group.unpark_join(member)
            result.answer(ticket, self._membership(group, member))
            member.is_new = False
            self._restart_session(result, group, member)
        self._set(result, Kind.SYNC, group, group.rebalance_timeout_ms)

    def _drop_assignments(self, result: OutcomeBuilder, group: Group, code: ErrorCode) -> None:
        """Fail the waiting SyncGroup requests, because this generation will get no assignments."""
        if group.state is not State.COMPLETING_REBALANCE:
            return
        for member in group.members.values():
            if result.refuse(self._unpark_sync(member), code):
                self._restart_session(result, group, member)

    # --- syncing

    def sync(self, result: OutcomeBuilder, group: Group, ticket: int, command: SyncGroup) -> None:
        """Handle SyncGroup: return the member's assignment, or accept the leader's assignments."""
        member = group.find(command.member_id, command.instance_id)
        if command.generation != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        if command.protocol_type is not None and command.protocol_type != group.protocol_type:
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if command.protocol is not None and command.protocol != group.protocol:
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if group.state is State.PREPARING_REBALANCE:
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
        group.unsynced.discard(member.member_id)
        if group.state is State.COMPLETING_REBALANCE:
            before = member.sync_ticket
            member.sync_ticket = ticket
            result.refuse(before, ErrorCode.REBALANCE_IN_PROGRESS)
            if group.leader == member.member_id:
                self._complete_generation(result, group, dict(command.assignments))
        else:
            assert group.state is State.STABLE, group.state
            result.answer(ticket, self._assignment(group, member))
            self._restart_session(result, group, member)
        if not group.unsynced:
            self._timers.cancel(Key(Kind.SYNC, group.group_id))

    def _complete_generation(
        self, result: OutcomeBuilder, group: Group, assignments: dict[str, bytes]
    ) -> None:
        """Store the assignments of the leader and write the group's record."""
        group.assign(assignments)
        size = sum(
            len(m.assignment) + len(m.metadata(group.protocol)) for m in group.members.values()
        )
        if size > self.settings.max_group_bytes:
            self._drop_assignments(result, group, ErrorCode.UNKNOWN_SERVER_ERROR)
            detail = f"its assignments are too large ({size} bytes)"
            self._prepare(result, group, Reason.ASSIGNMENT_TOO_LARGE, detail)
            return
        group.transition(State.STABLE, result.wall_ms)
        self._write(result, group)
        for member in group.members.values():
            if result.answer(self._unpark_sync(member), self._assignment(group, member)):
                self._restart_session(result, group, member)

    def _assignment(self, group: Group, member: Member) -> SyncGroupReply:
        return SyncGroupReply(group.protocol_type, group.protocol, member.assignment)

    # --- heartbeats and leaving

    def heartbeat(
        self, result: OutcomeBuilder, group: Group, ticket: int, command: Heartbeat
    ) -> None:
        """Handle Heartbeat; REBALANCE_IN_PROGRESS makes members join a rebalance."""
        member = group.find(command.member_id, command.instance_id)
        if command.generation != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        self.extend_session(result, group, member)
        if group.state is State.PREPARING_REBALANCE:
            result.refuse(ticket, ErrorCode.REBALANCE_IN_PROGRESS)
        else:
            result.answer(ticket, None)

    def extend_session(self, result: OutcomeBuilder, group: Group, member: Member) -> None:
        """Restart a member's session timeout if the member has completed its first join."""
        if not member.is_new:
            self._restart_session(result, group, member)

    def leave(self, result: OutcomeBuilder, group: Group, ticket: int, command: LeaveGroup) -> None:
        """Handle LeaveGroup: remove the members, then rebalance once."""
        size = len(group)
        codes = tuple(self._leave_one(result, group, leaving) for leaving in command.members)
        result.answer(ticket, codes)
        if len(group) < size:
            self._rebalance_or_complete(result, group, Reason.LEFT, "members leave")
        else:
            self._complete_if_all_joined(result, group)

    def _leave_one(self, result: OutcomeBuilder, group: Group, leaving: LeavingMember) -> ErrorCode:
        member_id = leaving.member_id
        reason = classify(leaving.reason)
        if member_id in group.pending:
            self._remove_pending(group, member_id)
            return ErrorCode.NONE
        if not member_id and leaving.instance_id is not None:
            # Admin clients identify the member to remove by its instance id.
            member_id = group.static.get(leaving.instance_id, "")
            reason = Reason.REMOVED
        try:
            member = group.find(member_id, leaving.instance_id)
        except KafkaError as error:
            return error.code
        self._evict(result, group, member, reason, leaving.reason)
        return ErrorCode.NONE

    # --- timeouts

    def expire_session(self, result: OutcomeBuilder, group: Group, member_id: str) -> None:
        """Handle the timeout of a member's session, or of a member id that was never used."""
        member = group.members.get(member_id)
        if member is None:
            self._remove_pending(group, member_id)
            self._complete_if_all_joined(result, group)
        elif member.is_new or (member.join_ticket is None and member.sync_ticket is None):
            log.info(
                "group %s: member %s timed out (no heartbeat for %d ms)",
                group.group_id,
                member_id,
                member.session_timeout_ms,
            )
            self._evict(result, group, member, Reason.SESSION_TIMEOUT)
            self._rebalance_or_complete(
                result, group, Reason.SESSION_TIMEOUT, f"member {member_id} timed out"
            )
        # Otherwise the member is waiting for a JoinGroup or SyncGroup reply and cannot send
        # heartbeats. Its session restarts when that reply is sent.

    def expire_join(self, result: OutcomeBuilder, group: Group) -> None:
        """End the join phase, or extend the initial delay if more members have joined."""
        if group.state is not State.PREPARING_REBALANCE:
            return
        initial = group.previous_state is State.EMPTY
        if initial and group.has_new_members and group.remaining_delay_ms > 0:
            group.has_new_members = False
            delay_ms = min(self.settings.initial_rebalance_delay_ms, group.remaining_delay_ms)
            group.remaining_delay_ms -= delay_ms
            self._set(result, Kind.JOIN, group, delay_ms)
        else:
            self._complete(result, group)

    def expire_sync(self, result: OutcomeBuilder, group: Group) -> None:
        """Remove members that did not send SyncGroup in time, so that others get their
        partitions."""
        missing = [group.members[member_id] for member_id in sorted(group.unsynced)]
        for member in missing:
            self._evict(result, group, member, Reason.REBALANCE_TIMEOUT)
        if missing:
            detail = f"{len(missing)} members did not send SyncGroup in time"
            self._prepare(result, group, Reason.REBALANCE_TIMEOUT, detail)

    def load(self, result: OutcomeBuilder, group: Group) -> None:
        """Restart all sessions, so that members have time to find the new coordinator."""
        for member in group.members.values():
            self._restart_session(result, group, member)
            joined_ms = group.changed_wall_ms
            result.events.append(MemberActive(group.group_id, member.member_id, joined_ms))
        if len(group) > self.settings.max_size:
            self._prepare(result, group, Reason.GROUP_FULL, "more members than allowed")

    # --- changes of the protocol

    def dissolve(self, result: OutcomeBuilder, group: Group) -> None:
        """Cancel the waiting requests and timers of a group that is upgraded to the consumer
        protocol. Its members join again."""
        for member in group.members.values():
            result.refuse(group.unpark_join(member), ErrorCode.REBALANCE_IN_PROGRESS)
            result.refuse(self._unpark_sync(member), ErrorCode.REBALANCE_IN_PROGRESS)
        for member_id in (*group.members, *group.pending):
            self._timers.cancel(Key(Kind.SESSION, group.group_id, member_id))
        for kind in (Kind.JOIN, Kind.SYNC):
            self._timers.cancel(Key(kind, group.group_id))

    def take_over(self, result: OutcomeBuilder, group: Group) -> None:
        """Store a group that is downgraded from the consumer protocol, and start a rebalance."""
        self._write(result, group)
        for member in group.members.values():
            self._restart_session(result, group, member)
        detail = "all members use the classic protocol"
        self._prepare(result, group, Reason.PROTOCOL_CHANGED, detail)

    # --- helpers

    def _write(self, result: OutcomeBuilder, group: Group) -> None:
        result.records.append(records.group_record(group.group_id, group.value()))

    def _evict(
        self,
        result: OutcomeBuilder,
        group: Group,
        member: Member,
        reason: Reason,
        client_reason: str = "",
    ) -> None:
        self._report_departure(result, group, member, reason, client_reason)
        result.refuse(group.unpark_join(member), ErrorCode.UNKNOWN_MEMBER_ID)
        result.refuse(self._unpark_sync(member), ErrorCode.UNKNOWN_MEMBER_ID)
        self._timers.cancel(Key(Kind.SESSION, group.group_id, member.member_id))
        group.remove(member)

    def _report_departure(
        self,
        result: OutcomeBuilder,
        group: Group,
        member: Member,
        reason: Reason,
        client_reason: str = "",
    ) -> None:
        owned = member.assignment
        timeout_ms = member.session_timeout_ms
        event = MemberLeft(group.group_id, member, reason, owned, timeout_ms, client_reason)
        result.events.append(event)

    def _report_poll(self, result: OutcomeBuilder, group: Group, member: Member) -> None:
        result.events.append(MemberActive(group.group_id, member.member_id, result.wall_ms))

    def _remove_pending(self, group: Group, member_id: str) -> None:
        group.pending.discard(member_id)
        self._timers.cancel(Key(Kind.SESSION, group.group_id, member_id))

    def _unpark_sync(self, member: Member) -> int | None:
        ticket = member.sync_ticket
        member.sync_ticket = None
        return ticket

    def _restart_session(self, result: OutcomeBuilder, group: Group, member: Member) -> None:
        self._set(result, Kind.SESSION, group, member.session_timeout_ms, member.member_id)

    def _set(
        self, result: OutcomeBuilder, kind: Kind, group: Group, in_ms: int, member_id: str = ""
    ) -> None:
        self._timers.set(Key(kind, group.group_id, member_id), result.now_ms + in_ms)
