"""Keeps a broker with a new or doubtful disk from reporting that it is ready too early.

An administrator replaces the next disk when a broker is ready. A broker is therefore not ready
until it has caught up in every partition of which its former disk held a replica. Replicas that
cannot catch up are left out: those that are offline, and those whose partition needs a recovery.
Read next: `copies`.
"""

from __future__ import annotations

import logging

from quorate_broker.core import trust
from quorate_broker.core.metadata.image import PartitionInfo
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.raft.messages import Peer
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name

log = logging.getLogger("quorate_broker.node.replicas.refilling")


class Refill:
    """Tracks whether a broker has its replicas again. After that, it checks nothing more."""

    def __init__(
        self, me: Peer, controller: Controller, replica_manager: ReplicaManager, leaders: Leaders
    ) -> None:
        self._me = Member(me.node_id, me.incarnation)
        self._controller = controller
        self._replica_manager = replica_manager
        self._leaders = leaders
        self._is_complete = self._is_reported = False

    def is_complete(self) -> bool:
        self._is_complete = self._is_complete or not self._is_refilling()
        if not (self._is_complete or self._is_reported):
            self._is_reported = True
            log.info(
                "This broker is not ready until its replicas have caught up, because its disk is "
                "new or a copy. `quorate status` shows the partitions that lack a replica"
            )
        return self._is_complete

    def _is_refilling(self) -> bool:
        """Whether a replica still lacks what this broker's former or original disk had."""
        manager = self._replica_manager
        image = self._controller.image
        me = self._me
        metadata = self._controller.partition
        if _is_suspect_copy(metadata) or _has_former_disk(metadata, me):
            return True
        for topic in image.topics.values():
            for info in topic.partitions:
                if me not in info.wanted:
                    continue
                group = group_name(topic.id, info.index)
                if (local := manager.by_group(group)) is None:
                    is_due = _is_replacement(info, me) or manager.is_copy
                    is_behind = is_due and group not in manager.unopened
                elif _is_replacement(info, me):
                    is_behind = local.error is None and not _is_voter(local)
                else:
                    is_behind = local.error is None and _is_suspect_copy(local)
                if is_behind and self._can_catch_up(info, group):
                    return True
        return False

    def _can_catch_up(self, info: PartitionInfo, group: str) -> bool:
        if self._leaders.get(group).leader_id not in (NO_LEADER, self._me.node_id):
            return True
        return len(info.voters) > 1 and not info.needs_recovery(self._controller.image.members)


def _is_replacement(info: PartitionInfo, me: Member) -> bool:
    return any(one.node_id == me.node_id and one != me for one in info.voters)


def _is_voter(local: Partition) -> bool:
    members = local.state.members
    return local.member.me in members.voters and not (members.joint or local.state.is_lost)


def _is_suspect_copy(local: Partition) -> bool:
    return trust.rules_of(local.log).has_lost_votes


def _has_former_disk(local: Partition, me: Member) -> bool:
    return any(
        peer.node_id == me.node_id and peer.incarnation != me.incarnation
        for voters in local.state.members.voter_sets
        for peer in voters
    )
