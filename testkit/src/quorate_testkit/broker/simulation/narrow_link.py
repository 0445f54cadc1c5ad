"""One direction of a link with a limited rate, which its connections share in equal parts."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from quorate_testkit.broker.simulation.clock import Event, Scheduler

PACKET_BYTES = 1_500
_MOST_STEP_US = 5_000
"""A fast link sends longer packets, so that a simulation needs fewer events."""


@dataclass(slots=True)
class _Write:
    size: int
    on_sent: Event


class NarrowLink:
    """Each connection has a queue without a limit. `find_rate` returns bytes per second, or 0 while
    the link is not limited."""

    def __init__(self, scheduler: Scheduler, find_rate: Callable[[], int]) -> None:
        self._scheduler, self._find_rate = scheduler, find_rate
        self._queues: dict[Hashable, deque[_Write]] = {}
        self._is_busy = False

    def send(self, connection: Hashable, size: int, on_sent: Event) -> None:
        """Calls `on_sent` when the last of `size` bytes has entered the link."""
        if not (self._is_busy or self._find_rate()):
            on_sent()
            return
        self._queues.setdefault(connection, deque()).append(_Write(size, on_sent))
        if not self._is_busy:
            self._send_packet()

    def _send_packet(self) -> None:
        self._is_busy = bool(self._queues)
        if not self._is_busy:
            return
        connection, rate = next(iter(self._queues)), self._find_rate()
        write = self._queues[connection][0]
        packet = max(PACKET_BYTES, rate * _MOST_STEP_US // 1_000_000)
        size = min(write.size, packet) if rate else write.size
        write.size -= size
        duration_us = size * 1_000_000 // rate if rate else 0
        self._scheduler.after(duration_us, lambda: self._end_packet(connection))

    def _end_packet(self, connection: Hashable) -> None:
        queue = self._queues.pop(connection)
        sent = None if queue[0].size else queue.popleft()
        if queue:
            self._queues[connection] = queue
        if sent is not None:
            sent.on_sent()
        self._send_packet()
