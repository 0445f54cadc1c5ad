"""The records of a mirrored topic wait for their schemas.

A producer registers a schema before it uses it, but a mirror copies schemas and records separately.
A row is written once, so a record that has overtaken its schema would never get its columns.

Binary data can seem to name a schema, and plain JSON may never get one, so the wait has an end. One
wait counts for all records that the log has at its start. Such a topic's table is therefore late,
but it keeps up. Read next: `buffer`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate_broker.features.tables.rules import policy
from quorate_broker.features.tables.shapes import Wanted
from quorate_broker.interfaces.client.reader import Fetched
from quorate_broker.shared.clock import Clock

WAIT_MS = 120_000
"""A mirror that reads a registry over REST makes four rounds in this time."""
RETRY_S = 3.0
"""Each attempt converts the waiting records again, so attempts must be rare."""


class LateSchemas:
    def __init__(self, find_wanted: Callable[[], Wanted], clock: Clock) -> None:
        self._find_wanted = find_wanted
        self._clock = clock
        self._waited: dict[int, int] = {}
        """The records before these offsets have waited for long enough."""
        self._waiting: dict[int, int] = {}
        self._until_ms = 0

    def may_arrive(self, records: Sequence[Fetched]) -> bool:
        """The result says whether the registry may still get a schema for one of these records."""
        wanted = self._find_wanted()
        if not wanted.is_mirrored:
            return False
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._until_ms:
            self._waited |= self._waiting
            self._waiting = {}
        read = {record.partition: record.offset + 1 for record in records}
        if all(end <= self._waited.get(number, 0) for number, end in read.items()):
            return False
        if not self._waiting:
            ends = {number: one.end_offset or 0 for number, one in enumerate(wanted.partitions)}
            self._waiting = ends | {at: max(end, ends.get(at, 0)) for at, end in read.items()}
            # The wait must not make a tombstone miss a short deadline.
            self._until_ms = now_ms + min(WAIT_MS, policy.choose_times(wanted.settings).commit_ms)
        return True
