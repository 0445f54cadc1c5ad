"""Requests that wait until a record is committed or on disk, or until all I/O has ended.

Next: `partition`, which completes these requests.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Callable
from dataclasses import dataclass, field

from quorate_broker.core.log.disk import FULL
from quorate_broker.shared.errors import ErrorCode, KafkaError

FOREVER_MS = 2**62


@dataclass(frozen=True, slots=True)
class AppendResult:
    """The position of an appended batch."""

    base_offset: int
    start_offset: int
    """The log start offset at the time of the append."""
    log_append_time_ms: int = -1
    """The broker's timestamp if the topic uses LogAppendTime, and otherwise -1."""
    is_duplicate: bool = field(default=False, compare=False)
    """Whether nothing was appended, because an earlier batch has the same sequence numbers."""


@dataclass(slots=True)
class Waiter:
    future: asyncio.Future[AppendResult]
    appended: AppendResult
    deadline_ms: int


def make_answering_waiter(answer: Callable[[int], None], deadline_ms: int) -> Waiter:
    """Creates a waiter for a Produce request that the native extension has accepted. `answer` is
    called with the error code, or with 0 on success."""

    def done(future: asyncio.Future[AppendResult]) -> None:
        error = future.exception()
        answer(error.code if isinstance(error, KafkaError) else ErrorCode.NONE)

    future: asyncio.Future[AppendResult] = asyncio.get_running_loop().create_future()
    future.add_done_callback(done)
    return Waiter(future, AppendResult(-1, -1), deadline_ms)


class Waiters:
    """A queue of waiting requests, ordered by the log index that each request waits for."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Waiter]] = []
        self._tie = itertools.count()
        self.deadline_ms = FOREVER_MS
        """The time at which `expire` has to be called. No request times out before this time."""
        self.waiting = False

    def add(self, index: int, waiter: Waiter) -> None:
        heapq.heappush(self._heap, (index, next(self._tie), waiter))
        self.deadline_ms = min(self.deadline_ms, waiter.deadline_ms)
        self.waiting = True

    def reached(self, index: int) -> None:
        """Completes the requests that wait for `index` or for an earlier index."""
        heap = self._heap
        while heap and heap[0][0] <= index:
            waiter = heapq.heappop(heap)[2]
            if not waiter.future.done():
                waiter.future.set_result(waiter.appended)
        if not heap:
            self.deadline_ms = FOREVER_MS
            self.waiting = False

    def fail(self, error: Callable[[], KafkaError]) -> None:
        if not self.waiting:
            return
        heap = self._heap
        self._heap = []
        self.deadline_ms = FOREVER_MS
        self.waiting = False
        for _, _, waiter in heap:
            if not waiter.future.done():
                waiter.future.set_exception(error())

    def expire(self, now_ms: int) -> None:
        """Fail waiters whose deadline has passed."""
        if now_ms < self.deadline_ms:
            return
        for _, _, waiter in self._heap:
            if waiter.deadline_ms <= now_ms and not waiter.future.done():
                waiter.future.set_exception(KafkaError(ErrorCode.REQUEST_TIMED_OUT, None))
        self._heap = [entry for entry in self._heap if not entry[2].future.done()]
        heapq.heapify(self._heap)
        left = (entry[2].deadline_ms for entry in self._heap)
        self.deadline_ms = min(left, default=FOREVER_MS)
        self.waiting = bool(self._heap)


def as_write_error(error: BaseException) -> KafkaError:
    """Returns the error for writes to a failed replica.

    A full disk is reported as a storage error, because there may be no other replica to take over.
    Any other failure is reported as NOT_LEADER_OR_FOLLOWER, so that the client looks for the new
    leader.
    """
    if isinstance(error, OSError) and error.errno in FULL:
        return KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "the broker's disk is full; try again")
    return KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)


class RunningIo:
    """Counts a partition's I/O in progress, so that its files stay open while they are in use."""

    def __init__(self) -> None:
        self._count = 0
        self._idle = asyncio.Event()
        self._idle.set()

    def started(self) -> None:
        self._count += 1
        self._idle.clear()

    def finished(self) -> None:
        self._count -= 1
        if not self._count:
            self._idle.set()

    async def wait_until_idle(self) -> None:
        await self._idle.wait()
