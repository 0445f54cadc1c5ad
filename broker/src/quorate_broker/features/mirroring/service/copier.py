"""Keeps the mirrored partitions that this broker leads in step with the cluster's metadata.

Each pass compares all of them with their topics' states. It raises terms, opens and closes logs,
and gives each mirror's link the partitions to copy. Read next: `mirroring.copying`.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import Mirror, Rebuild, Reuse, Source, TopicMirror
from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.mirroring.copying import fence, reuse, rules
from quorate_broker.features.mirroring.copying.batches import CannotCopy
from quorate_broker.features.mirroring.copying.link import Link
from quorate_broker.features.mirroring.copying.target import Target
from quorate_broker.features.mirroring.rules.progress import Progress, StopTopic
from quorate_broker.features.mirroring.service.messages import ReadReplaced
from quorate_broker.features.mirroring.source import connecting
from quorate_broker.interfaces.client.fetch_session import Key
from quorate_broker.interfaces.client.gateway import Gateway
from quorate_broker.runtime.feature_ports import BackupHolds
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing, waiting
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import KafkaError

LEAST_PAUSE_S = 0.01
"""A burst of metadata changes costs one pass over all topics, and not one each."""
RETRY_S = 0.1
UPKEEP_S = 1.0
PARALLEL_REUSES = 4
"""Local copies have no throttle, so only a few compete with clients for the disk at a time."""

Place = tuple[uuid.UUID, int]


class _Running(NamedTuple):
    source: Source
    link: Link
    task: asyncio.Task[None]


@dataclass(eq=False, kw_only=True)
class Copier:
    """A broker's part in copying records. `run` is the background task."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    random: Random
    controller: Controller
    replica_manager: ReplicaManager
    holds: BackupHolds
    stop: StopTopic
    is_disk_scarce: Callable[[], bool]
    read_replaced: Callable[[ReadReplaced], Awaitable[bytes]]

    def __post_init__(self) -> None:
        self._reuse_turns = asyncio.Semaphore(PARALLEL_REUSES)
        self._targets: dict[Place, Target] = {}
        self._links: dict[str, _Running] = {}
        self._stopping: set[uuid.UUID] = set()
        self._triggered = asyncio.Event()
        self._is_aligned = True
        self._with_deletions: dict[Target, None] = {}
        """The targets that `_follow_starts` has yet to finish. It runs while there are any."""

    def metadata_changed(self) -> None:
        topics = self.controller.image.topics_by_id
        for (topic_id, _), target in self._targets.items():
            topic = topics.get(topic_id)
            if topic is None or topic.mirror is None or not topic.mirror.is_copying:
                target.is_dropped = True
        self._triggered.set()

    def leadership_changed(self, partition: Partition) -> None:
        if partition.is_leader or partition.state.is_fenced:
            self._triggered.set()

    def progress(self, topic_id: uuid.UUID, index: int) -> Progress | None:
        """Return None unless this broker leads the partition, and the topic has a mirror."""
        topic = self.controller.image.topics_by_id.get(topic_id)
        partition = self.replica_manager.get(topic_id, index)
        if topic is None or topic.mirror is None or partition is None or not partition.is_leader:
            return None
        target = self._targets.get((topic_id, index))
        if target is not None and not target.is_dropped and target.copy.is_current:
            return target.progress()
        return Progress(
            is_fenced=fence.is_closed(partition, topic.mirror),
            complete_ms=partition.mirror_mark.complete_ms,
        )

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._triggered.clear()
                is_following = bool(self._with_deletions)
                self._reconcile(tasks)
                if self._with_deletions and not is_following:
                    tasks.create_task(self._follow_starts())
                await asyncio.sleep(LEAST_PAUSE_S)
                idle_s = UPKEEP_S if self._targets else None
                timeout_s = idle_s if self._is_aligned else RETRY_S
                await waiting.at_most(timeout_s, self._triggered.wait())

    def _reconcile(self, tasks: asyncio.TaskGroup) -> None:
        image = self.controller.image
        self._is_aligned = True
        targets: dict[Place, Target] = {}
        by_mirror: dict[str, list[Target]] = {}
        partitions: collections.Counter[str] = collections.Counter()
        for topic in image.topics.values():
            if (mirror := topic.mirror) is None:
                continue
            led = self._align(topic, mirror)
            if not (mirror.is_copying and mirror.source_topic_id and mirror.name in image.mirrors):
                continue
            partitions[mirror.name] += len(topic.partitions)
            source_id = uuid.UUID(mirror.source_topic_id)
            is_quorate = image.mirrors[mirror.name].is_quorate
            for target in self._update_targets(topic, source_id, led, is_quorate):
                targets[topic.id, target.key.number] = target
                if mirror.drill_end:
                    self._begin_rebuild(target, image.mirrors[mirror.name], tasks)
                elif not self._is_reusing(target, image.mirrors[mirror.name], tasks):
                    by_mirror.setdefault(mirror.name, []).append(target)
                if target.failure is not None and topic.id not in self._stopping:
                    self._stopping.add(topic.id)
                    tasks.create_task(self._stop_topic(topic, target, target.failure))
        for place, target in self._targets.items():
            target.is_dropped = targets.get(place) is not target
        self._targets = targets
        self._update_links(by_mirror, partitions, tasks)

    def _is_reusing(self, target: Target, mirror: Mirror, tasks: asyncio.TaskGroup) -> bool:
        """Begin to fill a new copy from the topic that it replaces, if there is one."""
        found = mirror.reused.get(target.key.topic)
        index = target.key.number
        if target.reusing is None and target.leader_epoch < 0 and found:
            is_same = found.source_topic_id == str(target.key.topic_id) and index < len(found.ends)
            if is_same and reuse.is_useful(target, found.starts[index], found.ends[index]):
                target.reusing = tasks.create_task(self._reuse(target, found, index))
                target.reusing.add_done_callback(lambda _: self._triggered.set())
        return target.reusing is not None and not target.reusing.done()

    async def _reuse(self, target: Target, found: Reuse, index: int) -> None:
        def read(offset: int) -> Awaitable[bytes]:
            return self.read_replaced(ReadReplaced(uuid.UUID(found.topic_id), index, offset))

        async with self._reuse_turns:
            await reuse.fill(target, found.starts[index], found.ends[index], read)

    def _begin_rebuild(self, target: Target, mirror: Mirror, tasks: asyncio.TaskGroup) -> None:
        """Fill the copy that replaces a drill's topic. It fetches nothing meanwhile."""
        found = mirror.drill.rebuilds.get(target.key.topic) if mirror.drill else None
        if target.reusing is None and found and target.key.number < len(found.ends):
            target.reusing = tasks.create_task(self._rebuild(target, found, target.key.number))
            target.reusing.add_done_callback(lambda _: self._triggered.set())

    async def _rebuild(self, target: Target, found: Rebuild, index: int) -> None:
        image = self.controller.image
        offsets = range(found.starts[index], found.ends[index])
        old_id = uuid.UUID(found.topic_id)
        reset_offset = found.reset_offsets[index] if found.reset_offsets else 0

        def read(offset: int) -> Awaitable[bytes]:
            new = image.topics.get(target.key.topic)
            is_cached = (
                new is None or new.effective_config(self.dynamic_config.current).write_caching
            )
            stored_end = 0 if is_cached else target.partition.state.high_watermark
            return self.read_replaced(ReadReplaced(old_id, index, offset, True, stored_end))

        while target.is_active and old_id in image.topics_by_id:
            async with self._reuse_turns:
                if await reuse.fill_exactly(target, offsets, reset_offset, read):
                    return
            await asyncio.sleep(RETRY_S)

    def _update_links(
        self,
        by_mirror: dict[str, list[Target]],
        partitions: dict[str, int],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """A broker's share of a throttle is its share of the mirror's `partitions`."""
        image = self.controller.image
        for name, running in tuple(self._links.items()):
            if name not in by_mirror or running.source != image.mirrors[name].spec.source:
                self._links.pop(name).task.cancel()
                for target in by_mirror.get(name, ()):
                    target.interrupt("")
        for name, mine in by_mirror.items():
            link = self._find_link(image.mirrors[name], tasks)
            rate = image.mirrors[name].spec.throttle_bytes_per_second
            link.throttle.bytes_per_second = -(-rate * len(mine) // partitions[name])
            link.set_targets(mine)

    def _align(self, topic: Topic, mirror: TopicMirror) -> dict[int, Partition]:
        """Return the partitions that this broker leads, and whose logs match the topic's state."""
        led = {}
        now_ms = self.clock.monotonic_ms()
        for index in range(len(topic.partitions)):
            partition = self.replica_manager.peek(topic.id, index)
            if partition is None or not partition.is_leader:
                continue
            if not fence.is_aligned(partition, mirror):
                fence.align(partition, mirror, now_ms)
            if partition.is_leader and fence.is_aligned(partition, mirror):
                led[index] = partition
            else:
                self._is_aligned = False
        return led

    def _update_targets(
        self, topic: Topic, source_id: uuid.UUID, led: dict[int, Partition], is_quorate: bool
    ) -> list[Target]:
        can_store_resets = self.controller.image.feature_level >= records.SEQUENCE_RESETS
        current = rules.of_topic(topic, self.dynamic_config.current)
        current = current._replace(follows_resets=is_quorate and can_store_resets)
        targets = []
        for index, partition in led.items():
            key = Key(topic.name, source_id, index)
            target = self._targets.get((topic.id, index))
            if (
                target is None
                or (target.partition, target.key) != (partition, key)
                or target.is_dropped
                or not target.copy.is_current
            ):
                target = Target(partition, key, current, self.clock)
            if current.follows_resets and not target.copy.rules.follows_resets:
                target.interrupt("")  # only the checks ask for the source's last reset
            target.copy.rules = current
            if target.is_verified and target.may_change:
                self._maintain(target)
            targets.append(target)
        return targets

    def _maintain(self, target: Target) -> None:
        with target.guarded(is_quiet=True):
            target.copy.save_time()
        if target.copy.has_deletion:
            self._with_deletions[target] = None

    async def _follow_starts(self) -> None:
        pacer = pacing.Pacer()
        while self._with_deletions:
            target = next(iter(self._with_deletions))
            with contextlib.suppress(KafkaError):  # the replica has stopped
                await self._follow_start(target)
            if pacer.is_due():
                await pacer.pause()
            del self._with_deletions[target]

    async def _follow_start(self, target: Target) -> None:
        if not self._may_delete(target):
            return
        copy = target.copy
        deletion = await target.partition.search(copy.examine_deletion())
        if self._may_delete(target):
            delay_ms = copy.rules.limit_delay_ms(
                self.dynamic_config.current.mirror_log_start_delay_ms
            )
            delay_ms = 0 if self.is_disk_scarce() else delay_ms
            with target.guarded(is_quiet=True):
                copy.follow_start(deletion, delay_ms, self.clock.expiry_ms())

    def _may_delete(self, target: Target) -> bool:
        is_pinned = target.partition.group in self.holds.pinned_logs
        return target.is_verified and target.may_change and not is_pinned

    def _find_link(self, mirror: Mirror, tasks: asyncio.TaskGroup) -> Link:
        source = mirror.spec.source

        def connect() -> Gateway:
            transport = connecting.open_source(source, mirror.source_cluster_id, self.random)
            return Gateway(transport, self.clock)

        if mirror.name not in self._links:
            link = Link(connect, self._triggered.set)
            task = tasks.create_task(link.run(), name=f"mirror {mirror.name}")
            self._links[mirror.name] = _Running(source, link, task)
        return self._links[mirror.name].link

    async def _stop_topic(self, topic: Topic, target: Target, failure: CannotCopy) -> None:
        with contextlib.suppress(KafkaError):
            await self.stop(topic, failure.reason, f"partition {target.key.number}: {failure}")
        await asyncio.sleep(UPKEEP_S)
        target.is_dropped = True  # if the topic is still copied, the checks run again
        self._stopping.discard(topic.id)
