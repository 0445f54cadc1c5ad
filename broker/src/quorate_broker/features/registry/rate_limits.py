"""Repeats the calls that a registry refuses because of a rate limit, as hosted registries do."""

from __future__ import annotations

import asyncio

from quorate_broker.features.registry.calls import Backend, Call, Caller, Reply

PAUSES_S = (0.5, 1, 2, 4, 8, 16, 32)


class Patient:
    """Implements `calls.Backend`."""

    def __init__(self, inner: Backend) -> None:
        self._inner = inner

    async def answer(self, caller: Caller, call: Call) -> Reply:
        for pause_s in PAUSES_S:
            if (reply := await self._inner.answer(caller, call)).status != 429:
                return reply
            await asyncio.sleep(pause_s)
        return await self._inner.answer(caller, call)

    async def close(self) -> None:
        await self._inner.close()
