"""Watches the folder retired/ of the data directory.

An outdated log is deleted once its partition is fully replicated without it. All other files wait
for the administrator, because the broker cannot prove that the cluster has all their records. The
broker reports them as a condition when they crowd the disk, or when a partition needs them, and
whenever they have records that a leader lacks.
Read next: `log.retired`, `features.retired`, and `raft.purges` for why a log becomes outdated.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import uuid
from collections.abc import Sequence
from dataclasses import dataclass

from quorate_broker.core.log import reserve, retired
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import group_names
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock

log = logging.getLogger("quorate_broker.node.replicas.retired_logs")

INTERVAL_S = 2.0
"""How soon a finding ends after an administrator has removed the files. Only names are read."""
CUT_REPORT_MS = 24 * 3_600_000
"""A long cut is reported for a day. An ordinary crash can cause one, and must not leave a finding
that only an administrator could end."""
SURVEY_INTERVAL_MS = 30_000
"""How often all files are measured while they crowd the disk. Otherwise that happens only when the
names in retired/ change."""


@dataclass(eq=False, kw_only=True)
class RetiredLogs:
    """`run` is the background task. It sleeps while retired/ is empty."""

    root: str
    """The data directory."""
    disk: Disk
    disks: Disks
    disk_space: DiskSpaceMonitor
    controller: Controller
    replica_manager: ReplicaManager
    leaders: Leaders
    conditions: Conditions
    clock: Clock

    def __post_init__(self) -> None:
        self._contents = retired.Contents()
        self._survey_due_ms = 0

    async def run(self) -> None:
        has_retired = self.replica_manager.has_retired
        while True:
            has_changed = has_retired.is_set()
            has_retired.clear()
            try:
                await self._manage(has_changed)
                is_idle = not self._contents.names
            except OSError as error:
                log.warning("The files in %s/retired cannot be managed: %s", self.root, error)
                is_idle = False
                await asyncio.sleep(SURVEY_INTERVAL_MS / 1000)
            self._report_last_copies()
            self._report_size()
            self._report_kept()
            await waiting.at_most(None if is_idle else INTERVAL_S, has_retired.wait())

    async def _manage(self, has_changed: bool) -> None:
        """Deletions come last, so that a failing one does not keep the findings from changing."""
        await self._survey(has_changed)
        await self._remove_outdated()
        if any(map(retired.is_discarded, self._contents.names)):
            remove = functools.partial(retired.remove_discarded, self.disk, self.root)
            await self.disks.call(remove, WorkQueue.SLOW)
            await self._survey(has_changed=False)

    async def _survey(self, has_changed: bool) -> None:
        now_ms = self.clock.monotonic_ms()
        names = await self.disks.call(lambda: retired.list_names(self.disk, self.root))
        self.replica_manager.has_retired_files = bool(names)
        is_due = self._is_crowded() and now_ms >= self._survey_due_ms
        if has_changed or is_due or names != self._contents.names:
            self._contents = await self.disks.call(lambda: retired.survey(self.disk, self.root))
            self._survey_due_ms = now_ms + SURVEY_INTERVAL_MS
            self.replica_manager.retired_log_bytes = self._contents.log_bytes
        if names and not self.disk_space.is_measured:
            await self.disk_space.measure()

    async def _remove_outdated(self) -> None:
        for group, path in self._contents.outdated:
            if not self._is_needed(group):
                await self._remove(group, path)

    async def _remove(self, group: str, path: str) -> None:
        manager = self.replica_manager
        if await manager.discard_retired(path, lambda: self.disk.exists(path)):
            log.info("%s: deleted the outdated log %s", manager.names(group), path)

    def _is_crowded(self) -> bool:
        """Whether the disk could not take as many bytes again, as copying the logs would need."""
        size = self._contents.size_bytes
        space = self.disk_space
        return size >= space.reserve_bytes and space.has_less(reserve.TO_START, size)

    def _report_size(self) -> None:
        if self._is_crowded():
            size = self._contents.size_bytes
            percent = max(1, round(100 * size / max(1, size, self.disk_space.total_bytes)))
            reason = f"{self.root}/{retired.FOLDER} takes {percent}% of the disk"
            self.conditions.report(Condition(Trouble.RETIRED_FILES, reason))
        else:
            self.conditions.clear(Trouble.RETIRED_FILES)

    def _report_kept(self) -> None:
        oldest_ms = self.clock.wall_ms() - CUT_REPORT_MS
        recent = [cut for cut in self._contents.cuts if cut.modified_ms >= oldest_ms]
        self._report_folders(Trouble.RECORDS_DIVERGED, self._contents.diverged)
        self._report_folders(Trouble.RECORDS_CUT, recent)

    def _report_folders(self, kind: Trouble, folders: Sequence[retired.Kept]) -> None:
        conditions = self.conditions
        if not folders:
            conditions.clear(kind)
            return
        image = self.controller.image
        partitions = (group_names.find_partition(image, kept.group) for kept in folders)
        paths = {f"{topic.name}/{info.index}" for topic, info in filter(None, partitions)}
        where = folders[0].path
        if len(folders) > 1:
            where += f" and {len(folders) - 1} more of its kind"
        conditions.report(Condition(kind, where, (), tuple(sorted(paths))))

    def _report_last_copies(self) -> None:
        image = self.controller.image
        paths = []
        for group in self._contents.groups:
            has_leader = self.leaders.get(group).leader_id != NO_LEADER
            found = None if has_leader else group_names.find_partition(image, group)
            if found and found[1].needs_recovery(image.members):
                paths.append(f"{found[0].name}/{found[1].index}")
        if paths:
            folder = f"{self.root}/{retired.FOLDER}"
            self.conditions.report(Condition(Trouble.RETIRED_LOGS, folder, (), (*sorted(paths),)))
        else:
            self.conditions.clear(Trouble.RETIRED_LOGS)

    def _is_needed(self, group: str) -> bool:
        """Whether the partition may still exist, and lacks one of its replicas."""
        image = self.controller.image
        (name, _, index) = group.rpartition("-")
        try:
            topic_id = uuid.UUID(name)
            number = int(index)
        except ValueError:
            return True  # the broker has not created this folder
        if not self.controller.caught_up or topic_id in image.deleted_topics:
            return True
        topic = image.topics_by_id.get(topic_id)
        if topic is None or number >= len(topic.partitions):
            return False
        info = topic.partitions[number]
        local = self.replica_manager.by_group(group)
        in_sync = set(self.leaders.get(group).isr)
        is_copying = local is not None and local.state.is_lost
        return is_copying or info.target is not None or not in_sync.issuperset(info.replicas)
