"""Finds the partitions to which a transaction owes a marker, and writes those markers later.

A transaction names its partitions by topic name. After a deletion, its records may therefore be in
a *predecessor*: a deleted topic of that name, or one that was restored under another name. A marker
is harmless where the transaction has no records, so every predecessor is owed one. The rules are in
`core.transactions.debts`. Read next: `fencing`.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping

from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.partition.hosted import Host
from quorate_broker.core.transactions import commands
from quorate_broker.core.transactions.transaction import Partition, Place
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.runtime.coordinators.marker_requests import MarkerRequests
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.shared.errors import ErrorCode, KafkaError

RETRY_S = 0.5
"""The pause between two attempts to write an owed marker. A failure usually means that a broker is
down, so quicker attempts would gain little."""


class Predecessors:
    """Looks up the topics that once had a name."""

    def __init__(self, read_image: Callable[[], Image]) -> None:
        self._read_image = read_image
        self._version = -1
        self._by_name: Mapping[str, list[Topic]] = {}

    def find(self, partitions: Iterable[Partition]) -> set[Place]:
        """Returns the partitions of the predecessors that had these names and indexes."""
        image = self._read_image()
        if self._version != image.topics_version:
            self._version = image.topics_version
            self._by_name = _index_predecessors(image)
        return {
            (topic.id, index)
            for name, index in partitions
            for topic in self._by_name.get(name, ())
            if index < len(topic.partitions)
        }


def _index_predecessors(image: Image) -> Mapping[str, list[Topic]]:
    deleted = [entry.topic for entry in image.deleted_topics.values()]
    by_name: dict[str, list[Topic]] = defaultdict(list)
    for topic in deleted:
        by_name[topic.name].append(topic)
    for topic in (*deleted, *image.topics.values()):
        if topic.former_name:
            by_name[topic.former_name].append(topic)
    return by_name


class DebtPayer:
    """Pays the debts of one coordinator."""

    def __init__(
        self, controller: Controller, host: Host, coordinator_epoch: int, requests: MarkerRequests
    ) -> None:
        self._controller = controller
        self._host = host
        self._epoch = coordinator_epoch
        self._requests = requests

    async def pay(self, owed: commands.OwedMarkers) -> None:
        """Returns when each partition has its marker, or can never need it."""
        debt = owed.debt
        marker = TransactionMarker(*debt.producer, debt.committed, self._epoch)
        left = set(debt.places)
        while left:
            await self._wait_unless_all_deleted(left)
            paid = await self._find_needless(left)
            topics = self._controller.image.topics_by_id
            due = sorted(place for place in left - paid if place[0] in topics)
            errors = await self._requests.write_by_id(due, marker, debt.version)
            paid.update(place for place in due if _has_ended(errors.get(place)))
            assert paid <= left, "a marker is paid that was not owed"
            if paid:
                self._host.notify(commands.DebtPaid(owed.transactional_id, frozenset(paid)))
                left -= paid
            else:
                await asyncio.sleep(RETRY_S)

    async def _wait_unless_all_deleted(self, places: Iterable[Place]) -> None:
        controller = self._controller
        topic_ids = {topic_id for topic_id, _ in places}
        await controller.changes.until(
            lambda: not topic_ids <= controller.image.deleted_topics.keys()
        )

    async def _find_needless(self, places: set[Place]) -> set[Place]:
        """Returns the partitions that need no marker.

        An unknown topic may be purged or new, so this broker first catches up with the metadata.
        """
        controller = self._controller
        if not any(_is_needless(controller.image, place) for place in places):
            return set()
        try:
            await controller.catch_up()
        except KafkaError:
            return set()
        return {place for place in places if _is_needless(controller.image, place)}


def _is_needless(image: Image, place: Place) -> bool:
    """Whether the topic was purged, or is a mirror's copy, whose markers come from its source."""
    topic = image.topics_by_id.get(place[0])
    if topic is None:
        return place[0] not in image.deleted_topics
    return topic.mirror is not None and topic.mirror.is_copy


def _has_ended(error: KafkaError | None) -> bool:
    """Whether a marker's result shows that the transaction has ended on the partition.

    A partition that has seen a newer producer epoch has already ended it.
    """
    return error is None or error.code is ErrorCode.INVALID_PRODUCER_EPOCH
