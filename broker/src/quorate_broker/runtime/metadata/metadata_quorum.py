"""Describes the replicas of the metadata log.

Only the cluster leader (Kafka's controller) knows the progress of the replicas, so other brokers
forward the request to it. Read next: `core.metadata.membership.quorum_status`.
"""

from __future__ import annotations

from quorate_broker.core.metadata.membership.quorum_status import QuorumStatus, ReplicaStatus
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.progress import NEVER_MS
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import ErrorCode, KafkaError

DESCRIBE = Method[None, QuorumStatus]("metadata-quorum", timeout_ms=5_000)


class MetadataQuorum:
    """Asks the cluster leader for the status of the quorum, and answers as the leader."""

    def __init__(self, controller: Controller, calls: Calls, clock: Clock) -> None:
        self._controller = controller
        self._calls = calls
        self._clock = clock
        calls.handle(DESCRIBE, lambda _: self._describe_here())

    async def describe(self) -> QuorumStatus:
        """Return the leader's current view of the quorum. Raises KafkaError."""
        leader_id = self._controller.leader_id
        if leader_id == -1:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the metadata log has no leader")
        try:
            return await self._calls.ask(leader_id, DESCRIBE, None)
        except NoResponse as error:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, str(error)) from error

    def _describe_here(self) -> QuorumStatus:
        """Return the quorum status. Raises KafkaError unless this broker is the leader."""
        partition = self._controller.partition
        if not partition.is_leader:
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, "this broker does not lead the metadata"
            )
        me = partition.member.me
        now_ms = self._clock.monotonic_ms()
        wall_ms = self._clock.wall_ms()

        def to_wall_ms(at_ms: int) -> int:
            return -1 if at_ms == NEVER_MS else wall_ms - max(0, now_ms - at_ms)

        def describe_replica(peer: Peer) -> ReplicaStatus:
            if peer == me:
                end = partition.state.next_offset
                return ReplicaStatus(peer.node_id, peer.incarnation, end, wall_ms, wall_ms)
            contact_ms, caught_up_ms = partition.state.contact_with(peer)
            return ReplicaStatus(
                peer.node_id,
                peer.incarnation,
                partition.state.end_offset_of(peer),
                to_wall_ms(contact_ms),
                to_wall_ms(caught_up_ms),
            )

        members = partition.state.members
        return QuorumStatus(
            leader_id=me.node_id,
            term=partition.state.term,
            high_watermark=partition.state.high_watermark,
            voters=tuple(map(describe_replica, members.voters)),
            observers=tuple(map(describe_replica, members.learners)),
        )
