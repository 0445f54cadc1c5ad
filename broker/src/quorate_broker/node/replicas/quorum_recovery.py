"""Recovers Raft groups that have permanently lost their majority, after a user confirms the loss.

The recovery begins with a *survey*, in which every reachable broker reports the state of its
replicas. After the user has confirmed the findings, the recovery takes these steps:

1. If the metadata group lost its majority, its most up-to-date replica becomes the only voter.
2. The lost disks are retired, which means that they can never rejoin the cluster.
3. In each partition that lost its majority, the most up-to-date replica becomes the only voter.
4. If the user asks for it, partitions that lost all replicas are recreated empty.

The brokers' state shows which steps are done, so an interrupted recovery resumes where it stopped.
Brokers with new disks join automatically and receive replicas (`membership.joining`,
`membership.membership_reconciler`). A broker that returns with a retired disk is rejected by all
other brokers, moves its files to retired/, and joins again. Evaluating the survey is slow with
thousands of partitions, so it runs in a thread while heartbeats continue. Read next:
`cluster.quorum_loss`, which evaluates the survey, and `raft.quorum_recovery`, which changes the
voters.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

import msgspec

from quorate_broker.cluster import commands, quorum_loss
from quorate_broker.cluster.genesis import Phase
from quorate_broker.cluster.image import Image
from quorate_broker.cluster.quorum_loss import (
    Findings,
    Partition,
    Recoverability,
    ReplicaState,
    SurveyResponses,
)
from quorate_broker.cluster.records import Member
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.net.peers.peers import PeerLost
from quorate_broker.node.components import BrokerComponents
from quorate_broker.node.events.event_log import Kind
from quorate_broker.node.membership import formation
from quorate_broker.node.replicas.replica_manager import METADATA_GROUP, group_name
from quorate_broker.partition import partition as partitions
from quorate_broker.raft.messages import Peer

log = logging.getLogger(__name__)

SURVEY = "recovery-survey"
RECOVER = "recovery-go-on"
TIMEOUT_MS = 15_000
OPEN_TIMEOUT_S = 40.0
"""How long to wait for a broker to open its replicas. This is shorter than the CLI's timeout."""
POLL_S = 0.1
GROUPS_PER_BATCH = 500
EVERY_PARTITION = "*"


class Survey(msgspec.Struct, frozen=True):
    """The metadata image and the replicas of one broker."""

    image: bytes
    replicas: tuple[ReplicaState, ...]
    opening: int = 0
    """The number of replicas that are still being opened, and are not in the list."""


class Step(msgspec.Struct, frozen=True, array_like=True):
    """A request to make the receiver's replica of `group` the only voter. `raft.quorum_recovery`
    explains the other fields."""

    group: str
    known_term: int
    voting: tuple[Peer, ...]


# ---------------------------------------------------------------------------- the answering broker


def serve_survey(parts: BrokerComponents, body: bytes) -> bytes:
    """Report this broker's metadata and replicas."""
    return msgspec.msgpack.encode(_build_survey(parts))


def serve_recover(parts: BrokerComponents, body: bytes) -> bytes:
    """Recover the requested groups on this broker, and return how many were recovered."""
    steps = msgspec.msgpack.decode(body, type=tuple[Step, ...])
    return msgspec.msgpack.encode(_recover_local(parts, steps))


def _build_survey(parts: BrokerComponents) -> Survey:
    image = parts.controller.replay_uncommitted()
    me = Member(parts.peers.me.node_id, parts.peers.me.incarnation)
    held = {partition.group: _describe_replica(partition) for partition in parts.replica_manager}
    missing = {
        group
        for topic in image.topics.values()
        for info in topic.partitions
        if me in info.holders and (group := group_name(topic.id, info.index)) not in held
    }
    failed = missing & parts.replica_manager.unopened
    held.update({group: quorum_loss.unreadable_replica(group) for group in failed})
    return Survey(image.encode(), tuple(held.values()), len(missing) - len(failed))


