"""Decides when a topic with `write.caching=true` writes its cached entries to disk and syncs them.

Producers get their acknowledgement, and consumers see a record, once a majority of the replicas has
the record in memory. Raft still commits only what a majority has synced, so elections,
transactions, compaction and the log start offset keep their guarantees. Next: `replica`, which
consults this module before it starts a disk write.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.log.log import Log
from quorate_broker.core.raft.state import FOREVER_MS

MAX_SYNC_DELAY_MS = 100
"""The maximum delay of a sync. It is short, because leadership transfers and membership changes
wait for syncs."""
MAX_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class WriteCaching:
    """A sync begins when the first entry has waited `flush_ms`, or `flush_bytes` are pending."""

    flush_ms: int = MAX_SYNC_DELAY_MS
    flush_bytes: int = MAX_BYTES


class FlushDelay:
    """Decides when a replica with write caching flushes its log."""

    def __init__(self, inflight_messages: int) -> None:
        self.caching: WriteCaching | None = None
        """The write caching settings, or None if no sync is delayed."""
        self.deadline_ms = FOREVER_MS
        """The time at which `is_due` has to be called again."""
        self._is_due = False
        self._most_entries = inflight_messages // 2
        """The number of pending entries that triggers a sync. It is half the number of unsynced
        appends at which a leader stops sending to a follower."""

    def is_due(self, log: Log, now_ms: int) -> bool:
        """Whether the next write and sync may begin. The result stays True until `reset`."""
        caching = self.caching
        if caching is not None and log.pending_entries and not (self._is_due or log.is_lent):
            self.deadline_ms = min(self.deadline_ms, now_ms + caching.flush_ms)
            self._is_due = (
                now_ms >= self.deadline_ms
                or log.pending_bytes >= caching.flush_bytes
                or log.pending_entries >= self._most_entries
                or log.has_urgent_work
            )
            if not self._is_due:
                return False
        self.deadline_ms = FOREVER_MS
        return True

    def reset(self) -> None:
        """Records that a job has taken all pending entries."""
        self._is_due = False
