"""Virtual time for nodes that run in a test's own event loop.

The result of such a test does not depend on how busy the machine is: a pause of the process starts
no election, and timers and messages have the same order in every run. Read next: `single_node`.
"""

from __future__ import annotations

import asyncio
import selectors
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")
EPOCH_MS = 1_767_225_600_000
TURN_S = 0.000_1
"""The duration of one turn of the loop, so that time passes even in a busy loop."""
TURNS_PER_POLL = 64
"""Without sockets, only a signal needs the system call, so most turns omit it."""


class _Selector(selectors.DefaultSelector):
    """A selector that adds up its timeouts. It really waits only while a test has sockets."""

    now_s = 0.0
    is_polling = False
    _turns = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = []
        self._turns += 1
        waits = timeout is None or len(self.get_map()) > 1  # the loop has one socket of its own
        if waits or self._turns % TURNS_PER_POLL == 0:
            self.is_polling = True
            events = super().select(timeout if waits else 0)
            self.is_polling = False
        self.now_s += TURN_S if events or not timeout else max(TURN_S, timeout)
        return events


class NodeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock jumps to the next timer. Work for threads runs in the loop."""

    def __init__(self) -> None:
        self._waits = _Selector()
        self._own_thread = threading.get_ident()
        super().__init__(self._waits)

    def time(self) -> float:
        return self._waits.now_s

    def _write_to_self(self) -> None:
        """Wakes the loop, unless its own running callback has scheduled the work."""
        if self._waits.is_polling or threading.get_ident() != self._own_thread:
            super()._write_to_self()  # type: ignore[misc]

    def skip(self, seconds: float) -> None:
        """Moves the clock forward, as if the process had been paused."""
        self._waits.now_s += seconds

    def run_in_executor(
        self, executor: object, func: Callable[..., T], *args: object
    ) -> asyncio.Future[T]:
        async def call() -> T:
            return func(*args)

        return self.create_task(call())


class LoopClock:
    """The time of the running `NodeLoop` as a `Clock`."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, NodeLoop), "run this test with virtual_time.run"
        self._loop = loop

    def wall_ms(self) -> int:
        return EPOCH_MS + self.monotonic_ms()

    def monotonic_ms(self) -> int:
        return int(self._loop.time() * 1000)


async def advance(seconds: float) -> None:
    """Lets virtual time pass. Unlike a real sleep, this does not depend on the machine's load."""
    assert isinstance(asyncio.get_running_loop(), NodeLoop), "run this test with virtual_time.run"
    await asyncio.sleep(seconds)


def run(test: Coroutine[Any, Any, T]) -> T:
    """Runs the coroutine to its end in virtual time."""
    with asyncio.Runner(loop_factory=NodeLoop) as runner:
        return runner.run(test)
