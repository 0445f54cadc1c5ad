"""Measures this broker's replicas: their traffic and their sizes.

Only replicas with traffic cost any work between two reports, and no measurement recalls a log from
the native extension. Read next: `balancer`.
"""

from __future__ import annotations

import heapq
import uuid
from collections import defaultdict
from collections.abc import Iterator

from quorate_broker.core.partition.ports import ClientTraffic
from quorate_broker.features.balancing.rules.plan import Steps
from quorate_broker.features.balancing.rules.reports import BrokerReport, Rate
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.errors import still_starting

BUSIEST_PARTITIONS = 10


async def run_steps(steps: Steps) -> None:
    """Run a scan of partitions, and let other tasks run in between."""
    async for _ in pacing.paced(steps):
        pass


class Meter:
    def __init__(
        self,
        clock: ClusterClock,
        controller: Controller,
        replica_manager: ReplicaManager,
        disk: DiskSpaceMonitor,
    ) -> None:
        self._clock = clock
        self._controller = controller
        self._replica_manager = replica_manager
        self._disk = disk
        self._started_ms = self.sampled_ms = clock.monotonic_ms()
        self._totals: dict[uuid.UUID, ClientTraffic] = defaultdict(ClientTraffic)
        self.rates: tuple[Rate, ...] = ()

    def sample(self) -> Steps:
        """Turn the traffic since the previous sample into `rates`."""
        manager = self._replica_manager
        topics = self._controller.image.topics_by_id
        if manager.lending is not None:
            manager.lending.count_traffic()
        now_ms = self._clock.monotonic_ms()
        seconds = max(1, now_ms - self.sampled_ms) / 1000
        self.sampled_ms = now_ms
        rates = []
        for group, recent in manager.traffic.take_recent().items():
            partition = manager.by_group(group)
            spec = None if partition is None else manager.spec_of(partition)
            if partition and spec and (topic := topics.get(spec.topic_id)):
                self._totals[topic.id].add(recent.bytes_in, recent.bytes_out, recent.batches)
                volumes = recent.bytes_in / seconds, recent.bytes_out / seconds
                follows = not (partition.is_leader or recent.batches)
                batches = recent.batches / seconds
                rates.append(Rate(topic.name, spec.index, *volumes, batches, follows))
            yield
        self.rates = tuple(rates)
        for topic_id in [one for one in self._totals if one not in topics]:
            del self._totals[topic_id]

    async def report(self, absent_ms: dict[int, int]) -> BrokerReport:
        """Raises KafkaError until the disk has been measured."""
        disk = self._disk
        if not disk.is_measured:
            raise still_starting()
        sizes: dict[str, dict[int, int]] = {}
        leaders = 0

        def scan() -> Steps:
            nonlocal leaders
            for topic in tuple(self._controller.image.topics.values()):
                for index in range(len(topic.partitions)):
                    if partition := self._replica_manager.peek(topic.id, index):
                        sizes.setdefault(topic.name, {})[index] = partition.state.size_bytes
                        if partition.is_leader:
                            leaders += 1
                    yield

        await run_steps(scan())
        uptime_ms = self._clock.monotonic_ms() - self._started_ms
        space = disk.usable_bytes, max(0, disk.usable_bytes - disk.free_bytes)
        return BrokerReport(
            uptime_ms, *space, sizes, self.rates, leaders, absent_ms, disk.reserve_bytes
        )

    def list_totals(self) -> Iterator[tuple[str, int, int]]:
        """Yield each topic's name, bytes in and bytes out, up to the latest sample."""
        topics = self._controller.image.topics_by_id
        for topic_id, total in self._totals.items():
            if topic := topics.get(topic_id):
                yield topic.name, total.bytes_in, total.bytes_out

    def list_busiest(self) -> list[Rate]:
        return heapq.nlargest(
            BUSIEST_PARTITIONS, self.rates, key=lambda rate: rate.bytes_in + rate.bytes_out
        )
