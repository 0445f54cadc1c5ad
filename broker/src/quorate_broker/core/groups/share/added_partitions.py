"""Recognizes the partitions that were added to a topic after a share group had begun to read it.

As in Kafka, `share.auto.offset.reset` does not apply to such a partition: the group starts at its
first record, because producers may write before any member fetches. The group therefore remembers
how many partitions each topic had when it was first assigned. These counts are stored in a header
of the group's record, which Kafka's tools ignore. Next: `states`.
"""

from __future__ import annotations

import struct
import uuid
from collections.abc import Iterable, Mapping

from quorate_broker.core.groups.records import OffsetValue
from quorate_broker.core.groups.topics import ClusterTopics

HEADER = "quorate.partitions"
_ENTRY = struct.Struct(">16si")

FirstCounts = Mapping[uuid.UUID, int]


def is_added(
    counts: FirstCounts, stored: Iterable[OffsetValue], topic_id: uuid.UUID, partition: int
) -> bool:
    """Whether a partition without a stored state is newer than the group's use of its topic.

    A group has no count if its offsets came from a mirror, a backup or a reset, or if its
    record lacks the header.
    """
    if topic_id in counts:
        return partition >= counts[topic_id]
    return any(one.topic_id == topic_id for one in stored)


def update(
    counts: FirstCounts, stored: Iterable[OffsetValue], names: Iterable[str], cluster: ClusterTopics
) -> FirstCounts:
    """Add the subscribed topics that are new to the group, and drop the topics that are gone."""
    subscribed = (cluster.topics.get(name) for name in sorted(names))
    new = [one for one in subscribed if one is not None and one.id not in counts]
    begun = {one.topic_id for one in stored} if new else set()
    return {
        topic_id: count
        for topic_id, count in counts.items()
        if topic_id in cluster.topics_by_id or topic_id in cluster.deleted_topics
    } | {one.id: 0 if one.id in begun else len(one.partitions) for one in new}


def encode(counts: FirstCounts) -> bytes:
    return b"".join(_ENTRY.pack(topic_id.bytes, count) for topic_id, count in counts.items())


def decode(header: bytes | None) -> FirstCounts:
    if header is None or len(header) % _ENTRY.size:
        return {}
    return {uuid.UUID(bytes=raw): count for raw, count in _ENTRY.iter_unpack(header)}
