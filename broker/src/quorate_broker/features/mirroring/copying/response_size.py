"""Fits the size of a fetch to the link to the source. This module does no I/O.

A fetcher stores nothing until a whole response has arrived. On a narrow link, responses of the
full size would let a mirror advance only once in minutes, and hold up its quiet partitions as long.
"""

from __future__ import annotations

from quorate_broker.features.mirroring.copying.throttle import RESPONSE_BYTES

FIRST_BYTES = 1 << 20
LEAST_BYTES = 64 << 10
TARGET_MS = 2_000
"""The time that a full response should take. Its round trip then wastes little of the link."""


def adapt(limit: int, size: int, took_ms: int) -> int:
    """Return the limit for the next response, after one with `size` bytes of records."""
    fitting = min(RESPONSE_BYTES, max(LEAST_BYTES, size * TARGET_MS // max(1, took_ms)))
    return fitting if size and took_ms > TARGET_MS else max(limit, fitting)
