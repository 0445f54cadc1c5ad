"""The connection of a broker that is slow."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from pytest_quorate.delayed_transport import DelayedTransport
from quorate_testkit import waiting


class Recorded(asyncio.Transport):
    """A transport that only writes down what it is asked to do."""

    def __init__(self) -> None:
        super().__init__()
        self.calls: list[bytes | str] = []

    def write(self, data: Any) -> None:
        self.calls.append(bytes(data))

    def close(self) -> None:
        self.calls.append("close")

    def abort(self) -> None:
        self.calls.append("abort")

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self) -> bool:
        return "close" in self.calls or "abort" in self.calls


def run(story: Callable[[Recorded, DelayedTransport, list[float]], Awaitable[None]]) -> Recorded:
    """Runs it with a transport with a changeable delay, at first of 10 ms."""
    inner, delay = Recorded(), [0.01]

    async def main() -> None:
        async with asyncio.timeout(10):
            await story(inner, DelayedTransport(inner, lambda: delay[0]), delay)

    asyncio.run(main())
    return inner


async def until(count: int, inner: Recorded) -> None:
    await waiting.until(lambda: len(inner.calls) >= count)


def test_responses_leave_later_and_in_their_order_when_the_delay_ends() -> None:
    async def story(inner: Recorded, transport: DelayedTransport, delay: list[float]) -> None:
        transport.write(b"one")
        delay[0] = 0
        transport.writelines([b"two", b"", b"three"])
        assert inner.calls == []
        assert transport.get_write_buffer_size() == len("onetwothree")
        await until(2, inner)
        transport.write(b"four")
        assert inner.calls == [b"one", b"twothree", b"four"]

    run(story)


def test_what_waits_is_sent_before_a_connection_closes_but_not_when_it_is_aborted() -> None:
    async def close(inner: Recorded, transport: DelayedTransport, delay: list[float]) -> None:
        transport.write(b"last")
        transport.close()
        assert transport.is_closing()
        await until(2, inner)

    async def abort(inner: Recorded, transport: DelayedTransport, delay: list[float]) -> None:
        transport.write(b"last")
        transport.abort()
        await asyncio.sleep(0)

    assert run(close).calls == [b"last", "close"]
    assert run(abort).calls == ["abort"]
