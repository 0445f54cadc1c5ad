"""Recovers Raft groups that have permanently lost their majority, after a user confirms the loss.

The recovery begins with a *survey*, in which every reachable broker reports the state of its
replicas. After the user has confirmed the findings, the recovery takes these steps:

1. If the metadata group lost its majority, its most up-to-date replica becomes the only voter.
2. The lost disks are retired, which means that they can never rejoin the cluster.
3. In each partition that lost its majority, the most up-to-date replica becomes the only voter.
4. If the user asks for it, partitions that lost all replicas are recreated empty.

Before steps 3 and 4, the open transactions that could lose records there are aborted, and the
metadata records the recovery (`membership.recoveries`).
In step 3, a log in a folder retired/ takes the place of its broker's replica if it has the most
entries (`log.retired`), and so do the intact batches of a damaged log (`salvaging`). In steps 3 and
4, a tiered partition gets back its records in the store (`tiering.service.recovery`).

The brokers' state shows which steps are done, so an interrupted recovery resumes where it stopped.
Brokers with new disks join automatically and receive replicas (`membership.joining`,
`membership.membership_reconciler`). A broker that returns with a retired disk is rejected by all
other brokers, moves its files to retired/, and joins again. Evaluating the survey is slow with
thousands of partitions, so it runs in a thread while heartbeats continue. Read next:
`core.metadata.membership.quorum_loss`, which evaluates the survey, and `recovery_steps`, which is
the part of each broker.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import logging
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass

import msgspec

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.membership import quorum_loss
from quorate_broker.core.metadata.membership.genesis import Phase
from quorate_broker.core.metadata.membership.quorum_loss import (
    Extent,
    Findings,
    Partition,
    Recoverability,
    ReplicaState,
    SurveyResponses,
)
from quorate_broker.core.metadata.records import Member, Recovery
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import NoResponse, Peers
from quorate_broker.runtime.coordinators.fencing import Fencing
from quorate_broker.runtime.membership import formation
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.recovery.recovery_steps import RECOVER, SURVEY, Step, Survey
from quorate_broker.runtime.replicas.replica_manager import METADATA_GROUP, group_name
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import pacing
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.replicas.quorum_recovery")

OPEN_TIMEOUT_S = 40.0
"""How long to wait for a broker to open its replicas. This is shorter than the CLI's timeout."""
READING_MS = 20_000
"""No further survey begins after this time just to read damaged logs. The last one fits into
`OPEN_TIMEOUT_S`."""
POLL_S = 0.1
"""The pause between two surveys of a broker that is still opening its replicas."""
GROUPS_PER_BATCH = 500
"""The steps in one request, so that a broker finishes them within its timeout."""
EVERY_PARTITION = "*"


