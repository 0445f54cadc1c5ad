"""A clock for nodes that run in the test's own event loop.

A garbage collection of the whole test run, or a busy machine, can stop that loop for longer than
an election time-out. All nodes would then lose their leaders, in a test that asked for no fault.
Read next: `in_process_cluster`.
"""

from __future__ import annotations

import asyncio

from quorate_broker.clock import Clock

MAX_STEP_MS = 200
TICK_S = 0.05


class SteadyClock:
    """Its monotonic time leaves out pauses of the process. `run` is its task."""

    def __init__(self, source: Clock) -> None:
        self._source = source
        self._read_ms = source.monotonic_ms()
        self._paused_ms = 0

    def wall_ms(self) -> int:
        return self._source.wall_ms()

    def monotonic_ms(self) -> int:
        before_ms, self._read_ms = self._read_ms, self._source.monotonic_ms()
        self._paused_ms += max(0, self._read_ms - before_ms - MAX_STEP_MS)
        return self._read_ms - self._paused_ms

    async def run(self) -> None:
        """Reads the time, so that an idle cluster does not count as paused."""
        while True:
            await asyncio.sleep(TICK_S)
            self.monotonic_ms()
