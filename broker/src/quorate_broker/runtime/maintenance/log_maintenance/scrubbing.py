"""Scrubs logs: verifies the checksums of all their files once per `log.scrub.interval.ms`.

The reads are throttled. Read next: `log.recovery.scrub`.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from random import Random

from quorate_broker.core.log.recovery.scrub import Damage, Scrub, find_damaged_files
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_broker.runtime.maintenance.log_maintenance.task import MaintenanceTask, take_offline
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared import pacing

log = logging.getLogger("quorate_broker.node.maintenance.log_maintenance.scrubbing")

CHECK_INTERVAL_S = 10.0
STEP_BYTES = 1 << 20
MIN_WHOLE_INTERVAL_MS = 30_000
"""The files that still change are verified no more often than this. Until the kernel expires a
written page, which takes this long, a read would only find it in the page cache."""


@dataclass(eq=False, kw_only=True)
class LogScrubbing(MaintenanceTask):
    """Verifies the logs of a broker in the background task `run`."""

    random: Random
    controller: Controller
    disks: Disks

    def __post_init__(self) -> None:
        super().__post_init__()
        self._whole_due_ms: dict[Partition, int] = {}

    async def run(self) -> None:
        """Scrub each log once per interval, starting at a random time to spread the load."""
        due: dict[Partition, int] = {}
        before_ms = 0
        while True:
            interval_ms = self._settings.log_scrub_interval_ms
            if interval_ms != before_ms:
                due.clear()
                before_ms = interval_ms
            if interval_ms == 0:
                await self._wait()
                continue
            await self._wait(min(CHECK_INTERVAL_S, interval_ms / 1000))
            if self._settings.log_scrub_interval_ms != interval_ms:
                continue
            now_ms = self.clock.monotonic_ms()
            draw = self.random.randrange
            first_ms = now_ms + max(MIN_WHOLE_INTERVAL_MS, interval_ms // 2)
            metadata_due_ms = due.get(self.controller.partition, first_ms)
            due = {
                partition: due[partition] if partition in due else now_ms + draw(interval_ms)
                async for _, partition in pacing.paced(self.logs)
            }
            metadata = self.controller.partition
            due[metadata] = metadata_due_ms
            not_before_ms = now_ms + MIN_WHOLE_INTERVAL_MS
            self._whole_due_ms = {one: self._whole_due_ms.get(one, not_before_ms) for one in due}
            first = min(due, key=due.__getitem__, default=None)
            if first is not None and due[first] <= now_ms:
                is_whole = self._whole_due_ms[first] <= now_ms
                await self.scrub(first, is_whole=is_whole)
                if is_whole:
                    del self._whole_due_ms[first]
                due[first] = self.clock.monotonic_ms() + interval_ms

    async def scrub(self, partition: Partition, *, is_whole: bool = False) -> None:
        """Read and verify the inactive segments of one log, and with `is_whole` its other files."""
        found = partition.log
        if is_whole and not partition.is_stopped:
            await self._mend_files(partition)
        round_ = Scrub(found, includes_active=is_whole)
        while partition.log is found and not partition.is_stopped:
            before = round_.bytes_read
            try:
                with partition.busy():
                    damage = await self.disks.call(lambda: round_.step(STEP_BYTES), WorkQueue.SLOW)
            except OSError as error:
                if not partition.is_stopped:
                    take_offline(partition, error)
                return
            if damage is None:
                return
            if partition.log is found and not partition.is_stopped:
                _handle_damage(partition, [one for one in damage if round_.is_current(one)])
            rate = self._settings.log_scrub_max_bytes_per_second
            await asyncio.sleep((round_.bytes_read - before) / rate)

    async def _mend_files(self, partition: Partition) -> None:
        found = partition.log
        has_snapshot = found.state is not None
        try:
            damaged = await self.disks.call(
                lambda: find_damaged_files(found.disk, found.path, has_snapshot), WorkQueue.SLOW
            )
        except OSError as error:
            log.warning("%s: the checkpoint cannot be verified: %s", partition.name, error)
            return
        if damaged and partition.log is found and not partition.is_stopped:
            for name, what in damaged.items():
                log.error("%s/%s is damaged, and is written again: %s", found.path, name, what)
            with partition.changing():
                found.rewrite_files()


def _handle_damage(partition: Partition, damage: list[Damage]) -> None:
    for part in damage:
        log.error("%s: %s", partition.name, part.what)
    bad = [one.what for one in damage if not one.harmless]
    if bad:
        take_offline(partition, CorruptReplica(bad[0]))
