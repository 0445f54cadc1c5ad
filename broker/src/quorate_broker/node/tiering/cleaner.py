"""Deletes the objects that tiered storage no longer needs.

Each round deletes the garbage (unused objects) that the previous round has found, so that running
reads can finish. A partition's leader finds the partition's garbage, and the metadata leader finds
the objects of purged topics. To find garbage, a leader needs a majority to confirm its leadership.
Deleting needs no confirmation, because an unused object is never needed again. Nothing is stored:
after a crash, the next leader finds the same objects. Read next: `tiering.sweeps` and
`tiering.garbage`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import NamedTuple, TypeVar

from quorate_broker.cluster import tiered_topics
from quorate_broker.cluster.image import Image
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.log.remote_log import UNUSED
from quorate_broker.node.components import BrokerComponents
from quorate_broker.node.tiering.service import TieredStorage
from quorate_broker.object_store.store import StoreError
from quorate_broker.partition.partition import Partition
from quorate_broker.tiering import garbage, keys
from quorate_broker.tiering.sweeps import SweepSchedule

log = logging.getLogger(__name__)

MAX_GARBAGE = 20_000
"""The number of objects that one round deletes. Further objects wait for later rounds."""
CONCURRENT_REQUESTS = 8
TOPICS_INTERVAL_MS = 3_600_000

K = TypeVar("K")
V = TypeVar("V")


class _Led(NamedTuple):
    partition: Partition
    term: int
    folder: str


class StoreCleaner:
    """Deletes unused objects in the background. `error` is the last round's error, or empty."""

    def __init__(self, parts: BrokerComponents, uploads: TieredStorage) -> None:
        self._parts = parts
        self._uploads = uploads
        self._schedules: dict[_Led, SweepSchedule] = {}
        self._due: dict[_Led, int] = {}
        """The unfinished sweeps, each with the offset up to which it lists."""
        self._garbage: dict[str, None] = {}
        self._stored_topics: set[uuid.UUID] = set()
        self._topics_listed_for: object = None
        self._round_error = ""
        self.error = ""
        self.deleted_objects = 0
        self.failures = 0

    async def run(self) -> None:
        while True:
            await asyncio.sleep(self._parts.settings.remote_log_cleanup_interval_ms / 1000)
            await self._work_through(self._garbage, self._delete)
            try:
                await self._sweep_topics()
            except StoreError as error:
                # Without tiered topics, the store may hold only backups, so its failure is not a
                # tiered storage error.
                if self._stored_topics or self._schedules:
                    self._record(error)
            self._schedule()
            await self._work_through(self._due, self._sweep_partition)
            if self._round_error and not self.error:
                log.warning("Tiered storage has failed, and will retry: %s", self._round_error)
            self.error, self._round_error = self._round_error, ""

    async def _work_through(
        self, waiting: dict[K, V], handle: Callable[[K], Awaitable[None]]
    ) -> None:
        """Call `handle` for each item. `handle` removes the items that it has finished.

        A worker stops at its first failure, which limits the requests during an outage. The failed
        item moves to the end, so that it cannot block the others.
        """
        items = iter(tuple(waiting))

        async def work() -> None:
            for item in items:
                try:
                    await handle(item)
                except StoreError as error:
                    self._record(error)
                    waiting[item] = waiting.pop(item)
                    return

        async with asyncio.TaskGroup() as workers:
            for _ in range(min(CONCURRENT_REQUESTS, len(waiting))):
                workers.create_task(work())

    def _record(self, error: StoreError) -> None:
        self.failures += 1
        self._round_error = f"unused objects cannot be deleted: {error}"

    async def _delete(self, key: str) -> None:
        await self._uploads.store.delete(key)
        del self._garbage[key]
        self.deleted_objects += 1

    async def _collect(self, found: AsyncIterator[str]) -> bool:
        """Note garbage for the next round, and return whether there was room for all of it."""
        while len(self._garbage) < MAX_GARBAGE:
            if (key := await anext(found, None)) is None:
                return True
            self._garbage[key] = None
        return False

    # -- partitions

    def _schedule(self) -> None:
        now_ms, orphaned = self._parts.clock.monotonic_ms(), self._uploads.orphaned
        self._schedules = {
            led: self._schedules.get(led) or SweepSchedule(now_ms) for led in self._find_led()
        }
        self._due = {led: up_to for led, up_to in self._due.items() if led in self._schedules}
        for led, schedule in self._schedules.items():
            partition = led.partition
            up_to = schedule.next_round(partition.state.remote, partition.group in orphaned, now_ms)
            if up_to is not None:
                self._due[led] = max(up_to, self._due.get(led, 0))
        orphaned.clear()

    def _find_led(self) -> Iterator[_Led]:
        """Yield the partitions that this broker leads and that may have objects."""
        image = self._parts.controller.image
        for topic in image.topics.values():
            is_tiered = tiered_topics.is_tiered(topic) or topic.id in self._stored_topics
            for info in topic.partitions:
                one = self._parts.replica_manager.peek(topic.id, info.index)
                if one is not None and one.is_leader and (is_tiered or one.state.remote != UNUSED):
                    folder = keys.partition_folder(image.cluster_id, topic.id, info.index)
                    yield _Led(one, one.state.term, folder)

    async def _sweep_partition(self, led: _Led) -> None:
        settle = functools.partial(self._uploads.settled_log, led.partition)
        found = garbage.of_partition(self._uploads.store, led.folder, settle, self._due[led])
        with contextlib.suppress(KafkaError):  # the leadership was not confirmed
            if await self._collect(found):
                del self._due[led]

    # -- topics

    async def _sweep_topics(self) -> None:
        """List the stored topics every hour, and on the metadata leader after topics change."""
        controller = self._parts.controller
        image, term = controller.image, controller.partition.state.term
        occasion = (
            self._parts.clock.monotonic_ms() // TOPICS_INTERVAL_MS,
            controller.leads and (term, image.topics_version, len(image.deleted_topics)),
        )
        if occasion == self._topics_listed_for or not image.cluster_id:
            return
        stored = await garbage.list_topics(self._uploads.store, image.cluster_id)
        self._stored_topics = set(stored)
        with contextlib.suppress(KafkaError):  # the leadership was not confirmed
            if not (controller.leads and stored) or await self._collect(self._of_purged(stored)):
                self._topics_listed_for = occasion

    async def _of_purged(self, stored: list[uuid.UUID]) -> AsyncIterator[str]:
        image = await self._read_current_image()
        for topic_id in [one for one in stored if _is_purged(image, one)]:
            folder = keys.topic_folder(image.cluster_id, topic_id)
            async for key in garbage.of_topic(self._uploads.store, folder):
                yield key

    async def _read_current_image(self) -> Image:
        """Return up-to-date metadata, because a new topic would look like a purged topic in
        outdated metadata. Raises KafkaError."""
        controller = self._parts.controller
        await controller.partition.confirm_leadership()
        if not controller.caught_up:
            raise KafkaError(ErrorCode.NOT_CONTROLLER)
        return controller.image


def _is_purged(image: Image, topic_id: uuid.UUID) -> bool:
    return topic_id not in image.topics_by_id and topic_id not in image.deleted_topics
