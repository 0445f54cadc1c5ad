"""Describes the files that a compaction run (a *cleaning*) writes to replace old segments.

`cleaner.Cleaning.run` writes and syncs `<base>.log.cleaned` and `<base>.qindex.cleaned`, and syncs
the folder. No checkpoint lists these files yet, so recovery removes them after a crash. After
`Log.swap`, a job renames them to the names of the files that they replace, and records their sizes
in the checkpoint. A new segment replaces one or more adjacent segments (small segments are merged).
It begins at the offset and index of the first replaced segment, and ends where the last replaced
segment ended. Next: `cleaner`.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.log.segments.index import SparseIndex
from quorate_broker.core.log.segments.layout import Segment, index_name, segment_name

CLEANED = ".cleaned"
"""The suffix that is appended to the final name of a cleaned segment or index."""
NO_PURGE_MS = 2**63 - 1
"""The time of the next purge in a log that has no tombstones."""


@dataclass(frozen=True, slots=True)
class CleanedSegment:
    """A new segment that has been written and synced."""

    replaces: tuple[Segment, ...]
    """The adjacent sealed segments that the new segment replaces, in order. They were selected when
    the cleaning was planned."""
    size: int
    index: SparseIndex
    """The complete index. The index file holds all of its entries."""

    @property
    def base_offset(self) -> int:
        return self.replaces[0].base_offset

    @property
    def base_index(self) -> int:
        return self.replaces[0].base_index

    @property
    def segment_file(self) -> str:
        """The name of the new segment file in the log's folder."""
        return segment_name(self.base_offset) + CLEANED

    @property
    def index_file(self) -> str:
        """The name of the new index file in the log's folder."""
        return index_name(self.base_offset) + CLEANED


@dataclass(frozen=True, slots=True)
class CleanerResult:
    """The result of a cleaning, for `Log.swap`.

    `segments` is empty if nothing had to be removed, but `clean_to` still advances. If retention
    has removed a replaced segment meanwhile, the whole result is discarded: the new files are
    deleted, the log is unchanged, and the next plan starts over.
    """

    segments: tuple[CleanedSegment, ...]
    clean_to: int
    """The log is cleaned below this offset, so each key has at most one record there."""
    bytes_before: int = 0
    bytes_after: int = 0
    records_removed: int = 0
    tombstones_removed: int = 0
    purged_to: int = 0
    """The end of the last batch that has lost a tombstone or a marker, or 0."""
    next_purge_ms: int | None = None
    """When the first tombstone below `clean_to` expires. Only a complete cleaning knows that."""
