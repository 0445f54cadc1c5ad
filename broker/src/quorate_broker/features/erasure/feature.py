"""Registers searches and store surveys with the broker, which imports them at their first use."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.security.principal import Client, Operation, ResourceType
from quorate_broker.features.erasure.jobs import Jobs
from quorate_broker.features.erasure.shapes import (
    DISK_SEARCH,
    DiskSearchReply,
    DiskSearchRequest,
    DiskSearchResult,
    KeySearch,
    KeySearchRequest,
    KeySearchResult,
    StoreSurvey,
    StoreSurveyRequest,
    StoreSurveyResult,
)
from quorate_broker.features.registry.feature import RegistryFeature
from quorate_broker.features.tiering.feature import TieringFeature
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.feature import Feature, JoinedBroker, Tasks
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_broker.features.erasure.service.cluster_search import SearchTables
    from quorate_broker.features.erasure.service.key_counter import KeyCounter
    from quorate_broker.features.erasure.service.own_store import OwnStore
    from quorate_broker.interfaces.admin.http.openapi import Endpoint


class ErasureFeature(Feature):
    """Implements `routes.Erasure`."""

    def __init__(
        self,
        view: NodeView,
        tiering: TieringFeature,
        registry: RegistryFeature,
        search_tables: SearchTables,
    ) -> None:
        super().__init__(view)
        self._search_tables = search_tables
        self._registry = registry
        self._tiering = tiering
        self._searches: Jobs[KeySearchResult] = Jobs()
        self._disk_searches: Jobs[DiskSearchResult] = Jobs()
        self._surveys: Jobs[StoreSurveyResult] = Jobs()

    def tasks(self) -> Tasks:
        return {
            "key searches": self._searches.run(),
            "disk searches": self._disk_searches.run(),
            "store surveys": self._surveys.run(),
        }

    def join(self, broker: JoinedBroker) -> None:
        super().join(broker)
        broker.parts.calls.handle(DISK_SEARCH, self._serve_disk_search)

    def routes(self) -> list[Endpoint]:
        from quorate_broker.features.erasure import routes

        return routes.routes(self)

    async def search(
        self, job_id: str, asked: KeySearchRequest | None, client: Client
    ) -> KeySearch:
        """The result tells what a topic holds, so only the principal that has asked can get it."""
        self.require_serving()
        own_id = f"{job_id} of {client.principal}"
        if asked is not None:
            self._require(client, Operation.READ, [*asked.list_topics(), *asked.archives])
            if asked.erases:
                self._require(client, Operation.WRITE, asked.archives)
            self._searches.start(own_id, asked, functools.partial(self._search, asked, client))
        job = await self._searches.wait(own_id)
        return {"state": job.state, "error": job.error, "result": job.result}

    def _require(self, client: Client, operation: Operation, topics: Iterable[str]) -> None:
        authorizer = self.broker.resources.authorizer
        for name in topics:
            if not authorizer.allows(client, operation, ResourceType.TOPIC, name):
                message = f"{client.principal} may not {operation.name} the topic {name}"
                raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)

    async def survey(self, job_id: str, asked: StoreSurveyRequest | None) -> StoreSurvey:
        self.require_serving()
        if asked is not None:
            self._surveys.start(job_id, asked, functools.partial(self._survey, asked))
        job = await self._surveys.wait(job_id)
        return {"state": job.state, "error": job.error, "result": job.result}

    async def _serve_disk_search(self, request: DiskSearchRequest) -> DiskSearchReply:
        self.require_serving()
        job_id, asked = request
        self._disk_searches.start(job_id, asked, functools.partial(self._search_disk, asked))
        job = await self._disk_searches.wait(job_id)
        return DiskSearchReply(job.error, job.result)

    async def _search(self, asked: KeySearchRequest, client: Client) -> KeySearchResult:
        await lazy_imports.prepare("features.erasure.service.cluster_search")
        from quorate_broker.features.erasure.service.cluster_search import ClusterSearch

        shows = self.broker.resources.authorizer.shows
        may_read = functools.partial(shows, client, Operation.READ, ResourceType.TOPIC)
        parts = self.broker.parts
        store = self._open_own_store()
        search = ClusterSearch(
            parts.random, parts.calls, parts.controller, store, self._open_counter
        )
        return await search.search(asked, may_read, self._search_tables)

    async def _search_disk(self, asked: KeySearchRequest) -> DiskSearchResult:
        await lazy_imports.prepare("features.erasure.service.disk_search")
        await lazy_imports.prepare("features.erasure.service.own_store")
        from quorate_broker.features.erasure.rules.scope import Scope
        from quorate_broker.features.erasure.service import disk_search

        store = self._open_own_store()
        await store.catch_up()  # this broker may not know the newest links yet
        image = self.broker.parts.controller.image
        scope = Scope(asked.list_topics(), image, own_key_topics=asked.own_key_topics)
        counter = self._open_counter(asked)
        resources = self.broker.resources
        disk = resources.environment.disk
        return await disk_search.search(resources.datadir, disk, store.in_thread, scope, counter)

    def _open_counter(self, asked: KeySearchRequest) -> KeyCounter:
        """The broker reads the schemas in its own name, because no result shows a decoded key."""
        from quorate_broker.features.erasure.rules.wanted_keys import WantedKeys
        from quorate_broker.features.erasure.service.key_counter import KeyCounter
        from quorate_broker.features.registry.calls import Caller
        from quorate_broker.features.registry.client import RegistryClient
        from quorate_broker.features.registry.decoding import RecordDecoder

        loader = self._registry.loader
        decoder = None
        has_schemas = loader.is_enabled and SCHEMAS_TOPIC in self.broker.context.image.topics
        if asked.typed_keys and has_schemas:
            client = RegistryClient(loader.backend, Caller(is_broker=True))
            decoder = RecordDecoder(client, loader.worker, with_values=True)
        wanted = WantedKeys(asked.list_keys(), asked.typed_keys)
        return KeyCounter(wanted, decoder, self._open_own_store().in_thread)

    async def _survey(self, asked: StoreSurveyRequest) -> StoreSurveyResult:
        await lazy_imports.prepare("features.erasure.service.own_store")
        return await self._open_own_store().survey(asked)

    def _open_own_store(self) -> OwnStore:
        from quorate_broker.features.erasure.service.own_store import OwnStore

        parts = self.broker.parts
        return OwnStore(
            dynamic_config=parts.dynamic_config,
            clock=parts.clock,
            random=parts.random,
            controller=parts.controller,
            disks=parts.disks,
            tiering=parts.store,
            open_store=self.broker.resources.environment.open_store,
            usage=self._tiering.usage,
        )
