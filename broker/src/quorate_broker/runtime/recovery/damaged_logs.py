"""Plans the salvage of damaged logs for `recover`, a part in each survey.

A plan reads the whole log, which can take longer than a request may. The plans therefore stay in
memory until their files change or their partitions have a leader. Read next:
`log.recovery.salvage`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.errors import ReadError
from quorate_broker.core.log.recovery.salvage import Salvage
from quorate_broker.core.partition.lost_markers import LostMarkers

log = logging.getLogger("quorate_broker.node.replicas.damaged_logs")

SURVEY_BYTES = 256 << 20
"""What one survey reads of a log. A slow disk takes a few seconds for that."""


@dataclass(slots=True)
class Plan:
    group: str
    salvage: Salvage
    markers: LostMarkers
    files: list[tuple[str, int, int]]
    """The name, size and time of each file when the plan was begun."""
    is_complete: bool = False
    asked: set[int] = field(default_factory=set)
    """The brokers that have nothing for the holes (`borrowing`)."""


class DamagedLogs:
    """The plans of one broker. All methods block, and calls must not overlap."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._plans: dict[str, Plan] = {}

    def advance(self, folders: Mapping[str, tuple[str, int]]) -> list[Plan]:
        """Works on the plans for these folders, each given with its group and index interval, and
        forgets all others. A folder that cannot be read has no plan. Raises OSError."""
        for path in self._plans.keys() - folders.keys():
            self.forget(path)
        has_budget = True
        for path, (group, index_interval) in folders.items():
            try:
                plan = self._find(path, group, index_interval)
                if has_budget and not plan.is_complete:
                    has_budget = plan.is_complete = plan.salvage.scan(SURVEY_BYTES)
                    plan.files = self._list_files(path)  # the scan finishes interrupted renames
            except (ReadError, FileNotFoundError, NotADirectoryError) as error:
                log.warning("The intact records in %s cannot be listed: %s", path, error)
                self.forget(path)
            except OSError:
                self.forget(path)
                raise
        return list(self._plans.values())

    def _find(self, path: str, group: str, index_interval: int) -> Plan:
        files = self._list_files(path)
        if path in self._plans and self._plans[path].files != files:
            self.forget(path)
        if path not in self._plans:
            markers = LostMarkers()
            salvage = Salvage(self._disk, path, index_interval, markers)
            self._plans[path] = Plan(group, salvage, markers, files)
        return self._plans[path]

    def forget(self, path: str) -> None:
        if (plan := self._plans.pop(path, None)) is not None:
            plan.salvage.close()

    def _list_files(self, path: str) -> list[tuple[str, int, int]]:
        disk = self._disk
        files = (f"{path}/{name}" for name in sorted(disk.listdir(path)))
        return [(file, disk.size_of(file), disk.modified_ms(file)) for file in files]
