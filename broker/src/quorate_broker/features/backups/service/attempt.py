"""Runs one attempt of a backup.

An attempt first takes a cut, which is a consistent set of end offsets for all partitions. The
partition leaders then upload the records up to those offsets.

Any failure ends the whole attempt. Starting again is cheap, because the next attempt reuses the
extents that were already uploaded. Only lost objects of tiered storage are skipped, and `run`
decides whether it accepts the result. Read next: `backups.rules.cut`, then `participant`.
"""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import dataclasses
from collections import defaultdict
from collections.abc import Awaitable, Iterable
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.security.open_copies import Protection
from quorate_broker.features.backups.rules import cut, extents, restored_metadata
from quorate_broker.features.backups.rules.cut import Mark, PartitionId
from quorate_broker.features.backups.rules.formats import (
    BackupError,
    Contents,
    Extent,
    PartitionContents,
)
from quorate_broker.features.backups.service import messages
from quorate_broker.features.backups.service.sender import Sender
from quorate_broker.features.backups.store import progress
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.errors import KafkaError


@dataclass(slots=True)
class Uploads:
    """The state that the attempts of one backup share."""

    folder: str
    notes: progress.Notes
    extents: dict[PartitionId, list[Extent]] = dataclasses.field(default_factory=dict)
    """The extents in the store, from the previous backup and from earlier attempts. Those of one
    partition are sorted by offset, and may have gaps."""
    resumable: dict[PartitionId, list[Extent]] = dataclasses.field(default_factory=dict)
    """The extents of interrupted backups that no leader has compared yet. They may overlap."""
    objects: int = 0
    uploaded_bytes: int = 0

    def new_key(self) -> str:
        self.objects += 1
        return f"{self.folder}{self.objects}.batches"

    def add(self, partition: PartitionId, extent: Extent) -> None:
        _insert(self.extents[partition], extent)
        self.uploaded_bytes += extent.size


def _insert(stored: list[Extent], extent: Extent) -> None:
    bisect.insort(stored, extent, key=lambda each: each.base_offset)


class Taken(NamedTuple):
    contents: Contents
    cut_ms: int


