"""Makes requests of one kind wait while the broker has more urgent work.

While a gate is closed, its requests stay as bytes in the receive buffers of their connections
(`net.clients.connection`), and the broker stops reading from a connection whose buffer is full. The
clients wait, and no request is rejected. Other requests continue, except those that follow a
waiting request on the same connection. A broker has two gates:

- The *produce gate* holds Produce requests while `storage.full.policy=drop-oldest` deletes records
  more slowly than producers write them (`runtime.replicas.disk_space`).
- The *election gate* holds Fetch and Metadata requests while many partitions wait for an election
  (`runtime.replicas.election_gate`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class RequestGate:
    """Holds back requests while the gate is closed."""

    def __init__(self) -> None:
        self.is_closed = False
        self._waiting: list[Callable[[], None]] = []

    def close(self) -> None:
        self.is_closed = True

    def open(self) -> None:
        self.is_closed = False
        self.resume_waiting()

    def resume_waiting(self) -> None:
        waiting = self._waiting
        self._waiting = []
        for resume in waiting:
            resume()

    def defer(self, resume: Callable[[], None]) -> None:
        """Call `resume` when the gate opens, or at the next `resume_waiting`."""
        self._waiting.append(resume)

    def cancel(self, resume: Callable[[], None]) -> None:
        """Undo `defer`, unless `resume` has already been called."""
        if resume in self._waiting:
            self._waiting.remove(resume)

    async def wait(self) -> None:
        """Hold a background task for as long as a request would wait."""
        if self.is_closed:
            resumed = asyncio.Event()
            self.defer(resumed.set)
            try:
                await resumed.wait()
            finally:
                self.cancel(resumed.set)
