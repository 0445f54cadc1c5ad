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
`core.metadata.membership.quorum_loss`, which evaluates the survey, and `raft.quorum_recovery`,
which changes the voters.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import logging
from collections import defaultdict
from collections.abc import Collection, Mapping

import msgspec

from quorate_broker.core.log.log import Log
from quorate_broker.core.log.recovery.salvage import Salvage
from quorate_broker.core.log.remote_log import UNUSED, RemoteLog
from quorate_broker.core.log.segments.layout import Prefix
from quorate_broker.core.metadata import commands, records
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
from quorate_broker.core.partition import partition as partitions
from quorate_broker.core.partition import snapshot
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.replica import ReplacedReplica
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.coordinators.fencing import Fencing
from quorate_broker.runtime.events.event_log import Kind
from quorate_broker.runtime.membership import formation
from quorate_broker.runtime.recovery import salvaging
from quorate_broker.runtime.recovery.replica_recovery import is_damage
from quorate_broker.runtime.replicas.replica_manager import METADATA_GROUP, group_name
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.replicas.quorum_recovery")

SURVEY = "recovery-survey"
RECOVER = "recovery-go-on"
TIMEOUT_MS = 15_000
"""How long a broker may take to answer. A survey also reads its logs in retired/."""
OPEN_TIMEOUT_S = 40.0
"""How long to wait for a broker to open its replicas. This is shorter than the CLI's timeout."""
READING_MS = 20_000
"""No further survey begins after this time just to read damaged logs. The last one fits into
`OPEN_TIMEOUT_S`."""
POLL_S = 0.1
"""The pause between two surveys of a broker that is still opening its replicas."""
GROUPS_PER_BATCH = 500
"""The steps in one request, so that a broker finishes them within `TIMEOUT_MS`."""
EVERY_PARTITION = "*"


class Survey(msgspec.Struct, frozen=True):
    """The metadata image and the replicas of one broker."""

    image: bytes
    replicas: tuple[ReplicaState, ...]
    opening: int = 0
    """The number of replicas that are still being opened, and are not in the list."""
    retired: tuple[ReplicaState, ...] = ()
    """For each replica that cannot vote, its best log in retired/."""
    extents: dict[str, Extent] = {}
    has_retired_files: bool = False
    damaged: tuple[ReplicaState, ...] = ()
    """For each group without a leader, what a salvage would make of its best damaged log."""
    unread_logs: int = 0
    """The number of damaged logs that later surveys have to read."""


class Step(msgspec.Struct, frozen=True, array_like=True):
    """A request to make the receiver's replica of `group` the only voter. `raft.quorum_recovery`
    explains the other fields."""

    group: str
    known_term: int
    voting: tuple[Peer, ...]
    rebuilds: bool = False
    """Whether the object store may have records that the replica lacks."""
    needs_objects: bool = False
    """Whether all replicas are lost, and the user has not allowed the partition to start empty."""
    uses_retired: bool = False
    """Whether the receiver's best log in retired/ takes the place of its replica."""
    salvages: bool = False
    """The same for its best damaged log. Only a broker that has reported one gets this flag."""


# ---------------------------------------------------------------------------- the answering broker


async def serve_survey(parts: BrokerComponents, body: bytes) -> bytes:
    """Report this broker's metadata and replicas."""
    return msgspec.msgpack.encode(await _build_survey(parts))


async def serve_recover(parts: BrokerComponents, body: bytes) -> bytes:
    """Recover the requested groups on this broker, and return how many were recovered."""
    steps = msgspec.msgpack.decode(body, type=tuple[Step, ...])
    return msgspec.msgpack.encode(await _recover_local(parts, steps))


