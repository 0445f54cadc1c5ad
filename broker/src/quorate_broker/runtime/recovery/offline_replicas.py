"""Reports the replicas that stay offline on this broker, with their error, as its conditions.

Read next: `replica_recovery`, which brings them back, and `core.metadata.conditions`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from quorate_broker.core.log.disk import FULL
from quorate_broker.core.metadata.conditions import MAX_NAMED, Condition, Conditions, Trouble
from quorate_broker.core.metadata.image import Image
from quorate_broker.runtime.recovery.replica_recovery import is_damage
from quorate_broker.runtime.replicas import group_names
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager

INTERVAL_S = 0.5
"""A replica that is repaired at once is back before the first report."""


class OfflineReplicas:
    """`run` is the background task. It sleeps while all replicas are online."""

    def __init__(
        self,
        node_id: int,
        replica_manager: ReplicaManager,
        image: Image,
        leaders: Leaders,
        conditions: Conditions,
    ) -> None:
        self._me = node_id
        self._replica_manager = replica_manager
        self._image = image
        self._leaders = leaders
        self._conditions = conditions

    async def run(self) -> None:
        has_failed = self._replica_manager.has_failed
        while True:
            await has_failed.wait()
            await asyncio.sleep(INTERVAL_S)
            if not (failures := dict(self._list_failures())):
                has_failed.clear()
            self._report(failures)

    def _report(self, failures: dict[str, BaseException]) -> None:
        if self._me in self._leaders.short:  # that finding has the better steps
            failures = {path: one for path, one in failures.items() if not _is_full(one)}
        for kind in Trouble.REPLICA_OFFLINE, Trouble.REPLICA_DAMAGED:
            is_damaged = kind is Trouble.REPLICA_DAMAGED
            paths = sorted(path for path, one in failures.items() if is_damage(one) == is_damaged)
            if paths:
                reason = str(failures[paths[0]])
                named = tuple(paths[:MAX_NAMED])
                self._conditions.report(Condition(kind, reason, (), named, len(paths)))
            else:
                self._conditions.clear(kind)

    def _list_failures(self) -> Iterator[tuple[str, BaseException]]:
        for group, error in self._replica_manager.list_failures():
            found = group_names.find_partition(self._image, group)
            if found is not None and self._me in found[1].replicas:
                yield f"{found[0].name}/{found[1].index}", error


def _is_full(error: BaseException) -> bool:
    return isinstance(error, OSError) and error.errno in FULL
