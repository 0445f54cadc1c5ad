"""An `in_process_cluster` of one node, on a disk that the test can fill or corrupt."""

from __future__ import annotations

import asyncio
import contextlib

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import AppendResult, Partition
from quorate_broker.core.wire import batch
from quorate_broker.node.main import Node
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.in_process_cluster import DATA, InProcessCluster

TIMEOUT_MS = 5_000


class SingleNode(InProcessCluster):
    """It has the product's default settings, and a ballast."""

    defaults, ballast_bytes = (), 1 << 18

    def __init__(self, disk: SimDisk, *overrides: str) -> None:
        super().__init__(1, *overrides, disks={1: disk})
        self.disk = disk

    @property
    def node(self) -> Node:
        return self.nodes[1]

    @property
    def parts(self) -> BrokerComponents:
        assert self.node.parts is not None
        return self.node.parts

    @property
    def disk_space(self) -> DiskSpaceMonitor:
        return self.broker().disk_space

    async def topic(self, name: str, **settings: str) -> tuple[Topic, Partition]:
        partition = await self.create_topic(name, 1, **settings)
        return self.node.context.image.topics[name], partition

    def folder(self, topic: Topic) -> str:
        return f"{DATA}/groups/{topic.id}-0"


def produce(
    partition: Partition, *records: tuple[bytes, bytes | None], timestamp_ms: int = 0
) -> asyncio.Future[AppendResult]:
    """Appends one batch of (key, value) with acks=all."""
    made = [batch.Record(key, value) for key, value in records]
    raw = batch.build(made, timestamp_ms=timestamp_ms)
    return partition.append(memoryview(raw), batch.parse_header(raw), -1, TIMEOUT_MS)


def consume(partition: Partition) -> list[bytes | None]:
    """The values of all records from the log's start."""
    values: list[bytes | None] = []
    offset = partition.state.start_offset
    while offset < partition.state.high_watermark:
        for raw in partition.read(offset, 1 << 20):
            for at, header in batch.headers(raw):
                offset = header.next_offset
                values += [record.value for record in batch.records(raw, at)]
    return values


def running_node(
    disk: SimDisk, *overrides: str, timeout_s: float = 20
) -> contextlib.AbstractAsyncContextManager[SingleNode]:
    """A node that is ready; it is stopped at the end of the block."""
    return SingleNode(disk, *overrides).serving(timeout_s)
