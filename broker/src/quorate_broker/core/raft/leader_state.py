"""The additional state that a Raft member has while it is the leader. Read next: `leading`."""

from __future__ import annotations

import bisect
import operator
import sys
from collections import deque
from collections.abc import Sequence

from quorate_broker.core.raft.membership import Membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.progress import PackedSnapshot, Progress


class LeaderState:
    """A leader's state. It is created when an election is won, and dropped on stepping down."""

    def __init__(self, peers: Sequence[Peer], last_index: int, now_ms: int) -> None:
        self.followers = {peer: Progress(last_index, now_ms) for peer in peers}
        self.term_start = last_index + 1
        """Index of the internal entry that begins this term."""
        self.received_index = -1
        """With write caching, the highest index that a majority has received, synced or not."""
        self.heartbeat_ms = now_ms
        self.driven_ms = now_ms
        """When the driver last collected the outputs, and could see the in-sync replicas."""
        self.last_activity_ms = now_ms
        """The time of the last activity. A group that stays idle stops its heartbeats
        (quiesces)."""
        self.heartbeat_round_ms = now_ms
        """The timestamp that identifies the last round of heartbeats. If two rounds begin in the
        same millisecond, the second gets a higher value to keep them distinct."""
        self.quiesced = False
        self.waking = False
        """Whether the leader has resumed its heartbeats but has not restarted its timeouts yet. The
        timeouts restart at the next call that provides the current time."""
        self.lent_followers: dict[Peer, int] = {}
        """The followers to which the native extension replicates, each with the last index at the
        time when that began. The extension monitors only later entries."""
        self.has_lagging_follower = False
        """Whether the native extension's last report showed a lagging follower."""
        self.wanted: Membership | None = None
        self.packed: PackedSnapshot | None = None
        self.leaving: dict[Peer, int] = {}
        """The removed members, each with a deadline. The leader keeps sending to these members
        until the deadline, so that they learn of their removal."""
        self.transferee: Peer | None = None
        self.transfer_ends_ms = 0
        self._uncommitted: deque[tuple[int, int]] = deque()
        """The last index of each uncommitted entry, and `_appended_bytes` after that entry."""
        self._appended_bytes = 0
        self._committed_bytes = 0

    @property
    def uncommitted_bytes(self) -> int:
        return self._appended_bytes - self._committed_bytes

    def add_uncommitted(self, last_index: int, size: int) -> None:
        self._appended_bytes += size
        self._uncommitted.append((last_index, self._appended_bytes))

    def drop_committed(self, index: int) -> None:
        uncommitted = self._uncommitted
        while uncommitted and uncommitted[0][0] <= index:
            self._committed_bytes = uncommitted.popleft()[1]

    def find_window_end(self, size: int) -> int:
        """Returns the last index of the entries that begin less than `size` bytes after the
        committed ones. If all entries do, the result lies beyond the log."""
        if self.uncommitted_bytes < size:
            return sys.maxsize
        end_bytes = self._committed_bytes + size
        number = bisect.bisect_left(self._uncommitted, end_bytes, key=operator.itemgetter(1))
        return self._uncommitted[number][0]
