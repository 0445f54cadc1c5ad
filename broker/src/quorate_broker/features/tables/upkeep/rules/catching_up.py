"""This module knows since when a table may have missed a tombstone.

Brokers remove a tombstone `delete.retention.ms` after the value that it has erased. A writer that
was away or behind for longer may never see it. Read next: `keeper`.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate_broker.features.tables.shapes import Wanted


class CatchingUp:
    def __init__(self, complete_ms: int) -> None:
        self.complete_ms = complete_ms
        """The table has seen all tombstones that were written before this time."""
        self.reached_ms = complete_ms
        """The writer has passed the ends that the log had at this time."""
        self.has_doubt = False
        self._goal: tuple[int, dict[int, int]] | None = None

    def observe(
        self, wanted: Wanted, offsets: Mapping[int, int], now_ms: int, retention_ms: int
    ) -> None:
        """The table has the records before `offsets`."""
        ends = [partition.end_offset for partition in wanted.partitions]
        if self._goal is None and ends and None not in ends:
            starts = (partition.start_offset for partition in wanted.partitions)
            ranges = enumerate(zip(starts, ends, strict=True))
            self._goal = now_ms, {at: end for at, (start, end) in ranges if end and end != start}
        if self._goal is None:
            return
        goal_ms, goal = self._goal
        if any(offsets.get(index, 0) < end for index, end in goal.items()):
            return
        self._goal = None
        self.has_doubt |= now_ms - self.reached_ms > retention_ms
        self.reached_ms = goal_ms
        if not self.has_doubt:
            self.complete_ms = goal_ms

    def settle(self) -> None:
        """The table has been compared with the log."""
        self.has_doubt = False
        self.complete_ms = self.reached_ms
