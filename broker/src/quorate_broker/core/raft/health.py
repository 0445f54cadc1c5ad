"""Adapts the timers of all Raft groups of a broker to overload and to a hung disk.

An overloaded event loop delays every Raft message. With fixed timeouts, the delay would cause
elections, and the elections would add more load. Brokers therefore multiply their timeouts by a
*timeout factor* while the event loop of any broker is late. The factor never delays the election
that follows a lost connection. Timers affect only availability, never safety.

This module does no I/O. Read next: `election` and `leading`, which apply the factor.
"""

from __future__ import annotations

from quorate_broker.core.raft.progress import NEVER_MS
from quorate_broker.shared.restart_limits import RESTARTS


class BrokerHealth:
    """The condition of one broker, which all its Raft groups share."""

    def __init__(self) -> None:
        self.timeout_factor = 1
        self.heartbeat_factor = 1
        """The factor for the heartbeat interval. It is 1, or at most half of the timeout factor,
        because another broker may not have extended its timeouts yet."""
        self.own_factor = 1
        """The factor that this broker's own event loop needs. Only this value is announced, so that
        brokers do not keep each other's factors high."""
        self.is_disk_stalled = False
        """Whether the disk has completed no job for a long time."""
        self.is_recall_stuck = False
        """Whether the native extension cannot return a log, because a write does not end."""
        self.grace_until_ms = NEVER_MS
        """No timeout ends before this time, because the broker has just been paused. The messages
        that it misses may be waiting in its sockets."""
        self.tick_due_ms: int | None = None
        """When the broker's periodic timer should fire next."""
        self._last_delay_ms = 0
        self._needed_ms = self._raised_ms = NEVER_MS

    @property
    def is_disk_hung(self) -> bool:
        """While this is true, the broker starts no election, because it cannot store its vote."""
        return self.is_disk_stalled or self.is_recall_stuck

    def take_pause_ms(self, now_ms: int) -> int:
        """Returns for how long the broker has just been paused, or 0. A pause is returned once."""
        pause_ms = 0 if self.tick_due_ms is None else now_ms - self.tick_due_ms
        if pause_ms < RESTARTS.pause_ms:
            return 0
        self.tick_due_ms = now_ms
        self.grace_until_ms = now_ms + min(pause_ms, RESTARTS.after_pause_ms)
        return pause_ms

    def record_delay(self, delay_ms: int, now_ms: int) -> None:
        """Records how late a periodic timer has fired. A single late timer is not overload."""
        lasting_ms = min(delay_ms, self._last_delay_ms)
        self._last_delay_ms = delay_ms
        self.own_factor = min(
            1 << (max(lasting_ms, 0) // RESTARTS.overload_ms).bit_length(), RESTARTS.max_factor
        )
        self.require_factor(self.own_factor, now_ms)
        if now_ms - self._needed_ms >= RESTARTS.factor_decay_ms:
            self.timeout_factor = max(self.timeout_factor // 2, 1)
            self._needed_ms = now_ms
        if now_ms - self._raised_ms >= RESTARTS.announce_ms:
            self.heartbeat_factor = max(self.timeout_factor // 2, 1)

    def require_factor(self, factor: int, now_ms: int) -> None:
        """Records that this broker or another broker needs `factor` now."""
        factor = min(factor, RESTARTS.max_factor)
        if factor > self.timeout_factor:
            self.timeout_factor = factor
            self._raised_ms = now_ms
        if factor == self.timeout_factor:
            self._needed_ms = now_ms
