"""Measuring a request costs little, and keeps no failed request in memory."""

import asyncio
import contextlib
import gc
import weakref
from unittest import mock

import pytest

from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.interfaces.kafka.context import Call
from quorate_broker.interfaces.net.clients.request_time import RequestTimer
from quorate_broker.shared.loop_load import Traffic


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


async def test_the_account_is_built_again_only_if_the_request_differs() -> None:
    timer = RequestTimer(mock.Mock())

    def begin(client_id: str) -> object:
        timer.begin(Call(7, client_id, "plain"), ApiKey.PRODUCE)
        return timer._account

    first = begin("a")
    assert begin("a") is first
    timer.specify(Traffic.RECOMPRESSION)
    assert begin("a") == first
    assert begin("b") != first
