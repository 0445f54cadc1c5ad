"""A position says how much of its topic a table holds. This module does no I/O.

Each commit stores the position twice. The copy in the snapshot's summary stays right if another
program rolls the table back. The table property stays if that program replaces and expires all of
the writer's snapshots. Read next: `table`.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.snapshots import ancestors_of

from quorate_broker.features.tables.iceberg.files import TableError

PROPERTY = "quorate.position"


class Position(msgspec.Struct, frozen=True, kw_only=True, rename="kebab"):
    cluster_id: str
    topic_id: str
    offsets: dict[int, int] = {}
    """The writer continues each partition at this offset."""
    epochs: dict[int, int] = {}
    """The batch before each of these offsets has this leader epoch, if the writer has read it."""
    error_rows: int = 0
    """This many of the table's rows have an error."""
    skipped_offsets: int = 0
    """The log has deleted this many offsets before the writer had read them."""
    compacted: dict[int, int] = {}
    """Before these offsets, the table has only the last value of each key. That stays true after
    the topic's compaction has ended, although the log may still have the other records."""

    def rewind(self, ends: Sequence[int]) -> Position:
        """The result is the position of a table that has only the rows before these offsets."""
        offsets = dict(enumerate(ends))
        compacted = {at: min(end, self.compacted.get(at, 0)) for at, end in offsets.items()}
        return msgspec.structs.replace(self, offsets=offsets, epochs={}, compacted=compacted)

    def encode(self) -> dict[str, str]:
        return {PROPERTY: msgspec.json.encode(self).decode()}


def find_position(metadata: TableMetadata) -> Position:
    """A table without a valid position raises TableError."""
    snapshots = ancestors_of(metadata.current_snapshot(), metadata)
    summaries = (snapshot.summary[PROPERTY] for snapshot in snapshots if snapshot.summary)
    text = next(filter(None, summaries), metadata.properties.get(PROPERTY, ""))
    try:
        return msgspec.json.decode(text, type=Position)
    except msgspec.DecodeError:
        raise TableError(
            f"the table at {metadata.location} has no valid property {PROPERTY}, so another "
            "program has created or changed it: rename or drop it"
        ) from None
