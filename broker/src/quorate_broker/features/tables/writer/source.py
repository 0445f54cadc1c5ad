"""Reads the committed records of one topic, from a table's position on.

A consumer whose position is out of range jumps. A table may do that only forwards, over records
that retention has deleted. If the log has lost records that the table has, other records will get
their offsets, so the table must stop. Leader epochs show such a loss even after the log has grown
again (KIP-320). Read next: `buffer`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import override

import msgspec

from quorate_broker.core.wire.messages import offset_for_leader_epoch as messages
from quorate_broker.features.tables.iceberg.files import REBUILD, TableError
from quorate_broker.features.tables.iceberg.position import Position
from quorate_broker.features.tables.log_reader import LogReader
from quorate_broker.interfaces.client import offsets
from quorate_broker.interfaces.client.gateway import Gateway, Partition, Positions, check
from quorate_broker.interfaces.client.group import Spawn
from quorate_broker.interfaces.client.history import History
from quorate_broker.interfaces.client.reader import Fetched
from quorate_broker.interfaces.client.tracker import Start, Tracker
from quorate_broker.shared import waiting

log = logging.getLogger("quorate_broker.tables.writer")

FETCH_MIN_BYTES = 32 << 10
FETCH_MAX_WAIT_MS = 200
"""Kafka's `fetch.min.bytes` and `fetch.max.wait.ms`, while a topic gets records. A table commits
only once in its interval, so a fetch for each small batch would not make its rows appear sooner."""
IDLE_WAIT_MS = 5_000
"""After a poll without records, the next fetch waits this long for the first one. A quiet topic
therefore costs few requests."""


class _Tracker(Tracker):
    """Does not reset a position that is out of range, because the `Source` decides on that."""

    is_out_of_range = False

    @override
    async def recover(self, gateway: Gateway, partition: Partition, at: int) -> None:
        self.is_out_of_range = True


class Source:
    """The reader of one topic. After an error, its owner must discard all uncommitted records."""

    def __init__(self, gateway: Gateway, topic: str, start: Position, spawn: Spawn) -> None:
        self._gateway = gateway
        self._topic = topic
        self._start = start
        self._tracker = _Tracker(Start(), History(lambda _: None))
        self._reader = LogReader(gateway, self._tracker, spawn)
        self._reader.epochs = {Partition(topic, number): at for number, at in start.epochs.items()}
        self._skipped = start.skipped_offsets
        self._is_idle = True
        self._passed: list[Position] = []
        """The positions at which an epoch has ended since the last `confirm`."""

    @property
    def position(self) -> Position:
        """The position after the records that `poll` has returned."""
        return msgspec.structs.replace(
            self._start,
            offsets=_by_number(self._tracker.positions),
            epochs=_by_number(self._reader.epochs),
            skipped_offsets=self._skipped,
        )

    async def open(self) -> None:
        """Check the table's position against the log. A new table begins at the log's start."""
        await self._follow()
        if not self._start.offsets:
            self._tracker.seek(await self._find(offsets.EARLIEST))
        await self._check(self._start)
        await self._check_ends()

    def close(self) -> None:
        self._reader.close()

    async def poll(self, timeout_s: float, limit_bytes: int) -> tuple[list[Fetched], int]:
        """Return the next records, and the bytes of memory that they take."""
        await self._follow()
        if self._tracker.is_out_of_range:
            await self._skip_deleted()
        before = self.position
        before_bytes = self._reader.polled_bytes
        found: list[Fetched] = []
        self._reader.limit_bytes = limit_bytes
        self._reader.min_bytes = 1 if self._is_idle else FETCH_MIN_BYTES
        wait_ms = IDLE_WAIT_MS if self._is_idle else FETCH_MAX_WAIT_MS

        async def take() -> None:
            found.extend(await self._reader.poll(wait_ms))

        await waiting.at_most(timeout_s, take())  # the fetches stay in flight
        self._is_idle = not found
        if before.epochs.items() - _by_number(self._reader.epochs).items():
            self._passed.append(before)
        return found, self._reader.polled_bytes - before_bytes

    async def confirm(self) -> None:
        """Raise TableError unless the log still has all that was read from it."""
        for position in (*self._passed, self.position):
            await self._check(position)
        self._passed.clear()

    async def _follow(self) -> None:
        tracker = self._tracker
        await tracker.follow(self._gateway, [self._topic])
        topic = tracker.topics.get(self._topic)
        if topic is None or str(topic.id) != self._start.topic_id:
            raise TableError(f"topic {self._topic} with the id {self._start.topic_id} is gone")
        if len(topic.leaders) > len(tracker.assigned):
            tracker.assign(Partition(self._topic, number) for number in range(len(topic.leaders)))
            tracker.seek({new: self._start.offsets.get(new.number, 0) for new in tracker.pending})

    async def _find(self, at: int) -> Positions:
        return await offsets.find(self._gateway, self._tracker.assigned, at)

    async def _check_ends(self) -> None:
        positions = self._tracker.positions
        for partition, end in (await self._find(offsets.LATEST)).items():
            if end < positions[partition]:
                raise _lost(partition, end, positions[partition])

    async def _skip_deleted(self) -> None:
        positions = self._tracker.positions
        await self._check_ends()
        starts = await self._find(offsets.EARLIEST)
        await self.confirm()
        for partition, start in starts.items():
            if (old := positions[partition]) < start:
                text = "Offsets %d to %d of %s were deleted before its table had them"
                log.warning(text, old, start - 1, partition)
                self._skipped += start - old
                positions[partition] = start
                self._reader.epochs.pop(partition, None)
        self._tracker.is_out_of_range = False

    async def _check(self, position: Position) -> None:
        epochs = {Partition(self._topic, number): at for number, at in position.epochs.items()}
        ends = await self._gateway.retry(lambda: _find_ends(self._gateway, epochs))
        for partition, end in ends.items():
            if end < position.offsets[partition.number]:
                raise _lost(partition, end, position.offsets[partition.number])


async def _find_ends(gateway: Gateway, epochs: Mapping[Partition, int]) -> Positions:
    """Return the offsets at which these epochs end, or -1 for an epoch that has not begun."""
    ends = {}
    for leader, led in (await gateway.by_leader(epochs)).items():
        asked = [
            messages.OffsetForLeaderPartition(partition=one.number, leader_epoch=epochs[one])
            for one in led
        ]
        topic = messages.OffsetForLeaderTopic(topic=led[0].topic, partitions=asked)
        response = await gateway.ask(leader, messages.OffsetForLeaderEpochRequest(topics=[topic]))
        for answer in response.topics[0].partitions:
            check(answer.error_code, f"topic {topic.topic}")
            ends[Partition(topic.topic, answer.partition)] = answer.end_offset
    return ends


def _by_number(values: Mapping[Partition, int]) -> dict[int, int]:
    return {partition.number: value for partition, value in values.items()}


def _lost(partition: Partition, end: int, position: int) -> TableError:
    first = f"from offset {end} on" if end >= 0 else f"before offset {position}"
    return TableError(
        f"{partition} has lost records {first} that its table has. Copy the rows that you need; "
        f"then {REBUILD}"
    )