@dataclass(eq=False, kw_only=True)
class QuorumRecovery:
    """Coordinates a recovery, on the broker that the administrator has called."""

    controller: Controller
    peers: Peers
    calls: Calls
    fencing: Fencing
    disks: Disks
    clock: Clock

    async def survey_losses(self, lost: Collection[int]) -> Findings:
        """Survey all members and assess the losses. Raises KafkaError without a known cluster."""
        images: dict[Peer, Image] = {}
        surveys: dict[Peer, Survey] = {}
        reasons: dict[int, str] = {}
        replaced: set[int] = set()
        empty: set[int] = set()

        async def ask(peer: Peer) -> None:
            try:
                survey = await self._request_survey_when_open(peer)
            except (NoResponse, TimeoutError, KafkaError) as error:
                reasons[peer.node_id] = str(error) or "it is still opening its replicas"
                if await self._has_empty_disk(peer):
                    empty.add(peer.node_id)
                return
            images[peer] = await self.disks.call(lambda: Image.decode(survey.image))
            surveys[peer] = survey

        members = self.controller.replay_uncommitted().members or self.controller.members
        async with asyncio.TaskGroup() as tasks:
            for member in members:
                there = self.peers.incarnation(member.node_id)
                is_me = member.node_id == self.peers.me.node_id
                if is_me or there == member.incarnation:
                    tasks.create_task(ask(Peer(member.node_id, member.incarnation)))
                elif there is not None and self.peers.alive(member.node_id):
                    replaced.add(member.node_id)
        answers = dataclasses.replace(
            _merge(surveys), replaced=replaced, empty=empty, reasons=reasons
        )
        newest = max(
            images,
            key=lambda peer: quorum_loss.log_position(answers.replicas[peer][METADATA_GROUP]),
            default=None,
        )
        if newest is None or not images[newest].cluster_id:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker does not know its cluster yet")
        judge = functools.partial(quorum_loss.assess_cluster, images[newest], answers, lost)
        return await self.disks.call(lambda: judge(METADATA_GROUP, group_name))

    async def _request_survey_when_open(self, peer: Peer) -> Survey:
        """Repeat the survey request until the broker has opened all its replicas, and for a while
        if it reads damaged logs. Raises NoResponse, TimeoutError or KafkaError."""
        until_ms = self.clock.monotonic_ms() + READING_MS
        async with asyncio.timeout(OPEN_TIMEOUT_S):
            while True:
                survey = await self.calls.ask(peer.node_id, SURVEY, None)
                is_reading = survey.unread_logs and self.clock.monotonic_ms() < until_ms
                if not (survey.opening or is_reading):
                    return survey
                await asyncio.sleep(POLL_S)

    async def _has_empty_disk(self, peer: Peer) -> bool:
        """Whether the peer has a new, empty disk and is still waiting to join the cluster.

        A peer that is still waiting can already appear as a member, because the survey also reads
        uncommitted metadata records.
        """
        answer = await formation.request_answer(self.calls, peer.node_id)
        return (
            answer is not None
            and answer.phase is Phase.EMPTY
            and answer.incarnation == peer.incarnation
        )

    async def recover(self, lost: Collection[int], begin_empty: Collection[str]) -> Findings:
        """Run one recovery pass. The returned findings show what remains to be done.

        `begin_empty` selects the partitions to recreate empty if all their replicas are lost. Each
        item is a topic, `topic/partition`, or `*`. Raises KafkaError INVALID_REQUEST if the
        recovery is refused.
        """
        found = await self.survey_losses(lost)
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
            await self._send_steps(
                found,
                {_metadata_survivor(found): [_build_step(found, METADATA_GROUP, found.metadata)]},
            )
        await self._retire_lost_disks(found)
        found = await self.survey_losses(lost)
        if not await self._fence_writers(found, begin_empty):
            return found
        steps: dict[int, list[Step]] = defaultdict(list)
        for partition in found.of(Recoverability.COMPLETE, Recoverability.INCOMPLETE):
            steps[partition.assessment.survivor].append(
                _build_partition_step(found, partition, begin_empty)
            )
        for partition in _partitions_to_recreate(found, begin_empty):
            holder = next(
                (node for node in partition.replicas if node in partition.assessment.remaining),
                None,
            )
            if holder is not None:
                steps[holder].append(_build_partition_step(found, partition, begin_empty))
        await self._record_steps(found, steps)
        await self._send_steps(found, steps)
        return await self.survey_losses(lost)

    async def _fence_writers(self, found: Findings, begin_empty: Collection[str]) -> bool:
        """Aborts the transactions that could lose records. Returns False if that needs a retry.

        A coordinator without a quorum is not asked, and fences all producers after its recovery.
        """
        lossy = [*found.of(Recoverability.INCOMPLETE), *_partitions_to_recreate(found, begin_empty)]
        skipped = {
            partition.index
            for partition in found.partitions
            if partition.topic == TRANSACTIONS_TOPIC
            and partition.assessment.recoverability is not Recoverability.WHOLE
        }
        try:
            await self.fencing.fence_writers(((one.topic, one.index) for one in lossy), skipped)
        except KafkaError as error:
            log.warning("Recovery waits until the open transactions are aborted: %s", error.message)
            return False
        return True

    async def _retire_lost_disks(self, found: Findings) -> None:
        """Retire the lost disks, so that they never count as members again."""
        gone = tuple(quorum_loss.disks_to_retire(found))
        if gone:
            log.warning("Disks of brokers %s are retired as lost", [one.node_id for one in gone])
            await self.controller.command(commands.RetireLostDisks(gone))

    async def _record_steps(self, found: Findings, steps: Mapping[int, list[Step]]) -> None:
        by_group = {one.group: one async for one in pacing.paced(found.partitions)}
        for node_id, some in steps.items():
            member = Member(node_id, found.peers[node_id].incarnation)
            for first in range(0, len(some), GROUPS_PER_BATCH):
                batch = (
                    (by_group[one.group], one) for one in some[first : first + GROUPS_PER_BATCH]
                )
                listed = tuple(
                    (partition.topic_id, partition.index, Recovery(member, step.known_term))
                    for partition, step in batch
                )
                await self.controller.command(commands.RecordRecoveries(listed))

    async def _send_steps(self, found: Findings, steps: Mapping[int, list[Step]]) -> None:
        """Send each broker its recovery steps. If a broker fails, the next pass retries it."""
        errors: list[KafkaError] = []
        for node_id, some in steps.items():
            async for first in pacing.paced(range(0, len(some), GROUPS_PER_BATCH)):
                try:
                    await self._send_batch(node_id, some[first : first + GROUPS_PER_BATCH])
                except KafkaError as error:
                    errors.append(error)
        if errors:
            raise errors[0]

    async def _send_batch(self, node_id: int, steps: list[Step]) -> None:
        try:
            await self.calls.ask(node_id, RECOVER, steps)
        except NoResponse as error:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, str(error)) from error


