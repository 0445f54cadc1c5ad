"""Lists the loads, with the words of their rows in the manual."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Coroutine

from comparison.ceilings import clients, groups, records
from comparison.ceilings.rig import Figures, Rigs
from quorate_broker.core.quotas.quotas import CONSUMER_BYTE_RATE, PRODUCER_BYTE_RATE


@dataclasses.dataclass(frozen=True, slots=True)
class Row:
    traffic: str
    """The value of the metrics' label `traffic`."""
    unit: str
    """What the measured costs are for."""
    rate: str
    """The unit of the highest rate."""


@dataclasses.dataclass(frozen=True, slots=True)
class Load(Row):
    run: Callable[[Rigs], Coroutine[None, None, Figures]]

    def measure(self, rigs: Rigs) -> Figures:
        return rigs.runner.run(self.run(rigs))


def _limited(traffic: str, key: str, *, is_throttled: bool) -> Load:
    client = "that is throttled" if is_throttled else "without a quota, at the same rate"
    return Load(
        traffic,
        f"A request for 10 kB from a client {client}",
        "requests/s",
        lambda it: records.limited_requests(it.replicated, key=key, is_throttled=is_throttled),
    )


def _recompression(level: int, name: str) -> Load:
    return Load(
        "recompression",
        f"1 MB of JSON in batches of {records.RECOMPRESSED_KIB} KiB, to zstd at {name}",
        "MB/s",
        lambda it: records.recompression(it.replicated, level=level),
    )


LOADS = {
    "throttled-producer": _limited("produce", PRODUCER_BYTE_RATE, is_throttled=True),
    "producer": _limited("produce", PRODUCER_BYTE_RATE, is_throttled=False),
    "throttled-consumer": _limited("fetch", CONSUMER_BYTE_RATE, is_throttled=True),
    "consumer": _limited("fetch", CONSUMER_BYTE_RATE, is_throttled=False),
    "recompression": _recompression(3, "the default level"),
    "tuned-recompression": _recompression(4, "level 4"),
    "heartbeats": Load(
        "heartbeats",
        "A heartbeat in a classic group",
        "requests/s",
        lambda it: groups.classic_heartbeats(it.replicated),
    ),
    "consumer-heartbeats": Load(
        "heartbeats",
        "A heartbeat in a KIP-848 group",
        "requests/s",
        lambda it: groups.consumer_heartbeats(it.replicated),
    ),
    "commits": Load(
        "commits",
        f"An infrequent commit of {groups.COMMITTED_PARTITIONS} offsets",
        "requests/s",
        lambda it: groups.commits(it.replicated),
    ),
    "share-groups": Load(
        "share_groups",
        f"A ShareFetch request that accepts and acquires {groups.SHARED_BATCH_RECORDS} records",
        "requests/s",
        lambda it: groups.share_fetches(it.replicated),
    ),
    "connections": Load(
        "connections", "A connection with TLS and SCRAM", "connections/s", clients.connections
    ),
    "metadata": Load(
        "metadata",
        f"A request for 1 topic of {clients.PARTITIONS} partitions",
        "requests/s",
        lambda it: clients.metadata(it.replicated, topics=1),
    ),
    "wide-metadata": Load(
        "metadata",
        f"A request for 30 topics of {clients.PARTITIONS} partitions",
        "requests/s",
        lambda it: clients.metadata(it.replicated, topics=30),
    ),
    "object-store": Load(
        "object_store", "1 MB read from S3", "MB/s", lambda it: records.object_store(it.tiered)
    ),
}
"""In the order of measurement. The loads that leave many partitions behind come last."""
