"""Packs batches into data objects, and decides which extents of an earlier backup can be reused.

A backup needs every batch of each object that it lists. An object therefore holds one extent, and
an extent with deleted or compacted batches is never reused. So deleting whole objects is enough to
remove all data that only a deleted backup needed.

Extents are bounded by offsets instead of segments, because the segments of two replicas may begin
at different offsets. This module performs no I/O. Read next: `restored_metadata`.
"""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from quorate_broker.core.wire import batch, ranges
from quorate_broker.features.backups.rules import formats
from quorate_broker.features.backups.rules.cut import Mark
from quorate_broker.features.backups.rules.formats import Extent
from quorate_broker.shared.object_store.store import join_small

OBJECT_BYTES = 16 << 20
"""The size at which a data object is full. Its last batch may exceed this size."""
SMALL_BYTES = 64 << 10
MAX_SMALL_EXTENTS = 8
"""If a partition ends with this many extents below `SMALL_BYTES`, the next backup uploads them
again, together with the newer records. Otherwise, frequent backups would leave a low-traffic
partition with many tiny extents."""
PARTS = 4
MIN_PART_BYTES = 64 << 10
"""When the log start moves into an extent, the rest of that extent is uploaded again. Batches that
may soon begin the log are therefore divided into `PARTS` objects of at least this size."""


class DataObject(NamedTuple):
    extent: Extent
    pieces: list[batch.Buffer]


def divide(chunks: Sequence[batch.Buffer]) -> Iterator[list[batch.Buffer]]:
    """Divide buffers of whole batches into at most `PARTS` parts of about the same size."""
    total = sum(map(len, chunks))
    count = max(1, min(PARTS, total // MIN_PART_BYTES))
    part_bytes = -(-total // count)
    part: list[batch.Buffer] = []
    room = part_bytes
    for chunk in chunks:
        rest = memoryview(chunk)
        while rest:
            fitting = ranges.skip(rest, max_bytes=room)
            size = batch.parse_header(rest).size if fitting is None else len(fitting.data)
            part.append(rest[:size])
            rest = rest[size:]
            room -= size
            if room <= 0:
                yield part
                part = []
                room = part_bytes
    if part:
        yield part


def pack(key: str, chunks: Sequence[batch.Buffer]) -> DataObject:
    """Make an object of consecutive batches of one partition. Each buffer holds whole batches."""
    runs = [run for chunk in chunks for run in ranges.split(chunk)]
    last = batch.parse_header(runs[-1].data, runs[-1].last_at)
    extent = Extent(
        key=key,
        position=0,
        size=sum(map(len, chunks)),
        sha256=formats.checksum(*chunks),
        base_offset=runs[0].base_offset,
        next_offset=last.next_offset,
        max_timestamp=max(run.newest_ms for run in runs),
        last_batch=(last.leader_epoch, last.crc),
        first_batch_end=batch.parse_header(runs[0].data).next_offset,
    )
    return DataObject(extent, join_small(chunks))


def ends_with(extent: Extent, header: batch.BatchHeader) -> bool:
    """Whether this is the last batch of the extent."""
    is_same = (header.leader_epoch, header.crc) == extent.last_batch
    return is_same and header.next_offset == extent.next_offset


def is_stored(extent: Extent, sizes: Mapping[str, int]) -> bool:
    """Whether a listing of object sizes includes the bytes of the extent."""
    return sizes.get(extent.key, 0) >= extent.position + extent.size


def is_whole_object(extent: Extent, sizes: Mapping[str, int]) -> bool:
    """Whether the extent is stored, and its object holds nothing else. In a stored backup,
    several partitions may share an object."""
    return extent.position == 0 and sizes.get(extent.key) == extent.size


def candidates(earlier: Sequence[Extent], mark: Mark) -> list[Extent]:
    """Return the stored extents whose batches all lie within the partition's offsets. They may be
    reused only after the leader has compared them with its log."""
    kept = [extent for extent in earlier if _lies_within(extent, mark)]
    small = list(itertools.takewhile(lambda extent: extent.size < SMALL_BYTES, reversed(kept)))
    if len(small) >= MAX_SMALL_EXTENTS and kept[-1].next_offset < mark.end_offset:
        return kept[: -len(small)]
    return kept


def fills_gap(extent: Extent, stored: Sequence[Extent], mark: Mark) -> bool:
    """Whether the extent lies within the partition's offsets, and overlaps no stored extent."""
    at = bisect.bisect_right(stored, extent.base_offset, key=lambda other: other.next_offset)
    is_free = at == len(stored) or extent.next_offset <= stored[at].base_offset
    return is_free and _lies_within(extent, mark)


def _lies_within(extent: Extent, mark: Mark) -> bool:
    return mark.start_offset <= extent.latest_start and extent.next_offset <= mark.end_offset


def gaps(stored: Sequence[Extent], mark: Mark) -> list[range]:
    """Return the offsets of the partition that these sorted extents lack."""
    return formats.list_gaps(stored, mark.start_offset, mark.end_offset)
