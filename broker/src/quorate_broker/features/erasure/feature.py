"""Registers searches and store surveys with the broker, which imports them at their first use."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

import msgspec

from quorate_broker.core.security.principal import Client, Operation, ResourceType
from quorate_broker.features.erasure.jobs import Jobs
from quorate_broker.features.erasure.shapes import (
    DISK_SEARCH_METHOD,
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
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.feature import Feature, Requests, Tasks
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_broker.interfaces.admin.http.openapi import Endpoint


class ErasureFeature(Feature):
    """Implements `routes.Erasure`."""

    def __init__(self, view: NodeView) -> None:
        super().__init__(view)
        self._searches: Jobs[KeySearchResult] = Jobs()
        self._disk_searches: Jobs[DiskSearchResult] = Jobs()
        self._surveys: Jobs[StoreSurveyResult] = Jobs()

    def tasks(self) -> Tasks:
        return {
            "key searches": self._searches.run(),
            "disk searches": self._disk_searches.run(),
            "store surveys": self._surveys.run(),
        }

    def requests(self) -> Requests:
        return {DISK_SEARCH_METHOD: self._serve_disk_search}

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
            authorizer = self.broker.resources.authorizer
            if not authorizer.allows(client, Operation.READ, ResourceType.TOPIC, asked.topic):
                message = f"{client.principal} may not READ the topic {asked.topic}"
                raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)
            self._searches.start(own_id, asked, functools.partial(self._search, asked, client))
        job = await self._searches.wait(own_id)
        return {"state": job.state, "error": job.error, "result": job.result}

    async def survey(self, job_id: str, asked: StoreSurveyRequest | None) -> StoreSurvey:
        self.require_serving()
        if asked is not None:
            self._surveys.start(job_id, asked, functools.partial(self._survey, asked))
        job = await self._surveys.wait(job_id)
        return {"state": job.state, "error": job.error, "result": job.result}

    async def _serve_disk_search(self, body: bytes) -> bytes:
        self.require_serving()
        job_id, asked = msgspec.msgpack.decode(body, type=DiskSearchRequest)
        self._disk_searches.start(job_id, asked, functools.partial(self._search_disk, asked))
        job = await self._disk_searches.wait(job_id)
        return msgspec.msgpack.encode(DiskSearchReply(job.error, job.result))

    async def _search(self, asked: KeySearchRequest, client: Client) -> KeySearchResult:
        await lazy_imports.prepare("features.erasure.service.cluster_search")
        from quorate_broker.features.erasure.service import cluster_search

        shows = self.broker.resources.authorizer.shows
        may_read = functools.partial(shows, client, Operation.READ, ResourceType.TOPIC)
        return await cluster_search.search(self.broker, asked, self._serve_disk_search, may_read)

    async def _search_disk(self, asked: KeySearchRequest) -> DiskSearchResult:
        await lazy_imports.prepare("features.erasure.service.disk_search")
        from quorate_broker.features.erasure.service import disk_search

        return await disk_search.search(self.broker, asked)

    async def _survey(self, asked: StoreSurveyRequest) -> StoreSurveyResult:
        await lazy_imports.prepare("features.erasure.service.own_store")
        from quorate_broker.features.erasure.service import own_store

        return await own_store.survey(self.broker, asked)
