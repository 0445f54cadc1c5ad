"""Converts the broker's settings to the settings of logs, Raft groups and coordinators.

Read next: `config.settings`.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from quorate_broker.core.groups.group_settings import ConsumerSettings, GroupSettings, ShareSettings
from quorate_broker.core.log.compaction.cleaner import CleanerPolicy
from quorate_broker.core.log.compaction.cleaner_keys import BYTES_PER_KEY
from quorate_broker.core.log.log import LogSettings
from quorate_broker.core.partition import write_caching
from quorate_broker.core.raft.settings import RaftSettings
from quorate_broker.core.transactions.transaction_settings import TransactionSettings
from quorate_broker.core.wire import batch
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_broker.shared import config, native

SNAPSHOTS_PER_SEGMENT = 4
"""The size of a metadata log segment, as a multiple of the bytes between two snapshots. A segment
is deleted only when a snapshot covers all of it."""
METADATA_PREALLOCATE_BYTES = 1 << 20
PROMOTE_LAG_MS = 1_000
"""The maximum lag at which a learner (a non-voting replica) is promoted to voter.

The leader measures lag from heartbeat replies, so `topic_raft` raises this limit to at least two
heartbeat intervals.
"""


def topic_log(settings: config.Settings, topic: config.TopicConfig) -> LogSettings:
    """Return the settings for the log of one of the topic's partitions."""
    segment_ms = topic.segment_ms
    if topic.compacts:  # the active segment is never compacted (KIP-354)
        segment_ms = min(segment_ms, topic.max_compaction_lag_ms)
    return LogSettings(
        segment_bytes=topic.segment_bytes,
        index_interval_bytes=_index_interval(topic.index_interval_bytes),
        preallocate_bytes=settings.log_preallocate_bytes,
        segment_ms=segment_ms,
    )


def topic_write_caching(topic: config.TopicConfig) -> write_caching.WriteCaching | None:
    """Return the limits of write caching, or None unless the topic sets `write.caching=true`."""
    if not topic.write_caching:
        return None
    return write_caching.WriteCaching(
        min(topic.flush_ms, write_caching.MAX_SYNC_DELAY_MS),
        min(topic.flush_bytes, write_caching.MAX_BYTES),
    )


def _index_interval(configured_bytes: int) -> int:
    """Return the index interval in bytes, which is at least the size of a batch header.

    Kafka accepts 0, which means that every batch is indexed. The header size has the same effect,
    because no batch is smaller than its header.
    """
    return max(batch.HEADER_SIZE, configured_bytes)


@dataclass(frozen=True, slots=True)
class Retention:
    """The retention limits of a partition (-1 for no limit), and whether it is compacted."""

    ms: int
    bytes: int
    compacts: bool

    @property
    def deletes(self) -> bool:
        return self.ms >= 0 or self.bytes >= 0


def topic_retention(topic: config.TopicConfig) -> Retention:
    """Return the retention limits, which apply only if the cleanup policy includes `delete`."""
    if not topic.deletes:
        return Retention(-1, -1, topic.compacts)
    return Retention(topic.retention_ms, max(-1, topic.retention_bytes), topic.compacts)


def topic_local_retention(topic: config.TopicConfig) -> Retention:
    """Return the limits for the local copies of uploaded records. The total limits apply too."""
    total = topic_retention(topic)
    ms, size = (
        min((limit for limit in limits if limit >= 0), default=-1)
        for limits in (
            (total.ms, topic.local_retention_ms),
            (total.bytes, topic.local_retention_bytes),
        )
    )
    return Retention(ms, size, compacts=False)


def topic_cleaner(
    settings: config.Settings, topic: config.TopicConfig, memory: MemoryBudget
) -> CleanerPolicy:
    """Return the policy by which the log cleaner compacts the topic."""
    return CleanerPolicy(
        min_cleanable_dirty_ratio=topic.min_cleanable_dirty_ratio,
        delete_retention_ms=topic.delete_retention_ms,
        min_compaction_lag_ms=topic.min_compaction_lag_ms,
        max_compaction_lag_ms=topic.max_compaction_lag_ms,
        map_keys=memory.key_map_bytes(settings) // BYTES_PER_KEY,
        is_native=native.is_used(settings.native_enable),
    )


def metadata_log(settings: config.Settings) -> LogSettings:
    return LogSettings(
        segment_bytes=SNAPSHOTS_PER_SEGMENT
        * settings.metadata_log_max_record_bytes_between_snapshots,
        index_interval_bytes=_index_interval(settings.log_index_interval_bytes),
        preallocate_bytes=min(METADATA_PREALLOCATE_BYTES, settings.log_preallocate_bytes),
        segment_ms=settings.log_roll_ms,
    )


