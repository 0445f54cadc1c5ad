"""Keeps the LogAppendTime of a partition from going backwards.

A batch gets its time when it is validated, and another thread can append a later batch first. A new
leader's clock can also be behind that of the old leader. The native extension applies the same rule
to a lent log. Next: `replica`.
"""

from __future__ import annotations

from quorate_broker.core.log.lending import LogEnd
from quorate_broker.core.wire import batch

MAX_RAISE_MS = 60_000
"""A timestamp that is further ahead came from a wrong clock. Following it would give all later
records a wrong time too, and would suspend their retention."""


def is_hidden(newest_ms: int, end: LogEnd) -> bool:
    """Whether Python must append the next batch, because the extension cannot see the log's newest
    timestamp. The extension knows only the active segment."""
    ahead_ms = newest_ms - end.max_timestamp
    return ahead_ms > 0 and (end.max_timestamp < 0 or ahead_ms <= MAX_RAISE_MS)


def raise_to(
    buf: bytearray | memoryview, header: batch.BatchHeader, newest_ms: int
) -> batch.BatchHeader:
    """Raises the batch's append time to the log's newest timestamp, and returns the new header."""
    if not 0 < newest_ms - header.append_time_ms <= MAX_RAISE_MS:
        return header
    batch.stamp_max_timestamp(buf, newest_ms)
    return batch.parse_header(buf)
