"""Reports the replicas that stay offline on this broker, with their error, as its conditions.

Read next: `replica_recovery`, which brings them back, and `core.metadata.conditions`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from quorate_broker.core.log.disk import FULL
from quorate_broker.core.metadata.conditions import MAX_NAMED, Condition, Trouble
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.recovery.replica_recovery import is_damage
from quorate_broker.runtime.replicas import group_names

INTERVAL_S = 0.5
"""A replica that is repaired at once is back before the first report."""


async def report(parts: BrokerComponents) -> None:
    """The background task. It sleeps while all replicas are online."""
    has_failed = parts.replica_manager.has_failed
    while True:
        await has_failed.wait()
        await asyncio.sleep(INTERVAL_S)
        if not (failures := dict(_list_failures(parts))):
            has_failed.clear()
        if parts.settings.node_id in parts.leaders.short:  # that finding has the better steps
            failures = {path: one for path, one in failures.items() if not _is_full(one)}
        for kind in Trouble.REPLICA_OFFLINE, Trouble.REPLICA_DAMAGED:
            is_damaged = kind is Trouble.REPLICA_DAMAGED
            paths = sorted(path for path, one in failures.items() if is_damage(one) == is_damaged)
            if paths:
                reason = str(failures[paths[0]])
                named = tuple(paths[:MAX_NAMED])
                parts.conditions.report(Condition(kind, reason, (), named, len(paths)))
            else:
                parts.conditions.clear(kind)


def _list_failures(parts: BrokerComponents) -> Iterator[tuple[str, BaseException]]:
    me = parts.settings.node_id
    for group, error in parts.replica_manager.list_failures():
        found = group_names.find_partition(parts.controller.image, group)
        if found is not None and me in found[1].replicas:
            yield f"{found[0].name}/{found[1].index}", error


def _is_full(error: BaseException) -> bool:
    return isinstance(error, OSError) and error.errno in FULL
