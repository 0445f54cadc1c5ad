"""A request that fails after it has waited is freed without a garbage collection."""

import asyncio
import contextlib
import gc
import weakref
from unittest import mock

import pytest

from quorate_broker.interfaces.net.clients.request_time import RequestTimer


class Request:
    """Stands for a large request."""


@pytest.mark.parametrize("is_handled", [True, False])
async def test_the_error_of_a_future_leaves_no_cycle(is_handled: bool) -> None:
    alive: weakref.WeakSet[Request] = weakref.WeakSet()

    def refuse_later() -> asyncio.Future[None]:
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        loop.call_soon(future.set_exception, ValueError())
        return future

    async def handle() -> None:
        request = Request()
        alive.add(request)
        with contextlib.suppress(ValueError if is_handled else KeyError):
            await refuse_later()

    async def respond() -> None:
        with contextlib.suppress(ValueError):
            await RequestTimer(mock.Mock()).measure_steps(handle())

    gc.disable()
    try:
        await asyncio.gather(respond())
        assert not alive
    finally:
        gc.enable()
