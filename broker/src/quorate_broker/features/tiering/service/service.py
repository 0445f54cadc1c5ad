"""Runs tiered storage for the partitions that this broker leads.

At a fixed interval, the service applies local retention, which needs no store. It also starts a
task for each partition that has work in the store, so that a slow partition delays no other. The
task ends when the work is done, the store fails, or the leadership ends.

The total retention limits are applied by `log_maintenance.retention`. Read next: `leadership`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.tiering.rules import keys
from quorate_broker.features.tiering.service.copier import FAILURE_PAUSE_S, Copier
from quorate_broker.features.tiering.service.leadership import Leadership
from quorate_broker.features.tiering.service.ownership import StoreOwner
from quorate_broker.features.tiering.store import tree
from quorate_broker.runtime.maintenance.log_maintenance.retention import LogRetention
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig, TopicConfig
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.log_rate_limit import LogRateLimit
from quorate_broker.shared.object_store.store import ObjectNotFoundError, ObjectStore, StoreError

log = logging.getLogger("quorate_broker.node.tiering.service")

MAX_INTERVAL_MS = 60_000
"""The longest wait between two checks, so that a changed interval takes effect."""
IDLE_INTERVALS = 10
"""An idle partition is checked once in this many intervals."""
FORCED_MS = 86_400_000
"""For this long after `take-ownership --force`, a log continues without its newest object."""

_Led = tuple[uuid.UUID, int, TopicConfig, Leadership]


class UploadStatus(NamedTuple):
    """The uploads of the partitions that a broker leads. The last three fields are counters."""

    error: str
    """Why uploads currently fail, or an empty string."""
    failing_since_ms: int | None
    pending_bytes: int
    uploaded_bytes: int
    uploaded_objects: int
    failed_uploads: int


@dataclass(eq=False, kw_only=True)
class TieredStorage:
    """The tiered storage of a broker with an object store. `run` is the background task."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    controller: Controller
    leaders: Leaders
    replica_manager: ReplicaManager
    owner: StoreOwner
    retention: LogRetention
    copier: Copier

    def __post_init__(self) -> None:
        self._leaderships: dict[Partition, Leadership] = {}
        self._failed_uploads = 0
        self._budget = LogRateLimit(1, 60_000)
        self.stalled: set[str] = set()
        """The Raft groups that this broker leads, and whose uploads fail."""
        self.orphaned: set[str] = set()
        """The Raft groups that may have uploaded objects without committing them."""

    @property
    def store(self) -> ObjectStore:
        return self.owner.store

    def find_failure(self) -> tuple[int | None, str]:
        """Returns the start time and the error of the longest current failure, if there is one."""
        failures = [
            one.failure for one in self._leaderships.values() if one.failure and one.is_current
        ]
        return min(failures or self.copier.list_overdue(), default=(None, ""))

    def status(self) -> UploadStatus:
        led = [(config, leader) for _, _, config, leader in self._list_led()]
        since_ms, error = self.find_failure()
        return UploadStatus(
            error=error,
            failing_since_ms=since_ms,
            pending_bytes=sum(one.pending_bytes for config, one in led if config.uploads),
            uploaded_bytes=self.copier.uploaded_bytes,
            uploaded_objects=self.copier.uploaded_objects,
            failed_uploads=self._failed_uploads,
        )

    async def settled_log(self, partition: Partition) -> RemoteLog:
        """Returns the committed remote log at a moment when no upload is in progress.

        If an object existed before the call, and the result does not need it, then no later remote
        log needs it either. Raises KafkaError unless a majority confirms this broker as the leader.
        """
        return await self._leadership(partition).settled_log()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for due in self._plan_checks():
                for topic_id, index, config, leader in due:
                    if leader.task is None or not self.copier.may_defer_commit(leader):
                        self._apply_local_retention(leader, config)
                    if leader.task is not None:
                        continue
                    if not self.owner.may_upload(leader.partition):
                        self._suspend(leader, config)
                    elif _has_work(leader, config) or self._needs_proof(leader):
                        leader.task = tasks.create_task(self._work(leader, topic_id, index))
                    else:
                        self._clear_failure(leader)
                interval_ms = self.dynamic_config.current.remote_log_manager_task_interval_ms
                await asyncio.sleep(min(interval_ms, MAX_INTERVAL_MS) / 1000)

    # -- leaderships

    def _plan_checks(self) -> Iterator[list[_Led]]:
        """Yields the partitions for each check. Most checks leave out the idle partitions."""
        while True:
            versions = self.controller.image.version, self.leaders.version
            for leader in [one for one in self._leaderships.values() if not one.is_current]:
                self._end(leader)
            yield (led := list(self._list_led()))
            for _ in range(IDLE_INTERVALS - 1):
                if versions != (self.controller.image.version, self.leaders.version):
                    break
                yield [one for one in led if one[-1].poll_activity() and one[-1].is_current]

    def _list_led(self) -> Iterator[_Led]:
        """Yields the led partitions that are tiered, or still have records in the store."""
        for topic in self.controller.image.topics.values():
            config = topic.effective_config(self.dynamic_config.current)
            for index in range(len(topic.partitions)):
                partition = self.replica_manager.peek(topic.id, index)
                if (
                    partition
                    and (config.uploads or partition.state.remote.spans)
                    and partition.is_leader
                ):
                    yield topic.id, index, config, self._leadership(partition)

    def _leadership(self, partition: Partition) -> Leadership:
        leader = self._leaderships.get(partition)
        if leader is not None and not leader.is_current:
            self._end(leader)
        if partition not in self._leaderships:
            self._leaderships[partition] = Leadership(partition)
        return self._leaderships[partition]

    def _end(self, leader: Leadership) -> None:
        del self._leaderships[leader.partition]
        self._clear_failure(leader)
        self.orphaned.discard(leader.partition.group)
        self.owner.continued.discard(leader.partition)
        if leader.task is not None:
            leader.task.cancel()

    def _config(self, topic_id: uuid.UUID) -> TopicConfig:
        topic = self.controller.image.topics_by_id.get(topic_id)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, None)
        return topic.effective_config(self.dynamic_config.current)

    # -- the work for one partition

    def _apply_local_retention(self, leader: Leadership, config: TopicConfig) -> None:
        """Applies local retention. The active segment is rolled at most once per retention check
        interval, because a short local retention would otherwise create tiny objects."""
        clock = self.clock
        interval_ms = self.dynamic_config.current.log_retention_check_interval_ms
        may_roll = clock.monotonic_ms() - leader.rolled_ms >= interval_ms
        may_delete = functools.partial(self.owner.may_delete_segments, leader.partition)
        with contextlib.suppress(KafkaError):
            if config.uploads and leader.apply_local_retention(
                config, clock.expiry_ms(), may_roll, may_delete
            ):
                leader.rolled_ms = clock.monotonic_ms()

    def _suspend(self, leader: Leadership, config: TopicConfig) -> None:
        """The brokers that do not see the store report why, so the partition has no own error."""
        self._clear_failure(leader)
        leader.mark_active()
        if self.owner.problem and config.uploads:
            self.stalled.add(leader.partition.group)

    def _needs_proof(self, leader: Leadership) -> bool:
        is_proven = leader.partition in self.owner.continued and self.owner.is_bound
        return bool(leader.log.remote.spans) and not is_proven

    async def _prove_history(self, leader: Leadership, folder: str) -> None:
        """Raises StoreError unless the store has the log's newest object. An incomplete copy of the
        store has a valid marker, so the marker alone proves nothing."""
        partition = leader.partition
        spans = leader.log.planned_remote.spans
        if partition in self.owner.continued:
            return
        forced_ms = self.controller.image.store_claim.forced_ms
        if spans and not (forced_ms and self.clock.wall_ms() < forced_ms + FORCED_MS):
            try:
                async with self.copier.slots:
                    await self.store.get_range(folder + spans[-1].name, 0, 1)
            except ObjectNotFoundError as error:
                raise StoreError(
                    f"{error}, so records stay on the disks. Check object.store.url, or put the "
                    "object back. To do without it, run `quorate store take-ownership --force`"
                ) from error
        leader.check_current()
        self.owner.continued.add(partition)
        leader.mark_active()

    async def _work(self, leader: Leadership, topic_id: uuid.UUID, index: int) -> None:
        folder = keys.partition_folder(self.controller.image.cluster_id, topic_id, index)
        try:
            before = None
            while leader.log.planned_remote != before:
                before = leader.log.planned_remote
                async with leader.lock:
                    await self._discard_if_disabled(leader, topic_id)
                    await self._prove_history(leader, folder)
                    await self._upload(leader, topic_id, folder)
                    await self._unfold(leader, topic_id, folder)
                self._clear_failure(leader)
        except KafkaError as error:
            log.debug("%s: uploads are interrupted: %s", leader.partition.name, error)
        except StoreError as error:
            self._record_failure(leader, error)
            await asyncio.sleep(FAILURE_PAUSE_S)
        finally:
            leader.task = None

    async def _upload(self, leader: Leadership, topic_id: uuid.UUID, folder: str) -> None:
        partition = leader.partition
        if not self.owner.may_upload(partition):
            return
        if self._config(topic_id).remote_storage_enable:
            await self.owner.bind()
        leader.check_current()
        if not self._config(topic_id).uploads:
            return
        before = leader.log.planned_remote
        round_ = await self.copier.run_round(leader, folder)
        if round_.remote != before:
            await self._confirm_store(partition)
        leader.check_current()
        if round_.error or leader.log.planned_remote != before:
            self.orphaned.add(partition.group)
        if round_.remote != before:
            self.stalled.discard(partition.group)
            config = self._config(topic_id)
            committed = leader.commit(round_.remote)
            leader.committed_ms = self.clock.monotonic_ms()
            # Each entry interrupts the native data path, so append all that are due together.
            self.retention.check(config, partition, by_age=False)
            self._apply_local_retention(leader, config)
            await committed
        elif round_.error:
            self.stalled.add(partition.group)
        if round_.error:
            raise round_.error

    async def _confirm_store(self, partition: Partition) -> None:
        """Raises StoreError if the uploads may be in another store, as after an unmount."""
        try:
            await self.owner.check()
        except StoreError:
            self.orphaned.add(partition.group)
            raise

    async def _unfold(self, leader: Leadership, topic_id: uuid.UUID, folder: str) -> None:
        """Replaces a list object at the start of the remote log with the objects that it lists, so
        that retention can delete them individually."""
        if tree.begins_folded(remote := leader.log.planned_remote):
            async with self.copier.slots:
                remote = await tree.unfold(remote, tree.loader(self.store, folder))
            await leader.commit(remote)
            self.retention.check(self._config(topic_id), leader.partition, by_age=True)

    async def _discard_if_disabled(self, leader: Leadership, topic_id: uuid.UUID) -> None:
        if not (leader.log.planned_remote.spans and is_disabled(self._config(topic_id))):
            return
        # With outdated metadata, this broker could miss that tiered storage was enabled again.
        await self.controller.catch_up()
        if is_disabled(self._config(topic_id)):
            await leader.commit(RemoteLog(leader.log.planned_start))
            name = leader.partition.name
            log.warning("%s: tiered storage is disabled, so its remote records are deleted", name)

    def _record_failure(self, leader: Leadership, error: StoreError) -> None:
        clock = self.clock
        name = leader.partition.name
        since_ms = leader.failure[0] if leader.failure else clock.wall_ms()
        leader.failure = since_ms, f"{name}: {error}"
        self._failed_uploads += 1
        if self._budget.take(clock.monotonic_ms()):
            log.warning("%s: tiered storage has failed, and will retry: %s", name, error)

    def _clear_failure(self, leader: Leadership) -> None:
        leader.failure = None
        self.stalled.discard(leader.partition.group)


def is_disabled(config: TopicConfig) -> bool:
    return config.remote_log_delete_on_disable and not config.remote_storage_enable


def _has_work(leader: Leadership, config: TopicConfig) -> bool:
    if is_disabled(config) or tree.begins_folded(leader.log.remote):
        return True
    return config.uploads and any(leader.uploadable(leader.log.uploaded_offset))
