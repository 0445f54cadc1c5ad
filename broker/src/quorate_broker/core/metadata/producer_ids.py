"""Gives each cluster its own range of producer ids.

A mirrored partition knows the producers of its source. If a producer of this cluster had one of
their ids, the partition would take its batches for duplicates, or find them out of order.
Kafka counts from 0, so each Quorate cluster counts from a distant number.
"""

from __future__ import annotations

import hashlib

from quorate_broker.core.metadata.image import Image

FIRST_DISTANT = 1 << 50
SPREAD = 1 << 52
"""All ids stay below 2^53, so that every JSON parser reads them exactly."""
RESTORE_SPREAD = 1 << 44
RECENT = 1 << 32
"""The metadata does not store a cluster's first id, so this many recent ids count as its own."""
RECOVERY_GAP = 100_000_000
"""More ids than the records that a recovery loses can have allocated, and far below `RECENT`."""
WAY_BACK_IDS = range(0x5157 << 48, 0x5158 << 48)
"""No cluster allocates these ids, so they identify the batches that were written back to Kafka."""


def may_be_shared(image: Image, producer_id: int) -> bool:
    """Whether a producer from the source of a mirror may have the same id."""
    return image.has_mirrored and 0 <= producer_id < FIRST_DISTANT


def is_own(image: Image, producer_id: int) -> bool:
    """Whether this cluster, and not the source of a mirror, has allocated the producer id."""
    first = max(FIRST_DISTANT, image.next_producer_id - RECENT)
    return first <= producer_id < image.next_producer_id


def next_block(image: Image) -> int:
    """Return the first id of the next block."""
    if image.next_producer_id >= FIRST_DISTANT:
        return image.next_producer_id
    return FIRST_DISTANT + _hash(image.cluster_id) % SPREAD


def after_recovery(next_id: int, era: int) -> int:
    """Skip the ids of lost records. A partition that knows one of them would acknowledge a new
    producer's batches as duplicates, and drop them. The gap grows with the era, because a further
    recovery can lose the block after the gap."""
    return next_id + era * RECOVERY_GAP


def after_restore(next_id: int, cluster_id: str) -> int:
    """Keep the ids of two clusters apart that were restored from the same backup."""
    return next_id if next_id < FIRST_DISTANT else next_id + _hash(cluster_id) % RESTORE_SPREAD


def _hash(cluster_id: str) -> int:
    return int.from_bytes(hashlib.sha256(cluster_id.encode()).digest())
