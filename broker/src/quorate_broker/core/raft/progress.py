"""Tracks the replication progress of one follower, and limits how much is sent to it.

A follower is in one of three modes:

- PROBE: the leader does not know yet where the logs match. It sends one append and waits for the
  reply. If only heartbeat replies arrive, it repeats the append without its entries.
- REPLICATE: appends are pipelined. The in-flight window limits their number and total size.
- SNAPSHOT: the follower needs entries that were deleted, so it gets a snapshot in chunks.

The transitions are:

    PROBE -- accepted --> REPLICATE -- rejected, connection lost --> PROBE
    PROBE, REPLICATE -- follower needs deleted entries --> SNAPSHOT -- snapshot installed --> PROBE

A follower has the log on disk up to `match`, and in memory up to `received`. An append stays in the
in-flight window until the follower has it on disk. A follower that has lost its log is
*recovering*, and marks its replies with a random `nonce`. The leader treats it like a new follower.
It does the same if a follower rejects a probe at `match`, which shows that its log has shrunk.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from enum import Enum

from quorate_broker.core.raft.contradiction import ContradictionError
from quorate_broker.core.raft.settings import RaftSettings

NEVER_MS = -(2**62)
SILENT_HEARTBEATS = 3


class Mode(Enum):
    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Sharing(Enum):
    """A follower's last answer to the proposal of `shared_heartbeats`."""

    UNKNOWN = "unknown"
    AGREED = "agreed"
    DECLINED = "declined"


@dataclass(frozen=True, slots=True)
class PackedSnapshot:
    """A snapshot, ready to be sent."""

    index: int
    term: int
    content: bytes
    crc: int


