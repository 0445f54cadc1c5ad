"""Brokers in virtual time whose disks, stores and clocks a test can exchange, with a topic `t`."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Awaitable, Callable

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import PartitionInfo
from quorate_broker.core.metadata.membership.quorum_loss import Recoverability
from quorate_broker.core.wire import batch
from quorate_broker.node.broker import Broker
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.object_store.retrying import RetryingStore
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.fakes.virtual_time import LoopClock
from quorate_testkit.broker.harnesses import tiered_cluster
from quorate_testkit.broker.harnesses.lying_store import LyingStore
from quorate_testkit.broker.harnesses.single_node import produce
from quorate_testkit.broker.harnesses.tiered_cluster import GatedStore, TieredCluster, value_at
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.waiting import holds

COMPACTED = {
    "cleanup.policy": "compact",
    "segment.ms": "1000",
    "delete.retention.ms": "1000",
    "min.cleanable.dirty.ratio": "0.001",
}
SETTINGS = (
    "balancer.mode=advise",
    "log.cleaner.backoff.ms=500",
    f"log.cleaner.io.max.bytes.per.second={1 << 40}",
)


_TIERING = (
    *tiered_cluster.SETTINGS,
    "log.preallocate.bytes=0",
    "remote.log.cleanup.interval.ms=1000",
    "storage.full.policy=drop-oldest",
)
PATIENCE_S = 90


class WrongClock(LoopClock):
    """The clock of one machine, which may be ahead of the true time."""

    ahead_ms = 0

    def wall_ms(self) -> int:
        return super().wall_ms() + self.ahead_ms


class Site(TieredCluster):
    """`nodes` holds only the running brokers. The topic `t` must have the offsets in `kept`."""

    def __init__(self, count: int, dice: random.Random) -> None:
        self.clocks = {one: WrongClock() for one in range(1, count + 1)}
        super().__init__(count)
        self.dice = dice
        self.clients = {one: LyingStore(self.clock.wall_ms) for one in self.disks}
        self.mount(self.store)
        self.settings: tuple[str, ...] = ()
        self.kept = range(0)
        self.nodes.clear()
        self._running: dict[int, tuple[asyncio.Event, asyncio.Task[None]]] = {}

    # -- processes

    def _clock_of(self, node_id: int) -> Clock:
        return self.clocks[node_id]

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        failure = None
        async with asyncio.TaskGroup() as self._tasks:
            try:
                await self.start()
                yield
            except Exception as error:  # noqa: BLE001 - raised below, outside an exception group
                failure = error
            await self.halt()
        if failure is not None:
            raise failure

    def launch(self, *node_ids: int) -> None:
        for node_id in node_ids:
            stop = asyncio.Event()
            self._running[node_id] = stop, self._tasks.create_task(self._run(node_id, stop))

    async def _run(self, node_id: int, stop: asyncio.Event) -> None:
        seeds = ",".join(f"{one}@node-{one}.production:33145" for one in self.disks)
        while True:
            self.stop = stop
            self._open_store = lambda _, dice: RetryingStore(self.clients[node_id], dice, 1_000)
            node = self._node(node_id, [f"seeds={seeds}", *_TIERING, *self.settings])
            node._random.seed(self.dice.random())
            self.nodes[node_id] = node
            await node.run()
            if stop.is_set() or not node.restarts:
                return

    async def start(self) -> None:
        """Starts the brokers that do not run."""
        self.launch(*sorted(self.disks.keys() - self._running.keys()))
        await self.expect(
            lambda: sum(one.serving for one in self.nodes.values()) == len(self.disks),
            "the brokers do not start",
        )

    async def halt(self, *node_ids: int) -> None:
        stopping = {one: self._running.pop(one) for one in node_ids or tuple(self._running)}
        for stop, _ in stopping.values():
            stop.set()
        for node_id, (_, task) in stopping.items():
            await task
            del self.nodes[node_id]

    async def restart(self, *settings: str) -> None:
        await self.halt()
        self.settings = settings
        await self.start()

    def wipe(self, *node_ids: int) -> None:
        self.disks |= {one: SimDisk(random.Random(self.dice.random())) for one in node_ids}

    def clone(self, is_snapshot: bool) -> Site:
        """Copies the disks. Unlike a copy of the files, a snapshot keeps their inode numbers."""
        other = Site(len(self.disks), self.dice)
        other.store, other.kept = self.store, self.kept
        other.mount(self.store)
        for node_id, disk in self.disks.items():
            other.disks[node_id] = disk.snapshot() if is_snapshot else disk.copy()
        return other

    def mount(self, store: GatedStore | None, *node_ids: int) -> None:
        """Gives brokers this store, or each an empty store of its own."""
        for node_id in node_ids or self.disks:
            self.clients[node_id].mount(store or GatedStore(self.clock.wall_ms))

    # -- users

    def broker(self, node_id: int = 0) -> Broker:
        return super().broker(node_id or min(i for i, one in self.nodes.items() if one.broker))

    @property
    def errors(self) -> str:
        """The errors of tiered storage in the cluster's status."""
        return " ".join(one.tiered_storage_error for one in self.broker()._view.overview().members)

    async def expect(self, condition: Callable[[], object], otherwise: str) -> None:
        must(await holds(condition, PATIENCE_S), otherwise)

    async def has_leader(self) -> None:
        await self.expect(lambda: self.replicas("t") and self.led.is_leader, "t has no leader")

    async def append(self, count: int = 0) -> None:
        await self.has_leader()
        await self.write(count or self.dice.randint(5, 11))
        self.kept = range(self.kept.start, self.led.state.next_offset)

    async def archive(self, count: int = 0) -> None:
        """Writes records, and waits until the closed segments are only in the store."""
        await self.append(count)
        await self.expect(
            lambda: self.led.state.local_start_offset >= self.led.log.active_offset,
            "O: records do not move to the store",
        )

    async def add_topic(self, name: str) -> set[str]:
        """Creates another topic with remote records, and returns the keys of its objects."""
        led = await self.create(name)
        await self.write(3, led)
        await self.expect(lambda: led.state.local_start_offset, f"O: {name} is not uploaded")
        topic_id = str(self.broker().context.image.topics[name].id)
        return {key for key in self.store.stored if topic_id in key}

    async def change(self, name: str, value: object) -> None:
        await self.broker().context.controller(commands.ChangeSettings(put={name: str(value)}))

    async def recover(self, *begin_empty: str) -> None:
        """Acts like `quorate recover --yes`. Raises KafkaError if that is refused."""
        for _ in range(PATIENCE_S):
            await asyncio.sleep(1)
            try:
                found = await self.broker().recovery.quorum.recover((), begin_empty)
            except KafkaError as error:
                if error.code is ErrorCode.INVALID_REQUEST and "not answer" not in str(error):
                    raise
            else:
                if not (found.is_needed or found.of(Recoverability.LOST)):
                    return
        must(False, "O: the recovery does not end")

    # -- the law

    async def read(self, node_id: int) -> list[int]:
        """Returns the offsets of the intact records that a broker can serve."""
        parts, partition = self.broker(node_id).parts, self.replicas("t")[node_id]
        topic_id, state = parts.controller.image.topics["t"].id, partition.state
        offset, found, failures = state.start_offset, list[int](), 0
        while offset < state.high_watermark and failures < 10:
            try:
                if offset >= state.local_start_offset:
                    data = b"".join(partition.scan(offset, 1 << 20, state.high_watermark))
                else:
                    remote = parts.store.remote_partition(topic_id, 0)
                    while (download := remote.prefetch(offset)) is not None:
                        await asyncio.wait([download])
                    data = b"".join(remote.read(offset, 1 << 20).buffers)
            except KafkaError:
                data = b""
            for at, header in batch.headers(data):
                offset = header.next_offset
                if [one.value for one in batch.records(data, at)] == [value_at(offset - 1)]:
                    found.append(offset - 1)
            if not data:
                failures += 1
                await asyncio.sleep(2)
        return found

    async def check_law(self) -> None:
        """Every replica serves all records that no user has deleted (invariant O)."""
        await self.has_leader()

        def have_caught_up() -> bool:
            states = [one.state for one in self.replicas("t").values() if not one.state.is_lost]
            ends = [one.high_watermark for one in states if len(one.members.voters) == len(states)]
            return ends == [self.led.state.next_offset] * len(self.disks)

        await self.expect(have_caught_up, "O: the replicas do not catch up")
        for node_id in self.disks:
            lost = sorted(set(self.kept) - set(await self.read(node_id)))
            must(not lost, f"O: broker {node_id} has lost the records {lost}")

    async def damage_all_replicas(self) -> None:
        """Only the uploaded records can come back."""
        self.kept = range(self.kept.start, self.led.state.remote.next_offset)
        path = f"{self.led.log.path}/checkpoint"
        await self.halt()
        for disk in self.disks.values():
            disk.flip(path, 70)
        await self.start()

    async def place(self, *node_ids: int, config: dict[str, str] | None = None) -> None:
        new = commands.NewTopic("t", assignments={0: node_ids}, config=config or {})
        await self.broker().context.controller(commands.CreateTopics((new,)))
        await self.settle()

    async def move(self, *node_ids: int) -> None:
        move = commands.ReassignPartitions((commands.Reassignment("t", 0, node_ids),))
        await self.broker().context.controller(move)
        await self.expect(lambda: self.info.replicas[: len(node_ids)] == node_ids, "no move")

    @property
    def info(self) -> PartitionInfo:
        return self.broker().context.image.topics["t"].partitions[0]

    async def settle(self) -> None:
        """Waits until every running broker that should have a replica has the leader's log."""

        def is_settled() -> bool:
            found = self.replicas("t")
            if not found or not self.led.is_leader or self.info.target is not None:
                return False
            states = [one.state for one in found.values() if not one.state.is_lost]
            ends = [one.high_watermark for one in states]
            return ends == [self.led.state.next_offset] * len({*self.info.replicas} & {*self.nodes})

        await self.expect(is_settled, "the replicas do not catch up")

    async def put(self, key: bytes, value: bytes | None) -> None:
        await self.has_leader()
        await produce(self.led, (key, value), timestamp_ms=self.clock.wall_ms())

    def values(self, node_id: int, key: bytes) -> list[bytes | None]:
        """Returns the values of a key in one replica's log."""
        partition = self.replicas("t")[node_id]
        offset, end = partition.state.start_offset, partition.state.next_offset
        found: list[bytes | None] = []
        while offset < end:
            data = b"".join(partition.scan(offset, 1 << 20, end))
            for at, header in batch.headers(data):
                offset = header.next_offset
                found += (one.value for one in batch.records(data, at) if one.key == key)
        return found

    async def purge(self, key: bytes) -> None:
        """Deletes a key, and writes until the running replicas have lost its tombstone too."""
        await self.put(key, None)
        for _ in range(60):
            await asyncio.sleep(2)
            await self.put(b"tick", b"x")
            if not any(self.values(node_id, key) for node_id in self.replicas("t")):
                return
        raise AssertionError("the tombstone is not removed")

    async def exchange(self, node_id: int, disk: SimDisk | None = None) -> SimDisk:
        """Restarts a broker with `disk`, or with a copy of its disk. Returns the former disk."""
        await self.halt(node_id)
        former = self.disks[node_id]
        self.disks[node_id] = disk or former.copy()
        await self.start()
        return former

    def list_retired(self, node_id: int) -> list[str]:
        disk = self.disks[node_id]
        return disk.listdir("/data/retired") if disk.exists("/data/retired") else []


Test = Callable[[Site], Awaitable[None]]


def run(count: int, test: Test, *settings: str) -> None:
    async def main() -> None:
        site = Site(count, random.Random(1))
        site.settings = (*SETTINGS, *settings)
        async with site.running():
            image = site.broker().context.image
            await site.expect(lambda: image.feature_level == image.knows, "no level")
            await site.expect(lambda: site.is_verified, "the store gets no identity")
            await test(site)

    virtual_time.run(main())


def on_disks(count: int, *settings: str) -> Callable[[Test], Callable[[], None]]:
    """Turns a coroutine function into a test that runs on `count` brokers without topics."""
    return lambda test: lambda: run(count, test, *settings)
