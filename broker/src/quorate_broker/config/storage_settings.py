"""Settings of topics and their logs: sizes, retention, compaction, disk space.

Those with a topic-level name are defaults that a topic may override. Read next: `record_settings`.
"""

from __future__ import annotations

import dataclasses

from quorate_broker.config.rows import broker, row, shared, string
from quorate_broker.config.security_settings import SecuritySettings
from quorate_broker.config.setting import MAX_INT64, Kind, Scope

WEEK_MS = 7 * 24 * 60 * 60 * 1000
DAY_MS = 24 * 60 * 60 * 1000


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class StorageSettings(SecuritySettings):
    """The fourth part of `settings.Settings`."""

    # topics
    num_partitions: int = shared(
        "num.partitions",
        1,
        "Default number of partitions of a new topic. Clusters formed when the default was 4 keep "
        "4",
        alias="default_topic_partitions",
        maximum=10_000,
    )
    default_replication_factor: int = shared(
        "default.replication.factor",
        -1,
        "Default replication factor of a new topic; -1: the number of seeds, at most 3",
        alias="default_topic_replications",
        minimum=-1,
        maximum=9,
    )
    auto_create_topics_enable: bool = row(
        "auto.create.topics.enable",
        Kind.BOOLEAN,
        True,
        "Create a topic when a client requests metadata for it",
        alias="auto_create_topics_enabled",
        scope=Scope.CLUSTER,
    )
    auto_leader_rebalance_enable: bool = row(
        "auto.leader.rebalance.enable",
        Kind.BOOLEAN,
        True,
        "Transfer leadership back to the preferred replica (the first one) once it is available "
        "again",
        alias="enable_leader_balancer",
        scope=Scope.CLUSTER,
    )
    min_insync_replicas: int = shared(
        "min.insync.replicas",
        1,
        "In-sync replicas required for a produce request with acks=all, which is acknowledged by a "
        "majority of the replicas in any case",
        topic_name="min.insync.replicas",
        maximum=(1 << 31) - 1,
    )
    producer_id_expiration_ms: int = shared(
        "producer.id.expiration.ms",
        24 * 3_600_000,
        "Time without writes after which a partition may drop the state of an idempotent producer; "
        "the last 1,000 producers are kept",
        unit="ms",
        minimum=1,
        maximum=(1 << 31) - 1,
    )

    # logs
    log_segment_bytes: int = shared(
        "log.segment.bytes",
        1024 * 1024 * 1024,
        "Maximum size of a log segment",
        alias="log_segment_size",
        topic_name="segment.bytes",
        unit="bytes",
        minimum=14,  # as Kafka has it; a batch that is larger has a segment of its own
        maximum=(1 << 31) - 1,
    )
    log_index_interval_bytes: int = shared(
        "log.index.interval.bytes",
        4096,
        "Bytes of records between two index entries",
        topic_name="index.interval.bytes",
        unit="bytes",
        minimum=0,
        maximum=(1 << 31) - 1,
    )
    log_flush_interval_ms: int = broker(
        "log.flush.interval.ms",
        Kind.INTEGER,
        MAX_INT64,
        "Only for topics with write.caching=true: how long a record waits in memory until its sync "
        "begins; more than 100 counts as 100",
        topic_name="flush.ms",
        unit="ms",
        minimum=0,
        maximum=MAX_INT64,
    )
    log_preallocate_bytes: int = broker(
        "log.preallocate.bytes",
        Kind.INTEGER,
        16 * 1024 * 1024,
        "Segment files are preallocated in chunks of this size and truncated when they are closed",
        unit="bytes",
        minimum=0,
        maximum=1 << 30,
    )
    log_cache_bytes: int = broker(
        "log.cache.bytes",
        Kind.INTEGER,
        32 * 1024 * 1024,
        "Memory for the newest batches of all partitions together (at most 4 MiB of each), from "
        "which followers and consumers are served; older ones are read from the files",
        unit="bytes",
        minimum=1 << 20,
        maximum=1 << 40,
    )
    log_direct_io_enable: bool = broker(
        "log.direct.io.enable",
        Kind.BOOLEAN,
        True,
        "The native data path writes logs past the page cache (O_DIRECT; ext4 and XFS), unless a "
        "consumer has just read from their files; the first consumer that is behind reads past "
        "it, too",
        needs_restart=True,
    )
    disk_threads: int = broker(
        "disk.threads",
        Kind.INTEGER,
        8,
        "Number of threads for disk writes and fsync",
        minimum=1,
        maximum=64,
    )

    # retention
    metadata_log_max_record_bytes_between_snapshots: int = broker(
        "metadata.log.max.record.bytes.between.snapshots",
        Kind.INTEGER,
        1 << 20,
        "Size of new metadata records after which a snapshot of the metadata is written",
        unit="bytes",
        minimum=1024,
        maximum=1 << 30,
    )
    log_roll_ms: int = shared(
        "log.roll.ms",
        WEEK_MS,
        "Age of its first record at which a segment is closed, even if it is not full",
        alias="log_segment_ms",
        topic_name="segment.ms",
        unit="ms",
        maximum=MAX_INT64,
    )
    log_cleanup_policy: str = string(
        "log.cleanup.policy",
        "delete",
        "Delete old segments by age and size, compact the log to the latest record of each key, "
        "both, or (empty) neither",
        alias="log_cleanup_policy",
        topic_name="cleanup.policy",
        scope=Scope.TOPIC,
        choices=("delete", "compact", "compact,delete", "delete,compact", ""),
        is_list=True,
    )
    log_retention_ms: int = shared(
        "log.retention.ms",
        WEEK_MS,
        "Age of its newest record at which a segment is deleted; -1: never",
        alias="log_retention_ms",
        topic_name="retention.ms",
        unit="ms",
        minimum=-1,
        maximum=MAX_INT64,
    )
    log_retention_hours: int = shared(
        "log.retention.hours",
        168,
        "The same in hours, used if log.retention.ms is not set; -1: never",
        unit="hours",
        minimum=-1,
        maximum=(1 << 31) - 1,
    )
    log_retention_bytes: int = shared(
        "log.retention.bytes",
        -1,
        "Maximum size of a partition, beyond which its oldest segments are deleted; negative: no "
        "limit",
        alias="retention_bytes",
        topic_name="retention.bytes",
        unit="bytes",
        minimum=-MAX_INT64,
        maximum=MAX_INT64,
    )
    log_retention_check_interval_ms: int = broker(
        "log.retention.check.interval.ms",
        Kind.INTEGER,
        300_000,
        "Interval of the checks for segments to delete; each new segment triggers one, too",
        alias="log_compaction_interval_ms",
        unit="ms",
        minimum=1,
        maximum=MAX_INT64,
    )
    topic_delete_retention_ms: int = row(
        "topic.delete.retention.ms",
        Kind.INTEGER,
        DAY_MS,
        "How long a deleted topic can be restored; 0: its files are deleted at once. They take at "
        "most a tenth of a disk, and go first when disk space runs short",
        unit="ms",
        scope=Scope.CLUSTER,
        minimum=0,
        maximum=MAX_INT64,
    )

    # compaction
    log_cleaner_enable: bool = broker(
        "log.cleaner.enable",
        Kind.BOOLEAN,
        True,
        "Compact the logs of topics whose cleanup.policy includes compact",
    )
    log_cleaner_backoff_ms: int = broker(
        "log.cleaner.backoff.ms",
        Kind.INTEGER,
        15_000,
        "Pause of the log cleaner when there is no log to clean",
        unit="ms",
        minimum=0,
        maximum=MAX_INT64,
    )
    log_cleaner_dedupe_buffer_size: int = broker(
        "log.cleaner.dedupe.buffer.size",
        Kind.INTEGER,
        25 * 1024 * 1024,
        "Memory for the keys of one cleaning pass; keys that do not fit are cleaned in the next "
        "pass",
        unit="bytes",
        minimum=128 * 1024,
        maximum=1 << 40,
    )
    log_cleaner_io_max_bytes_per_second: int = broker(
        "log.cleaner.io.max.bytes.per.second",
        Kind.INTEGER,
        32 * 1024 * 1024,
        "Maximum bytes per second that the log cleaner reads and writes",
        unit="bytes",
        minimum=1024,
        maximum=MAX_INT64,
    )
    log_cleaner_min_cleanable_ratio: float = row(
        "log.cleaner.min.cleanable.ratio",
        Kind.NUMBER,
        0.5,
        "Minimum ratio of the uncompacted part of a log to the whole at which it is compacted",
        topic_name="min.cleanable.dirty.ratio",
        scope=Scope.TOPIC,
        minimum=0,
        maximum=1,
    )
    log_cleaner_delete_retention_ms: int = shared(
        "log.cleaner.delete.retention.ms",
        DAY_MS,
        "How long delete markers (tombstones) are kept in a compacted log",
        topic_name="delete.retention.ms",
        unit="ms",
        minimum=0,
        maximum=MAX_INT64,
    )
    log_cleaner_min_compaction_lag_ms: int = shared(
        "log.cleaner.min.compaction.lag.ms",
        0,
        "Minimum age of a record before it may be compacted",
        topic_name="min.compaction.lag.ms",
        unit="ms",
        minimum=0,
        maximum=MAX_INT64,
    )
    log_cleaner_max_compaction_lag_ms: int = shared(
        "log.cleaner.max.compaction.lag.ms",
        MAX_INT64,
        "Maximum time that a record may stay uncompacted, whatever log.cleaner.min.cleanable.ratio "
        "is",
        topic_name="max.compaction.lag.ms",
        unit="ms",
        maximum=MAX_INT64,
    )

    # the disk
    storage_min_free_bytes: int = broker(
        "storage.min.free.bytes",
        Kind.INTEGER,
        -1,
        "Free disk space below which a broker rejects produce requests and transfers its "
        "leaderships to other brokers; -1: 5 % of the disk, at most 1 GiB",
        alias="storage_min_free_bytes",
        unit="bytes",
        minimum=-1,
        maximum=MAX_INT64,
    )
    storage_full_policy: str = string(
        "storage.full.policy",
        "refuse",
        "When disk space runs short: reject produce requests (refuse), or delete the oldest "
        "records of all topics that are neither internal nor compacted (drop-oldest), those last "
        "that a consumer group has not read",
        scope=Scope.CLUSTER,
        choices=("refuse", "drop-oldest"),
    )
    log_scrub_interval_ms: int = broker(
        "log.scrub.interval.ms",
        Kind.INTEGER,
        DAY_MS,
        "Interval at which all data on the disk is read and its checksums are verified; 0: never",
        unit="ms",
        minimum=0,
        maximum=MAX_INT64,
    )
    log_scrub_max_bytes_per_second: int = broker(
        "log.scrub.max.bytes.per.second",
        Kind.INTEGER,
        16 * 1024 * 1024,
        "Maximum bytes per second that the scrubber reads",
        unit="bytes",
        minimum=1024,
        maximum=MAX_INT64,
    )
