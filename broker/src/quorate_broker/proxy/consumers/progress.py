"""Tracks how far an instance has read in each of its partitions. This module does no I/O.

    fetched ──offer──▶ being sent ──confirm──▶ being processed ──next poll or commit──▶ done

A position advances only on `confirm`. If the client or a forwarding node disappears during a poll,
the next poll therefore returns the same records.
"""

from __future__ import annotations

from collections.abc import Iterable, Set

from quorate_broker.proxy.reading.gateway import Partition, Positions


class Progress:
    def __init__(self) -> None:
        self.assigned: frozenset[Partition] = frozenset()
        self.positions: Positions = {}
        """A partition has no position until its first poll or seek."""
        self.busy: set[Partition] = set()
        """The partitions whose last records the client may still be processing."""
        self._moved: set[Partition] = set()
        self._offered: Positions = {}
        self._receipt = 0

    def assign(self, partitions: Set[Partition]) -> None:
        """Replace the assignment. Partitions that remain keep their positions."""
        for one in self.assigned - partitions:
            self.positions.pop(one, None)
            self._offered.pop(one, None)
        self.assigned = frozenset(partitions)
        self.busy &= partitions
        self._moved &= partitions

    def seek(self, positions: Positions) -> None:
        assert positions.keys() <= self.assigned
        self.positions |= positions
        self._moved |= positions.keys()
        for one in positions:
            self._offered.pop(one, None)

    def offer(self, positions: Positions) -> int:
        """Note the positions after the records of a response. Return the receipt for `confirm`."""
        self._offered = {one: at for one, at in positions.items() if at != self.positions[one]}
        self.busy = set(self._offered)
        self._receipt += 1
        return self._receipt

    def confirm(self, receipt: int) -> None:
        if receipt == self._receipt:
            self.seek(dict(self._offered))

    def finish(self) -> None:
        """Note that the client has processed all records that it has received."""
        self._offered = {}
        self.busy.clear()

    def to_commit(self) -> Positions:
        """Return the positions that an automatic commit may store."""
        return {one: self.positions[one] for one in self._moved - self.busy}

    def note_commit(self, partitions: Iterable[Partition]) -> None:
        for one in partitions:
            self._moved.discard(one)
            self.busy.discard(one)
