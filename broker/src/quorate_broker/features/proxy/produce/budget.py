"""Limits the memory that the bodies and records of all produce requests occupy together.

One request at a time may exceed the budget. Otherwise, large requests could keep each other from
ever completing. The size limits of a single request bound that excess. Small requests
have a reserve, so that a crowd of large ones does not stop them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from quorate_broker.features.proxy.payload import Refusal

Reserve = Callable[[int], None]
"""Adds bytes to a request's share of the budget. Raises Refusal 503 if the budget is used up."""
_SMALL_PARTS = 256
_RESERVE_PARTS = 4


class MemoryBudget:
    def __init__(self) -> None:
        self._used_bytes = 0
        self._is_overdrawn = False

    @contextlib.contextmanager
    def share(self, limit_bytes: int) -> Iterator[Reserve]:
        """Account for one request, and release its bytes at the end of the block."""
        held_bytes = 0
        is_exempt = False

        def reserve(size: int) -> None:
            nonlocal held_bytes, is_exempt
            if is_exempt:
                return
            is_small = held_bytes + size <= limit_bytes // _SMALL_PARTS
            reserve_bytes = limit_bytes // _RESERVE_PARTS if is_small else 0
            if self._used_bytes + size <= limit_bytes + reserve_bytes:
                self._used_bytes += size
                held_bytes += size
            elif self._is_overdrawn:
                raise Refusal(503, "too many concurrent requests; try again", retry_after_s=1)
            else:  # this request may exceed the budget, and no longer counts against it
                self._is_overdrawn = is_exempt = True
                self._used_bytes -= held_bytes
                held_bytes = 0

        try:
            yield reserve
        finally:
            self._used_bytes -= held_bytes
            if is_exempt:
                self._is_overdrawn = False
