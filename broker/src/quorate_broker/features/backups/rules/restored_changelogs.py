"""Makes Kafka Streams notice that a restore has rewound its changelogs.

A state directory records a changelog offset, but no leader epoch and no topic id, so the truncation
check of KIP-320 never runs. If that offset is beyond the changelog's end, Streams may take its
store for restored before a fetch has failed, and count records twice. An offset before the
changelog's start always fails, and Streams then rebuilds the store. A restore therefore moves the
records of a changelog to offsets above all that the old cluster can have used.

This module performs no I/O. Read next: `backups.service.replica_restore`.
"""

from __future__ import annotations

import base64
import uuid
from collections.abc import Collection

import msgspec

from quorate_broker.core.metadata import snapshot
from quorate_broker.core.metadata.membership.genesis import RestorePlan
from quorate_broker.core.wire import batch
from quorate_broker.features.backups.rules.formats import Contents, Extent, PartitionContents

SUFFIX = "-changelog"
OFFSETS_PER_MS = 1_000
"""A moved changelog begins so many offsets after its end for each millisecond of the backup's age.
No partition grows that fast, so a second restore of a backup also moves it beyond the first."""
MAX_AGE_MS = 180 * 86_400_000
"""A mirror fills the offsets before a log's start with empty batches, and limits their number."""
_STREAMS_METADATA_BYTES = 9
_STREAMS_VERSIONS = (1, 2)


def is_committed_by_streams(metadata: str) -> bool:
    """Since version 2.4, Streams commits its format's version and a timestamp with each offset.
    Other libraries, such as Faust, name their changelogs alike, but may not survive the move."""
    try:
        data = base64.b64decode(metadata, validate=True)
    except ValueError:
        return False
    return len(data) >= _STREAMS_METADATA_BYTES and data[0] in _STREAMS_VERSIONS


def list_possible_owners(topic: snapshot.StoredTopic) -> list[str]:
    """Return the ids of the applications that could have created this topic.

    A changelog is compacted, and is named APPLICATION-STORE-changelog. Both parts may contain
    hyphens. A copy that a mirror has made keeps its offsets, because they are its source's."""
    is_compacted = "compact" in topic.config.get("cleanup.policy", "")
    if not (topic.name.endswith(SUFFIX) and is_compacted) or topic.mirror:
        return []
    stem = topic.name.removesuffix(SUFFIX)
    return [stem[:at] for at, letter in enumerate(stem) if letter == "-" and at]


def moves(topic: snapshot.StoredTopic, applications: Collection[str]) -> bool:
    return any(owner in applications for owner in list_possible_owners(topic))


def find_distances(
    state: snapshot.State, contents: Contents, plan: RestorePlan
) -> dict[tuple[uuid.UUID, int], int]:
    """Return by how much the offsets of each partition of the plan's changelogs grow."""
    applications = set(plan.applications)
    moved = {one.topic_id for one in state.topics if moves(one, applications)}
    age_ms = plan.wall_ms - plan.cut_ms
    if not 0 < age_ms < MAX_AGE_MS:  # an age below zero comes from a wrong clock
        age_ms = MAX_AGE_MS
    skipped = age_ms * OFFSETS_PER_MS
    return {
        (uuid.UUID(one.topic_id), one.index): one.end_offset - one.start_offset + skipped
        for one in contents.partitions
        if one.topic_id in moved
    }


def move_partition(partition: PartitionContents, distance: int) -> PartitionContents:
    return msgspec.structs.replace(
        partition,
        start_offset=partition.start_offset + distance,
        end_offset=partition.end_offset + distance,
        local_start_offset=partition.local_start_offset + distance,
        reset_offset=partition.reset_offset and partition.reset_offset + distance,
        extents=tuple(move_extent(extent, distance) for extent in partition.extents),
    )


def move_extent(extent: Extent, distance: int) -> Extent:
    return msgspec.structs.replace(
        extent,
        base_offset=extent.base_offset + distance,
        next_offset=extent.next_offset + distance,
    )


def move_batches(batches: batch.Buffer, distance: int) -> bytearray:
    moved = bytearray(batches)
    view = memoryview(moved)
    for at, header in batch.headers(batches):
        batch.stamp(view[at:], header.base_offset + distance, header.leader_epoch)
    return moved
