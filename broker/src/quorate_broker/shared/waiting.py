"""The ways in which a task waits.

    for a state of its own process     `Changes.until`
    for one event, with a time limit   `at_most`
    for an operation to succeed        `retry`
    for the next round of its work     `every`

All of them treat errors alike. The work handles the errors that it expects, such as those of disks
and other brokers. Any other error is a bug: it ends the task, whose `TaskGroup` then stops the
node. Read next: `pacing`, for loops that must let other tasks run.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NoReturn


class Changes:
    """Lets tasks wait for a state. Every writer of that state must call `notify`."""

    def __init__(self) -> None:
        self._conditions: dict[asyncio.Future[bool], Callable[[], object]] = {}
        self._is_scheduled = False

    def notify(self) -> None:
        """Check the conditions once, after this iteration of the event loop."""
        if self._conditions and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._check_all)

    def until(
        self, condition: Callable[[], object], timeout_s: float | None = None
    ) -> asyncio.Future[bool]:
        """Return a future that says whether the condition became true before the timeout."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[bool] = loop.create_future()
        if condition():
            future.set_result(True)
            return future
        self._conditions[future] = condition
        future.add_done_callback(self._conditions.pop)
        if timeout_s is not None:
            timer = loop.call_later(timeout_s, _time_out, future)
            future.add_done_callback(lambda _: timer.cancel())
        return future

    def _check_all(self) -> None:
        self._is_scheduled = False
        for future, condition in tuple(self._conditions.items()):
            try:
                if not future.done() and condition():
                    future.set_result(True)
            except Exception as error:  # noqa: BLE001 - the waiting task raises it
                future.set_exception(error)


def _time_out(future: asyncio.Future[bool]) -> None:
    if not future.done():
        future.set_result(False)


async def at_most(timeout_s: float | None, event: Awaitable[object]) -> bool:
    """Wait for the event, and return whether it came in time. Otherwise it is cancelled."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event
            return True
    return False


async def retry[T, E: Exception](
    attempt: Callable[[], Awaitable[T]],
    errors: type[E] | tuple[type[E], ...],
    pause_s: float,
    on_error: Callable[[E], object],
    timeout_s: float = math.inf,
) -> T:
    """Repeat an attempt while it raises one of `errors`. After the timeout, raise its last error.

    `on_error` reports each error, or raises to give up. The timeout interrupts no attempt.
    """
    now = asyncio.get_running_loop().time
    deadline_s = now() + timeout_s
    while True:
        try:
            return await attempt()
        except errors as error:
            on_error(error)
            if now() >= deadline_s:
                raise
        await asyncio.sleep(pause_s)


async def for_result(returned: object) -> object:
    """Return the result of a call of a function or a coroutine function.

    `inspect.isawaitable` is not safe here. While a thread imports Starlette, a half-built protocol
    makes every type count as an `Awaitable`, and Python caches that answer forever.
    """
    return await returned if hasattr(returned, "__await__") else returned


async def every(
    interval_s: float, work: Callable[[], object], *, at_once: bool = False
) -> NoReturn:
    """Run a function or coroutine function after each interval, until the task is cancelled.

    An interval begins when the previous round ends, so rounds never overlap or pile up.
    """
    if not at_once:
        await asyncio.sleep(interval_s)
    while True:
        await for_result(work())
        await asyncio.sleep(interval_s)


@contextlib.asynccontextmanager
async def task_group() -> AsyncIterator[asyncio.TaskGroup]:
    """A task group that raises a single failure directly, not wrapped in an exception group."""
    try:
        async with asyncio.TaskGroup() as group:
            yield group
    except BaseExceptionGroup as failures:
        if len(failures.exceptions) == 1:
            raise failures.exceptions[0] from None
        raise
