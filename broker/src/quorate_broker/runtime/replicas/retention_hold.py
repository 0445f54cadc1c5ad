"""Suspends the retention of restored topics.

The records in an old backup may be older than their topic's `retention.ms`. The hold leaves time to
read them, or to raise the retention. It gives way before a disk is full, unless it is strict
(`space_reclaimer`). Read next: `log_maintenance.retention`.
"""

from __future__ import annotations

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition
from quorate_broker.runtime.settings.component_settings import topic_retention
from quorate_broker.shared.config import Settings


def held_until_ms(topic: Topic, settings: Settings) -> int:
    """The wall-clock time before which retention deletes nothing, or 0."""
    return topic.restored_ms and topic.restored_ms + settings.restore_retention_hold_ms


def find_releasable(topic: Topic, partition: Partition, settings: Settings, now_ms: int) -> int:
    """Return the offset before which only a hold that is not strict keeps the records, or 0."""
    if settings.restore_retention_hold_strict or now_ms >= held_until_ms(topic, settings):
        return 0
    limits = topic_retention(topic.effective_config(settings))
    if not limits.deletes or partition.state.is_fenced:
        return 0
    end = partition.state.high_watermark
    start = partition.log.total_retention_start(now_ms, limits.ms, limits.bytes, end)
    return start if start > partition.log.planned_start else 0
