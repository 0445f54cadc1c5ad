"""The offsets that a compacted log still has show the rows whose tombstones were missed."""

from __future__ import annotations

import array
import uuid
from collections.abc import AsyncIterator, Mapping

from quorate_broker.features.tables.iceberg.files import TableError
from quorate_broker.features.tables.log_reader import LogReader
from quorate_broker.features.tables.shapes import Wanted
from quorate_broker.features.tables.upkeep.rules.rows import Stretch
from quorate_broker.interfaces.client.gateway import Gateway, Partition
from quorate_broker.interfaces.client.group import Spawn
from quorate_broker.interfaces.client.history import Change, History
from quorate_broker.interfaces.client.reader import Reader
from quorate_broker.interfaces.client.tracker import Start, Tracker

STEP_RECORDS = 1_000_000
"""The offsets of a step take 8 MB, and each step needs one pass over the table's offsets."""
WAIT_MS = 500
"""The records exist already, so a fetch waits only while a leader changes."""
STALLED_MS = 60_000
"""No election takes this long, so the log has then lost records or its majority."""


async def read(
    gateway: Gateway, spawn: Spawn, wanted: Wanted, ends: Mapping[int, int]
) -> AsyncIterator[Stretch]:
    """The stretches cover the log from its start to `ends`. A failure raises TableError or
    KafkaError, because a record that could not be read must not count as missing."""

    def stop(change: Change) -> None:
        raise TableError(f"the comparison with the log starts again, because {change.message}")

    tracker = Tracker(Start(), History(stop))
    partitions = [Partition(wanted.topic, index) for index in range(max(ends) + 1)]
    tracker.assign(partitions)
    await tracker.follow(gateway, [wanted.topic])
    await tracker.find_positions(gateway)
    is_same = tracker.ids.get(wanted.topic) == uuid.UUID(wanted.topic_id)
    if not is_same or len(tracker.positions) < len(partitions):
        raise TableError(f"a partition of topic {wanted.topic} has no leader")
    reader = LogReader(gateway, tracker, spawn)
    try:
        while _list_finished(tracker, ends) != tracker.assigned:
            starts = [tracker.positions[partition] for partition in partitions]
            present = await _read_step(gateway, reader, tracker, ends)
            yield Stretch(starts, [tracker.positions[each] for each in partitions], present)
    finally:
        reader.close()


def _list_finished(tracker: Tracker, ends: Mapping[int, int]) -> set[Partition]:
    return {each for each, at in tracker.positions.items() if at >= ends.get(each.number, 0)}


async def _read_step(
    gateway: Gateway, reader: Reader, tracker: Tracker, ends: Mapping[int, int]
) -> array.array[int]:
    present = array.array("q")
    count = len(tracker.assigned)
    advanced_ms = gateway.clock.monotonic_ms()
    while len(present) < STEP_RECORDS and len(finished := _list_finished(tracker, ends)) < count:
        before = dict(tracker.positions)
        records = await reader.poll(WAIT_MS, finished)
        present.extend(record.offset * count + record.partition for record in records)
        await tracker.follow(gateway, list(tracker.topics))
        if tracker.positions != before:
            advanced_ms = gateway.clock.monotonic_ms()
        elif gateway.clock.monotonic_ms() - advanced_ms > STALLED_MS:
            raise TableError("the log does not return the records that the table has")
    return present
