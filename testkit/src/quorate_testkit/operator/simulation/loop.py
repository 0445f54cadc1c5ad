"""An event loop with virtual time: its clock jumps to the next timer, so a day takes a moment.

Nothing in it may wait for a socket or a thread. When no timer is left and no callback is ready, the
run is deadlocked, and the loop raises an error.
"""

from __future__ import annotations

import asyncio
import contextvars
import datetime
import heapq
import itertools
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar, TypeVarTuple

T = TypeVar("T")
Ts = TypeVarTuple("Ts")
EPOCH: Final = datetime.datetime(2026, 1, 2, tzinfo=datetime.UTC)


class Standstill(Exception):
    """A deadlock, in which every task waits for another task."""


class _Call:
    """A scheduled callback: `asyncio.Handle` without its support for debugging."""

    __slots__ = ("arguments", "callback", "context")

    def __init__(
        self,
        callback: Callable[..., object],
        arguments: tuple[object, ...],
        context: contextvars.Context | None,
    ) -> None:
        self.callback: Callable[..., object] | None = callback
        self.arguments = arguments
        self.context = contextvars.copy_context() if context is None else context

    def cancel(self) -> None:
        self.callback, self.arguments = None, ()


class VirtualLoop(asyncio.BaseEventLoop):
    """asyncio's event loop without I/O: it never blocks.

    A seed has tens of thousands of callbacks and timers, so they skip asyncio's checks, and timers
    are kept in a heap of tuples, which C code compares. An exception in a callback ends the run.
    """

    _stopping: bool

    def __init__(self) -> None:
        super().__init__()
        self._now_s = 0.0
        self._calls: deque[_Call] = deque()
        self._due: list[tuple[float, int, _Call]] = []
        self._numbers = itertools.count()

    def time(self) -> float:
        return self._now_s

    def call_soon(self, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None) -> Any:
        call = _Call(callback, args, context)
        self._calls.append(call)
        return call

    call_soon_threadsafe = call_soon  # asyncio closes abandoned generators with it

    def call_later(
        self, delay: float, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None
    ) -> Any:
        call = _Call(callback, args, context)
        heapq.heappush(self._due, (self._now_s + delay, next(self._numbers), call))
        return call

    def call_at(
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Any = None
    ) -> Any:
        call = _Call(callback, args, context)
        heapq.heappush(self._due, (when, next(self._numbers), call))
        return call

    def _run_once(self) -> None:
        """Runs all iterations until the loop is stopped."""
        due, calls = self._due, self._calls
        while True:
            if not calls:
                while due and due[0][2].callback is None:
                    heapq.heappop(due)
                if not due:
                    raise Standstill
                self._now_s = max(self._now_s, due[0][0])
            while due and due[0][0] <= self._now_s:
                calls.append(heapq.heappop(due)[2])
            for _ in range(len(calls)):
                call = calls.popleft()
                if call.callback is not None:
                    call.context.run(call.callback, *call.arguments)
            if self._stopping:
                return


class VirtualClock:
    """The loop's time as a `Clock`."""

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def now(self) -> datetime.datetime:
        return EPOCH + datetime.timedelta(seconds=self.monotonic())


def pass_time(seconds: float) -> asyncio.Future[None]:
    """Sleeps in virtual time, with less work than `asyncio.sleep`."""
    loop = asyncio.get_running_loop()
    passed: asyncio.Future[None] = asyncio.Future(loop=loop)
    loop.call_later(seconds, _wake, passed)
    return passed


def _wake(sleeper: asyncio.Future[None]) -> None:
    if not sleeper.cancelled():
        sleeper.set_result(None)


def run(story: Coroutine[Any, Any, T]) -> T:
    """Runs the coroutine to its end in virtual time."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(story)
