"""Deletes a partition's oldest records when a broker that stores it is low on disk space.

That broker sends a `drop-records` request to the partition leader. The leader advances the log
start offset on all replicas, logs a warning and updates a metric. It also reports the deletion on
the Admin API's /v1/watch, so that the operator can create a Kubernetes event.

A busy producer causes several deletions per second, so /v1/watch reports one summary per minute.
Read next: `space_reclaimer`, which sends the requests.
"""

from __future__ import annotations

import asyncio
import logging
import uuid
from dataclasses import dataclass

import msgspec

from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics.mirrored_topics import find_rebuilder
from quorate_broker.core.partition.partition import AppendResult, Partition
from quorate_broker.interfaces.admin.view import DroppedRange
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.runtime.feature_ports import Store
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import retention_hold
from quorate_broker.runtime.replicas.disk_space import DROP_OLDEST
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.storage.drop_report import DropReport
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig, Settings
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.maintenance.dropped_records")


class DropRecords(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request to move a partition's log start to `offset`, because `node_id` is low on space."""

    topic_id: uuid.UUID
    index: int
    offset: int
    node_id: int
    is_uploaded: bool = False
    """Whether only the local copies of records in tiered storage are to be deleted."""
    is_held: bool = False
    """Whether only the hold after a restore has kept retention from deleting the records."""


DROP_RECORDS = Method[DropRecords, None]("drop-records", timeout_ms=2_000)


def would_release_objects(remote: RemoteLog) -> bool:
    """Whether dropping a local segment would also delete records from the object store.

    A log has no gaps, so all older records go with the segment.
    """
    return bool(remote.spans)


@dataclass(eq=False, kw_only=True)
class RecordDropper:
    """Asks the leaders of partitions to drop records, and drops those that this broker leads."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    calls: Calls
    controller: Controller
    replica_manager: ReplicaManager
    store: Store
    drop_report: DropReport

    def __post_init__(self) -> None:
        self.calls.handle(DROP_RECORDS, self._drop)

    @property
    def _settings(self) -> Settings:
        return self.dynamic_config.current

    async def ask(self, leader_id: int, asked: DropRecords) -> None:
        """Raises NoResponse, or KafkaError if the leader keeps the records."""
        await self.calls.ask(leader_id, DROP_RECORDS, asked)

    def _drop(self, asked: DropRecords) -> None:
        """Advance the log start offset on all replicas, through a Raft entry. Raises KafkaError."""
        partition = self.replica_manager.get(asked.topic_id, asked.index)
        topic = self.controller.image.topics_by_id.get(asked.topic_id)
        if partition is None or topic is None or not partition.is_leader:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        if asked.is_held:
            self._release_held(topic, partition, asked)
            return
        remote = partition.log.planned_remote
        if asked.is_uploaded or (remote.spans and asked.offset <= remote.next_offset):
            if not self.store.may_delete_segments(partition):
                reason = f"not all replicas of {partition.name} see the cluster's object store"
                raise KafkaError(ErrorCode.POLICY_VIOLATION, reason)
            partition.move_local_start(asked.offset).add_done_callback(
                lambda done: done.exception()
            )
            return
        config = topic.effective_config(self._settings)
        may_drop = self._settings.storage_full_policy == DROP_OLDEST and not topic.internal
        is_in_drill = topic.hides_source or find_rebuilder(self.controller.image, topic)
        if not may_drop or config.cleanup_policy != "delete" or is_in_drill:
            raise KafkaError(ErrorCode.POLICY_VIOLATION, f"{partition.name} keeps its records")
        if would_release_objects(remote):
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION, f"{partition.name} has records in the store"
            )
        if config.uploads and not self.store.is_stalled(partition):
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION, f"{partition.name} is uploading its records"
            )
        first = remote.start_offset
        if asked.offset <= first:
            return
        dropped = DroppedRange(topic.name, asked.index, first, asked.offset - 1)
        moved = partition.move_start(asked.offset)
        moved.add_done_callback(lambda done: self._report(asked, dropped, done))

    def _release_held(self, topic: Topic, partition: Partition, asked: DropRecords) -> None:
        settings = self._settings
        end = retention_hold.find_releasable(topic, partition, settings, self.clock.expiry_ms())
        start = min(asked.offset, end)
        if start <= partition.log.planned_start:
            raise KafkaError(ErrorCode.POLICY_VIOLATION, f"{partition.name} keeps its records")
        partition.move_start(start).add_done_callback(lambda done: done.exception())
        log.warning(
            "%s: retention deletes the records before offset %d despite the hold after the "
            "restore, because disk space is short on broker %d",
            partition.name,
            start,
            asked.node_id,
        )

    def _report(
        self,
        asked: DropRecords,
        dropped: DroppedRange,
        done: asyncio.Future[AppendResult],
    ) -> None:
        if done.cancelled():
            return
        offsets = f"{dropped.first_offset} to {dropped.last_offset}"
        what = f"{dropped.topic}-{dropped.partition}: offsets {offsets}"
        if done.exception() is None:
            self.drop_report.add(asked.topic_id, dropped)
            why = f"disk space is short on broker {asked.node_id}"
            log.warning("%s deleted: %s (storage.full.policy=drop-oldest)", what, why)
        else:  # the outcome is unknown, because the next leader may still commit the entry
            log.warning("%s may have been deleted: %s", what, done.exception())
