"""The everyday loads: many partitions, small batches, and clients with their default settings."""

from __future__ import annotations

import dataclasses

DEAD_BROKER, HUNG_DISK = "dead-broker", "hung-disk"
CALM_DIVISOR = 5
"""Latencies are compared at a fifth of a load's rate. At the whole rate, Apache Kafka and its
clients use up two cores, so its latency would only show that shortage."""


@dataclasses.dataclass(frozen=True, slots=True)
class Load:
    """The definition of a load. Every producer writes to every topic. Each topic has one consumer
    group, which commits its offsets."""

    topics: int
    partitions: int
    """The number of partitions of each topic."""
    producers: int
    members: int
    """The number of consumers in each group."""
    records_per_s: int
    """The rate of all producers together."""
    record_bytes: int = 500
    has_keys: bool = True
    is_secured: bool = False
    """Whether clients use TLS and SCRAM."""
    has_cloud_disk: bool = False
    fault: str = ""
    """What happens to the last broker before the measurement."""
    is_crowd: bool = False
    """Whether the producers are plain sockets on a single broker, without any consumer."""
    pattern: str = ""
    """How the application uses its clients: a key of `PATTERNS`. Only the Java program has them."""
    aborts_every: int = 0
    """One in this many transactions is aborted."""
    connects_every: int = 0
    """One in this many records is sent by a new producer, which then disconnects."""
    topic_settings: tuple[tuple[str, str], ...] = ()


PATTERNS = {
    "commit": "consumers call `commitSync()` after each poll, as Spring Kafka does",
    "rack": "consumers set `client.rack`, and read from the replica in their rack",
    "kip-848": "consumers set `group.protocol=consumer`",
    "one-record": "some producers connect, send one record and disconnect",
    "share": "the groups are share groups",
    "transactions": "producers commit a transaction with offsets every 100 ms, as Kafka Streams"
    " does, and consumers use `read_committed`",
}
PLAIN = Load(topics=5, partitions=12, producers=5, members=1, records_per_s=300)
APPLICATIONS = {
    "plain": PLAIN,
    "commit": dataclasses.replace(PLAIN, pattern="commit"),
    "rack": dataclasses.replace(PLAIN, pattern="rack"),
    "kip-848": dataclasses.replace(PLAIN, pattern="kip-848"),
    "one-record": dataclasses.replace(PLAIN, pattern="one-record", connects_every=10),
    "share": dataclasses.replace(PLAIN, pattern="share"),
    "transactions": dataclasses.replace(PLAIN, pattern="transactions"),
    "aborts": dataclasses.replace(PLAIN, pattern="transactions", aborts_every=5),
    "append-time": dataclasses.replace(
        PLAIN, topic_settings=(("message.timestamp.type", "LogAppendTime"),)
    ),
    "write-caching": dataclasses.replace(PLAIN, topic_settings=(("write.caching", "true"),)),
}
"""The plain load, and its variants with one common setting of a client or a topic."""
SERVICES = Load(topics=20, partitions=12, producers=10, members=1, records_per_s=1_000)
_ON_LOCAL_DISK = {
    "services": SERVICES,
    "wide": Load(topics=10, partitions=100, producers=10, members=1, records_per_s=500),
    "openmessaging": Load(
        topics=1,
        partitions=100,
        producers=4,
        members=4,
        records_per_s=5_000,
        record_bytes=1024,
        has_keys=False,
    ),
    "services-tls": dataclasses.replace(SERVICES, is_secured=True),
    "crowd": Load(
        topics=100, partitions=100, producers=5_000, members=0, records_per_s=5_000, is_crowd=True
    ),
}
LOADS = {
    **APPLICATIONS,
    **_ON_LOCAL_DISK,
    **{
        f"{name}-cloud-disk": dataclasses.replace(load, has_cloud_disk=True)
        for name, load in _ON_LOCAL_DISK.items()
    },
    **{
        f"services-{fault}": dataclasses.replace(SERVICES, fault=fault)
        for fault in (HUNG_DISK, DEAD_BROKER)
    },
}
DEFAULT = ("services", "services-cloud-disk", "services-tls", "wide", "openmessaging")


def tiny(load: Load) -> Load:
    """Returns a minimal version of the load, which only verifies that the load runs."""
    topics = min(load.topics, 2)
    return dataclasses.replace(load, topics=topics, partitions=4, producers=2, records_per_s=100)


def describe(load: Load) -> str:
    """Describes the load in one sentence for the report."""
    if load.pattern or load.topic_settings:
        return f"As `plain`, but {_difference(load)}."
    if load != SERVICES and _without_conditions(load) == SERVICES:
        return f"As `services`, with {' and '.join(_conditions(load))}."
    topics = "1 topic" if load.topics == 1 else f"{load.topics} topics"
    groups = "1 group" if load.topics == 1 else f"{load.topics} groups"
    consumers = "1 consumer" if load.members == 1 else f"{load.members} consumers"
    parts = [
        f"{topics} of {load.partitions} partitions",
        f"{load.producers:,} {'connections to one broker' if load.is_crowd else 'producers'}",
        "no consumers" if load.is_crowd else f"{groups} of {consumers}",
        f"{load.records_per_s:,} records/s of {load.record_bytes:,} bytes"
        f" {'with' if load.has_keys else 'without'} keys",
    ]
    return f"{', '.join([*parts, *_conditions(load)])}."


def _without_conditions(load: Load) -> Load:
    return dataclasses.replace(load, is_secured=False, has_cloud_disk=False, fault="")


def _conditions(load: Load) -> list[str]:
    parts = []
    if load.is_secured:
        parts.append("TLS and SCRAM-SHA-512")
    if load.has_cloud_disk:
        parts.append("disks that take 1 ms per sync and allow 3,000 syncs per second")
    if load.fault:
        parts.append("one dead broker" if load.fault == DEAD_BROKER else "one hung disk")
    return parts


def _difference(load: Load) -> str:
    parts = [PATTERNS[load.pattern]] if load.pattern else []
    parts += [f"topics have `{name}={value}`" for name, value in load.topic_settings]
    if load.aborts_every:
        parts.append(f"one in {load.aborts_every} transactions is aborted and repeated")
    if load.connects_every:
        parts.append(f"they send {load.records_per_s // load.connects_every} of the records/s")
    return "; ".join(parts)
