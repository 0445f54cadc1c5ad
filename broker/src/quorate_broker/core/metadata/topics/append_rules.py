"""The rules that a batch must meet before it is appended to a topic.

Read next: `kafka.produce.batch_appender`, which applies them.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.metadata.topics import schema_rules
from quorate_broker.core.wire.limits import LIMITS
from quorate_broker.shared import config, native

PRODUCER = "producer"
"""The compression type that keeps batches as their producer compressed them."""

MAX_BATCH_BYTES = 100 << 20
"""The upper bound on `max.message.bytes`. A batch must fit into one replication message."""


@dataclass(frozen=True, slots=True)
class AppendRules:
    """The append rules of one topic, derived from its effective settings."""

    max_message_bytes: int
    needs_keys: bool
    """Whether records need a key, because the topic is compacted."""
    log_append_time: bool
    """Whether the broker's time replaces the producer's timestamp."""
    max_behind_ms: int
    """`message.timestamp.before.max.ms`, which applies only to the producer's timestamps."""
    max_ahead_ms: int
    """`message.timestamp.after.max.ms`, which applies only to the producer's timestamps."""
    compression: str
    """The topic's `compression.type`: producer, uncompressed, gzip, snappy, lz4 or zstd."""
    compression_level: int
    """The compression level for that codec, or -1 for the codec's default."""
    checks_natively: bool = False
    """Whether the native extension validates the records. The result is the same as in Python."""
    max_record_bytes: int | None = None
    """`max.decompressed.message.bytes`, or None if the limit for whole batches is stricter."""
    schemas: schema_rules.SchemaRules | None = None
    """None if the topic does not check its records against schemas."""


def append_rules(settings: config.Settings, topic: config.TopicConfig) -> AppendRules:
    """Derive the rules from the settings of the broker and of the topic."""
    levels = {
        "gzip": topic.compression_gzip_level,
        "lz4": topic.compression_lz4_level,
        "zstd": topic.compression_zstd_level,
    }
    record_bytes = topic.max_decompressed_message_bytes
    return AppendRules(
        max_message_bytes=min(MAX_BATCH_BYTES, topic.max_message_bytes),
        needs_keys=topic.compacts,
        log_append_time=topic.message_timestamp_type == "LogAppendTime",
        max_behind_ms=topic.message_timestamp_before_max_ms,
        max_ahead_ms=topic.message_timestamp_after_max_ms,
        compression=topic.compression_type,
        compression_level=levels.get(topic.compression_type, -1),
        checks_natively=native.is_used(settings.native_enable),
        max_record_bytes=record_bytes if record_bytes < LIMITS.decompressed_bytes else None,
        schemas=schema_rules.derive(topic),
    )
