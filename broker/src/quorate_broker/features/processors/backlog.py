"""The fetched records that wait for the function. This module does no I/O.

The partitions take turns, one record at a time, so a partition with many records does not hold up
the others. Read next: `worker`.
"""

from __future__ import annotations

import collections
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from quorate_broker.features.processors.records import Record
from quorate_broker.features.processors.results import Failure
from quorate_broker.interfaces.client.gateway import Partition, Positions
from quorate_broker.interfaces.client.reader import Fetched

MAX_BYTES = 12 << 20


@dataclass(slots=True)
class Waiting:
    record: Record
    size: int
    is_decoded: bool = False
    failure: Failure | None = None
    """The reason why the function cannot be called for this record."""


class Backlog:
    def __init__(self) -> None:
        self._queues: collections.OrderedDict[Partition, collections.deque[Waiting]] = (
            collections.OrderedDict()
        )
        self._sizes: collections.Counter[Partition] = collections.Counter()

    @property
    def partitions(self) -> Collection[Partition]:
        """The partitions that have waiting records."""
        return self._queues.keys()

    @property
    def size(self) -> int:
        return self._sizes.total()

    @property
    def next_offsets(self) -> Positions:
        return {one: queue[0].record.offset for one, queue in self._queues.items()}

    @property
    def current(self) -> collections.deque[Waiting]:
        """The records of the partition whose turn it is."""
        return next(iter(self._queues.values()))

    def add(self, records: Iterable[Fetched]) -> None:
        for fetched in records:
            partition = Partition(fetched.topic, fetched.partition)
            waiting = Waiting(to_record(fetched), fetched.size)
            if partition not in self._queues:
                self._queues[partition] = collections.deque()
            self._queues[partition].append(waiting)
            self._sizes[partition] += waiting.size

    def advance(self) -> None:
        """Remove the first record of `current`, and give the turn to the next partition."""
        partition, queue = self._queues.popitem(last=False)
        self._sizes[partition] -= queue.popleft().size
        if queue:
            self._queues[partition] = queue

    def make_room(self) -> Positions:
        """Shorten the largest queues to fit `MAX_BYTES`, and return the offsets to fetch again."""
        dropped = {}
        while self.size > MAX_BYTES:
            ((partition, size),) = self._sizes.most_common(1)
            queue = self._queues[partition]
            while self._sizes[partition] > size // 2:
                last = queue.pop()
                self._sizes[partition] -= last.size
                dropped[partition] = last.record.offset
            if not queue:
                del self._queues[partition]
        return dropped


def to_record(fetched: Fetched) -> Record:
    return Record(
        fetched.value,
        fetched.key,
        fetched.headers,
        fetched.topic,
        fetched.partition,
        fetched.offset,
        fetched.timestamp,
    )
