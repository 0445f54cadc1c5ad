"""Tells the group coordinators where the logs end, for the histories of their groups."""

from __future__ import annotations

import uuid

from quorate_broker.core.groups.history import LogEnd
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager


class LogEnds:
    """The offsets of all partitions, as far as this broker knows them."""

    def __init__(self, manager: ReplicaManager) -> None:
        self._manager = manager
        self.measured: dict[tuple[uuid.UUID, int], LogEnd] = {}
        """The offsets that the leaders reported in the last measurement of consumer lag."""

    def find(self, topic_id: uuid.UUID, index: int) -> LogEnd | None:
        """Return the latest known offsets of a partition's log, or None if they are unknown.

        The offsets come from the local replica if there is one, and otherwise from the last lag
        measurement.
        """
        partition = self._manager.get(topic_id, index)
        if partition is None:
            return self.measured.get((topic_id, index))
        segments = partition.log.segments
        newest_ms = segments[-1].max_timestamp if segments else -1
        return LogEnd(partition.state.start_offset, partition.state.high_watermark, newest_ms)
