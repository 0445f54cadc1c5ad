"""Maps a group to its partition of `__consumer_offsets`, with the same formula as Kafka.

Clients do not compute this partition, but tools do. Using Kafka's formula also means that a log
copied from Kafka has its groups on the right partitions. Next: `coordinator`; each partition has
one coordinator.
"""

from __future__ import annotations

import functools

TOPIC = "__consumer_offsets"


@functools.lru_cache(maxsize=1_024)
def java_hash(text: str) -> int:
    """`java.lang.String.hashCode`: a signed 32-bit number over UTF-16 code units."""
    value = 0
    # The "utf-16" codec uses native byte order, as `cast` does. `[1:]` skips the byte order mark.
    for unit in memoryview(text.encode("utf-16", "surrogatepass")).cast("H")[1:]:
        value = (31 * value + unit) & 0xFFFF_FFFF
    return value - (1 << 32) if value & 0x8000_0000 else value


def partition_for(group_id: str, count: int) -> int:
    """Return the index of the partition that serves `group_id`, out of `count` partitions.

    Like Kafka's `Utils.abs`, this function maps the hash -2**31 to 0, because its absolute value
    does not fit into a signed 32-bit integer.
    """
    assert count > 0, "the partition count must be positive"
    value = java_hash(group_id)
    return (0 if value == -(1 << 31) else abs(value)) % count
