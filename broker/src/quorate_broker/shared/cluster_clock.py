"""The cluster's time, which one broker's wrong clock cannot change.

A clock that is ahead would expire data at once. A clock that is behind would write old timestamps,
which the other brokers would then expire. The brokers therefore gossip their time, and each uses
the median of all clocks if its own differs from that by more than `MAX_CLOCK_SKEW_MS`.

If as many clocks say one time as another, nobody knows which is right. Whatever expires is then
stamped with the later time (`latest_ms`), and compared with the earlier one (`expiry_ms`).
"""

from __future__ import annotations

from collections.abc import Collection

from quorate_broker.shared.clock import MAX_CLOCK_SKEW_MS, Clock


class ClusterClock:
    """Implements `clock.Clock`. `own` is the machine's clock."""

    def __init__(self, own: Clock) -> None:
        self.own = own
        self._others: Collection[int] = ()
        self._heard: dict[int, int | None] = {}
        """The wall clock of each other broker, minus this broker's monotonic clock."""
        self._offsets_ms: list[int] = []
        """The known values of `_heard`, in ascending order."""

    def set_others(self, node_ids: Collection[int]) -> None:
        """Name the other members of the cluster."""
        self._others = node_ids
        self._sort()

    def hear(self, node_id: int, wall_ms: int | None) -> None:
        """Note another broker's time. With None, the broker counts as heard, but has no vote."""
        self._heard[node_id] = None if wall_ms is None else wall_ms - self.monotonic_ms()
        self._sort()

    def _sort(self) -> None:
        heard = map(self._heard.get, self._others)
        self._offsets_ms = sorted(one for one in heard if one is not None)

    def monotonic_ms(self) -> int:
        return self.own.monotonic_ms()

    def wall_ms(self) -> int:
        """This broker's time, unless a majority of the clocks contradicts it."""
        return self._correct(self.own.wall_ms())

    def expiry_ms(self) -> int:
        """The earliest time that it may be now. It is 0 until another member has been heard."""
        if self._others and self._heard.keys().isdisjoint(self._others):
            return 0
        return self._lower(self.wall_ms(), len(self._offsets_ms) // 2)

    def latest_ms(self) -> int:
        """Returns an upper bound of the current time, for timestamps that start an expiry."""
        return self._raise(self.wall_ms(), len(self._offsets_ms) // 2)

    def doubt_ms(self) -> int:
        """How far `latest_ms` is ahead of `expiry_ms`. It is 0 if most clocks agree."""
        doubt_ms = self.latest_ms() - self.expiry_ms()
        return doubt_ms if doubt_ms > MAX_CLOCK_SKEW_MS else 0

    @property
    def may_stamp_alone(self) -> bool:
        """Whether code that reads the machine's clock directly would write the right timestamps."""
        return abs(self.latest_ms() - self.own.wall_ms()) <= MAX_CLOCK_SKEW_MS

    def find_wrong(self, me: int, running: Collection[int]) -> list[int]:
        """Return the running brokers whose clocks disagree with at least half of the clocks."""
        offsets_ms = {i: ms for i in running if (ms := self._heard.get(i)) is not None}
        offsets_ms[me] = self.own.wall_ms() - self.monotonic_ms()
        if max(offsets_ms.values()) - min(offsets_ms.values()) <= MAX_CLOCK_SKEW_MS:
            return []
        return [
            node_id
            for node_id, ms in sorted(offsets_ms.items())
            if 2 * sum(abs(ms - other) > MAX_CLOCK_SKEW_MS for other in offsets_ms.values())
            >= len(offsets_ms)
        ]

    def _correct(self, own_ms: int) -> int:
        rank = (len(self._offsets_ms) + 1) // 2
        return self._raise(self._lower(own_ms, rank), rank)

    def _lower(self, time_ms: int, rank: int) -> int:
        """Go back to the others' time, if more than `rank` of them are far behind `time_ms`."""
        if rank >= len(self._offsets_ms):
            return time_ms
        other_ms = self.monotonic_ms() + self._offsets_ms[rank]
        return other_ms if time_ms > other_ms + MAX_CLOCK_SKEW_MS else time_ms

    def _raise(self, time_ms: int, rank: int) -> int:
        """Go forward to the others' time, if more than `rank` of them are far ahead."""
        if rank >= len(self._offsets_ms):
            return time_ms
        other_ms = self.monotonic_ms() + self._offsets_ms[-1 - rank]
        return other_ms if time_ms < other_ms - MAX_CLOCK_SKEW_MS else time_ms
