"""These messages take the search for a key to a writer, which alone can decode a table's files.

A writer opens no port, so it asks any broker for work, and that broker asks the others. The key is
only in these messages and in memory. Read next: `catalog.key_searches`, `upkeep.key_search`.
"""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

from quorate_broker.features.erasure.shapes import KeyPlace, PlaceKind
from quorate_broker.features.tables.shapes import Name
from quorate_broker.interfaces.net.peers.calls import Method

POLL_INTERVAL_S = 2.0
"""A user waits this long for a search to begin, and each poll costs a call to every broker."""
MAX_PLACES = 5_000
"""A table has up to two places, so this covers the 1,000 tables of a cluster and of a lost one."""
CALL_TIMEOUT_MS = 2_000
"""A broker answers from its memory, and one that is down must not hold up the writer's poll."""


class SearchAction(enum.StrEnum):
    SEARCH_FILES = "search-files"
    FIND_ARCHIVED = "find-archived"
    ERASE_ARCHIVED = "erase-archived"


class SearchedTable(msgspec.Struct, frozen=True):
    """`kind` and `is_old` are those of the topic's `Subject`."""

    topic_id: str
    topic: str
    location: str
    kind: PlaceKind
    is_old: bool
    starts: tuple[int, ...] = ()
    """The topic has lost the records before these offsets of its partitions."""


class Search(msgspec.Struct, frozen=True):
    """A search of files also reads the folders of tables that are in neither list."""

    id: str
    keys: tuple[bytes, ...]
    typed_keys: tuple[str, ...]
    tables: tuple[SearchedTable, ...]
    skipped_ids: tuple[str, ...]
    origins: tuple[str, ...]
    """Only the dead letters from these topics count."""
    action: SearchAction = SearchAction.SEARCH_FILES

    def __repr__(self) -> str:
        return f"Search({self.id!r})"


class Progress(msgspec.Struct, frozen=True):
    """Without an id, the writer is free to take a search. Without places, it is still searching."""

    search_id: Name = ""
    places: Annotated[list[KeyPlace], msgspec.Meta(max_length=MAX_PLACES)] | None = None
    """These places have the key, or could not be read. `where` is the folder of a table."""


class Taken(msgspec.Struct, frozen=True):
    search: Search | None = None


PROGRESS = Method[Progress, Taken]("table-search", timeout_ms=CALL_TIMEOUT_MS)
