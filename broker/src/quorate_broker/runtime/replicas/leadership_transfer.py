"""Transfers the leadership of one partition on request.

A request for a transfer is forwarded to the current leader. The transfer is complete when another
broker has become the leader. A transfer can start only if the target broker has recently answered
the leader. A broker that has just started may not have answered yet, so the leader waits up to
`TIMEOUT_MS`. The transfer is attempted only once, because the leader accepts no records during a
transfer. The new leader is notified that a user requested the transfer, so that `leader_balancer`
does not move the leadership back for five minutes. Read next: `raft.core` for how a transfer works,
and `hand_over` for the transfers that a broker begins by itself.
"""

from __future__ import annotations

import contextlib
import logging

import msgspec

from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.replicas.leadership_transfer")

TIMEOUT_MS = 5_000
"""A transfer ends within one election timeout, so this leaves time for the election too."""
FORWARDING_MARGIN_MS = 1_000
"""Extra time that a forwarding broker waits, so that it receives the leader's error message instead
of timing out first."""


class Transfer(msgspec.Struct, frozen=True):
    group: str
    target: int | None


class ManualTransfer(msgspec.Struct, frozen=True):
    """Notifies a new leader that a user requested the transfer."""

    group: str
    term: int


TRANSFER = Method[Transfer, None]("transfer-leadership", TIMEOUT_MS + FORWARDING_MARGIN_MS)
MANUAL_TRANSFER = Method[ManualTransfer, None]("moved-by-hand", TIMEOUT_MS)


class Transfers:
    """Runs leadership transfers, or forwards them to the current leader."""

    def __init__(
        self, node_id: int, replica_manager: ReplicaManager, leaders: Leaders, calls: Calls
    ) -> None:
        self._me = node_id
        self._replica_manager = replica_manager
        self._leaders = leaders
        self._calls = calls
        calls.handle(TRANSFER, self._transfer_local)
        calls.handle(MANUAL_TRANSFER, self._record_manual_transfer)

    async def transfer(self, group: str, leader_id: int, target: int | None) -> None:
        """Transfer a group's leadership to `target`, or to any follower if `target` is None.

        Raises KafkaError NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT.
        """
        if leader_id == -1:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the Raft group has no leader")
        try:
            await self._calls.ask(leader_id, TRANSFER, Transfer(group, target))
        except NoResponse as error:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, str(error)) from error

    def _record_manual_transfer(self, moved: ManualTransfer) -> None:
        self._leaders.by_hand[moved.group] = moved.term

    async def _transfer_local(self, asked: Transfer) -> None:
        partition = self._replica_manager.by_group(asked.group)
        if partition is None or not partition.is_leader:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        if asked.target == self._me:
            return
        before = partition.state.term
        has_begun = False

        def advance() -> bool:
            nonlocal has_begun
            if partition.is_leader and not has_begun:
                has_begun = try_transfer(partition, asked.target)
            return self._has_moved(partition, before)

        if not await self._leaders.changes.until(advance, TIMEOUT_MS / 1000):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, _describe_failure(asked.target))
        leader_id = partition.state.leader_id
        if asked.target not in (None, leader_id):
            raise KafkaError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"broker {leader_id} was elected meanwhile, not broker {asked.target}",
            )
        await self._notify_new_leader(partition)

    def _has_moved(self, partition: Partition, before: int) -> bool:
        """Whether another broker leads now.

        A higher term is not sufficient, because this broker may have been re-elected.
        """
        others = partition.state.leader_id not in (-1, self._me)
        return partition.state.term > before and others

    async def _notify_new_leader(self, partition: Partition) -> None:
        """Notify the new leader that a user requested the transfer.

        If this fails, the leader balancer may move the leadership back sooner, which is harmless.
        """
        notice = ManualTransfer(partition.group, partition.state.term)
        with contextlib.suppress(NoResponse, KafkaError):
            await self._calls.ask(partition.state.leader_id, MANUAL_TRANSFER, notice)


def try_transfer(partition: Partition, target: int | None) -> bool:
    """Begin a transfer, and return whether Raft has accepted it.

    Raft refuses if this broker is no longer the leader, or the target has not responded recently.
    """
    try:
        partition.transfer_leadership(target)
    except KafkaError:
        return False
    return True


def _describe_failure(target: int | None) -> str:
    seconds = TIMEOUT_MS // 1000
    if target is None:
        return f"no other broker could take over the leadership within {seconds} s"
    return (
        f"broker {target} could not take over the leadership within {seconds} s:"
        " it is down, still starting, or not in sync yet"
    )
