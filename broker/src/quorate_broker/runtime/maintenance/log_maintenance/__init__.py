"""Background work on logs, in tasks that a broker runs concurrently.

    `retention`    deletes old segments, and applies changed settings
    `compaction`   keeps the newest record of each key
    `deadlines`    makes compaction keep `max.compaction.lag.ms`, and reports on it
    `leftovers`    deletes the other copies of removed records
    `scrubbing`    verifies the bytes of old segments

Compaction and scrubbing are throttled, and run in threads. Internal topics have a compaction task
of their own.
"""

from __future__ import annotations

import asyncio
import logging

from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.maintenance.log_maintenance.compaction import LogCompaction
from quorate_broker.runtime.maintenance.log_maintenance.deadlines import CompactionDeadlines
from quorate_broker.runtime.maintenance.log_maintenance.leftovers import Leftovers
from quorate_broker.runtime.maintenance.log_maintenance.retention import LogRetention
from quorate_broker.runtime.maintenance.log_maintenance.scrubbing import LogScrubbing
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import config

log = logging.getLogger("quorate_broker.node.maintenance.log_maintenance")
"""The level of this logger applies to all tasks."""

WATCHED_SETTINGS = (
    *(row.name for row in config.TOPIC_SETTINGS.values()),
    "log.cleaner.backoff.ms",
    "log.cleaner.enable",
    "log.preallocate.bytes",
    "log.retention.check.interval.ms",
    "restore.retention.hold.ms",
    "log.retention.hours",
    "log.retention.minutes",
    "log.roll.hours",
    "log.scrub.interval.ms",
    "storage.full.policy",
)
"""A change of one of these settings wakes the tasks and is applied to the open logs."""


class LogMaintenance:
    """Runs retention, compaction and scrubbing for a broker. `run` is the background task."""

    def __init__(self, parts: BrokerComponents, disks: Disks, disk_space: DiskSpaceMonitor) -> None:
        self.retention = LogRetention(parts, disk_space)
        self.leftovers = Leftovers(parts)
        self.compaction, self.internal_compaction = (
            LogCompaction(parts, disks, disk_space, self.leftovers, is_internal)
            for is_internal in (False, True)
        )
        self.deadlines = CompactionDeadlines(parts, self.compaction, self.internal_compaction)
        self.scrubbing = LogScrubbing(parts, disks)
        parts.dynamic_config.on_change(WATCHED_SETTINGS, self._apply_settings)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.retention.run(), name="retention")
            tasks.create_task(self.compaction.run(), name="cleaner")
            tasks.create_task(self.internal_compaction.run(), name="cleaner of internal topics")
            tasks.create_task(self.deadlines.run(), name="compaction deadlines")
            tasks.create_task(self.leftovers.run(), name="leftovers")
            tasks.create_task(self.scrubbing.run(), name="scrubber")

    def _apply_settings(self) -> None:
        """After a change of settings, run every task now, including time-based retention."""
        self.retention.apply_settings()
        self.compaction.wake()
        self.internal_compaction.wake()
        self.deadlines.wake()
        self.scrubbing.wake()
