"""Knows the time of the cluster's newest complete backup, for the metrics.

The broker that completes a backup notifies the others. Each broker also lists the store from
time to time, which covers restarts and deleted backups. Read next: `service`.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from quorate_broker.features.backups.shapes import BackupReport
from quorate_broker.runtime.resources import BrokerResources

if TYPE_CHECKING:
    from quorate_broker.features.backups.rules.formats import Manifest
    from quorate_broker.shared.object_store.store import StoredObject

log = logging.getLogger("quorate_broker.node.backups.last_backup")

INTERVAL_S = 900
RETRY_S = 60


class LastBackup:
    def __init__(self, resources: BrokerResources) -> None:
        self._resources = resources
        self._cut_ms: int | None = None
        """0 if there is no backup, and None before the first listing has ended."""

    def record(self, cut_ms: int) -> None:
        self._cut_ms = max(cut_ms, self._cut_ms or 0)

    def report(self) -> BackupReport | None:
        if self._cut_ms is None:
            return None
        age_ms = max(0, self._resources.environment.clock.wall_ms() - self._cut_ms)
        return BackupReport(self._cut_ms / 1000, age_ms / 1000 if self._cut_ms else float("inf"))

    async def run(self) -> None:
        from quorate_broker.features.backups.rules import formats
        from quorate_broker.features.backups.store import reading
        from quorate_broker.shared.object_store.store import StoreError

        location = self._resources.settings.object_store
        environment = self._resources.environment
        assert location is not None
        store = environment.open_store(location, environment.random)
        cache: dict[StoredObject, Manifest] = {}
        while True:
            before = self._cut_ms
            try:
                manifests = (await reading.list_manifests(store, cache)).manifests
            except (StoreError, formats.BackupError) as error:
                log.debug("The backups cannot be listed: %s", error)
                self.record(0)
                await asyncio.sleep(RETRY_S)
                continue
            complete = formats.only_complete(manifests)
            newest = formats.newest(complete, cluster_id=self._resources.peers.cluster_id)
            if self._cut_ms == before:
                self._cut_ms = newest.cut_ms if newest else 0
            await asyncio.sleep(INTERVAL_S)
