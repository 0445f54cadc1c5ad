"""Tracks topics that were just deleted, so that a Metadata request does not create them again.

Clients often request a topic's metadata right after deleting it, to check that the topic is gone.
That request must get an error, as it does in Kafka, so automatic creation is suspended for
`PERIOD_MS`. A client that still needs the topic retries. Next: `kafka.cluster.metadata`.
"""

from __future__ import annotations

from quorate_broker.shared.bounded_map import BoundedMap

PERIOD_MS = 1_000
MAX_NAMES = 10_000


class RecentDeletions:
    """Names of topics, with the times of their deletion."""

    def __init__(self) -> None:
        self._deleted_ms: BoundedMap[str, int] = BoundedMap(MAX_NAMES)

    def add(self, name: str, now_ms: int) -> None:
        self._deleted_ms.evict_while(lambda deleted_ms: now_ms - deleted_ms >= PERIOD_MS)
        self._deleted_ms.put_last(name, now_ms)

    def includes(self, name: str, now_ms: int) -> bool:
        deleted_ms = self._deleted_ms.get(name)
        return deleted_ms is not None and now_ms - deleted_ms < PERIOD_MS
