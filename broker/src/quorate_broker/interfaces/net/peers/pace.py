"""Derives the sizes of a connection's queue from the speed of its link. This module does no I/O.

No fixed size suits both 1 MB/s and 1 GB/s: a megabyte is a second of delay on the first link, and
too little to keep the second one busy. Read next: `send_queue`, which applies the sizes.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.shared.portability import TcpProgress

MIN_PIECE_BYTES = 16 << 10
IDLE_PIECE_BYTES = 256 << 10
MAX_PIECE_BYTES = 8 << 20
PIECES_AHEAD = 4
AHEAD_MS = 40
"""The kernel holds what the link carries in this time, so that a late thread leaves no gap."""
MIN_BUDGET_BYTES = 512 << 10
MAX_BUDGET_BYTES = 16 << 20
MIN_LIMIT_BYTES = 16 << 20
BUDGETS_PER_LIMIT = 4
MAX_LIMIT_BYTES = BUDGETS_PER_LIMIT * MAX_BUDGET_BYTES
MEMORY_MS = 500
"""The budget grows by what the link has carried in about this time."""


class Pace(NamedTuple):
    """The sizes for one connection. The defaults suit a link that has carried nothing lately."""

    piece_bytes: int = IDLE_PIECE_BYTES
    """The size of one turn."""
    budget_bytes: int = MIN_BUDGET_BYTES
    """Above this backlog, the producers of the busy topics wait."""
    limit_bytes: int = MIN_LIMIT_BYTES
    """Above this backlog, the entries of the busy topics stay in their logs."""
    may_cut: bool = False
    """Whether long frames are sent in pieces, which begins when the link is first measured."""
    kernel_bytes: int = IDLE_PIECE_BYTES
    """The unsent data that the kernel may hold."""

    def fit(self, most_bytes: int) -> Pace:
        """Returns the sizes for a queue that may take only this much memory."""
        limit = min(self.limit_bytes, _round_down(most_bytes))
        budget = min(self.budget_bytes, limit // BUDGETS_PER_LIMIT)
        return self._replace(budget_bytes=budget, limit_bytes=limit)


class LinkMeter:
    """Follows the progress of one connection."""

    def __init__(self) -> None:
        self._recent_bytes = 0
        self._last: tuple[int, int] | None = None

    def choose_pace(self, progress: TcpProgress | None, now_ms: int) -> Pace:
        """Without `progress`, which only Linux reports, the link counts as fast."""
        recent = MAX_BUDGET_BYTES
        ahead = PIECES_AHEAD * MAX_PIECE_BYTES
        most = MAX_PIECE_BYTES
        if progress is not None:
            recent = self._record(progress.acked_bytes, now_ms)
            # The kernel's estimate is outdated after a pause, so an idle link gets short pieces.
            most = min(IDLE_PIECE_BYTES + recent // 4, most)
            ahead = progress.bytes_per_s * AHEAD_MS // 1000
        budget = min(MIN_BUDGET_BYTES + recent, MAX_BUDGET_BYTES)
        return Pace(
            _round_down(min(max(ahead // PIECES_AHEAD, MIN_PIECE_BYTES), most)),
            budget // MIN_PIECE_BYTES * MIN_PIECE_BYTES,
            max(_round_down(BUDGETS_PER_LIMIT * budget), MIN_LIMIT_BYTES),
            True,
            _round_down(min(max(ahead, MIN_PIECE_BYTES), most)),
        )

    def _record(self, acked_bytes: int, now_ms: int) -> int:
        before_bytes, before_ms = self._last or (acked_bytes, now_ms)
        self._last = acked_bytes, now_ms
        total = self._recent_bytes + acked_bytes - before_bytes
        self._recent_bytes = total * MEMORY_MS // (MEMORY_MS + now_ms - before_ms)
        return self._recent_bytes


def _round_down(size: int) -> int:
    """Returns a power of two, so that a size rarely changes."""
    return 1 << size.bit_length() - 1
