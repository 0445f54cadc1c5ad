"""What a broker reports about tiered storage. `routes` and `metrics` serve it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypedDict


class TierSizes(TypedDict):
    """Sizes of one replica. `pending_bytes` are closed segments that wait for their upload."""

    local_bytes: int
    remote_bytes: int
    pending_bytes: int
    objects: int


class TieredPartition(TierSizes):
    """The store has the offsets from `start_offset` up to, but excluding, `remote_end_offset`. The
    disks have those from `local_start_offset` on."""

    partition: int
    start_offset: int
    local_start_offset: int
    remote_end_offset: int
    end_offset: int


class StoreStatus(TypedDict):
    """One broker's view. `state` is `owner`, `not_owner`, `wrong_store`, `unverified` or
    `not_configured`. `unknown_objects` counts the objects that this broker has found."""

    state: str
    message: str
    store_id: str
    holds_records: bool
    unknown_objects: int


Usage = Mapping[str, Mapping[int, TieredPartition]]
"""The leaders' reports by topic and partition."""


@dataclass(frozen=True, slots=True)
class TieredStorageReport:
    """Counters of tiered storage. The sizes cover the partitions that this broker leads."""

    is_failing: bool
    remote_bytes: Mapping[str, int]
    """The size of the records in the object store, by topic."""
    pending_bytes: int
    uploaded_bytes: int
    uploaded_objects: int
    read_bytes: int
    read_requests: int
    cached_bytes: int
    deleted_objects: int
    errors: Mapping[str, int]
    """The number of failures, by operation."""
    unknown_objects: int = 0
