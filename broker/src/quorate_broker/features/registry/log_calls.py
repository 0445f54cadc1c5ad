"""The calls with which a registry reads and appends to `_schemas` on the partition's leader.

Every broker imports this module at its start, to serve the calls. Read next: `topic.log_client`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.interfaces.net.peers.calls import Method

TIMEOUT_MS = 3_000
"""The limit for one attempt. The client repeats a request that gets no response."""


class Position(msgspec.Struct, frozen=True):
    """A place in the log: the next offset, and the leader epoch of the record before it."""

    topic_id: str = ""
    offset: int = 0
    epoch: int = -1


class Chunk(msgspec.Struct, frozen=True):
    """Committed batches, and the position after them."""

    batches: bytes
    position: Position
    end_offset: int
    """The end of the committed records, or the start of an open transaction."""
    is_from_start: bool
    """Whether the batches begin at the log start, because the log lacks the requested position."""
    edition: tuple[int, int]
    """Changes when another replica leads, or when the leader has compacted its log."""
    aborted: frozenset[int]
    """The base offsets of the batches that belong to aborted transactions."""


class Read(msgspec.Struct, frozen=True, tag="read"):
    position: Position


class Append(msgspec.Struct, frozen=True, tag="append"):
    """The sender can repeat this request, because the leader recognizes the batch in its log."""

    node_id: int
    position: Position
    batch: bytes


class PassTurn(msgspec.Struct, frozen=True, tag="pass-turn"):
    node_id: int


Request = Read | Append | PassTurn

REQUESTS = Method[Request, object]("schema-log")
"""The call as a broker serves it. The following methods give each request its type of response."""
READ = Method[Read, Chunk](REQUESTS.name, TIMEOUT_MS)
APPEND = Method[Append, bool](REQUESTS.name, TIMEOUT_MS)
PASS_TURN = Method[PassTurn, None](REQUESTS.name, TIMEOUT_MS)
