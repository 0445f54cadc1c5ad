"""Registers the catalog of tables with the broker. A cluster without tables imports none of it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.next_steps import Finding
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.core.metadata.topics.topic_names import TABLES_TOPIC
from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.consumer_lag.feature import ConsumerLagFeature
from quorate_broker.features.tables import calls, first_use, searches
from quorate_broker.interfaces.admin.view import Overview
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.feature import Feature, JoinedBroker, Tasks
from quorate_broker.shared import lazy_imports

if TYPE_CHECKING:
    from prometheus_client.core import Metric
    from starlette.applications import Starlette

    from quorate_broker.core.metadata.membership.genesis import Genesis
    from quorate_broker.features.erasure.rules.scope import Scope
    from quorate_broker.features.erasure.shapes import KeyPlace, KeySearchRequest
    from quorate_broker.features.tables.catalog.key_searches import KeySearches
    from quorate_broker.features.tables.catalog.leader import LedgerLeader
    from quorate_broker.features.tables.catalog.service import Catalog
    from quorate_broker.features.tables.rules.health import Tables
    from quorate_broker.interfaces.admin.http.openapi import Endpoint
    from quorate_broker.interfaces.web.authentication import SignIn
    from quorate_broker.runtime.resources import BrokerResources

WATCH_INTERVAL_S = 5.0
"""How often a broker renews its findings and metrics, while the cluster has a table."""


class TableFeature(Feature):
    """Every broker watches the tables for its findings. The cluster leader also has the metrics."""

    def __init__(self, view: NodeView, consumer_lag: ConsumerLagFeature) -> None:
        super().__init__(view)
        self._consumer_lag = consumer_lag
        self._is_used = asyncio.Event()
        self._topics_version = -1
        self._catalog: Catalog | None = None
        self._leader: LedgerLeader | None = None
        self._searches: KeySearches | None = None
        self._latest: Tables | None = None
        self._findings: tuple[Finding, ...] = ()
        self._is_restored = False
        """The genesis still says so when all restored topics are gone."""

    async def enter_cluster(self, resources: BrokerResources, genesis: Genesis) -> None:
        self._is_restored = genesis.restore is not None

    def join(self, broker: JoinedBroker) -> None:
        super().join(broker)
        broker.parts.calls.handle(calls.REQUESTS, self._serve)
        broker.parts.calls.handle(searches.PROGRESS, self._serve_search)
        self.metadata_changed(broker.context.image)

    def tasks(self) -> Tasks:
        return {"tables": self._watch()}

    def routes(self) -> list[Endpoint]:
        from quorate_broker.features.tables.catalog import routes

        return routes.routes(self.open_catalog, self._open_searches)

    def add_to(self, app: Starlette, sign_in: SignIn) -> None:
        """Serve the REST catalog on the port of `app`."""
        from quorate_broker.features.tables.catalog.entry import Entry

        app.add_middleware(Entry, open_catalog=self.open_catalog, sign_in=sign_in)

    def metadata_changed(self, image: Image) -> None:
        if image.topics_version == self._topics_version:
            return
        self._topics_version = image.topics_version
        if table_topics.is_used(image):
            self._is_used.set()
        else:
            self._is_used.clear()

    def leadership_changed(self, partition: Partition) -> None:
        if self._leader is not None and partition.name == f"{TABLES_TOPIC}-0":
            self._leader.forget()

    def findings(self, overview: Overview) -> Iterable[Finding]:
        return self._findings

    def metrics(self) -> Iterable[Metric]:
        if self._latest is None or not self.broker.parts.controller.leads:
            return ()
        from quorate_broker.features.tables.catalog import metrics

        return metrics.collect(self._latest)

    async def describe(self) -> Tables:
        return await (await self.open_catalog()).describe()

    async def open_catalog(self) -> Catalog:
        """Return the catalog. Raises KafkaError unless the broker serves clients."""
        self.require_serving()
        return await self._load_catalog()

    async def _load_catalog(self) -> Catalog:
        await lazy_imports.prepare(
            "features.tables.catalog.service", "features.tables.rules.findings"
        )
        from quorate_broker.features.tables.catalog.log_client import LogClient
        from quorate_broker.features.tables.catalog.service import Catalog

        if self._catalog is None:
            broker = self.broker
            self._catalog = Catalog(
                context=broker.context,
                log=LogClient(broker.context, broker.parts.calls),
                meter=self._consumer_lag.meter,
                store=broker.parts.store,
                catch_up=broker.parts.controller.catch_up,
            )
        return self._catalog

    async def search_keys(self, asked: KeySearchRequest, scope: Scope) -> list[KeyPlace]:
        """Return the tables' places in a search for a key. The metadata must be up to date."""
        may_have_files = self._is_restored or table_topics.may_have_files(self.broker.context.image)
        if not (asked.archives or may_have_files):
            return []
        return await (await self._open_searches()).search(asked, scope)

    async def _open_searches(self) -> KeySearches:
        catalog = await self.open_catalog()
        await lazy_imports.prepare("features.tables.catalog.key_searches")
        from quorate_broker.features.tables.catalog.key_searches import KeySearches

        if self._searches is None:
            parts = self.broker.parts
            self._searches = KeySearches(catalog, parts.calls, parts.random)
        return self._searches

    def _serve_search(self, progress: searches.Progress) -> searches.Taken:
        return self._searches.serve(progress) if self._searches else searches.Taken()

    async def _serve(self, request: calls.Request) -> object:
        await lazy_imports.prepare("features.tables.catalog.leader")
        from quorate_broker.features.tables.catalog.leader import LedgerLeader

        if self._leader is None:
            self._leader = LedgerLeader(self.broker.context)
        return await self._leader.serve(request)

    async def _watch(self) -> None:
        await self._is_used.wait()
        first_use.announce()
        catalog = await lazy_imports.retry("the catalog of tables", self._load_catalog)
        from quorate_broker.features.tables.rules import findings

        while True:
            self._latest = await catalog.describe(with_lag=self.broker.parts.controller.leads)
            found = tuple(findings.explain(self._latest, self._view.settings))
            if found != self._findings:
                self._findings = found
                self._view.refresh_soon()
            if not self._latest.tables:
                await self._is_used.wait()
            await asyncio.sleep(WATCH_INTERVAL_S)
