"""Checks that no byte is sent twice without a cause.

A cause is something that tells the leader of a loss: a broken connection, a rejection, a full disk
or a lost log. The time that an append has waited is no cause.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from quorate_broker.core.raft.messages import (
    Append,
    AppendReply,
    HeartbeatReply,
    Message,
    Peer,
    Snapshot,
    SnapshotReply,
)
from quorate_broker.core.wire import batch
from quorate_testkit.broker.simulation.checkers import must


@dataclass(slots=True)
class _Sent:
    """What a leader has sent to a follower in one term, since the last cause."""

    first_index: int = 1 << 62
    last_index: int = -1
    chunks: set[tuple[int, int]] = field(default_factory=set)
    """The snapshot's index and the position of each chunk that is still on its way."""


class Repeats:
    """What each leader has sent to each follower."""

    def __init__(self, checks_chunks: bool) -> None:
        """A duplicated reply looks like the report of a dropped chunk."""
        self._checks_chunks = checks_chunks
        self._sent: dict[tuple[int, int], dict[tuple[int, Peer], _Sent]] = {}
        self._nonces: dict[tuple[int, int], tuple[int, int]] = {}

    def record_sent(self, leader: int, follower: Peer, message: Append | Snapshot) -> None:
        of_link = self._sent.setdefault((leader, follower.node_id), {})
        sent = of_link.setdefault((message.term, follower), _Sent())
        again = f"R: node {leader} sends {follower.node_id} again, without a cause,"
        if isinstance(message, Snapshot):
            if message.chunk and self._checks_chunks:
                chunk = message.index, message.position
                must(chunk not in sent.chunks, f"{again} the chunk at {message.position}")
                sent.chunks.add(chunk)
        elif message.entries:
            first, last = message.prev_index + 1, _find_last_index(message)
            is_new = first > sent.last_index or last < sent.first_index
            must(is_new, f"{again} the entries from {first} to {last}")
            sent.first_index = min(sent.first_index, first)
            sent.last_index = max(sent.last_index, last)

    def record_gone(self, leader: int, follower: Peer, message: Message) -> None:
        """Records that a message has arrived or is lost. A follower may drop a chunk silently."""
        if isinstance(message, Snapshot) and message.chunk:
            sent = self._sent.get((leader, follower.node_id), {}).get((message.term, follower))
            if sent is not None:
                sent.chunks.discard((message.index, message.position))

    def record_reply(self, leader: int, follower: int, message: Message) -> None:
        """Call it when the leader handles a message."""
        if not isinstance(message, AppendReply | HeartbeatReply | SnapshotReply):
            return
        before = self._nonces.get((leader, follower))
        self._nonces[leader, follower] = message.term, message.nonce
        has_lost_log = message.nonce and before != (message.term, message.nonce)
        is_refusal = isinstance(message, AppendReply) and (message.rejected >= 0 or message.full)
        if has_lost_log or is_refusal:
            self.excuse(leader, follower)

    def excuse(self, leader: int, follower: int) -> None:
        self._sent.pop((leader, follower), None)


def _find_last_index(message: Append) -> int:
    headers = (header for entry in message.entries for _, header in batch.headers(entry))
    count = sum(1 if one.is_internal else one.last_offset_delta + 1 for one in headers)
    return message.prev_index - message.skip + count
