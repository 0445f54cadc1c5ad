"""The state that only a leader has, beside `state`. Next: `leading`, which changes it."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from quorate_broker.raft.membership import Membership
from quorate_broker.raft.messages import Peer
from quorate_broker.raft.progress import PackedSnapshot, Progress


class LeaderState:
    """Created with each election, dropped with the leadership."""

    def __init__(self, peers: Sequence[Peer], last_index: int, now_ms: int) -> None:
        self.followers = {peer: Progress(last_index, now_ms) for peer in peers}
        self.term_start = last_index + 1
        """Index of the internal entry that begins this term."""
        self.received_index = -1
        """With write caching: a majority has had the log in memory up to here."""
        self.heartbeat_ms = now_ms
        self.last_activity_ms = now_ms
        """The group quiesces some time after this."""
        self.heartbeat_round_ms = now_ms
        """Of the last heartbeats: the time, or more where two rounds began in one millisecond."""
        self.quiesced = False
        self.waking = False
        """It woke by a call without a time: timeouts restart with the next one."""
        self.wanted: Membership | None = None
        self.packed: PackedSnapshot | None = None
        self.leaving: dict[Peer, int] = {}
        """Removed members, which still get heartbeats and appends until this time, so that they
        learn of their removal."""
        self.transferee: Peer | None = None
        self.transfer_ends_ms = 0
        self.uncommitted: deque[tuple[int, int]] = deque()  # (last index, bytes)
        self.uncommitted_bytes = 0

    def add_uncommitted(self, last_index: int, size: int) -> None:
        self.uncommitted.append((last_index, size))
        self.uncommitted_bytes += size

    def drop_committed(self, index: int) -> None:
        uncommitted = self.uncommitted
        while uncommitted and uncommitted[0][0] <= index:
            self.uncommitted_bytes -= uncommitted.popleft()[1]
