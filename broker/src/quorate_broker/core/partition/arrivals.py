"""Verifies the large appends that a follower receives in a thread, before Raft sees them.

A leader sends old entries as ranges of bytes. A thread divides such a message into verified runs
(`wire.ranges`), which the follower then appends without visiting their batches. Later appends wait
behind it, so that they stay in order. All other messages pass, and a follower with a backlog
therefore still answers heartbeats. Next: `raft.following`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from quorate_broker.core.raft.messages import Append, Message, Peer, VerifiedAppend
from quorate_broker.core.wire import batch, ranges

MANY_ENTRIES = 64
"""An append with so many separate batches is also verified in the thread."""
MAX_WAITING_BYTES = 32 << 20
"""Further appends are dropped. Only a leader that repeats itself sends that much."""
_GOAL = ranges.Goal(verifies=True, lists_producers=True)


class RangeJob(NamedTuple):
    """Work on batches in memory, for the thread that verifies ranges."""

    run: Callable[[], None]


@dataclass(slots=True)
class _Arrival:
    """An append that waits for its turn. Call `run` in a thread."""

    sender: Peer
    message: Append
    size: int
    is_range: bool

    def run(self) -> None:
        """Adds the verified runs to the message. They end before the first invalid batch."""
        old = self.message
        runs = list[ranges.Run]()
        buffers = [b"".join(old.entries)] if len(old.entries) >= MANY_ENTRIES else old.entries
        with suppress(batch.BatchError):
            for data in buffers:
                runs.extend(ranges.split(data, _GOAL))
        self.message = VerifiedAppend(**msgspec.structs.asdict(old), runs=tuple(runs))

    def is_repeated_by(self, message: Append, size: int) -> bool:
        own = self.message
        return (own.term, own.prev_index, self.size) == (message.term, message.prev_index, size)


class Arrivals:
    """Passes the messages of one replica to `deliver`. `start` runs a job in a thread, and then
    calls its second argument on the event loop."""

    __slots__ = ("_deliver", "_start", "_waiting")

    def __init__(
        self,
        start: Callable[[RangeJob, Callable[[OSError | None], None]], None],
        deliver: Callable[[Peer, Message], None],
    ) -> None:
        self._start = start
        self._deliver = deliver
        self._waiting: list[_Arrival] = []

    def receive(self, sender: Peer, message: Message, is_lent: bool) -> None:
        """With `is_lent`, the native extension appends single batches, however many there are."""
        if type(message) is not Append:
            self._deliver(sender, message)
            return
        entries = message.entries
        is_range = (len(entries) >= MANY_ENTRIES and not is_lent) or any(
            map(batch.has_more, entries)
        )
        if not (is_range or self._waiting):
            self._deliver(sender, message)
            return
        size = sum(map(len, entries))
        is_full = sum(one.size for one in self._waiting) >= MAX_WAITING_BYTES
        if is_full or any(one.is_repeated_by(message, size) for one in self._waiting):
            return
        self._waiting.append(_Arrival(sender, message, size, is_range))
        if len(self._waiting) == 1:
            self._start(RangeJob(self._waiting[0].run), self._verified)

    def _verified(self, _: OSError | None) -> None:
        ready = [self._waiting.pop(0)]
        while self._waiting and not self._waiting[0].is_range:
            ready.append(self._waiting.pop(0))
        for arrival in ready:
            self._deliver(arrival.sender, arrival.message)
        if self._waiting:
            self._start(RangeJob(self._waiting[0].run), self._verified)
