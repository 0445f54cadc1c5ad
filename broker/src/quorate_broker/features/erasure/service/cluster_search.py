"""Searches a whole cluster for a key: the disks of all brokers, and then the object store.

A kind of place is clean only if all of it was read. A broker that is down, and a store that fails,
are reported as unknown. Read next: `disk_search`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from random import Random

from quorate_broker.core.metadata.image import Image
from quorate_broker.features.erasure.rules.matching import Places, hide, make_place
from quorate_broker.features.erasure.rules.scope import Scope, Subject, find_moved
from quorate_broker.features.erasure.service.own_store import OwnStore
from quorate_broker.features.erasure.service.store_search import StoreSearch
from quorate_broker.features.erasure.shapes import (
    DISK_SEARCH,
    DiskSearchReply,
    DiskSearchRequest,
    DiskSearchResult,
    KeyPlace,
    KeySearchRequest,
    KeySearchResult,
    PlaceKind,
)
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.text import counted

_ON_DISKS: tuple[PlaceKind, ...] = ("brokers", "dead_letters", "deleted_topics")


class ClusterSearch:
    """Runs a search on the broker that a user has asked."""

    def __init__(
        self, random: Random, calls: Calls, controller: Controller, own_store: OwnStore
    ) -> None:
        self._random = random
        self._calls = calls
        self._controller = controller
        self._own_store = own_store

    async def search(
        self, asked: KeySearchRequest, may_read: Callable[[str], bool]
    ) -> KeySearchResult:
        """`may_read` returns whether the client may read a topic. Raises KafkaError."""
        await self._own_store.catch_up()
        image = self._controller.image
        placed = list(image.topics.values())
        request = self._random.randbytes(12).hex(), asked
        node_ids = sorted({member.node_id for member in image.members})

        results = await asyncio.gather(*(self._search_disk(one, request) for one in node_ids))
        await self._own_store.catch_up()
        letter_topics = [name for result in results for name in result.letter_topics]
        scope = Scope(asked.topic, image, letter_topics)
        left = [place for result in results for place in result.places]
        left += map(_describe_moved, find_moved(scope, placed, self._controller.image))
        left += await self._search_store(scope, asked.key)
        names = {*scope.list_searched(), *(place["topic"] for place in left)} - {""}
        left = hide(left, {name for name in names if not may_read(name)})
        clean = [make_place(kind, counted(len(node_ids), "broker")) for kind in _ON_DISKS]
        store = "no object store" if self._own_store.is_absent() else "object store"
        clean.append(make_place("store", store))
        places = []
        for whole in clean:
            places += [place for place in left if place["kind"] == whole["kind"]] or [whole]
        return {
            "cluster_id": image.cluster_id,
            "has_topic": asked.topic in image.topics,
            "places": places,
            "related_clusters": _find_related(image, asked.topic),
        }

    async def _search_disk(self, node_id: int, request: DiskSearchRequest) -> DiskSearchResult:
        reply = DiskSearchReply("", None)
        try:
            while reply.result is None and not reply.error:  # each request waits for a while
                reply = await self._calls.ask(node_id, DISK_SEARCH, request)
            why = reply.error
        except NoResponse:
            why = "it does not respond"
        except KafkaError as error:
            why = message_of(error)
        if reply.result is not None:
            return reply.result
        places = Places()
        for kind in _ON_DISKS:
            where = f"broker {node_id}"
            places.add_unknown(make_place(kind, where), f"broker {node_id} was not searched: {why}")
        return DiskSearchResult(places.list_all(), [])

    async def _search_store(self, scope: Scope, key: bytes) -> list[KeyPlace]:
        whole = make_place("store", "object store")
        if self._own_store.is_absent():
            return []
        try:
            store = await self._own_store.open_verified()
            uploads = await self._own_store.find_abandoned_uploads()
        except KafkaError as error:
            return [{**whole, "state": "unknown", "note": message_of(error)}]
        places = await StoreSearch(store, self._own_store.in_thread, scope, key).run()
        for path in uploads:
            note = f"{path} is an unfinished upload, and may have the key: delete it if it stays."
            places.append({**whole, "state": "unknown", "note": note})
        return places


def _describe_moved(subject: Subject) -> KeyPlace:
    note = f"Replicas of topic {subject.name} have moved during the search: search again."
    return {**make_place(subject.kind, "moved replicas", subject.name, note), "state": "unknown"}


def _find_related(image: Image, name: str) -> dict[str, str]:
    """Two Quorate clusters may mirror each other, so any Quorate source may have the topic."""
    topic = image.topics.get(name)
    copied_by = topic.mirror.name if topic and topic.mirror else ""
    return {
        mirror.name: mirror.source_cluster_id
        for mirror in image.mirrors.values()
        if mirror.name == copied_by or mirror.is_quorate
    }