async def _build_survey(parts: BrokerComponents) -> Survey:
    lost = {partition.group for partition in parts.replica_manager if partition.state.is_lost}
    retired = await _find_retired(parts, lost - {METADATA_GROUP})
    image = parts.controller.replay_uncommitted()
    offers = await salvaging.find_offers(parts, image)
    me = Member(parts.peers.me.node_id, parts.peers.me.incarnation)
    held = {partition.group: _describe_replica(partition) for partition in parts.replica_manager}
    missing = {
        group
        for topic in image.topics.values()
        for info in topic.partitions
        if me in info.holders and (group := group_name(topic.id, info.index)) not in held
    }
    failed = missing & parts.replica_manager.unopened.keys()
    held.update({group: quorum_loss.unreadable_replica(group) for group in failed})
    for group in offers.unreadable & held.keys():
        held[group] = msgspec.structs.replace(held[group], is_offline=False)
    opening = len(missing) - len(failed)
    kept = tuple(_describe_retired(group, found) for group, found in retired.items())
    extents = dict(parts.leaders.extents)
    has_files = parts.replica_manager.has_retired_files
    damaged = tuple(offer.state for offer in offers.best.values())
    replicas = tuple(held.values())
    return Survey(
        image.encode(), replicas, opening, kept, extents, has_files, damaged, offers.unfinished
    )


async def _find_retired(parts: BrokerComponents, groups: set[str]) -> dict[str, Log]:
    """Return the best log in retired/ of each of these groups. Raises KafkaError."""
    try:
        found = await parts.replica_manager.read_retired(groups) if groups else []
    except OSError as error:
        message = f"the logs in {parts.settings.data_dir}/retired cannot be read: {error}"
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, message) from error
    return dict(sorted(found, key=lambda entry: (entry[1].last_term, entry[1].last_index)))


def _describe_retired(group: str, found: Log) -> ReplicaState:
    position = found.last_term, found.last_term, found.last_index
    members = membership.decode(found.membership[1])
    return ReplicaState(group, *position, found.earliest_offset, found.next_offset, members, False)


def _describe_replica(partition: partitions.Partition) -> ReplicaState:
    end = partition.find_log_end()
    is_readable = partition.error is None
    return ReplicaState(
        partition.group,
        partition.state.term,
        end.last_term,
        end.last_index,
        partition.state.start_offset,
        end.next_offset,
        partition.state.members,
        votes=is_readable and not partition.state.is_lost,
        is_readable=is_readable,
        is_offline=partition.error is not None and not is_damage(partition.error),
    )


async def _recover_local(parts: BrokerComponents, steps: Collection[Step]) -> int:
    """Apply the steps to the local replicas, and return how many replicas became the only voter.

    A step that fails holds up no other step. Its KafkaError is raised at the end.
    """
    count = 0
    errors = list[KafkaError]()
    offers = salvaging.Offers()
    if any(step.salvages for step in steps):
        offers = await salvaging.find_offers(parts, parts.controller.replay_uncommitted())
    for step in steps:
        if (partition := parts.replica_manager.by_group(step.group)) is None:
            continue
        try:
            if step.uses_retired:
                await _revive(parts, partition)
            if step.salvages and not await _salvage(parts, partition, offers):
                continue
            remote = _find_remote_log(parts, partition, step)
            if remote is not None and await _recover_replica(parts, partition, step, remote):
                count += 1
        except KafkaError as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return count


async def _revive(parts: BrokerComponents, partition: partitions.Partition) -> None:
    """Replace a replica that cannot vote with its best log in retired/, if that log has more."""
    found = (await _find_retired(parts, {partition.group})).get(partition.group)
    own = _describe_replica(partition)
    if found is None or own.votes:
        return
    if own.has_anything and (own.last_term, own.last_index) >= (found.last_term, found.last_index):
        return
    await _replace(parts, partition, found.path, found.last_term)


async def _salvage(
    parts: BrokerComponents, partition: partitions.Partition, offers: salvaging.Offers
) -> bool:
    """Replace a replica that cannot vote with the intact batches of a damaged log. Returns False
    if the files have changed since the survey, so that the next pass has to decide."""
    offer = offers.best.get(partition.group)
    own = _describe_replica(partition)
    if offer is None or own.votes or not quorum_loss.gains(offer.state, own):
        return False
    await _replace(parts, partition, offer.salvage, offer.state.last_term)
    log.warning("%s: %s", partition.name, salvaging.describe_loss(offer.state))
    return partition.error is None