def _describe_replica(partition: partitions.Partition) -> ReplicaState:
    replica = partition.replica
    # Take the log back from the native extension, so that its end offset is up to date.
    partition.recall_loan()
    is_readable = replica.error is None
    return ReplicaState(
        partition.group,
        replica.state.term,
        replica.log.last_term,
        replica.log.last_index,
        partition.state.start_offset,
        partition.state.next_offset,
        replica.state.members,
        votes=is_readable and replica.state.may_vote,
        is_readable=is_readable,
    )


def _recover_local(parts: BrokerComponents, steps: Iterable[Step]) -> int:
    """Apply the steps to the local replicas, and return how many replicas became the only voter."""
    count = 0
    for step in steps:
        partition = parts.replica_manager.by_group(step.group)
        if partition is None or not partition.recover_quorum(step.voting, step.known_term):
            continue
        count += 1
        end = partition.state.next_offset
        what = (
            f"majority permanently lost; continuing with this broker's replica, up to offset {end}"
        )
        parts.replica_manager.event_log.report(Kind.RECOVERED, step.group, what)
    return count


# ------------------------------------------------------------------------ the coordinating broker


async def survey_losses(parts: BrokerComponents, lost: Collection[int]) -> Findings:
    """Survey all members and assess the losses. Raises KafkaError if no cluster is known yet."""
    images: dict[Peer, Image] = {}
    replicas: dict[Peer, Mapping[str, ReplicaState]] = {}
    reasons: dict[int, str] = {}
    replaced: set[int] = set()
    empty: set[int] = set()

    async def ask(peer: Peer) -> None:
        try:
            survey = await _request_survey_when_open(parts, peer)
        except (PeerLost, TimeoutError, KafkaError) as error:
            reasons[peer.node_id] = _explain_failure(error)
            if await _has_empty_disk(parts, peer):
                empty.add(peer.node_id)
            return
        images[peer] = await parts.disks.call(lambda: Image.decode(survey.image))
        replicas[peer] = {held.group: held for held in survey.replicas}

    members = parts.controller.replay_uncommitted().members or parts.controller.members
    async with asyncio.TaskGroup() as tasks:
        for member in members:
            there = parts.peers.incarnation(member.node_id)
            is_me = member.node_id == parts.peers.me.node_id
            if is_me or there == member.incarnation:
                tasks.create_task(ask(Peer(member.node_id, member.incarnation)))
            elif there is not None and parts.peers.alive(member.node_id):
                replaced.add(member.node_id)
    newest = max(
        images,
        key=lambda peer: quorum_loss.log_position(replicas[peer][METADATA_GROUP]),
        default=None,
    )
    if newest is None or not images[newest].cluster_id:
        raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker does not know its cluster yet")
    answers = SurveyResponses(replicas, replaced, empty, reasons)
    judge = functools.partial(quorum_loss.assess_cluster, images[newest], answers, lost)
    return await parts.disks.call(lambda: judge(METADATA_GROUP, group_name))


async def _request_survey_when_open(parts: BrokerComponents, peer: Peer) -> Survey:
    """Repeat the survey request until the broker has opened all its replicas. Raises
    TimeoutError."""
    async with asyncio.timeout(OPEN_TIMEOUT_S):
        while True:
            survey = await _request_survey(parts, peer)
            if not survey.opening:
                return survey
            await asyncio.sleep(POLL_S)


async def _request_survey(parts: BrokerComponents, peer: Peer) -> Survey:
    if peer.node_id == parts.peers.me.node_id:
        return _build_survey(parts)
    answer = await parts.peers.request(peer.node_id, SURVEY, b"", timeout_ms=TIMEOUT_MS)
    return msgspec.msgpack.decode(answer, type=Survey)


async def _has_empty_disk(parts: BrokerComponents, peer: Peer) -> bool:
    """Whether the peer has a new, empty disk and is still waiting to join the cluster.

    A peer that is still waiting can already appear as a member, because the survey also reads
    uncommitted metadata records.
    """
    answer = await formation.request_answer(parts.peers, peer.node_id)
    return (
        answer is not None
        and answer.phase is Phase.EMPTY
        and answer.incarnation == peer.incarnation
    )


