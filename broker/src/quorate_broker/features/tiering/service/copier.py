"""Copies closed segments to the object store, within the broker's limits for uploads.

A *round* uploads a few objects of one partition, which the leader then commits with one entry. The
next object is read while earlier ones are still being sent. An object that a round does not return
is never used, even if its upload succeeds later. Read next: `tiering.rules.objects`.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from quorate_broker.core.log.remote_log import Aborted, RemoteLog, Span
from quorate_broker.core.log.segments.layout import Segment
from quorate_broker.features.backups.rules import extents
from quorate_broker.features.backups.rules.formats import BackupError
from quorate_broker.features.backups.service.uploader import Source, Uploader
from quorate_broker.features.tiering.rules import keys, objects
from quorate_broker.features.tiering.service.leadership import Leadership
from quorate_broker.features.tiering.store import tree
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.object_store.store import ObjectStore, Piece, StoreError, put_confirmed

ROUND_OBJECTS = 16
ROUND_MS = 2_000
"""After this time, a round starts no further upload, unless its commit may be deferred."""
COMMIT_INTERVALS = 10
"""A busy partition commits its uploads once in this many polling intervals."""
MAX_POLL_MS = 1_000
CATCH_UP_FACTOR = 2
"""A large segment is uploaded this many times faster than the next segment grows."""
SPREAD_STEPS = 4
"""How often a paused upload checks the active segment's size in one polling interval."""
AMPLE_FREE_BYTES = 16 << 30
"""With this much free space, uploads are not urgent even if the disk is more than half full."""
FAILURE_PAUSE_S = 1.0
"""How long a failed upload keeps its slot, which limits the requests to a failing store."""
THROTTLE_STEP_S = 1.0
OVERDUE_MS = 15_000
"""After this time, the status reports an unfinished upload, although it may still succeed."""


@dataclass(slots=True)
class Round:
    """The uploads of a round. A round with an `error` may still have extended `remote`."""

    folder: str
    remote: RemoteLog
    started: list[Span] = field(default_factory=list)
    stored: set[Span] = field(default_factory=set)
    error: StoreError | None = None