async def _replace(
    parts: BrokerComponents, partition: partitions.Partition, source: str | Salvage, term: int
) -> None:
    """`term` is the last one in the new log. Without it in the journal, that log is corrupt."""
    path = source if isinstance(source, str) else source.path
    partition.fail(ReplacedReplica(f"it is being replaced with {path}"))
    await parts.disks.raise_term(partition.group, term)
    try:
        await parts.replica_manager.reopen(partition, set_aside=False, source=source)
    except OSError as error:
        parts.replica_manager.partition_failed(partition, error)
        message = f"{path} cannot replace the replica of {partition.name}: {error}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, message) from error


def _find_remote_log(
    parts: BrokerComponents, partition: partitions.Partition, step: Step
) -> RemoteLog | None:
    """Return the records from which the log begins anew, if any. None means "not known yet"."""
    if not step.rebuilds:
        return UNUSED
    remote = parts.store.poll_rebuild(partition)
    if remote == UNUSED and step.needs_objects:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{partition.name} has no replica left, and no records in the object store. To let it "
            "start empty, name its topic with --begin-empty",
        )
    return remote


async def _recover_replica(
    parts: BrokerComponents, partition: partitions.Partition, step: Step, remote: RemoteLog
) -> bool:
    if partition.error is not None and is_damage(partition.error):
        try:
            await parts.replica_manager.reopen(partition, set_aside=True)
        except OSError as error:
            message = f"the damaged files of {partition.name} cannot be moved aside: {error}"
            raise KafkaError(ErrorCode.INVALID_REQUEST, message) from error
    packed = _pack_snapshot(parts.peers.me, partition, remote) if remote.spans else None
    known_term = max(step.known_term, remote.epoch_at(remote.next_offset))
    if not partition.recover_quorum(step.voting, known_term, packed):
        return False
    source = "the records in the object store" if packed else "this broker's replica"
    end = partition.state.next_offset
    what = f"majority permanently lost; continuing with {source}, up to offset {end}"
    parts.replica_manager.event_log.report(Kind.RECOVERED, step.group, what)
    return True


def _pack_snapshot(
    me: Peer, partition: partitions.Partition, remote: RemoteLog
) -> tuple[int, int, bytes]:
    """Describe a log whose records are all in the store. Its index is beyond the replica's log."""
    found = partition.log
    end = remote.next_offset
    index = found.last_index + end - found.next_offset
    term = max(1, remote.epoch_at(end))
    prefix = Prefix(index, term, end, index + 1 - end, end, membership.of((me,)).encode(), remote)
    return index, term, snapshot.encode(prefix, DerivedState(index).snapshot(), None)


# ------------------------------------------------------------------------ the coordinating broker


async def survey_losses(parts: BrokerComponents, lost: Collection[int]) -> Findings:
    """Survey all members and assess the losses. Raises KafkaError if no cluster is known yet."""
    images: dict[Peer, Image] = {}
    surveys: dict[Peer, Survey] = {}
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
        surveys[peer] = survey

    members = parts.controller.replay_uncommitted().members or parts.controller.members
    async with asyncio.TaskGroup() as tasks:
        for member in members:
            there = parts.peers.incarnation(member.node_id)
            is_me = member.node_id == parts.peers.me.node_id
            if is_me or there == member.incarnation:
                tasks.create_task(ask(Peer(member.node_id, member.incarnation)))
            elif there is not None and parts.peers.alive(member.node_id):
                replaced.add(member.node_id)
    answers = dataclasses.replace(_merge(surveys), replaced=replaced, empty=empty, reasons=reasons)
    newest = max(
        images,
        key=lambda peer: quorum_loss.log_position(answers.replicas[peer][METADATA_GROUP]),
        default=None,
    )
    if newest is None or not images[newest].cluster_id:
        raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker does not know its cluster yet")
    judge = functools.partial(quorum_loss.assess_cluster, images[newest], answers, lost)
    return await parts.disks.call(lambda: judge(METADATA_GROUP, group_name))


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


async def _request_survey_when_open(parts: BrokerComponents, peer: Peer) -> Survey:
    """Repeat the survey request until the broker has opened all its replicas, and for a while if it
    reads damaged logs. Raises TimeoutError."""
    until_ms = parts.clock.monotonic_ms() + READING_MS
    async with asyncio.timeout(OPEN_TIMEOUT_S):
        while True:
            survey = await _request_survey(parts, peer)
            is_reading = survey.unread_logs and parts.clock.monotonic_ms() < until_ms
            if not (survey.opening or is_reading):
                return survey
            await asyncio.sleep(POLL_S)


