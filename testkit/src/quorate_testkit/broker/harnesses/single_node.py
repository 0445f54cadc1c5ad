"""A complete node in one event loop: no threads, sockets, files or peers.

Its disk is a `SimDisk`, which can be full or corrupt; time is virtual (`virtual_time`). Read next:
`runtime.environment`.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import uuid
from collections.abc import AsyncIterator, Callable, Mapping, Sequence

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.membership.starts import Timeline
from quorate_broker.core.partition.partition import AppendResult, Partition
from quorate_broker.core.raft.messages import Message, Peer
from quorate_broker.core.wire import batch
from quorate_broker.interfaces.net.peers.backlogs import Backlogs
from quorate_broker.interfaces.net.peers.conflicts import Conflict
from quorate_broker.interfaces.net.peers.peers import Handler, PeerLost
from quorate_broker.interfaces.net.peers.rpc import Buffer
from quorate_broker.node.main import Node
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.environment import Environment
from quorate_broker.runtime.storage.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.storage.workers import Work, WorkQueue
from quorate_broker.shared import config
from quorate_testkit import waiting
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.fakes.virtual_time import LoopClock

DATA = "/nowhere/data"
TIMEOUT_MS = 5_000


class InlineWorkers:
    """Workers that run everything immediately, in the caller."""

    def __init__(self) -> None:
        self.held: list[Work] | None = None
        """Compactions that wait until a test runs them. With None, they run immediately."""
        self.threads = 0

    def submit(self, way: WorkQueue, work: Work) -> None:
        if way is WorkQueue.COMPACTION and self.held is not None:
            self.held.append(work)
        else:
            work()

    def resize(self, logs: int) -> None:
        self.threads = logs

    def close(self) -> None:
        pass


class NoPeers:
    """Peers without a network."""

    def __init__(self, me: Peer, handler: Handler) -> None:
        self.me = me
        self.cluster_id = ""
        self.tls = None
        self.backlogs = Backlogs({})
        self.forked: frozenset[int] = frozenset()

    async def run(self, seeds: Mapping[int, tuple[str, int]], ready: asyncio.Event) -> None:
        ready.set()
        await asyncio.Event().wait()

    def set_cluster(self, cluster_id: str) -> None:
        self.cluster_id = cluster_id

    def set_address(self, node_id: int, host: str, port: int) -> None:
        pass

    def remove(self, node_id: int) -> None:
        pass

    def list_addresses(self) -> dict[int, tuple[str, int]]:
        return {}

    def list_callers(self) -> dict[int, str]:
        return {}

    def list_conflicts(self) -> list[Conflict]:
        return []

    def introduce(self, history: object, introduction: object) -> None:
        pass

    def refuse_fork(self, node_id: int) -> None:
        raise AssertionError(f"the metadata of node {node_id} contradicts that of {self.me}")

    def set_timeline(self, timeline: Timeline) -> None:
        pass

    def retire(self, retired: frozenset[Peer]) -> None:
        pass

    def route_around(self, group: str, on_change: Callable[[int], None]) -> None:
        pass  # the simulator, which uses the real connections, tests the routes

    @property
    def detoured(self) -> Sequence[int]:
        return ()

    def send(self, to: Peer, group: str, message: Message) -> None:
        raise AssertionError("a single node has no peers")

    def send_heartbeats(self) -> None:
        pass

    def find_last_frames_ms(self) -> dict[int, int]:
        return {}

    def broadcast(self, body: bytes) -> None:
        pass

    async def request(
        self,
        node_id: int,
        method: str,
        body: bytes,
        bulk: Sequence[Buffer] = (),
        timeout_ms: int = 0,
    ) -> bytes:
        raise PeerLost(str(node_id))

    def alive(self, node_id: int) -> bool:
        return node_id == self.me.node_id

    def incarnation(self, node_id: int) -> str | None:
        return None


class SingleNode:
    """The node, with the steps that tests repeat."""

    def __init__(self, disk: SimDisk, *overrides: str) -> None:
        listener = 'listeners=[{name="plain", host="127.0.0.1", port=1, authentication="none"}]'
        chosen = ["node.id=1", f"data.dir={DATA}", "seeds=1@nobody:1", listener]
        chosen += ["cluster.formation.delay.ms=0", *overrides]
        self.disk = disk
        self.settings = config.load(None, {}, chosen)
        self.stop = asyncio.Event()
        self.workers = InlineWorkers()
        world = Environment(
            clock=LoopClock(),
            random=random.Random(1),
            disk=disk,
            workers=lambda: self.workers,
            peers=NoPeers,
            listens=False,
            ballast_bytes=1 << 18,
        )
        self.node = Node(self.settings, world, self.stop)

    @property
    def parts(self) -> BrokerComponents:
        assert self.node.parts is not None
        return self.node.parts

    @property
    def disk_space(self) -> DiskSpaceMonitor:
        assert self.node.broker is not None
        return self.node.broker.disk_space

    async def until(self, seen: Callable[[], object]) -> None:
        await waiting.until(seen, None, every_s=0.005)

    async def topic(self, name: str, **of_topic: str) -> tuple[Topic, Partition]:
        """Creates a one-partition topic and waits for its leader. Setting names use `_` for `.`."""
        own = {key.replace("_", "."): value for key, value in of_topic.items()}
        made = commands.NewTopic(name, 1, 1, config=own)
        await self.node.context.controller(commands.CreateTopics((made,)))
        await self.until(lambda: name in self.node.context.image.topics)
        topic = self.node.context.image.topics[name]
        await self.until(lambda: self._is_led(topic.id))
        partition = self.parts.replica_manager.get(topic.id, 0)
        assert partition is not None
        return topic, partition

    def _is_led(self, topic_id: uuid.UUID) -> bool:
        partition = self.parts.replica_manager.get(topic_id, 0)
        return partition is not None and partition.is_leader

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


@contextlib.asynccontextmanager
async def running_node(
    disk: SimDisk, *overrides: str, timeout_s: float = 20
) -> AsyncIterator[SingleNode]:
    """A node that is ready; it is stopped at the end of the block."""
    single = SingleNode(disk, *overrides)
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(single.node.run())
        try:
            async with asyncio.timeout(timeout_s):
                await single.until(lambda: single.node.serving or running.done())
                yield single
        finally:
            single.stop.set()