@dataclass(eq=False, kw_only=True)
class Copier:
    """Runs the rounds of all partitions of a broker."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    random: Random
    controller: Controller
    disks: Disks
    memory: MemoryBudget
    disk_space: DiskSpaceMonitor
    store: Callable[[], ObjectStore]

    def __post_init__(self) -> None:
        self._slots = 0, asyncio.Semaphore(0)
        self._throttle = asyncio.Lock()
        self._sending: dict[Span, tuple[int, str]] = {}
        """The wall-clock start time and the partition's name of each running upload."""
        self.uploaded_bytes = 0
        self.uploaded_objects = 0

    @property
    def slots(self) -> asyncio.Semaphore:
        """Limits the number of uploads. The semaphore is replaced when the setting changes."""
        count = max(1, self.dynamic_config.current.remote_log_manager_copier_thread_pool_size)
        if count != self._slots[0]:
            self._slots = count, asyncio.Semaphore(count)
        return self._slots[1]

    def list_overdue(self) -> list[tuple[int, str]]:
        """Returns the start time and a message for each upload that takes unusually long."""
        return [
            (since_ms, f"{name}: an upload has not finished after {OVERDUE_MS // 1000} s")
            for since_ms, name in self._sending.values()
            if self.clock.wall_ms() - since_ms >= OVERDUE_MS
        ]

    def may_defer_commit(self, leader: Leadership) -> bool:
        """Whether a round may wait for further segments. Each commit delays the partition's
        producers, because it interrupts the native data path on all replicas."""
        age_ms = self.clock.monotonic_ms() - leader.committed_ms
        return not self._is_urgent(leader) and age_ms < COMMIT_INTERVALS * self._poll_ms

    def _is_urgent(self, leader: Leadership) -> bool:
        space = self.disk_space
        has_room = space.free_bytes > min(space.total_bytes // 2, AMPLE_FREE_BYTES)
        return bool(not has_room or space.wanted_bytes or leader.waiting)

    @property
    def _poll_ms(self) -> int:
        return min(self.dynamic_config.current.remote_log_manager_task_interval_ms, MAX_POLL_MS)

    async def run_round(self, leader: Leadership, folder: str) -> Round:
        """Uploads the next objects. The caller holds `leader.lock`, and commits the result."""
        round_ = Round(folder, leader.log.planned_remote)
        epochs = leader.log.epochs
        async with asyncio.TaskGroup() as tasks:
            await self._start_uploads(leader, round_, tasks)
        save = tree.saver(self.store(), folder, self.random)
        try:
            for span in round_.started:
                if span not in round_.stored or not leader.is_current:
                    break
                round_.remote = await tree.fold(round_.remote.extended(span, epochs), save)
        except StoreError as error:
            round_.error = error
        return round_

    async def _start_uploads(
        self, leader: Leadership, round_: Round, tasks: asyncio.TaskGroup
    ) -> None:
        offset = round_.remote.next_offset
        now_ms = self.clock.monotonic_ms
        deadline_ms = now_ms() + ROUND_MS
        while len(round_.started) < ROUND_OBJECTS and leader.is_current and not round_.error:
            may_wait = bool(round_.started) and self.may_defer_commit(leader)
            if now_ms() >= deadline_ms and not may_wait:
                return
            if (due := next(leader.uploadable(offset), None)) is None:
                if may_wait and await self._wait_for_records(leader):
                    continue
                return
            # The task reports where its object ends as soon as it has read the batches.
            packed: asyncio.Future[Span | None] = asyncio.get_running_loop().create_future()
            tasks.create_task(self._upload(leader, round_, (offset, *due), packed))
            if (span := await asyncio.shield(packed)) is None:
                return
            round_.started.append(span)
            offset = span.next_offset
            await self._spread(leader, offset, *due)

    async def _spread(
        self, leader: Leadership, offset: int, segment: Segment, end_offset: int
    ) -> None:
        """Pauses between two objects of the newest closed segment, for at most one interval. At
        full speed, a large segment would take the disk and the CPU from producers for seconds."""
        share = (offset - segment.base_offset) / (end_offset - segment.base_offset)
        for _ in range(SPREAD_STEPS):
            if offset >= end_offset or not leader.is_current or self._is_urgent(leader):
                return
            leader.partition.refresh()
            is_ahead = share * segment.size > CATCH_UP_FACTOR * leader.log.active_bytes
            if not is_ahead or end_offset < leader.log.active_offset:
                return
            await asyncio.sleep(self._poll_ms / SPREAD_STEPS / 1000)

    async def _wait_for_records(self, leader: Leadership) -> bool:
        """Waits for one interval. Returns whether the log has grown, under the same settings."""
        last_index = leader.log.last_index
        version = self.controller.image.version
        await asyncio.sleep(self._poll_ms / 1000)
        if not leader.is_current or self.controller.image.version != version:
            return False
        leader.partition.refresh()
        return leader.log.last_index > last_index

    async def _upload(
        self,
        leader: Leadership,
        round_: Round,
        due: tuple[int, Segment, int],
        packed: asyncio.Future[Span | None],
    ) -> None:
        async with self.slots:
            found = None if round_.error else await self._pack(leader, *due)
            packed.set_result(found[1] if found else None)
            if found is None:
                return
            pieces, span = found
            await self._pace(span.size + span.index_size)
            if not leader.is_current:
                return
            self._sending[span] = self.clock.wall_ms(), leader.partition.name
            try:
                await put_confirmed(self.store(), round_.folder + span.name, *pieces)
            except StoreError as error:
                round_.error = StoreError(str(error))  # the traceback would keep the pieces alive
                await asyncio.sleep(FAILURE_PAUSE_S)
            else:
                round_.stored.add(span)
                self.uploaded_bytes += span.size
                self.uploaded_objects += 1
            finally:
                del self._sending[span]

    async def _pack(
        self, leader: Leadership, offset: int, segment: Segment, end_offset: int
    ) -> tuple[list[Piece], Span] | None:
        """Returns None if the records have been deleted, or the replica no longer leads."""
        if not leader.is_current:
            return None
        partition = leader.partition
        known = partition.state.aborted_transactions(offset, end_offset)
        aborted = [Aborted(*one[:3]) for one in known]
        written_ms = leader.log.written_ms(segment, self.clock.wall_ms())
        try:
            chunks = await Uploader(self.store(), self.disks).read(
                Source(partition),
                offset,
                end_offset,
                self.memory.object_bytes(extents.OBJECT_BYTES),
            )
        except BackupError:
            return None
        name = keys.new_data_name(offset, self.random)
        return await self.disks.call(
            functools.partial(objects.pack, name, chunks, aborted, written_ms), WorkQueue.UPLOADS
        )

    async def _pace(self, size: float) -> None:
        """Waits until the rate limit, which may change meanwhile, allows `size` more bytes."""
        async with self._throttle:
            while size > 0:
                rate = self.dynamic_config.current.remote_log_manager_copy_max_bytes_per_second
                await asyncio.sleep(min(THROTTLE_STEP_S, round(size / rate, 3)))
                size -= rate * THROTTLE_STEP_S
