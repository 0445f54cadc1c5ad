"""The calls with which any broker uses the ledger on the leader of `_tables`.

Every broker imports this module at its start, to serve the calls. Read next: `rules.ledger`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.features.tables.shapes import TableReport, WriterReport
from quorate_broker.interfaces.net.peers.calls import Method

TIMEOUT_MS = 5_000
"""This is longer than the leader waits for a commit (`leader.COMMIT_TIMEOUT_MS`)."""


class StoredPointer(msgspec.Struct, frozen=True):
    topic: str
    metadata_location: str
    packed: bytes = b""
    """The metadata's JSON, compressed with zlib. A summary omits it."""


class StoredReport(msgspec.Struct, frozen=True):
    topic: str
    writer: str
    heard_ms: int
    report: TableReport
    due_ms: dict[int, int] = {}
    """The time by which the table must advance in each partition that has new records."""
    tokens: tuple[str, ...] = ()
    """The newest one comes first."""


class StoredWriter(msgspec.Struct, frozen=True):
    error: str
    heard_ms: int


class StoredDrop(msgspec.Struct, frozen=True):
    """A topic that has replaced another one has had a table before."""


class Summary(msgspec.Struct, frozen=True):
    """The ledger without the tables' metadata. The keys are topic ids and the names of writers."""

    now_ms: int = 0
    """The leader's wall clock, with which the other times are compared."""
    pointers: dict[str, StoredPointer] = {}
    reports: dict[str, StoredReport] = {}
    writers: dict[str, StoredWriter] = {}
    drops: dict[str, StoredDrop] = {}


class Summarize(msgspec.Struct, frozen=True, tag="summarize"):
    pass


class Load(msgspec.Struct, frozen=True, tag="load"):
    topic_id: str


class Move(msgspec.Struct, frozen=True, tag="move"):
    """This request moves a pointer that is at `expected`, or removes it if `pointer` is None."""

    topic_id: str
    expected: str
    pointer: StoredPointer | None
    drops: dict[str, StoredDrop | None] = {}
    """These entries change together with a pointer that is removed. None deletes an entry."""


class Note(msgspec.Struct, frozen=True, tag="note"):
    """This request stores a writer's report."""

    report: WriterReport
    enabled: dict[str, str]
    """The name of each reported topic that wants a table, by id. No other gets a new entry."""


Request = Summarize | Load | Move | Note

REQUESTS = Method[Request, object]("table-ledger")
"""The call as a broker serves it. The following methods give each request its type of response."""
SUMMARIZE = Method[Summarize, Summary](REQUESTS.name, TIMEOUT_MS)
LOAD = Method[Load, StoredPointer | None](REQUESTS.name, TIMEOUT_MS)
MOVE = Method[Move, bool](REQUESTS.name, TIMEOUT_MS)
NOTE = Method[Note, bool](REQUESTS.name, TIMEOUT_MS)
