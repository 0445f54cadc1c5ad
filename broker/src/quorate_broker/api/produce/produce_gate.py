"""Makes Produce requests wait while disk space is being freed.

With `storage.full.policy=drop-oldest`, a producer may write faster than old records are deleted.
The broker then closes the `ProduceGate`. While the gate is closed, Produce requests stay as bytes
in the receive buffers of their connections (`net.clients.connection`), and the broker stops reading
from a connection whose buffer is full. The clients wait, and no request is rejected. Other requests
continue, except those that follow a Produce request on the same connection.
`node.maintenance.disk_space` closes and opens the gate.
"""

from __future__ import annotations

from collections.abc import Callable


class ProduceGate:
    """Holds back the Produce requests of a broker while the gate is closed."""

    def __init__(self) -> None:
        self.is_closed = False
        self._waiting: list[Callable[[], None]] = []

    def close(self) -> None:
        self.is_closed = True

    def open(self) -> None:
        """Open the gate, and resume the waiting connections. Each one rechecks the gate."""
        self.is_closed = False
        waiting, self._waiting = self._waiting, []
        for resume in waiting:
            resume()

    def defer(self, resume: Callable[[], None]) -> None:
        """Call `resume` when the gate opens."""
        self._waiting.append(resume)
