"""Measures the disk and the topics on it for `disk_forecast`, which only the operator uses."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable
from dataclasses import dataclass

from quorate_broker.core.metadata.image import Topic
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.settings.component_settings import (
    topic_local_retention,
    topic_retention,
)
from quorate_broker.runtime.storage.disk_forecast import (
    INTERVAL_MS,
    DiskForecast,
    TopicUsage,
    Usage,
)
from quorate_broker.shared import config, pacing
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig

PARTITIONS_PER_INTERVAL = 500
"""A cluster with more partitions is measured less often, so that the work stays the same."""


@dataclass(eq=False, kw_only=True)
class UsageMeter:
    """Feeds `forecast` with measurements, in the background task `run`."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    controller: Controller
    replica_manager: ReplicaManager
    disk_space: DiskSpaceMonitor
    forecast: DiskForecast

    async def run(self, is_copying: Callable[[], bool], changed: Callable[[], None]) -> None:
        """Measure forever, and call `changed` whenever the disk needs another size."""
        disk = self.disk_space
        while True:
            intervals = max(1, self.controller.image.partition_count / PARTITIONS_PER_INTERVAL)
            await asyncio.sleep(intervals * INTERVAL_MS / 1000)
            if not disk.is_measured:
                continue
            topics = await self._measure_topics()
            usage = Usage(disk.usable_bytes, disk.free_bytes, disk.reserve_bytes)
            now_ms = self.clock.monotonic_ms()
            if self.forecast.record(now_ms, usage, is_copying=is_copying(), topics=topics):
                changed()

    async def _measure_topics(self) -> dict[uuid.UUID, TopicUsage]:
        sizes: dict[uuid.UUID, list[int]] = {}
        found = {}
        image = self.controller.image
        async for topic, info in pacing.paced(image.list_partitions(), in_background=True):
            partition = self.replica_manager.peek(topic.id, info.index)
            if partition is not None and not partition.is_stopped:
                sizes.setdefault(topic.id, []).append(partition.log.size_bytes)
        async for topic_id, replicas in pacing.paced(sizes.items(), in_background=True):
            if (current := image.topics_by_id.get(topic_id)) is not None:
                found[topic_id] = describe(current, self.dynamic_config.current, replicas)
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
