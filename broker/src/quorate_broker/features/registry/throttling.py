"""Applies a user's quotas to the registry.

Request bodies count as `producer_byte_rate`, responses as `consumer_byte_rate`, and the time of an
operation, including the parsing of schemas, as `request_percentage`. A user above a quota waits.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Iterator
from dataclasses import dataclass

from quorate_broker.core.quotas.quota_manager import QuotaManager
from quorate_broker.core.quotas.quotas import (
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from quorate_broker.features.registry.calls import Reply
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.shared.clock import Clock

MAX_WAIT_MS = 10_000


@dataclass(frozen=True, slots=True)
class Meter:
    """Charges one request to its user. HTTP clients have no client id."""

    quotas: QuotaManager
    clock: Clock
    user: str

    async def admit(self, body_bytes: int) -> Reply | None:
        """Delay the request as the quotas require, or return a refusal if that takes too long."""
        if not self.quotas.is_active:
            return None
        now_ms = self.clock.monotonic_ms()
        keys = [CONSUMER_BYTE_RATE, REQUEST_PERCENTAGE]
        if body_bytes:
            keys.append(PRODUCER_BYTE_RATE)
        wait_ms, key = max((self.quotas.throttle(k, self.user, "", 0, now_ms), k) for k in keys)
        if wait_ms > MAX_WAIT_MS:
            error = RegistryError(429, f"{key} of the user {self.user} is exceeded")
            return Reply.refusing(error, {"Retry-After": str(math.ceil(wait_ms / 1000))})
        self._count(PRODUCER_BYTE_RATE, body_bytes)
        await asyncio.sleep(wait_ms / 1000)
        return None

    def count_response(self, size: int) -> None:
        self._count(CONSUMER_BYTE_RATE, size)

    @contextlib.contextmanager
    def measuring(self) -> Iterator[None]:
        now_s = asyncio.get_running_loop().time
        began_s = now_s()
        try:
            yield
        finally:
            self._count(REQUEST_PERCENTAGE, (now_s() - began_s) * 100)

    def _count(self, key: str, amount: float) -> None:
        if self.quotas.is_active:
            self.quotas.record(key, self.user, "", amount, self.clock.monotonic_ms())
