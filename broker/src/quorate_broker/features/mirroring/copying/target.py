"""A local partition into which a mirror copies, and what it knows of the source's leader.

    unassigned ── metadata ──▶ assigned ── checks ──▶ verified ──▶ fetched from
        ▲                                                              │
        └──────────────────── any temporary error ─────────────────────┘

Read next: `partition_copy`.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
from collections.abc import Iterator

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire import batch
from quorate_broker.features.mirroring.copying.batches import CannotCopy
from quorate_broker.features.mirroring.copying.partition_copy import PartitionCopy
from quorate_broker.features.mirroring.copying.rules import Rules
from quorate_broker.features.mirroring.rules.progress import BURST_MS, REMEMBERED_WRITES, Progress
from quorate_broker.interfaces.client.fetch_session import Key
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import KafkaError

UNASSIGNED = -1
SILENCE_MS = 2_000
"""A copy no longer counts as complete if the source has not answered for this long."""
OVERDUE_MS = 10_000
"""The status reports a fetch that takes longer than this."""
STALE_METADATA_MS = 15_000
"""How long the source may name a leader epoch below one that was copied. A broker with outdated
metadata does that briefly, and a cluster that runs on old disks does it for good."""


class Target:
    """One partition during one term of its local leader."""

    def __init__(self, partition: Partition, key: Key, rules: Rules, clock: Clock) -> None:
        self.partition = partition
        self.key = key
        self._clock = clock
        with partition.changing(needs_all_entries=True) as replica:
            self.copy = PartitionCopy(replica, rules, clock)
            """Change it only in a block of `guarded`."""
        self.leader_id = UNASSIGNED
        self.leader_epoch = -1
        self.is_verified = False
        self.is_out_of_range = False
        """Whether the leader of `leader_epoch` has refused the fetch offset."""
        self.problem = ""
        self.failure: CannotCopy | None = None
        self.is_dropped = False
        self.reusing: asyncio.Task[None] | None = None
        """The task that takes the first records from a local topic, before any are fetched."""
        self.overdue_end = 0
        """An offset whose commit takes too long. Fetching pauses until it is committed."""
        self.asked_ms: int | None = None
        """When the fetch that is in flight was sent."""
        self._writes_ms: collections.deque[int] = collections.deque(maxlen=REMEMBERED_WRITES)
        """When the source's log has grown."""
        self._is_answered = False
        self._stale_since_ms: int | None = None

    @property
    def is_active(self) -> bool:
        return not self.is_dropped and self.failure is None

    @property
    def may_change(self) -> bool:
        return self.is_active and not self.partition.is_stopped and self.copy.may_change

    @property
    def may_append(self) -> bool:
        state = self.partition.state
        is_blocked = state.is_paused or (self.overdue_end and self._is_overdue)
        return self.is_verified and not is_blocked and self.may_change

    @property
    def _is_overdue(self) -> bool:
        return self.partition.state.high_watermark < self.overdue_end

    def assign(self, leader_id: int, epoch: int) -> None:
        """Apply the source's metadata."""
        if self.leader_id != UNASSIGNED and epoch <= self.leader_epoch:
            return
        if leader_id < 0:
            self.interrupt("the partition has no leader at the source")
        elif 0 <= epoch < self.copy.source_epoch:
            self._doubt(f"is back at leader epoch {epoch}, after {self.copy.source_epoch}")
        else:
            self.is_out_of_range = self.is_out_of_range and epoch == self.leader_epoch
            self.leader_id = leader_id
            self.leader_epoch = epoch
            self.is_verified = False
            self._is_answered = False
            self._stale_since_ms = None
            self.asked_ms = None

    def _doubt(self, finding: str) -> None:
        self.interrupt(f"the source {finding}")
        now_ms = self._clock.monotonic_ms()
        if self._stale_since_ms is None:
            self._stale_since_ms = now_ms
        elif now_ms - self._stale_since_ms >= STALE_METADATA_MS:
            self.failure = self.copy.truncated(finding)

    def interrupt(self, problem: str) -> None:
        self.leader_id = UNASSIGNED
        self.is_verified = False
        self.problem = problem
        self.asked_ms = None

    def adopt_reset(self, offset: int) -> bool:
        """Store the offset of the source's last reset. Return False if that has to wait."""
        if offset > self.partition.state.last_reset.offset and self.may_change:
            with self.guarded():
                self.copy.adopt_reset(offset)
        return offset <= self.partition.state.last_reset.offset

    def verify(
        self, start: int, epoch_end: tuple[int, int], last: batch.BatchHeader | None
    ) -> None:
        """See `PartitionCopy.resume`."""
        refused = self.copy.fetch_offset if self.is_out_of_range else -1
        with self.guarded(is_quiet=not self.copy.rules.accepts_loss):
            self.copy.resume(start, epoch_end, last)
            if refused >= start:
                raise self.copy.truncated("ends before it")
            self.is_verified = True
            self.is_out_of_range = False

    def answered(self, start: int, end: int) -> None:
        if end > max(0, self.copy.source_end):
            now_ms = self._clock.monotonic_ms()
            writes = self._writes_ms
            if not writes or now_ms - writes[-1] >= BURST_MS:
                writes.append(now_ms)
        self.copy.source_start = max(start, self.copy.source_start)
        self.copy.source_end = end
        self._is_answered = True
        self.problem = ""

    def finish_fetch(self, wall_ms: int, is_empty: bool) -> None:
        """`is_empty` says that the response had no batch of this partition, despite having room."""
        copy = self.copy
        if is_empty and copy.end < copy.source_end and self.may_append:
            with self.guarded(is_quiet=True):
                copy.note_empty_response()
        copy.confirm_end(wall_ms)
        if copy.is_newly_complete and self.may_append:
            with self.guarded():
                copy.save_time()

    @property
    def is_following(self) -> bool:
        return self.is_verified and self._is_answered and self.failure is None

    @contextlib.contextmanager
    def guarded(self, *, is_quiet: bool = False) -> Iterator[None]:
        """Like `Partition.changing`, and keeps the errors of one partition from affecting the
        others."""
        try:
            with self.partition.changing(is_quiet=is_quiet):
                yield
        except CannotCopy as failure:
            self.failure = failure.with_traceback(None)
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.partition.fail(error)

    async def read_last_batch(self) -> batch.BatchHeader | None:
        partition = self.partition
        end = self.partition.find_log_end().next_offset
        if self._has_offset(end - 1) and (loading := partition.prefetch(end - 1, 1)):
            await loading
        with contextlib.suppress(KafkaError):  # a disk error has taken the replica offline
            if self._has_offset(end - 1) and (found := partition.scan(end - 1, 1, end)):
                return batch.parse_header(found[0])
        return None

    @property
    def _is_open(self) -> bool:
        return self.copy.is_current and not self.partition.is_stopped

    def _has_offset(self, offset: int) -> bool:
        return self._is_open and offset >= self.partition.state.local_start_offset

    async def replicated(self, end: int) -> None:
        """Wait until the records before `end` are committed, or this leader's term is over."""
        moved = asyncio.Event()
        self.partition.refresh()
        while self._is_open and self.partition.state.high_watermark < end:
            self.partition.add_waiter(moved.set, is_urgent=False)
            self.partition.await_commit(self.partition.log.index_of_offset(end - 1))
            try:
                await moved.wait()
            finally:
                self.partition.remove_waiter(moved.set)
            moved.clear()

    def _describe_wait(self) -> str:
        if self.asked_ms is None or self._clock.monotonic_ms() - self.asked_ms < OVERDUE_MS:
            return ""
        return (
            f"nothing is being stored, because a fetch from the source's broker {self.leader_id} "
            f"has taken more than {OVERDUE_MS // 1000} s: check that broker and the network to it"
        )

    def progress(self) -> Progress:
        copy = self.copy
        state = self.partition.state
        lag = max(0, copy.source_end - max(state.high_watermark, copy.source_start))
        problem = "the leader's disk is full" if state.is_paused else self.problem
        problem = "the followers do not keep up" if self._is_overdue else problem
        if not problem and (stall := self._describe_wait() or copy.describe_stall()):
            problem = f"partition {self.key.number}: {stall}"
        lag_ms = max(0, self._clock.wall_ms() - copy.caught_up_ms)
        is_complete = self.is_following and not lag and lag_ms < SILENCE_MS
        return Progress(
            source_end=copy.source_end,
            lag_records=lag,
            lag_ms=0 if is_complete else lag_ms,
            copied_bytes=copy.copied_bytes,
            is_verified=self.is_following,
            problem=str(self.failure or problem),
            settled_start=copy.settled_start,
            write_ages_ms=tuple(self._clock.monotonic_ms() - one for one in self._writes_ms),
        )
