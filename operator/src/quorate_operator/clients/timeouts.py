"""Timeouts that do not expire because of delays in the operator's own event loop.

An event loop can fall behind if thousands of callbacks are due or its CPU is throttled. A request
can then time out although its response has arrived, because the loop has not processed the response
yet. The operator would report all brokers of all clusters as unreachable. To prevent that,
`fair_timeout` splits its timeout into many short timers that run one after another. Each timer
takes at least one iteration of the loop, so the loop has time to process the response. Read next:
`brokers.py` and `runtime/workers.py`, which use these timeouts.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

MIN_LOOP_ITERATIONS: Final = 40
"""The minimum number of loop iterations in a timeout. An HTTP request needs about half as many
iterations.
"""


@contextlib.asynccontextmanager
async def fair_timeout(seconds: float, *, after_s: float = 0.0) -> AsyncIterator[None]:
    """Like `asyncio.timeout(after_s + seconds)`, but lasts at least `MIN_LOOP_ITERATIONS` loop
    iterations."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def pass_on(turns: int) -> None:
        nonlocal timer
        if turns:
            timer = loop.call_later(seconds / MIN_LOOP_ITERATIONS, pass_on, turns - 1)
        else:
            limit.reschedule(loop.time())

    timer = loop.call_later(after_s, pass_on, MIN_LOOP_ITERATIONS)
    async with asyncio.timeout(None) as limit:
        try:
            yield
        finally:
            timer.cancel()