def _explain_failure(error: Exception) -> str:
    if isinstance(error, KafkaError) and error.code is ErrorCode.UNSUPPORTED_VERSION:
        return "its version is older and cannot take part in a recovery: upgrade it first"
    return str(error) or "it is still opening its replicas"


async def recover(
    parts: BrokerComponents, lost: Collection[int], begin_empty: Collection[str]
) -> Findings:
    """Run one recovery pass. The returned findings show what remains to be done.

    `begin_empty` selects the partitions to recreate empty if all their replicas are lost. Each item
    is a topic, `topic/partition`, or `*`. Raises KafkaError INVALID_REQUEST if the recovery is
    refused.
    """
    found = await survey_losses(parts, lost)
    chosen = _partitions_to_recreate(found, begin_empty)
    if not (found.is_needed or chosen):
        return found
    if found.refusal:
        raise KafkaError(ErrorCode.INVALID_REQUEST, found.refusal)
    if found.metadata.recoverability is not Recoverability.WHOLE:
        log.warning(
            "Cluster metadata: majority permanently lost, continuing on broker %d",
            _metadata_survivor(found),
        )
        await _send_steps(
            parts,
            found,
            {_metadata_survivor(found): [_build_step(found, METADATA_GROUP, found.metadata)]},
        )
    await _retire_lost_disks(parts, found)
    found = await survey_losses(parts, lost)
    steps: dict[int, list[Step]] = defaultdict(list)
    for one in found.of(Recoverability.COMPLETE, Recoverability.INCOMPLETE):
        steps[one.assessment.survivor].append(_build_step(found, one.group, one.assessment))
    for one in _partitions_to_recreate(found, begin_empty):
        holder = next((node for node in one.replicas if node in one.assessment.remaining), None)
        if holder is not None:
            steps[holder].append(_build_step(found, one.group, one.assessment))
    await _send_steps(parts, found, steps)
    return await survey_losses(parts, lost)


def _metadata_survivor(found: Findings) -> int:
    return found.metadata.survivor


def _build_step(found: Findings, group: str, assessment: quorum_loss.GroupAssessment) -> Step:
    known_term = max((held.term for held in assessment.remaining.values()), default=0)
    return Step(group, known_term, found.voting(assessment))


def _partitions_to_recreate(found: Findings, begin_empty: Collection[str]) -> list[Partition]:
    """Return the partitions that have lost all replicas and that the user wants to start empty."""
    names = frozenset(begin_empty)
    return [
        one
        for one in found.of(Recoverability.LOST)
        if names & {EVERY_PARTITION, one.topic, f"{one.topic}/{one.index}"}
    ]


async def _retire_lost_disks(parts: BrokerComponents, found: Findings) -> None:
    """Retire the lost disks, so that they never count as members again."""
    gone = tuple(quorum_loss.disks_to_retire(found))
    if gone:
        log.warning("Disks of brokers %s are retired as lost", [one.node_id for one in gone])
        await parts.controller.command(commands.RetireLostDisks(gone), parts.peers)


async def _send_steps(
    parts: BrokerComponents, found: Findings, steps: Mapping[int, list[Step]]
) -> None:
    """Send each broker its recovery steps. If a broker fails, the next recovery pass retries it."""
    for node_id, some in steps.items():
        for first in range(0, len(some), GROUPS_PER_BATCH):
            piece = tuple(some[first : first + GROUPS_PER_BATCH])
            if node_id == parts.peers.me.node_id:
                _recover_local(parts, piece)
                await asyncio.sleep(0)
                continue
            body = msgspec.msgpack.encode(piece)
            try:
                await parts.peers.request(node_id, RECOVER, body, timeout_ms=TIMEOUT_MS)
            except (PeerLost, TimeoutError) as error:
                raise KafkaError(ErrorCode.NOT_CONTROLLER, str(error)) from error
