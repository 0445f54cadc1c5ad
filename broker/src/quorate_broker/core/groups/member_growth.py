"""Decides whether a request makes the members of a group take more memory.

Only such a request may have to wait for room, so a full broker keeps the members that it has.
Next: `group_memory`.
"""

from __future__ import annotations

from quorate_broker.core.groups.commands import JoinGroup
from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeat
from quorate_broker.core.groups.consumer.group import ConsumerGroup
from quorate_broker.core.groups.consumer.member import JOIN_EPOCH, Member
from quorate_broker.core.groups.group_memory import measure_protocols, measure_topics
from quorate_broker.core.groups.share.commands import ShareHeartbeat
from quorate_broker.core.groups.share.group import ShareMember


def find_member(
    group: ConsumerGroup | None, command: JoinGroup | ConsumerHeartbeat
) -> Member | None:
    """Returns the sender, or the static member that it replaces."""
    if group is None:
        return None
    return group.members.get(group.static.get(command.instance_id or "", command.member_id))


def grows_by_heartbeat(
    member: Member | ShareMember | None, command: ConsumerHeartbeat | ShareHeartbeat
) -> bool:
    if member is None:
        return command.epoch == JOIN_EPOCH
    if command.topics is None or command.epoch < JOIN_EPOCH:
        return False
    return measure_topics(command.topics) > measure_topics(member.topics)


def grows_by_join(member: Member | None, command: JoinGroup) -> bool:
    """Like `grows_by_heartbeat`, for a classic member of a consumer group."""
    if member is None or member.classic is None:
        return True
    return measure_protocols(command.protocols) > measure_protocols(member.classic.protocols)