class Progress:
    """The leader's view of a follower; indexes are Raft indexes, and times are monotonic ms."""

    __slots__ = (
        "acked_heartbeat_ms",
        "asks",
        "asks_first",
        "awaits_turn",
        "catch_up_index",
        "caught_up_ms",
        "confirm_after_ms",
        "full",
        "has_snapshot",
        "heartbeat_ms",
        "inflight",
        "inflight_bytes",
        "is_settled",
        "last_advance_ms",
        "last_reply_ms",
        "mark",
        "match",
        "mode",
        "next",
        "nonce",
        "packed",
        "position",
        "probe_bytes",
        "probe_index",
        "probe_sent_ms",
        "quiesced",
        "reading_bytes",
        "received",
        "sent_commit",
        "sharing",
        "stale_replies",
        "unanswered",
        "window_bytes",
    )

    def __init__(self, last_index: int, now_ms: int, is_new: bool = False) -> None:
        self.mode = Mode.PROBE
        self.match = -1
        self.received = -1
        self.next = last_index + 1
        self.sent_commit = -1
        """The last commit index that was sent to the follower."""
        self.probe_sent_ms: int | None = None
        """When the unanswered probe was sent."""
        self.probe_index = -1
        """The last index of the entries in the unanswered probe."""
        self.asks_first = False
        """Whether the next probe or chunk is empty, because the follower may get its content from
        an earlier one."""
        self.asks = 0
        """The number of empty messages since the follower last made progress."""
        self.stale_replies = 0
        """How many more replies may arrive to questions about an earlier chunk of the snapshot."""
        self.inflight: deque[tuple[int, int]] = deque()  # (last index, bytes)
        self.inflight_bytes = self.probe_bytes = 0
        self.reading_bytes = 0
        """What the limits have granted for entries that are still being read from disk."""
        self.catch_up_index = -1
        """The end of the last append that began with a committed entry."""
        self.awaits_turn = False
        """Whether the group waits for room in the `window`."""
        self.window_bytes = 0
        """The bytes that were last reported to `window`."""
        self.last_reply_ms = now_ms
        self.last_advance_ms = now_ms
        """The time since which the leader has been waiting for `received` to advance."""
        self.acked_heartbeat_ms = NEVER_MS
        """When the last answered heartbeat was sent."""
        self.full = False
        """Whether the follower rejects records because its disk is full. The leader still sends the
        next batch periodically. That batch may be one of Raft's internal entries, which the
        follower accepts even with a full disk."""
        self.has_snapshot = False
        """Whether the follower installed a snapshot, so that it can continue with entries."""
        self.packed: PackedSnapshot | None = None
        self.position = 0
        """The number of bytes of `packed` that the follower has."""
        self.quiesced = False
        """Whether the follower has agreed to stop heartbeats while the group is idle."""
        self.sharing = Sharing.UNKNOWN
        self.is_settled = False
        """Whether the follower needs no heartbeats; see `shared_heartbeats`."""
        self.heartbeat_ms = now_ms
        """When a follower that is not settled gets its next heartbeat."""
        self.unanswered = 0
        """The number of heartbeats since the last heartbeat reply."""
        self.caught_up_ms = NEVER_MS if is_new else now_ms
        """The last time at which the follower was fully caught up with the leader."""
        self.mark = (last_index, now_ms)
        self.nonce = 0
        """The nonce in the last reply of a recovering follower, or 0."""
        self.confirm_after_ms: int | None = None
        """Set while the leader ignores a follower that has lost its votes, until the voters have
        answered a heartbeat that was sent after this time (`trust`)."""

    def update_nonce(self, nonce: int, last_index: int) -> None:
        """Applies a reply's nonce. A new nonce other than 0 means the follower lost its log."""
        if nonce == self.nonce:
            return
        self.nonce = nonce
        if nonce:
            self.reset_match(last_index)

    def reset_match(self, last_index: int) -> None:
        """Discards the acknowledgements of a follower whose log has become shorter."""
        self.match = self.received = self.sent_commit = -1
        self.caught_up_ms = NEVER_MS
        self.has_snapshot = False
        self.start_probing(last_index + 1)

    def may_send(self, settings: RaftSettings) -> bool:
        if self.mode is not Mode.REPLICATE:
            return self.probe_sent_ms is None
        return (
            len(self.inflight) < settings.inflight_messages
            and self.inflight_bytes < settings.inflight_bytes
        )

    @property
    def outstanding_bytes(self) -> int:
        """The size of the entries that are being read, or are sent but not acknowledged."""
        return self.reading_bytes + self.inflight_bytes + self.probe_bytes

    @property
    def is_in_window(self) -> bool:
        return self.awaits_turn or self.window_bytes > 0

    @property
    def is_silent(self) -> bool:
        """Whether the replica answers no heartbeats, for example because it has failed."""
        return self.unanswered >= SILENT_HEARTBEATS

    def record_probe(self, last_index: int, size: int, now_ms: int) -> None:
        """Records a probe or a snapshot chunk, which has to be answered before the next one."""
        if self.asks_first:
            self.asks += 1
        else:
            self.probe_index = last_index
            self.probe_bytes = size
        self.probe_sent_ms = now_ms
        self.asks_first = True

    def record_ask(self, now_ms: int) -> None:
        self.last_advance_ms = now_ms
        self.asks += 1

    def record_sent(self, last_index: int, size: int, now_ms: int) -> None:
        """Record that the entries from `next` to `last_index` were sent."""
        if self.mode is Mode.PROBE:
            self.record_probe(last_index, size, now_ms)
            return
        if self.received >= self.next - 1:
            self.last_advance_ms = now_ms
        self.inflight.append((last_index, size))
        self.inflight_bytes += size
        self.next = last_index + 1

    def record_reply(self, received: int, match: int, last_index: int, now_ms: int) -> None:
        """Apply a reply of this term, which reports the end of the follower's log."""
        if not match <= received <= last_index:
            raise ContradictionError("a follower cannot have more than its leader")
        self.last_reply_ms = now_ms
        if received != self.received:  # `received` decreases if the follower has restarted
            self.received = received
            self.asks = 0
            self.last_advance_ms = now_ms
        if match > self.match:
            self.match = match
            self.next = max(self.next, match + 1)
        inflight = self.inflight
        while inflight and inflight[0][0] <= self.match:
            self.inflight_bytes -= inflight.popleft()[1]
        if self.match >= self.mark[0]:
            self.caught_up_ms = now_ms if self.match == last_index else self.mark[1]
            self.mark = (last_index, now_ms)

    def record_contact(self, at_ms: int) -> None:
        """Record that the follower was alive and in sync at the time `at_ms`.

        While heartbeats are shared, the follower sends no heartbeat replies for this partition.
        `at_ms` is then the time at which the leader last received any message from its broker.
        """
        self.last_reply_ms = max(self.last_reply_ms, at_ms)
        self.last_advance_ms = max(self.last_advance_ms, at_ms)
        self.caught_up_ms = max(self.caught_up_ms, at_ms)
        self.mark = (self.mark[0], max(self.mark[1], at_ms))

    def start_replicating(self) -> None:
        """Start to pipeline appends, because the logs match. A reply to an earlier append shows
        that too, and the probe's entries are then still in flight."""
        self.mode = Mode.REPLICATE
        self.next = max(self.received, self.match) + 1
        probe = self.probe_index, self.probe_bytes
        self.end_probe()
        if probe[0] >= self.next and probe[1]:
            self.record_sent(*probe, self.last_reply_ms)
        self.last_advance_ms = self.last_reply_ms

    def end_probe(self) -> None:
        """Records that the last probe or chunk has arrived or was dropped."""
        self.probe_sent_ms = None
        self.probe_index = -1
        self.probe_bytes = 0
        self.asks_first = False
        self.asks = 0

    def start_probing(self, next_index: int) -> None:
        """Search from `next_index` for the index where the logs match. Messages in flight count as
        lost."""
        assert next_index > self.match, "acknowledged entries must not be sent again"
        self.mode = Mode.PROBE
        self.packed = None
        self.next = next_index
        self.end_probe()
        self.inflight.clear()
        self.inflight_bytes = 0

    def pause_while_full(self, now_ms: int) -> None:
        """Pauses a follower that has reported a full disk.

        If the follower accepted the last batch, the leader may send one more.
        """
        self.full = True
        moved = self.received >= self.next
        self.start_probing(max(self.received, self.match) + 1)
        self.probe_sent_ms = None if moved else now_ms

    def start_snapshot(self, packed: PackedSnapshot) -> None:
        """Start to send a snapshot. A follower that already has part of the snapshot says so in its
        first reply, and the leader then skips that part."""
        self.mode = Mode.SNAPSHOT
        self.packed = packed
        self.position = self.stale_replies = 0
        self.end_probe()
        self.inflight.clear()
        self.inflight_bytes = 0

    def allow_probe(self, pause_ms: int, now_ms: int) -> None:
        """Allow the next probe or snapshot chunk if the last one was sent `pause_ms` ago."""
        if self.probe_sent_ms is not None and now_ms - self.probe_sent_ms >= pause_ms:
            self.probe_sent_ms = None

    def is_overdue(self, ask_ms: int, now_ms: int) -> bool:
        """Whether the follower has confirmed none of the appends in flight for `ask_ms`."""
        return (
            self.mode is Mode.REPLICATE
            and self.received < self.next - 1
            and now_ms - self.last_advance_ms >= ask_ms
        )
