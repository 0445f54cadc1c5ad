"""Virtual time for nodes that run in a test's own event loop.

The result of such a test does not depend on how busy the machine is: a pause of the process starts
no election, and timers and messages have the same order in every run. Read next: `single_node`.
"""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")
EPOCH_MS = 1_767_225_600_000
TURN_S = 0.000_1
"""The duration of one turn of the loop, so that time passes even in a busy loop."""


class _Selector(selectors.DefaultSelector):
    """A selector that adds up its timeouts. It really waits only while a test has sockets."""

    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        has_sockets = len(self.get_map()) > 1  # the loop has one socket of its own
        events = super().select(timeout if has_sockets or timeout is None else 0)
        self.now_s += TURN_S if events else max(TURN_S, timeout or 0)
        return events


class NodeLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock jumps to the next timer. Work for threads runs in the loop."""

    def __init__(self) -> None:
        self._waits = _Selector()
        super().__init__(self._waits)

    def time(self) -> float:
        return self._waits.now_s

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
