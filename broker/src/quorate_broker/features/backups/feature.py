"""Registers backups with the broker, which imports their service at its first use."""

from __future__ import annotations

import asyncio
import functools
import logging
import uuid
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.membership.genesis import Genesis, Wait
from quorate_broker.features.backups import restored_retention
from quorate_broker.features.backups.service import METHOD, RESTORE_METHOD
from quorate_broker.features.backups.service.last_backup import LastBackup
from quorate_broker.features.backups.shapes import RetentionHold, no_restore
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.feature import Answer, Feature, Requests, Tasks
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from quorate_broker.features.backups.service.restore import Restorer
    from quorate_broker.features.backups.service.service import BackupService
    from quorate_broker.interfaces.admin.http.openapi import Endpoint

log = logging.getLogger("quorate_broker.node.backups.feature")

UNTESTED_STORE = (
    "The object store %s is in Google Cloud Storage, with which Quorate is untested. Before you "
    "rely on it, take a backup, verify it and restore it"
)


class BackupFeature(Feature):
    """Implements `routes.BackupAccess` and `runtime.feature_ports.BackupHolds`."""

    def __init__(self, view: NodeView) -> None:
        super().__init__(view)
        self.pinned_logs: dict[str, Callable[[int], Awaitable[None]]] = {}
        self.unrestored: set[tuple[uuid.UUID, int]] = set()
        self.restore = no_restore()
        self._restorer: Restorer | None = None
        self._service: BackupService | None = None
        self._loaded = asyncio.Event()

    @functools.cached_property
    def last(self) -> LastBackup:
        return LastBackup(self.broker.resources)

    def prepare(self, resources: BrokerResources) -> None:
        settings = resources.settings
        for location in (settings.object_store, settings.restore_store):
            if location is not None and location.scheme == "gs":
                log.warning(UNTESTED_STORE, location.url)
        if settings.restore_store_url:
            self._load_restorer(resources)

    async def amend_genesis(self, genesis: Genesis) -> Genesis | None:
        return await self._restorer.add_plan(genesis) if self._restorer else genesis

    def formation_waits(self, wait: Wait | None) -> None:
        if self._restorer is not None:
            self._restorer.report_wait(wait)

    async def enter_cluster(self, resources: BrokerResources, genesis: Genesis) -> None:
        if self._restorer is not None or genesis.restore is not None:
            await self._load_restorer(resources).run(genesis)

    def tasks(self) -> Tasks:
        return {"backups": self._run()} if self._view.settings.object_store_url else {}

    def requests(self) -> Requests:
        return {METHOD: self._serve, RESTORE_METHOD: self._serve_restore}

    def routes(self) -> list[Endpoint]:
        from quorate_broker.features.backups import routes, store_routes

        return [*routes.routes(self), *store_routes.routes(self._view)]

    def metrics(self) -> Iterable[Metric]:
        from quorate_broker.features.backups import metrics

        report = self.last.report() if self._joined else None
        return () if report is None else metrics.collect(report)

    def report_retention_hold(self) -> RetentionHold:
        return restored_retention.report(self._joined.parts if self._joined else None)

    def require_backups(self) -> BackupService:
        self.require_serving()
        return self.load()

    def load(self) -> BackupService:
        """Return the service. Raises KafkaError if the broker has no object store."""
        if self._service is None:
            broker = self.broker
            if broker.parts.settings.object_store is None:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    "there is no object store for backups: set object.store.url on all brokers",
                )
            from quorate_broker.features.backups.service.service import BackupService

            transactions = broker.context.transactions
            self._service = BackupService(
                broker.resources, broker.parts, transactions, broker.disk_space, self.last
            )
            self._loaded.set()
        return self._service

    def _load_restorer(self, resources: BrokerResources) -> Restorer:
        if self._restorer is None:
            from quorate_broker.features.backups.service.restore import Restorer

            self._restorer = Restorer(resources, self.restore)
        return self._restorer

    async def _serve(self, body: bytes) -> bytes:
        await _import_service()
        return await self.load().serve(body)

    def _serve_restore(self, body: bytes) -> Answer:
        if self._restorer is None:
            message = "restore.store.url is not set: set it on all seeds"
            raise KafkaError(ErrorCode.INVALID_REQUEST, message)
        return self._restorer.serve()

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.last.run(), name="last backup")
            tasks.create_task(self._restore_topics(), name="topic restores")
            await self._loaded.wait()
            await self.load().run()

    async def _restore_topics(self) -> None:
        while True:
            await self.broker.parts.controller.changes.until(lambda: self.unrestored)
            await lazy_imports.retry("the restore of topics", _import_service)
            await self.load().topic_builder.run()


async def _import_service() -> None:
    await lazy_imports.prepare("features.backups.service.service")
