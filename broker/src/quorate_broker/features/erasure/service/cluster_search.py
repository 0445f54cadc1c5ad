"""Searches a whole cluster for a key: the disks of all brokers, the object store, and the tables.

A kind of place is clean only if all of it was read. A broker that is down, and a store that fails,
are reported as unknown. Read next: `disk_search`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator
from random import Random
from typing import get_args

from quorate_broker.core.metadata import erasures, records
from quorate_broker.core.metadata.erasures import Link, LinkKind
from quorate_broker.core.metadata.image import Image
from quorate_broker.features.erasure.rules import advice
from quorate_broker.features.erasure.rules.matching import Places, hide, make_place, make_unknown
from quorate_broker.features.erasure.rules.scope import Scope, Subject, find_moved
from quorate_broker.features.erasure.service.key_counter import KeyCounter
from quorate_broker.features.erasure.service.own_store import OwnStore
from quorate_broker.features.erasure.service.store_search import StoreSearch
from quorate_broker.features.erasure.shapes import (
    DISK_SEARCH,
    EARLIER_COPIES,
    DiskSearchReply,
    DiskSearchRequest,
    DiskSearchResult,
    KeyPlace,
    KeySearchRequest,
    KeySearchResult,
    PlaceKind,
)
from quorate_broker.interfaces.admin.shapes import format_time
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.text import counted

_ON_DISKS: tuple[PlaceKind, ...] = ("brokers", "dead_letters", "deleted_topics")

SearchTables = Callable[[KeySearchRequest, Scope], Awaitable[list[KeyPlace]]]
"""Returns the places of Iceberg tables, also a clean one. There are none if no table can exist."""


class ClusterSearch:
    """Runs a search on the broker that a user has asked."""

    def __init__(
        self,
        random: Random,
        calls: Calls,
        controller: Controller,
        own_store: OwnStore,
        open_counter: Callable[[KeySearchRequest], KeyCounter],
    ) -> None:
        self._random = random
        self._calls = calls
        self._controller = controller
        self._own_store = own_store
        self._open_counter = open_counter

    async def search(
        self, asked: KeySearchRequest, may_read: Callable[[str], bool], search_tables: SearchTables
    ) -> KeySearchResult:
        """`may_read` returns whether the client may read a topic. Raises KafkaError."""
        await self._own_store.catch_up()
        image = self._controller.image
        named = asked.list_topics()
        placed = list(image.topics.values())
        scope = Scope(named, image, own_key_topics=asked.own_key_topics)
        if asked.archives:
            return _describe(image, asked, scope, await search_tables(asked, scope), may_read)
        linked = scope.links
        request = self._random.randbytes(12).hex(), asked
        node_ids = sorted({member.node_id for member in image.members})

        results = await asyncio.gather(*(self._search_disk(one, request) for one in node_ids))
        await self._own_store.catch_up()
        letter_topics = [name for result in results for name in result.letter_topics]
        scope = Scope(named, image, letter_topics, asked.own_key_topics)
        left = [place for result in results for place in result.places]
        left += map(_describe_moved, find_moved(scope, placed, image))
        left += _list_unfollowed(scope, image, linked)
        has_outputs = any(link.kind == LinkKind.OUTPUT for link in scope.links)
        kinds: list[PlaceKind] = [*_ON_DISKS, "outputs"] if has_outputs else [*_ON_DISKS]
        read = {kind: make_place(kind, counted(len(node_ids), "broker")) for kind in kinds}
        if not (asked.skips_store or self._own_store.is_absent()):
            read["store"] = make_place("store", "object store")
            left += await self._search_store(scope, self._open_counter(asked))
        in_tables = await search_tables(asked, scope)  # after the disks, whose records they copy
        left += in_tables
        if unrecorded := scope.list_unrecorded():  # also those that only a backup still has
            note = advice.explain_unrecorded(list(filter(may_read, unrecorded)), len(unrecorded))
            left.append(make_unknown("outputs", EARLIER_COPIES, note))
        self._advise(left)
        names = {*scope.list_searched(), *(place["topic"] for place in left)} - {""}
        left = hide(left, {name for name in names if not may_read(name)}, bool(in_tables))
        places: list[KeyPlace] = []
        for kind in get_args(PlaceKind):
            is_clean = kind in read and not _is_in_doubt(kind, left)
            others = [place for place in left if place["kind"] == kind]
            places += others or ([read[kind]] if is_clean else [])
        return _describe(image, asked, scope, places, may_read)

    def _advise(self, places: list[KeyPlace]) -> None:
        """Give a note to the places of the topics that exist, which have none yet."""
        by_topic: dict[str, list[KeyPlace]] = {}
        for place in places:
            if place["state"] == "found" and not place["note"]:
                by_topic.setdefault(place["topic"], []).append(place)
        for name, some in by_topic.items():
            if (topic := self._controller.image.topics.get(name)) is None:
                continue
            config = topic.effective_config(self._own_store.dynamic_config.current)
            note, gone_ms = advice.advise(topic, config, some, self._own_store.clock.wall_ms())
            for place in some:
                place["note"] = note
                if gone_ms is not None:
                    place["gone_by"] = format_time(gone_ms)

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

    async def _search_store(self, scope: Scope, counter: KeyCounter) -> list[KeyPlace]:
        whole = make_place("store", "object store")
        try:
            store = await self._own_store.open_verified()
            uploads = await self._own_store.find_abandoned_uploads()
        except KafkaError as error:
            return [{**whole, "state": "unknown", "note": message_of(error)}]
        own_id = self._controller.image.cluster_id
        places = await StoreSearch(store, self._own_store.in_thread, scope, counter, own_id).run()
        for path in uploads:
            note = f"{path} is an unfinished upload, and may have the key: delete it if it stays."
            places.append({**whole, "state": "unknown", "note": note})
        return places


def _describe(
    image: Image,
    asked: KeySearchRequest,
    scope: Scope,
    places: list[KeyPlace],
    may_read: Callable[[str], bool],
) -> KeySearchResult:
    missing = [name for name in asked.list_topics() if name not in image.topics]
    return {
        "cluster_id": image.cluster_id,
        "has_topic": not missing,
        "topics": list(filter(may_read, scope.list_linked())),
        "missing_topics": missing,
        "places": places,
        "related_clusters": _find_related(image, scope.list_linked()),
        "mirroring_clusters": sorted({one.target for one in scope.links if one.leaves_cluster}),
    }


def _is_in_doubt(kind: PlaceKind, left: Collection[KeyPlace]) -> bool:
    """What keeps a search from reading a broker may hide the outputs of processors as well."""
    is_unread = any(one["kind"] == "brokers" and one["state"] == "unknown" for one in left)
    return kind == "outputs" and is_unread


def _describe_moved(subject: Subject) -> KeyPlace:
    note = f"Replicas of topic {subject.name} have moved during the search: search again."
    return make_unknown(subject.kind, "moved replicas", note, subject.name)


def _list_unfollowed(scope: Scope, image: Image, earlier: list[Link]) -> Iterator[KeyPlace]:
    """Yield the copies that the search could not read. `earlier` are the links at its start."""
    if image.feature_level < records.ERASURES:
        note = (
            f"Below feature level {records.ERASURES}, the cluster does not record where records "
            "are copied to: finish the upgrade, and search again."
        )
        yield make_unknown("outputs", "other topics", note)
    if set(scope.links) - set(earlier):
        note = "The topics have got a further copy during the search: search again."
        yield make_unknown("outputs", "new copies", note)
    for name in scope.list_linked():
        if erasures.is_full(image.links, name):
            yield make_unknown("outputs", "other topics", advice.FULL_LINKS.format(name), name)
    for link in scope.links:
        if link.kind == LinkKind.OTHER_KEYS:
            note = advice.explain_other_keys(link.source, link.target)
            yield make_unknown("outputs", "other keys", note, link.target)


def _find_related(image: Image, names: Collection[str]) -> dict[str, str]:
    """Two Quorate clusters may mirror each other, so any Quorate source may have the topics."""
    topics = (image.topics.get(name) for name in names)
    copied_by = {topic.mirror.name for topic in topics if topic and topic.mirror}
    return {
        mirror.name: mirror.source_cluster_id
        for mirror in image.mirrors.values()
        if mirror.name in copied_by or mirror.is_quorate
    }
