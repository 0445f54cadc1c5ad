"""Runs the steps of `backups.rules.cut` and the uploads for the partitions that this broker leads.

All state is in memory and belongs to one attempt. A restart, a newer attempt or a timeout drops the
state. Further requests of the attempt then fail, and so does the attempt. Read next: `uploader`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.features.backups.rules import extents
from quorate_broker.features.backups.rules.cut import Action, Mark, PartitionId
from quorate_broker.features.backups.rules.formats import BackupError
from quorate_broker.features.backups.service import messages
from quorate_broker.features.backups.service.messages import Reply
from quorate_broker.features.backups.service.pinned_source import PinnedSource
from quorate_broker.features.backups.service.uploader import Range, Uploader
from quorate_broker.runtime.coordinators.commit_hold import CommitHold
from quorate_broker.runtime.coordinators.transactions import TransactionCoordinators
from quorate_broker.runtime.feature_ports import BackupHolds, Store
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_broker.shared import silence, waiting
from quorate_broker.shared.config import DynamicConfig

POLL_S = 0.01
PURGE_WAIT_S = 20.0
"""How long DeleteRecords waits for an upload. Clients give up after 30 s by default."""


class _Pin(NamedTuple):
    """A partition as it was when the attempt began."""

    source: PinnedSource
    term: int
    start_offset: int
    is_compacted: bool
    local_start_offset: int

    def check_leads(self) -> None:
        partition = self.source.partition
        if not partition.is_leader or partition.state.term != self.term:
            raise BackupError(f"the leader of {partition.name} has changed")


@dataclass(eq=False, kw_only=True)
class Participant:
    """Serves the requests of attempts."""

    dynamic_config: DynamicConfig
    controller: Controller
    replica_manager: ReplicaManager
    memory: MemoryBudget
    holds: BackupHolds
    tiering: Store
    transactions: TransactionCoordinators
    uploader: Uploader

    def __post_init__(self) -> None:
        self._attempt = ""
        self._transfers = 0
        self._saving = asyncio.Lock()
        self._changes = waiting.Changes()
        """Notified when the backup may need fewer records of the pinned logs."""
        self._pins: dict[PartitionId, _Pin] = {}
        self._expiry: asyncio.TimerHandle | None = None

    async def serve(self, request: messages.AttemptRequest) -> Reply:
        """Serve one request. Raises BackupError, KafkaError, StoreError and TimeoutError."""
        if isinstance(request, messages.RunStep) and request.action is Action.PIN:
            self.finish()
            self._attempt = request.attempt
        self._check_attempt(request.attempt)
        self._postpone_expiry()
        match request:
            case messages.Finish():
                self.finish()
                return Reply()
            case messages.RunStep():
                async with asyncio.timeout(messages.STEP_TIMEOUT_MS / 1000):
                    reply = await self._run_step(request.action, request.partitions)
            case messages.Compare():
                source = self._pins[request.partition].source
                async with self._transferring():
                    matches = await self.uploader.matches(source, request.extent, request.is_whole)
                awaited = tuple(one for one, pin in self._pins.items() if pin.source.is_awaited)
                reply = Reply(matches=matches, awaited=awaited)
            case messages.Upload():
                async with self._transferring():
                    reply = await self._upload(request)
        self._changes.notify()
        # The result is valid only if retention and compaction were suspended the whole time.
        self._check_attempt(request.attempt)
        return reply

    @contextlib.asynccontextmanager
    async def _transferring(self) -> AsyncIterator[None]:
        self._transfers += 1
        timeout_s = messages.upload_timeout_ms(self.dynamic_config.current) / 1000
        try:
            async with silence.Timeout(timeout_s):
                yield
        except TimeoutError:
            raise BackupError(f"an upload has made no progress for {timeout_s:.0f} s") from None
        finally:
            self._transfers -= 1

    def keep_alive(self, attempt: str) -> bool:
        """Return whether a transfer is in progress. Raises BackupError."""
        self._check_attempt(attempt)
        self._postpone_expiry()
        return self._transfers > 0

    def finish(self) -> None:
        """End the current attempt, if there is one."""
        self._attempt = ""
        self._set_pins({})
        self._release_hold()
        if self._expiry is not None:
            self._expiry.cancel()

    def _check_attempt(self, attempt: str) -> None:
        if attempt != self._attempt:
            raise BackupError("a restart, a timeout or another backup has ended the attempt")

    def _postpone_expiry(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        timeout_s = messages.upload_timeout_ms(self.dynamic_config.current) / 1000
        self._expiry = asyncio.get_running_loop().call_later(timeout_s, self.finish)

    def _set_pins(self, pins: dict[PartitionId, _Pin]) -> None:
        self._pins = pins
        self._changes.notify()
        self.holds.pinned_logs.clear()
        for partition_id, pin in pins.items():
            guard = functools.partial(self._before_purge, partition_id)
            self.holds.pinned_logs[pin.source.partition.group] = guard

    async def _before_purge(self, partition_id: PartitionId, offset: int) -> None:
        """Wait until the backup can do without the log's records before `offset`. If that takes too
        long, the client has priority, and the attempt fails."""
        with contextlib.suppress(TimeoutError, BackupError):
            async with asyncio.timeout(PURGE_WAIT_S):
                while (pin := self._pins.get(partition_id)) and pin.source.unsaved_before(offset):
                    if pin.source.is_awaited:
                        await self._changes.until(
                            lambda: not self._is_held_up(partition_id, offset)
                        )
                    else:
                        await self._save(pin.source, offset)

    def _is_held_up(self, partition_id: PartitionId, offset: int) -> bool:
        pin = self._pins.get(partition_id)
        return bool(pin and pin.source.is_awaited and pin.source.unsaved_before(offset))

    async def _save(self, source: PinnedSource, offset: int) -> None:
        async with self._saving:
            used = sum(len(pin.source.saved) for pin in self._pins.values())
            await source.save(source.unsaved_before(offset), self._object_bytes - used)
            source.is_awaited = bool(source.unsaved_before(offset))
            self._changes.notify()

    @property
    def _object_bytes(self) -> int:
        return self.memory.object_bytes(extents.OBJECT_BYTES)

    # -- the cut

    async def _run_step(self, action: Action, partitions: tuple[PartitionId, ...]) -> Reply:
        if action is Action.PIN:
            self._set_pins({one: self._pin(one) for one in partitions})
        pins = {one: self._pins[one] for one in partitions}
        match action:
            case Action.PIN:
                # This call also wakes idle Raft groups before the HOLD step delays commits.
                await _confirm_leadership(pins)
                await self._settle_starts(pins)
            case Action.HOLD:
                self.transactions.hold = CommitHold()
            case Action.DRAIN:
                while await self.transactions.is_committing(partitions):  # noqa: ASYNC110 - brief
                    await asyncio.sleep(POLL_S)
            case Action.MARK:
                return Reply(marks=await _mark(pins))
            case Action.RELEASE:
                await self._release(pins)
        return Reply()

    def _pin(self, partition_id: PartitionId) -> _Pin:
        manager = self.replica_manager
        partition = manager.get(*partition_id)
        topic = self.controller.image.topics_by_id.get(partition_id[0])
        if partition is None or topic is None or not partition.is_leader:
            raise BackupError(
                f"the leader of {manager.names(group_name(*partition_id))} has changed"
            )
        compacts = topic.effective_config(self.dynamic_config.current).compacts
        is_compacted = compacts or partition.log.clean_to > 0
        state = partition.state
        source = PinnedSource(partition, lambda: self.tiering.remote_partition(*partition_id))
        return _Pin(source, state.term, state.start_offset, is_compacted, state.local_start_offset)

    async def _settle_starts(self, pins: dict[PartitionId, _Pin]) -> None:
        """Wait for the deletions that began before the pins, and note the resulting log starts."""
        for partition_id, pin in pins.items():
            partition = pin.source.partition
            if partition.log.last_change_index >= 0:
                await partition.move_start(0)  # appends nothing, but waits for pending changes
            if self._pins.get(partition_id) is pin:
                self._pins[partition_id] = pin._replace(start_offset=partition.state.start_offset)

    async def _release(self, pins: dict[PartitionId, _Pin]) -> None:
        if not self._release_hold():
            raise BackupError("commits of transactions could not wait any longer for the backup")
        await _confirm_leadership(pins)  # a new coordinator would not have held back commits

    def _release_hold(self) -> bool:
        """Let transactions commit again. Return whether commits were blocked the whole time."""
        hold = self.transactions.hold
        self.transactions.hold = None
        if hold is None or not hold.is_intact:
            return False
        hold.release()
        return True

    # -- uploads

    async def _upload(self, request: messages.Upload) -> Reply:
        pins = {one: self._pins[one] for one, _, _ in request.ranges}
        if not request.is_partial:
            self._set_pins(pins)
        ranges = {}
        for partition_id, at, end in sorted(
            request.ranges, key=lambda each: not pins[each[0]].source.is_awaited
        ):
            pin = pins[partition_id]
            pin.source.skip_to(at)
            ranges[partition_id] = Range(pin.source, at, end, begins_log=at == pin.start_offset)
        self._changes.notify()
        uploaded = await self.uploader.upload(request.key, ranges, self._object_bytes)
        for partition_id, extent in uploaded.extents:
            pins[partition_id].source.skip_to(extent.next_offset)
        return Reply(
            extents=tuple(uploaded.extents),
            unreadable=tuple(uploaded.unreadable),
            lost_until=tuple(uploaded.lost_until),
        )


async def _confirm_leadership(pins: dict[PartitionId, _Pin]) -> None:
    """Confirm with a majority that no other broker has led these partitions during the attempt."""
    rounds = [pin.source.partition.confirm_leadership() for pin in pins.values()]
    results = await asyncio.gather(*rounds, return_exceptions=True)
    for pin, result in zip(pins.values(), results, strict=True):
        pin.check_leads()
        if isinstance(result, BaseException):
            raise BackupError(f"the followers of {pin.source.partition.name} do not respond")


async def _mark(pins: dict[PartitionId, _Pin]) -> tuple[Mark, ...]:
    await _confirm_leadership(pins)
    marks = tuple(
        Mark(
            partition_id,
            pin.start_offset,
            pin.source.partition.find_visible_end(),
            pin.term,
            pin.is_compacted,
            pin.local_start_offset,
            pin.source.partition.state.last_reset.number,
            pin.source.partition.state.last_reset.offset,
        )
        for partition_id, pin in pins.items()
    )
    for mark in marks:
        pins[mark.partition].source.needed = range(mark.start_offset, mark.end_offset)
        await _wait_for_commit(pins[mark.partition], mark.end_offset)
    return marks


async def _wait_for_commit(pin: _Pin, end_offset: int) -> None:
    """Wait until the records before `end_offset` are committed.

    With write caching, the high watermark includes records that a failure can still replace."""
    partition = pin.source.partition
    while True:
        partition.refresh()
        pin.check_leads()
        if partition.log.high_watermark(partition.state.commit_index) >= end_offset:
            return
        await asyncio.sleep(POLL_S)
