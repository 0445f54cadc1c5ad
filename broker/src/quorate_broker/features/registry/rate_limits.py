"""Repeats the calls that a registry refuses because of a rate limit, as hosted registries do.

A read is also repeated if a gateway fails, because one failure would end a copy of many requests.
"""

from __future__ import annotations

import asyncio

from quorate_broker.features.registry.calls import Backend, Call, Caller, Reply

PAUSES_S = (0.5, 1, 2, 4, 8, 16, 32)
GATEWAY_RETRIES = 3
"""Fewer retries than for a rate limit, so that a registry that is down is reported in seconds."""


class Patient:
    """Implements `calls.Backend`."""

    def __init__(self, inner: Backend) -> None:
        self._inner = inner

    async def answer(self, caller: Caller, call: Call) -> Reply:
        for retries, pause_s in enumerate(PAUSES_S):
            reply = await self._inner.answer(caller, call)
            is_lost_read = call.method == "GET" and reply.status in (502, 503, 504)
            if reply.status != 429 and not (is_lost_read and retries < GATEWAY_RETRIES):
                return reply
            await asyncio.sleep(pause_s)
        return await self._inner.answer(caller, call)

    async def close(self) -> None:
        await self._inner.close()