GROUP_SETTINGS = (
    "group.min.session.timeout.ms",
    "group.max.session.timeout.ms",
    "group.initial.rebalance.delay.ms",
    "group.max.size",
    "group.consumer.session.timeout.ms",
    "group.consumer.min.session.timeout.ms",
    "group.consumer.max.session.timeout.ms",
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.min.heartbeat.interval.ms",
    "group.consumer.max.heartbeat.interval.ms",
    "group.consumer.assignment.interval.ms",
    "group.consumer.min.assignment.interval.ms",
    "group.consumer.max.assignment.interval.ms",
    "group.consumer.rebalance.heartbeat.interval.ms",
    "group.consumer.max.size",
    "group.consumer.assignors",
    "group.consumer.migration.policy",
    "group.share.session.timeout.ms",
    "group.share.heartbeat.interval.ms",
    "group.share.max.size",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "offsets.retention.check.interval.ms",
)
"""The settings that the function `groups` below reads."""


def groups(settings: config.Settings) -> GroupSettings:
    """Return the settings of the group coordinators."""
    migration_policy = settings.group_consumer_migration_policy.lower()
    return GroupSettings(
        min_session_timeout_ms=settings.group_min_session_timeout_ms,
        max_session_timeout_ms=settings.group_max_session_timeout_ms,
        initial_rebalance_delay_ms=settings.group_initial_rebalance_delay_ms,
        max_size=settings.group_max_size,
        consumer=ConsumerSettings(
            session_timeout_ms=settings.group_consumer_session_timeout_ms,
            min_session_timeout_ms=settings.group_consumer_min_session_timeout_ms,
            max_session_timeout_ms=settings.group_consumer_max_session_timeout_ms,
            heartbeat_interval_ms=settings.group_consumer_heartbeat_interval_ms,
            min_heartbeat_interval_ms=settings.group_consumer_min_heartbeat_interval_ms,
            max_heartbeat_interval_ms=settings.group_consumer_max_heartbeat_interval_ms,
            assignment_interval_ms=settings.group_consumer_assignment_interval_ms,
            min_assignment_interval_ms=settings.group_consumer_min_assignment_interval_ms,
            rebalance_heartbeat_interval_ms=settings.group_consumer_rebalance_heartbeat_interval_ms,
            max_assignment_interval_ms=settings.group_consumer_max_assignment_interval_ms,
            max_size=settings.group_consumer_max_size,
            assignors=tuple(settings.group_consumer_assignors.split(",")),
            upgrades=migration_policy in ("upgrade", "bidirectional"),
            downgrades=migration_policy in ("downgrade", "bidirectional"),
        ),
        share=ShareSettings(
            session_timeout_ms=settings.group_share_session_timeout_ms,
            heartbeat_interval_ms=settings.group_share_heartbeat_interval_ms,
            max_size=settings.group_share_max_size,
        ),
        offset_metadata_max_bytes=settings.offset_metadata_max_bytes,
        offsets_retention_ms=settings.offsets_retention_minutes * 60_000,
        offsets_retention_check_ms=settings.offsets_retention_check_interval_ms,
    )


TRANSACTION_SETTINGS = (
    "transaction.max.timeout.ms",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    "transactional.id.expiration.ms",
)
"""The settings that the function `transactions` below reads."""


def transactions(settings: config.Settings) -> TransactionSettings:
    """Return the settings of the transaction coordinators."""
    return TransactionSettings(
        max_timeout_ms=settings.transaction_max_timeout_ms,
        abort_check_ms=settings.transaction_abort_timed_out_transaction_cleanup_interval_ms,
        expiration_ms=settings.transactional_id_expiration_ms,
        expiration_check_ms=settings.transaction_remove_expired_transaction_cleanup_interval_ms,
    )


def topic_raft(settings: config.Settings) -> RaftSettings:
    """Return the timing of a partition's Raft group."""
    return RaftSettings(
        heartbeat_ms=settings.raft_heartbeat_interval_ms,
        election_min_ms=settings.raft_election_timeout_ms,
        election_max_ms=2 * settings.raft_election_timeout_ms,
        lag_ms=settings.replica_lag_time_max_ms,
        promote_lag_ms=max(PROMOTE_LAG_MS, 2 * settings.raft_heartbeat_interval_ms),
        producer_expiration_ms=settings.producer_id_expiration_ms,
    )


def metadata_raft(settings: config.Settings) -> RaftSettings:
    """Return the Raft settings of the metadata log.

    Its leader announces each commit immediately, so that the other brokers apply metadata changes
    without delay.
    """
    return dataclasses.replace(topic_raft(settings), eager_commit=True, start_needs_state=True)