@dataclass(eq=False, kw_only=True)
class Attempt:
    """Sends the requests of one attempt to the leaders of all partitions.

    The last attempt also skips the partitions of users that have no leader or cannot be read."""

    clock: ClusterClock
    random: Random
    peers: Peers
    controller: Controller
    leaders: Leaders
    replica_manager: ReplicaManager
    sender: Sender
    uploads: Uploads
    protection: Protection
    is_last: bool = False

    def __post_init__(self) -> None:
        self._problems: dict[PartitionId, str] = {}
        """Why records of a partition were skipped."""
        self._id = self.random.randbytes(8).hex()
        self._subjects = cut.subjects(self.controller.image)
        self._led: dict[int, list[PartitionId]] = defaultdict(list)
        self._marks: dict[PartitionId, Mark] = {}
        self._compared: set[PartitionId] = set()
        """The partitions whose reusable extents are known."""

    async def run(self) -> Taken:
        """Take the cut and upload its records. Raises BackupError if the attempt fails."""
        self._find_leaders()
        try:
            for step in cut.STEPS:
                await self._run_step(step)
            metadata, drilled = await self._read_metadata()
        except BackupError:
            await _all(map(self._finish, self._led))
            raise
        cut_ms = self.clock.wall_ms()
        await _all(map(self._copy, self._led))
        partitions = (
            PartitionContents(
                topic_id=str(topic_id),
                index=index,
                start_offset=mark.start_offset,
                end_offset=mark.end_offset,
                leader_epoch=mark.leader_epoch,
                extents=tuple(self.uploads.extents[topic_id, index]),
                local_start_offset=mark.local_start_offset,
                problem=self._problems.get((topic_id, index), ""),
                sequence_resets=mark.sequence_resets,
                reset_offset=mark.reset_offset,
            )
            for (topic_id, index), mark in sorted(self._marks.items())
        )
        return Taken(Contents(metadata, tuple(partitions), drilled, self.protection), cut_ms)

    async def _ask(self, node_id: int, request: messages.AttemptRequest) -> messages.Reply:
        return await self.sender.ask(node_id, messages.ATTEMPT, request)

    async def _finish(self, node_id: int) -> None:
        with contextlib.suppress(BackupError):  # the broker also ends the attempt after a timeout
            await self._ask(node_id, messages.Finish(self._id))

    # -- the cut

    def _find_leaders(self) -> None:
        for partition in self._subjects:
            group = group_name(*partition)
            leader = self.leaders.get(group)
            is_gone = self._may_skip(partition) and not self.peers.alive(leader.leader_id)
            if leader.leader_id != NO_LEADER and not is_gone:
                self._led[leader.leader_id].append(partition)
                continue
            problem = f"{self.replica_manager.names(group)} has no leader"
            if not self._may_skip(partition):
                raise BackupError(problem)
            self._problems[partition] = problem
            self._marks[partition] = Mark(partition, 0, 0, max(0, leader.epoch), False)
            self.uploads.extents[partition] = []

    def _may_skip(self, partition: PartitionId) -> bool:
        return self.is_last and self._subjects[partition] is cut.Subject.RECORDS

    async def _run_step(self, step: cut.Step) -> None:
        await _all(self._send_step(node_id, step) for node_id in self._led)

    async def _send_step(self, node_id: int, step: cut.Step) -> None:
        partitions = tuple(one for one in self._led[node_id] if self._subjects[one] in step.subject)
        if partitions:
            reply = await self._ask(node_id, messages.RunStep(self._id, step.action, partitions))
            self._marks |= {mark.partition: mark for mark in reply.marks}

    async def _read_metadata(self) -> tuple[bytes, tuple[str, ...]]:
        """Return the snapshot for the backup, and the topics that are in a drill."""
        controller = self.controller
        try:
            async with asyncio.timeout(messages.STEP_TIMEOUT_MS / 1000):
                await controller.catch_up()
        except TimeoutError as error:
            raise BackupError("the leader of the cluster's metadata does not respond") from error
        except KafkaError as error:
            raise BackupError(message_of(error)) from error
        cut.check_partitions(self._subjects, controller.image)
        image = controller.image
        return restored_metadata.for_backup(image.encode()), restored_metadata.list_drilled(image)

    # -- uploads

    async def _copy(self, node_id: int) -> None:
        """Have one broker upload its partitions, and then end the attempt on that broker.

        Compacted partitions come first, so that their compaction can soon continue."""
        marks = [self._marks[one] for one in self._led[node_id] if one in self._marks]
        marks.sort(key=lambda mark: not mark.is_compacted)
        try:
            for mark in reversed(marks):  # the slow comparisons come last
                self.uploads.extents[mark.partition] = await self._find_reusable(node_id, mark)
                await self._resume(node_id, mark)
                self._compared.add(mark.partition)
            await self._upload(node_id, marks)
        except BackupError:
            await self._finish(node_id)
            raise
        await self._finish(node_id)

    async def _find_reusable(self, node_id: int, mark: Mark) -> list[Extent]:
        """Return the stored extents that still match the log of the leader.

        Comparing the last batch is usually enough, because two logs with the same batch also have
        the same earlier batches. Compaction rewrites earlier batches, so all extents of a compacted
        partition are compared. An outdated extent could otherwise bring back a deleted key whose
        tombstone has been removed.
        """
        found = extents.candidates(self.uploads.extents.get(mark.partition, ()), mark)
        if not mark.is_compacted:
            return found if found and await self._matches(node_id, mark, found[-1]) else []
        return [extent for extent in found if await self._matches(node_id, mark, extent)]

    async def _resume(self, node_id: int, mark: Mark) -> None:
        """Fill gaps with the extents of interrupted backups. Each of them is compared, because the
        log may have changed between those backups."""
        stored = self.uploads.extents[mark.partition]
        for extent in self.uploads.resumable.get(mark.partition, ()):
            fits = extents.fills_gap(extent, stored, mark)
            if fits and await self._matches(node_id, mark, extent):
                _insert(stored, extent)
        self.uploads.resumable.pop(mark.partition, None)

    async def _matches(self, node_id: int, mark: Mark, extent: Extent) -> bool:
        request = messages.Compare(self._id, mark.partition, extent, mark.is_compacted)
        reply = await self._ask(node_id, request)
        awaited = [self._marks[one] for one in reply.awaited if one in self._compared]
        await self._upload(node_id, awaited, is_partial=True)
        return reply.matches

    async def _upload(self, node_id: int, marks: list[Mark], is_partial: bool = False) -> None:
        """Request uploads until all records are stored. If a partition is unreadable, the other
        partitions are still uploaded, so that the next attempt has little to do."""
        uploads = self.uploads
        unreadable: dict[PartitionId, str] = {}
        for mark in marks:  # all gaps are tried again
            self._problems.pop(mark.partition, None)
        gaps = {
            mark.partition: extents.gaps(uploads.extents[mark.partition], mark) for mark in marks
        }
        while ranges := tuple(
            (partition, missing[0].start, missing[0].stop)
            for partition, missing in gaps.items()
            if missing and partition not in unreadable
        ):
            request = messages.Upload(self._id, uploads.new_key(), ranges, is_partial)
            reply = await self._ask(node_id, request)
            for partition, extent in reply.extents:
                uploads.add(partition, extent)
                _advance(gaps[partition], extent.next_offset)
            await uploads.notes.add(reply.extents)
            lost_until = dict(reply.lost_until)
            for partition, problem in reply.unreadable:
                if partition in lost_until or self._may_skip(partition):
                    self._problems.setdefault(partition, problem)
                    _advance(gaps[partition], lost_until.get(partition, gaps[partition][0].stop))
                else:
                    unreadable[partition] = problem
        if unreadable:
            raise BackupError(next(iter(unreadable.values())))


def _advance(gaps: list[range], offset: int) -> None:
    """Remove the offsets before this one from the first gap."""
    rest = range(offset, gaps[0].stop)
    gaps[:1] = [rest] if rest else []


async def _all[T](calls: Iterable[Awaitable[T]]) -> None:
    """Run the calls concurrently, wait for all of them, and then raise the first error."""
    for result in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
