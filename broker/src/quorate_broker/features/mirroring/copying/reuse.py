"""Fills a new copy from the local topic that it replaces, so that the source sends only the rest.

Each appended batch is one that the source has too. The work may therefore end at any point, and the
ordinary copy then continues there. Read next: `mirroring.service.replacement`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from quorate_broker.core.wire import batch
from quorate_broker.features.mirroring.copying import batches
from quorate_broker.features.mirroring.copying.target import Target
from quorate_broker.shared.errors import KafkaError

READ_BYTES = 128 << 10
"""One read is appended without a pause, so it has to fit into a short pass of the event loop."""
RETRY_S = 0.1
RETRIES = 300
"""The replaced topic may need this many retries to elect its leaders."""

Read = Callable[[int], Awaitable[bytes]]
"""A `Read` returns the replaced partition's batches from an offset on, or raises KafkaError."""


def is_useful(target: Target, start: int, end: int) -> bool:
    """Old records of a compacted topic would hide the tombstones that its copy has missed."""
    copy = target.copy
    return max(start, copy.end) < end and copy.source_epoch < 0 and not copy.rules.compacts


async def fill(target: Target, start: int, end: int, read: Read) -> None:
    """Append the batches from the source's log start up to `end`, as far as they are whole."""
    copy = target.copy
    failures = 0
    copy.source_start = start
    while target.is_active and copy.is_current and failures < RETRIES:
        if (offset := max(start, copy.end)) >= end:
            return
        try:
            data: memoryview | None = memoryview(await read(offset))
        except KafkaError:
            data = None
        if data is None or not target.may_change or target.partition.state.is_paused:
            failures += 1
            await asyncio.sleep(RETRY_S)
            continue
        if not (size := _measure_whole(data, offset, end)):
            return
        with target.guarded():
            copy.append_reused(batches.split_runs(data[:size], copy.term, 2))
        await target.replicated(copy.end)
        failures = 0


async def fill_exactly(target: Target, offsets: range, reset_offset: int, read: Read) -> bool:
    """Append these offsets from a topic in which nothing was deleted since it was a copy.

    Return False if that has to be tried again.
    """
    copy = target.copy
    copy.source_start = offsets.start
    while copy.end < offsets.stop:
        try:
            data = memoryview(await read(max(offsets.start, copy.end)) if offsets else b"")
        except KafkaError as error:
            target.problem = error.message or error.code.name
            return False
        size = sum(one.size for _, one in batch.headers(data) if one.base_offset < offsets.stop)
        if (offsets and not size) or not target.may_change or target.partition.state.is_paused:
            return False
        target.problem = ""
        with target.guarded():
            copy.adopt_reset(reset_offset)
            copy.append_reused(batches.split_runs(data[:size], copy.term, 2))
            if not offsets:
                copy.skip_to_start()
        await target.replicated(copy.end)
    return True


def _measure_whole(data: memoryview, offset: int, end: int) -> int:
    """Return the size of the first batches that neither compaction nor a deletion has touched."""
    size = 0
    for _, header in batch.headers(data):
        is_next = header.base_offset <= offset < header.next_offset <= end
        if not is_next or batches.is_compacted(header):
            break
        offset = header.next_offset
        size = size + header.size
    return size