def _merge(surveys: Mapping[Peer, Survey]) -> SurveyResponses:
    """Raises KafkaError while a plan is missing, without which more would seem lost than is."""
    retired: dict[str, dict[int, ReplicaState]] = defaultdict(dict)
    damaged: dict[str, dict[int, ReplicaState]] = defaultdict(dict)
    extents: dict[str, Extent] = {}
    for peer, survey in surveys.items():
        if survey.unread_logs:
            raise KafkaError(
                ErrorCode.NOT_CONTROLLER,
                f"broker {peer.node_id} has yet to read {survey.unread_logs} damaged logs. Run the "
                "command again, which continues that work",
            )
        for held in survey.retired:
            retired[held.group][peer.node_id] = held
        for held in survey.damaged:
            damaged[held.group][peer.node_id] = held
        extents.update({key: one.newest(extents.get(key)) for key, one in survey.extents.items()})
    return SurveyResponses(
        {peer: {held.group: held for held in one.replicas} for peer, one in surveys.items()},
        retired=retired,
        extents=extents,
        with_retired_files={peer.node_id for peer, one in surveys.items() if one.has_retired_files},
        damaged=damaged,
    )


def _metadata_survivor(found: Findings) -> int:
    return found.metadata.survivor


def _build_step(found: Findings, group: str, assessment: quorum_loss.GroupAssessment) -> Step:
    known_term = max((held.term for held in assessment.remaining.values()), default=0)
    return Step(group, known_term, found.voting(assessment))


def _build_partition_step(
    found: Findings, partition: Partition, begin_empty: Collection[str]
) -> Step:
    fate = partition.assessment.recoverability
    step = _build_step(found, partition.group, partition.assessment)
    return msgspec.structs.replace(
        step,
        known_term=max(step.known_term, partition.known_term),
        uses_retired=partition.assessment.retired is not None,
        salvages=partition.assessment.salvaged is not None,
        rebuilds=partition.is_tiered and fate is not Recoverability.COMPLETE,
        needs_objects=fate is Recoverability.LOST and not _may_begin_empty(partition, begin_empty),
    )


def _partitions_to_recreate(found: Findings, begin_empty: Collection[str]) -> list[Partition]:
    """Return the partitions that have lost all replicas, and are tiered or may start empty."""
    lost = found.of(Recoverability.LOST)
    return [one for one in lost if one.is_tiered or _may_begin_empty(one, begin_empty)]


def _may_begin_empty(partition: Partition, begin_empty: Collection[str]) -> bool:
    names = EVERY_PARTITION, partition.topic, f"{partition.topic}/{partition.index}"
    return any(name in begin_empty for name in names)
