"""Measures the disk and the topics on it for `disk_forecast`, which only the operator uses."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable

from quorate_broker.core.metadata.image import Topic
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.settings.component_settings import (
    topic_local_retention,
    topic_retention,
)
from quorate_broker.runtime.storage.disk_forecast import INTERVAL_MS, TopicUsage, Usage
from quorate_broker.shared import config, pacing

PARTITIONS_PER_INTERVAL = 500
"""A cluster with more partitions is measured less often, so that the work stays the same."""


async def feed_forecast(
    parts: BrokerComponents,
    disk: DiskSpaceMonitor,
    is_copying: Callable[[], bool],
    changed: Callable[[], None],
) -> None:
    """Measure forever, and call `changed` whenever the disk needs another size."""
    while True:
        intervals = max(1, parts.controller.image.partition_count / PARTITIONS_PER_INTERVAL)
        await asyncio.sleep(intervals * INTERVAL_MS / 1000)
        if not disk.is_measured:
            continue
        topics = await _measure_topics(parts)
        usage = Usage(disk.usable_bytes, disk.free_bytes, disk.reserve_bytes)
        now_ms = parts.clock.monotonic_ms()
        if parts.disk_forecast.record(now_ms, usage, is_copying=is_copying(), topics=topics):
            changed()


async def _measure_topics(parts: BrokerComponents) -> dict[uuid.UUID, TopicUsage]:
    sizes: dict[uuid.UUID, list[int]] = {}
    found = {}
    image = parts.controller.image
    async for topic, info in pacing.paced(image.list_partitions(), in_background=True):
        partition = parts.replica_manager.peek(topic.id, info.index)
        if partition is not None and not partition.is_stopped:
            sizes.setdefault(topic.id, []).append(partition.log.size_bytes)
    async for topic_id, replicas in pacing.paced(sizes.items(), in_background=True):
        if (current := image.topics_by_id.get(topic_id)) is not None:
            found[topic_id] = describe(current, parts.settings, replicas)
    return found


def describe(topic: Topic, settings: config.Settings, sizes: list[int]) -> TopicUsage:
    """Return the usage of a topic whose local replicas have these sizes."""
    wanted = topic.effective_config(settings)
    limits = topic_local_retention(wanted) if wanted.uploads else topic_retention(wanted)
    return TopicUsage(
        sum(sizes),
        -1 if limits.bytes < 0 else limits.bytes * len(sizes),
        -1 if limits.ms < 0 else limits.ms + settings.log_retention_check_interval_ms,
        wanted.segment_bytes * len(sizes),
        wanted.segment_ms,
    )
