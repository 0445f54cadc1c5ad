"""The results of `inspect`; the JSON output has the same names.

`damage` lists errors in the data, and `notes` lists other remarks. Read next: `read`, which
collects the results.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True)
class Batch:
    """A record batch in a segment, or an internal Raft entry such as a membership change."""

    position: int
    size: int
    base_offset: int
    last_offset: int
    index: int | None
    """The Raft index of the first record, or None if only a single segment is inspected."""
    term: int
    kind: str
    """One of: records, transaction, empty (after compaction), marker, or the kind of an internal
    entry."""
    count: int
    codec: str
    producer_id: int
    producer_epoch: int
    base_sequence: int
    max_timestamp: int
    crc_holds: bool


@dataclass(frozen=True, slots=True)
class Segment:
    """The facts about a segment file."""

    name: str
    base_offset: int
    next_offset: int
    file_bytes: int
    entry_bytes: int
    """The number of bytes up to the end of the last valid entry."""
    synced_bytes: int | None
    """The synced size according to the checkpoint, or None if the checkpoint does not list the
    segment."""
    index_entries: int | None
    batches: int
    records: int
    first_term: int
    last_term: int
    max_timestamp: int
    producers: list[int]
    listed: list[Batch] = field(default_factory=list)
    damage: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Group:
    """The facts about a replica's directory."""

    name: str
    term: int | None
    vote: str | None
    checkpoint: dict[str, Any] | None
    state: dict[str, Any] | None
    membership: dict[str, Any] | None
    segments: list[Segment]
    damage: list[str]
    notes: list[str]
    partition: str | None = None
    """The partition's name, such as `orders-3`, or None if the metadata does not contain the
    name."""

    @property
    def title(self) -> str:
        """The partition's name together with the name of its Raft group."""
        return self.name if self.partition is None else f"{self.partition} ({self.name})"


@dataclass(frozen=True, slots=True)
class Report:
    """The result of an inspection."""

    path: str
    kind: str
    """What was inspected: a data directory, the directory of a Raft group or a segment."""
    held_by: int | None
    """The pid of the broker that uses the directory."""
    node: dict[str, Any] | None
    journal: dict[str, dict[str, Any]] | None
    groups: list[Group]
    segment: Segment | None
    retired: list[str]
    damage: list[str]
    notes: list[str]

    @property
    def all_damage(self) -> list[str]:
        """Returns all messages about damage, each with its location."""
        found = list(self.damage)
        for group in self.groups:
            found += [f"{group.title}: {text}" for text in group.damage]
            for segment in group.segments:
                found += [f"{group.title}/{segment.name}: {text}" for text in segment.damage]
        if self.segment is not None:
            found += [f"{self.segment.name}: {text}" for text in self.segment.damage]
        return found
