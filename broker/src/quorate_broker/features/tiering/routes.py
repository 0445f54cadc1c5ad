"""Reports which records of tiered topics are on the brokers' disks, and which are in the store.

The routes also show and change the store's owner. Only that change sends requests to the object
store, so the other routes also work during an outage.
Read next: `tiering.service.usage`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics import tiered_topics
from quorate_broker.features.tiering.shapes import StoreStatus, TieredPartition, TierSizes, Usage
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.http import requests
from quorate_broker.interfaces.admin.http.openapi import Endpoint


class TieredTopic(TierSizes):
    """The sums leave out the `unavailable_partitions`, whose leaders did not respond."""

    topic: str
    unavailable_partitions: list[int]


class TieredTopicDetails(TieredTopic):
    partitions: list[TieredPartition]


class TakeOwnership(msgspec.Struct, forbid_unknown_fields=True):
    """`force` accepts a store that lacks the cluster's marker or its newest objects."""

    force: bool = False


class Tiering(Protocol):
    """What these routes need from `feature`."""

    async def tiered_usage(self, topics: Sequence[str]) -> Usage: ...

    def describe_store(self) -> StoreStatus: ...

    async def take_store(self, force: bool) -> None: ...


def routes(view: AdminView, tiering: Tiering) -> list[Endpoint]:
    async def list_tiered_topics(request: Request) -> list[TieredTopic]:
        topics = {
            name: topic
            for name, topic in sorted(view.image.topics.items())
            if tiered_topics.is_tiered(topic)
        }
        usage = await tiering.tiered_usage(list(topics))
        return [_summarize(topic, usage.get(name, {})) for name, topic in topics.items()]

    async def describe_tiered_topic(request: Request) -> TieredTopicDetails:
        name = request.path_params["topic"]
        if (topic := view.image.topics.get(name)) is None:
            raise HTTPException(404, f"the topic {name!r} does not exist")
        found = (await tiering.tiered_usage([name])).get(name, {})
        return {**_summarize(topic, found), "partitions": [found[one] for one in sorted(found)]}

    async def describe_object_store(request: Request) -> StoreStatus:
        return tiering.describe_store()

    async def take_store_ownership(request: Request) -> StoreStatus:
        asked: TakeOwnership = await requests.decode_body(request, TakeOwnership)
        await tiering.take_store(asked.force)
        return tiering.describe_store()

    return [
        Endpoint(
            "GET /v1/object_store",
            describe_object_store,
            "Show whether this broker sees the cluster's object store, and the cluster owns it",
        ),
        Endpoint(
            "POST /v1/object_store/owner",
            take_store_ownership,
            "Make this cluster the owner of its object store",
            body=TakeOwnership,
        ),
        Endpoint(
            "GET /v1/tiered_storage",
            list_tiered_topics,
            "List the tiered topics with their local and remote sizes",
        ),
        Endpoint(
            "GET /v1/tiered_storage/{topic}",
            describe_tiered_topic,
            "Get the local and remote offsets and sizes of a topic's partitions",
        ),
    ]


def _summarize(topic: Topic, found: Mapping[int, TieredPartition]) -> TieredTopic:
    return {
        "topic": topic.name,
        "local_bytes": sum(one["local_bytes"] for one in found.values()),
        "remote_bytes": sum(one["remote_bytes"] for one in found.values()),
        "pending_bytes": sum(one["pending_bytes"] for one in found.values()),
        "objects": sum(one["objects"] for one in found.values()),
        "unavailable_partitions": [one.index for one in topic.partitions if one.index not in found],
    }
