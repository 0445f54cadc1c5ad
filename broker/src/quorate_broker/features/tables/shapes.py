"""What brokers and writers tell each other. Read next: `client`.

A table belongs to the id of its topic, and is shown under the topic's present name. So it follows
an undelete under another name, and a new topic never inherits the table of its predecessor.
"""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

from quorate_broker.core.metadata.mirrors import Predecessor

CATALOG_PATH = "/iceberg"
NAMESPACE = "topics"
"""The only namespace of the built-in catalog."""
REPORT_INTERVAL_S = 10
"""A writer reports at least this often, even if it has no table."""
SILENCE_MS = 45_000
"""A writer that has not reported for this long counts as missing."""
STALL_MS = 15 * 60_000
"""A table is failing if the records of a partition wait this much longer than its commit interval.
An open transaction also holds them back, but by default no transaction lasts longer than this."""
MAX_PARTITIONS = 100_000
MAX_METADATA_BYTES = 4 << 20
"""The metadata of a table travels in one request, and is stored in one record of `_tables`."""
MAX_MESSAGE_CHARACTERS = 1_000
MAX_TABLES = 1_000
"""The limit for a cluster. It bounds the ledger, which the leader of `_tables` keeps in memory."""

Count = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
Location = Annotated[str, msgspec.Meta(max_length=2_000)]
Message = Annotated[str, msgspec.Meta(max_length=MAX_MESSAGE_CHARACTERS)]
EndOffsets = Annotated[tuple[Count | None, ...], msgspec.Meta(max_length=MAX_PARTITIONS)]
Name = Annotated[str, msgspec.Meta(max_length=255)]
Tokens = Annotated[tuple[Name, ...], msgspec.Meta(max_length=2)]


class TopicState(enum.StrEnum):
    """What has become of a table's topic."""

    ENABLED = "enabled"
    DELETED = "deleted"
    """The topic can still be undeleted. The catalog hides its table."""
    DISABLED = "disabled"
    """The topic exists, but no longer has `table.enable=true`."""
    PURGED = "purged"


LEFT_OVER = TopicState.DISABLED, TopicState.PURGED
"""In these states, a writer must delete the table."""


class TableSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The topic's effective settings of these names."""

    cleanup_policy: str
    retention_ms: int
    table_retention_ms: int
    delete_retention_ms: int
    max_compaction_lag_ms: int


class WantedPartition(msgspec.Struct, frozen=True, kw_only=True):
    """The offsets are None if the partition's leader has not answered."""

    start_offset: int | None = None
    end_offset: int | None = None


class Wanted(msgspec.Struct, frozen=True, kw_only=True):
    """A topic that wants a table, or whose table is left over."""

    topic_id: str
    """A UUID with hyphens."""
    topic: str
    state: TopicState
    settings: TableSettings | None = None
    """None if the topic is purged."""
    partitions: tuple[WantedPartition, ...] = ()
    """The partitions in the order of their indexes. It is empty unless the state is ENABLED."""
    metadata_location: str = ""
    """The table's current metadata file. It is empty unless the built-in catalog has the table."""
    location: str = ""
    """The table's folder, as a writer has last reported it."""
    is_mirrored: bool = False
    """Whether the records come from another cluster."""
    former_topic: str = ""
    """The name that the topic had before it was last undeleted under another one."""
    drill_starts: tuple[int, ...] = ()
    """In a drill, the records of each partition from this offset on will be discarded."""
    predecessors: tuple[Predecessor, ...] = ()
    """An archive that has not begun takes its first rows from the first of these with a table."""
    tokens: tuple[str, ...] = ()
    """The cluster's writers have announced these for their last commits to an external catalog."""


class WantedTables(msgspec.Struct, frozen=True, kw_only=True):
    cluster_id: str
    tables: tuple[Wanted, ...]


class Pointer(msgspec.Struct, frozen=True):
    """A table's current metadata file. It carries the content, so brokers never open the store."""

    metadata_location: Location
    metadata: str
    """The file's JSON."""


class Loaded(msgspec.Struct, frozen=True):
    pointer: Pointer | None


class Swap(msgspec.Struct, frozen=True):
    expected: Location
    """The location that the pointer must have now. It is empty for a new table."""
    pointer: Pointer


class Swapped(msgspec.Struct, frozen=True):
    is_swapped: bool


class TableReport(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one table. A writer sends None for what it does not know, such as the position
    of a table that it cannot open. The brokers then keep the previous value."""

    topic_id: Name
    location: Location | None = None
    offsets: Annotated[dict[Count, Count], msgspec.Meta(max_length=MAX_PARTITIONS)] | None = None
    """For each partition, the table has all committed records before this offset."""
    rows: Count | None = None
    error_rows: Count | None = None
    committed_ms: Count | None = None
    """The wall-clock time of the last commit."""
    error: Message = ""
    """Why the table does not advance or misses a deadline, and what to do. It quotes no record."""
    warning: Message = ""
    """What a user should know about a table that advances, such as a gap."""


class WriterReport(msgspec.Struct, frozen=True, kw_only=True):
    writer: Name
    """The name by which a user finds the process, such as its host and its process id."""
    tables: Annotated[tuple[TableReport, ...], msgspec.Meta(max_length=MAX_TABLES)] = ()
    """The tables that this writer is responsible for."""
    end_offsets: Annotated[dict[Name, EndOffsets], msgspec.Meta(max_length=MAX_TABLES)] = {}
    """The end offset of each partition of these tables, by topic id. An unknown offset is None."""
    tokens: Annotated[dict[Name, Tokens], msgspec.Meta(max_length=MAX_TABLES)] = {}
    """The brokers add these to `Wanted.tokens` of the reported tables, by topic id."""
    commit_interval_ms: Count = 0
    error: Message = ""
    """What keeps the writer from writing any table, such as a store that refuses it."""
