"""Adds a broker to an existing cluster. This module both sends and serves join requests.

A broker with an empty disk sends a `join` request to any member, which forwards it to the cluster
leader (Kafka's controller). The leader checks that no other broker with the same node id is
connected, and then commits an `AdmitBroker` command.

The admitted broker joins the metadata Raft group as a learner (a non-voting replica), and becomes a
voter when it has caught up. If the broker later returns with its old disk, every member rejects its
connections, and the broker moves its files to retired/ (see `main`). A copy of a member's disk
needs no admission (`copies`).

Read next: `core.metadata.membership.members`, which decides on admission.
"""

from __future__ import annotations

import msgspec

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.membership import members, upgrade_window
from quorate_broker.core.metadata.membership.genesis import RequestJoin, SeedState
from quorate_broker.core.metadata.records import Member, known
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse, Peers
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.shared import config
from quorate_broker.shared.errors import ErrorCode, KafkaError

TIMEOUT_MS = 12_000
"""The timeout of a join request. It must exceed the time that the receiving member may spend
forwarding the request to the cluster leader."""
BELOW_SERVING_LEVEL = (
    f"the cluster is below feature level {upgrade_window.LOWEST}, so this version does not join "
    f"it. {upgrade_window.UPGRADE_STEPS}. If they run this version already, their logs name the "
    "request that raises the level"
)


class JoinRequest(msgspec.Struct, frozen=True):
    """A broker's request to join the cluster, with its identity and its inter-broker address."""

    node_id: int
    incarnation: str
    rpc_host: str
    rpc_port: int
    feature_level: int
    forwarded: bool = False


JOIN = Method[JoinRequest, commands.Admitted]("join", TIMEOUT_MS)


async def request_admission(
    settings: config.Settings, state: SeedState, step: RequestJoin, calls: Calls
) -> commands.Admitted | str:
    """Ask to join. Returns the cluster's answer, or the reason for the failure as log text."""
    rpc = settings.rpc_advertised
    request = JoinRequest(
        settings.node_id,
        state.incarnation,
        rpc.host,
        rpc.port,
        known(settings.feature_level_known),
    )
    reason = ""
    for node_id in step.members:
        try:
            if not await _has_serving_level(calls, node_id):
                return BELOW_SERVING_LEVEL
            admitted = await calls.ask(node_id, JOIN, request)
        except (NoResponse, KafkaError) as error:
            reason = f"the join request to broker {node_id} failed: {error}"
            continue
        if admitted.cluster_id == step.genesis.cluster_id:
            return admitted
        reason = f"broker {node_id} belongs to another cluster, {admitted.cluster_id}"
    return reason


async def _has_serving_level(calls: Calls, node_id: int) -> bool:
    """Whether a member's cluster has reached the lowest level at which this broker serves.

    No request returns the level, so this function sends a join request that every cluster refuses.
    The request has too low a level and an invalid broker id, and the leader checks the level first.
    """
    trial = JoinRequest(members.FIRST_ID - 1, "", "", 0, upgrade_window.LOWEST - 1)
    try:
        await calls.ask(node_id, JOIN, trial)
    except KafkaError as error:
        if error.code not in (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.INVALID_REQUEST):
            raise
        return error.code == ErrorCode.UNSUPPORTED_VERSION
    return False


class Admissions:
    """Serves the join requests that reach a member of the cluster."""

    def __init__(self, controller: Controller, peers: Peers, calls: Calls) -> None:
        self._controller = controller
        self._peers = peers
        self._calls = calls
        calls.handle(JOIN, self._admit)

    async def _admit(self, asked: JoinRequest) -> commands.Admitted:
        """Decide on a join request, or forward it to the cluster leader. A request is forwarded
        at most once. Raises KafkaError."""
        controller = self._controller
        if not controller.leads:
            return await self._forward(asked)
        self._require_majority()
        command = commands.AdmitBroker(
            asked.node_id,
            asked.incarnation,
            asked.rpc_host,
            asked.rpc_port,
            asked.feature_level,
            replace=not self._is_connected(controller.image.member(asked.node_id)),
        )
        return await controller.command(command)

    def _require_majority(self) -> None:
        """A leader learns late that it has lost its majority. An admission that it appended
        meanwhile would be committed when the missing disks return, and would retire these disks."""
        voters = self._controller.partition.state.members.voters
        present = sum(self._is_connected(Member(one.node_id, one.incarnation)) for one in voters)
        if 2 * present <= len(voters):
            raise KafkaError(
                ErrorCode.NOT_CONTROLLER,
                f"only {present} of the metadata's {len(voters)} voters are running with their "
                "disks",
            )

    async def _forward(self, asked: JoinRequest) -> commands.Admitted:
        leader = self._controller.leader_id
        if asked.forwarded or leader in (-1, self._peers.me.node_id):
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "the cluster has no leader for its metadata")
        forwarded = msgspec.structs.replace(asked, forwarded=True)
        try:
            return await self._calls.ask(leader, JOIN, forwarded)
        except NoResponse as error:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, str(error)) from error

    def _is_connected(self, member: Member | None) -> bool:
        """Whether `member` is alive and still uses the data directory that the metadata lists
        for it."""
        if member is None:
            return False
        peers = self._peers
        if member.node_id == peers.me.node_id:
            return member.incarnation == peers.me.incarnation
        return (
            peers.alive(member.node_id) and peers.incarnation(member.node_id) == member.incarnation
        )