async def _request_survey(parts: BrokerComponents, peer: Peer) -> Survey:
    if peer.node_id == parts.peers.me.node_id:
        return await _build_survey(parts)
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
    if not await _fence_writers(Fencing(parts), found, begin_empty):
        return found
    steps: dict[int, list[Step]] = defaultdict(list)
    for partition in found.of(Recoverability.COMPLETE, Recoverability.INCOMPLETE):
        steps[partition.assessment.survivor].append(
            _build_partition_step(found, partition, begin_empty)
        )
    for partition in _partitions_to_recreate(found, begin_empty):
        holder = next(
            (node for node in partition.replicas if node in partition.assessment.remaining), None
        )
        if holder is not None:
            steps[holder].append(_build_partition_step(found, partition, begin_empty))
    await _record_steps(parts, found, steps)
    await _send_steps(parts, found, steps)
    return await survey_losses(parts, lost)


async def _fence_writers(fencing: Fencing, found: Findings, begin_empty: Collection[str]) -> bool:
    """Aborts the transactions that could lose records. Returns False if the next pass must retry.

    A coordinator without a quorum is not asked. It fences all its producers after its own recovery.
    """
    lossy = [*found.of(Recoverability.INCOMPLETE), *_partitions_to_recreate(found, begin_empty)]
    skipped = {
        partition.index
        for partition in found.partitions
        if partition.topic == TRANSACTIONS_TOPIC
        and partition.assessment.recoverability is not Recoverability.WHOLE
    }
    try:
        await fencing.fence_writers(((one.topic, one.index) for one in lossy), skipped)
    except KafkaError as error:
        log.warning("Recovery waits until the open transactions are aborted: %s", error.message)
        return False
    return True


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


async def _retire_lost_disks(parts: BrokerComponents, found: Findings) -> None:
    """Retire the lost disks, so that they never count as members again."""
    gone = tuple(quorum_loss.disks_to_retire(found))
    if gone:
        log.warning("Disks of brokers %s are retired as lost", [one.node_id for one in gone])
        await parts.controller.command(commands.RetireLostDisks(gone), parts.peers)


async def _record_steps(
    parts: BrokerComponents, found: Findings, steps: Mapping[int, list[Step]]
) -> None:
    if parts.controller.image.feature_level < records.RECORDED_RECOVERIES:
        return
    by_group = {one.group: one async for one in pacing.paced(found.partitions)}
    for node_id, some in steps.items():
        member = Member(node_id, found.peers[node_id].incarnation)
        for first in range(0, len(some), GROUPS_PER_BATCH):
            batch = ((by_group[one.group], one) for one in some[first : first + GROUPS_PER_BATCH])
            listed = tuple(
                (partition.topic_id, partition.index, Recovery(member, step.known_term))
                for partition, step in batch
            )
            await parts.controller.command(commands.RecordRecoveries(listed), parts.peers)


async def _send_steps(
    parts: BrokerComponents, found: Findings, steps: Mapping[int, list[Step]]
) -> None:
    """Send each broker its recovery steps. If a broker fails, the next recovery pass retries it."""
    errors: list[KafkaError] = []
    for node_id, some in steps.items():
        async for first in pacing.paced(range(0, len(some), GROUPS_PER_BATCH)):
            try:
                await _send_batch(parts, node_id, some[first : first + GROUPS_PER_BATCH])
            except KafkaError as error:
                errors.append(error)
    if errors:
        raise errors[0]


async def _send_batch(parts: BrokerComponents, node_id: int, steps: list[Step]) -> None:
    if node_id == parts.peers.me.node_id:
        await _recover_local(parts, steps)
        return
    body = msgspec.msgpack.encode(steps)
    try:
        await parts.peers.request(node_id, RECOVER, body, timeout_ms=TIMEOUT_MS)
    except (PeerLost, TimeoutError) as error:
        raise KafkaError(ErrorCode.NOT_CONTROLLER, str(error)) from error
