"""Chooses the segments to delete under `storage.full.policy=drop-oldest`. It does no I/O.

Segments are deleted last if a consumer group of the partition has not read them yet. Apart from
that, the oldest segment across all topics goes first. Internal topics, and topics whose
`cleanup.policy` is not `delete`, never lose segments. Tiered partitions come after all others,
because an upload may still save their records.

A segment's age is the age of its newest record. A log can only be shortened from its start, so its
segments are chosen in offset order even if their timestamps are out of order. The active segment is
never deleted. Read next: `space_reclaimer`, which calls this module.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SealedSegment:
    """A segment that is no longer written to, and whose records are all committed."""

    end_offset: int
    """The log start offset after this segment is deleted."""
    size_bytes: int
    newest_ms: int


@dataclass(frozen=True, slots=True)
class LocalLog:
    """The replica of a partition on this broker."""

    group: str
    """The name of the partition's Raft group."""
    is_internal: bool
    cleanup_policy: str
    read_offset: int | None
    """The lowest offset that a consumer group has committed, or None if no group has."""
    segments: tuple[SealedSegment, ...]
    is_tiered: bool = False

    @property
    def may_lose_records(self) -> bool:
        return not self.is_internal and self.cleanup_policy == "delete"


@dataclass(frozen=True, slots=True, order=True)
class _Ranked:
    """A segment that may be deleted; instances sort in the order of deletion."""

    is_tiered: bool
    is_unread: bool
    newest_ms: int
    group: str
    end_offset: int
    size_bytes: int


def choose(logs: Iterable[LocalLog], wanted_bytes: int) -> dict[str, int]:
    """Choose segments that add up to `wanted_bytes`, if possible. Returns the new log start offset
    of each affected Raft group."""
    starts: dict[str, int] = {}
    left = wanted_bytes
    for segment in sorted(one for log in logs if log.may_lose_records for one in _rank(log)):
        if left <= 0:
            break
        starts[segment.group] = segment.end_offset
        left -= segment.size_bytes
    return starts


def _rank(log: LocalLog) -> Iterator[_Ranked]:
    newest_ms = 0
    for segment in log.segments:
        newest_ms = max(newest_ms, segment.newest_ms)
        is_unread = log.read_offset is not None and segment.end_offset > log.read_offset
        yield _Ranked(
            log.is_tiered, is_unread, newest_ms, log.group, segment.end_offset, segment.size_bytes
        )
