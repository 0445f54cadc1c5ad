"""Finds the brokers that have more replicas than a restart is known to work with.

Such a cluster looks healthy until its next upgrade, so the status warns beforehand. The limit
follows from the restart benchmark, and `docs/reference/sizing.md` states it.
"""

from __future__ import annotations

import collections
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Image

MAX_REPLICAS = 3_500
"""The number of partition replicas on one broker, including those of internal topics."""
ADVICE = "Add brokers, or delete topics that you no longer need."


@dataclass(frozen=True, slots=True)
class Excess:
    """A broker that has more replicas than the limit."""

    node_id: int
    replicas: int
    limit: int

    @property
    def message(self) -> str:
        return (
            f"Broker {self.node_id} has {self.replicas:,} partition replicas. With more than "
            f"{self.limit:,}, a restart may interrupt clients for a long time."
        )


def find_excess(image: Image) -> tuple[Excess, ...]:
    if image.partition_count <= MAX_REPLICAS:
        return ()
    counts = collections.Counter(
        voter.node_id
        for topic in image.topics.values()
        for info in topic.partitions
        for voter in info.voters
    )
    return tuple(
        Excess(node_id, count, MAX_REPLICAS)
        for node_id, count in sorted(counts.items())
        if count > MAX_REPLICAS
    )
