"""Reports what retention will delete from restored topics when their hold ends."""

from __future__ import annotations

from quorate_broker.core.metadata.image import Topic
from quorate_broker.features.backups.shapes import Expiring, RetentionHold
from quorate_broker.interfaces.admin.shapes import format_time
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.replicas.retention_hold import held_until_ms
from quorate_broker.runtime.settings.component_settings import topic_retention
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig

MAX_REPORTED_TOPICS = 100


class RestoredRetention:
    """Describes the holds of restored topics, from the partitions that this broker leads."""

    def __init__(
        self,
        dynamic_config: DynamicConfig,
        clock: ClusterClock,
        controller: Controller,
        replica_manager: ReplicaManager,
    ) -> None:
        self._dynamic_config = dynamic_config
        self._clock = clock
        self._controller = controller
        self._replica_manager = replica_manager

    def report(self) -> RetentionHold:
        ends = []
        expiring = []
        for topic in self._controller.image.topics.values():
            if (
                until_ms := held_until_ms(topic, self._dynamic_config.current)
            ) > self._clock.wall_ms():
                ends.append(until_ms)
                expiring.append(self.count_expiring(topic))
        expiring.sort(key=lambda entry: -entry["records"])
        return {
            "retention_held_until": format_time(min(ends)) if ends else None,
            "expiring": [one for one in expiring if one["records"]][:MAX_REPORTED_TOPICS],
        }

    def count_expiring(self, topic: Topic) -> Expiring:
        """What retention will delete after the hold, in the partitions that this broker leads."""
        limits = topic_retention(topic.effective_config(self._dynamic_config.current))
        until_ms = held_until_ms(topic, self._dynamic_config.current)
        records = 0
        size = 0
        for info in topic.partitions if limits.deletes else ():
            partition = self._replica_manager.get(topic.id, info.index)
            if partition is None or not partition.is_leader:
                continue
            log = partition.log
            state = partition.state
            start = log.total_retention_start(
                until_ms, limits.ms, limits.bytes, state.high_watermark
            )
            if start > state.start_offset:
                records += start - state.start_offset
                size += sum(one.size for one in log.remote.spans if one.next_offset <= start)
                uploaded = log.remote.next_offset
                size += sum(one.size for one in log.segments if uploaded <= one.base_offset < start)
        return {"topic": topic.name, "records": records, "bytes": size}
