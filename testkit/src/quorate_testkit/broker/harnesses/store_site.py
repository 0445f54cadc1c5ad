"""Whole nodes with an object store, on virtual time. Read next: `tiered_topic`."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire.messages import delete_records
from quorate_broker.features.backups.routes import Backups
from quorate_broker.features.backups.rules import cut, extents
from quorate_broker.features.backups.service.attempt import Attempt
from quorate_broker.features.backups.shapes import Backup, TopicRestore
from quorate_broker.node.broker import Broker
from quorate_broker.shared.object_store.retrying import RetryingStore
from quorate_testkit import waiting
from quorate_testkit.broker.fakes import stub_node, virtual_time
from quorate_testkit.broker.fakes.memory_store import MemoryStore
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster
from quorate_testkit.broker.harnesses.single_node import produce

RESTORE = "restore.store.url=/store"
SETTINGS = (
    "object.store.url=/store",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
)


until = functools.partial(waiting.until, timeout_s=600, every_s=0.1)


class Site:
    """One store, and the cluster that currently uses it."""

    def __init__(self, patch: pytest.MonkeyPatch, folder: Path) -> None:
        self.patch, self.folder = patch, folder
        self.clock = virtual_time.LoopClock()
        self.store = MemoryStore(self.clock.wall_ms)
        self._dice = random.Random(1)
        self.settings: tuple[str, ...] = SETTINGS

    def store_of(self, source: random.Random) -> MemoryStore:
        """The store that the node with this source of randomness sees."""
        return self.store

    @contextlib.asynccontextmanager
    async def started(
        self, count: int, *settings: str, disks: dict[int, SimDisk] | None = None
    ) -> AsyncIterator[None]:
        self.cluster = InProcessCluster(
            count,
            *self.settings,
            *settings,
            open_store=lambda _, source: RetryingStore(self.store_of(source), source, 1_000),
            disks=disks,
        )
        for node in self.cluster.nodes.values():
            node._random.seed(self._dice.random())
        async with self.cluster.started():
            yield

    @contextlib.asynccontextmanager
    async def serving(
        self, count: int, *settings: str, disks: dict[int, SimDisk] | None = None
    ) -> AsyncIterator[None]:
        async with self.started(count, *settings, disks=disks):
            await until(lambda: all(node.serving for node in self.cluster.nodes.values()))
            yield

    @property
    def broker(self) -> Broker:
        return self.cluster.broker()

    def backups(self, node_id: int = 0) -> Backups:
        """The backups as this node sees them, or by default the first node."""
        return self.cluster.nodes[
            node_id or min(self.cluster.nodes)
        ].features.backups.require_backups()

    def restore_errors(self) -> str:
        return "".join(
            node.features.backups.restore["error"] for node in self.cluster.nodes.values()
        )

    def restore_plan(self) -> dict[str, str]:
        """The differences that the last node reports, by their kind."""
        status = self.cluster.nodes[max(self.cluster.nodes)].features.backups.restore
        found: dict[str, str] = {}
        for difference in status["plan"]["differences"]:
            found[difference["kind"]] = found.get(difference["kind"], "") + difference["text"]
        return found

    async def leader(self, topic: str) -> Partition:
        async with asyncio.timeout(600):
            return await self.cluster.leading(topic)

    async def create(self, topic: str, replicas: int = 1, **settings: str) -> Partition:
        async with asyncio.timeout(600):
            return await self.cluster.create_topic(topic, replicas, **settings)

    async def write(self, partition: Partition, *values: bytes) -> None:
        records = [(value[:1], value) for value in values]
        await produce(partition, *records, timestamp_ms=self.clock.wall_ms())

    async def finished(self, name: str) -> Backup:
        while True:
            if (found := await self.backups().describe(name))["state"] != "running":
                return found
            await asyncio.sleep(0.5)

    async def back_up(self, name: str, is_full: bool = False) -> Backup:
        await self.backups().start(name, is_full)
        found = await self.finished(name)
        assert (found["state"], found["error"]) == ("completed", "")
        return found

    async def restore_topic(self, old_name: str, name: str) -> TopicRestore:
        found = await self.backups().topics.start(name, old_name, "", "")
        async with asyncio.timeout(600):
            while found["state"] == "running":
                await asyncio.sleep(0.5)
                found = await self.backups().topics.describe(name)
        return found

    async def purge(self, topic: str, offset: int) -> None:
        """Send a DeleteRecords request, which must succeed."""
        context = self.cluster.nodes[(await self.leader(topic)).state.leader_id].context
        partitions = [delete_records.DeleteRecordsPartition(partition_index=0, offset=offset)]
        topics = [delete_records.DeleteRecordsTopic(name=topic, partitions=partitions)]
        request = delete_records.DeleteRecordsRequest(topics=topics, timeout_ms=30_000)
        answer = await stub_node.ask(context, request, 2, listener="plain")
        assert answer.topics[0].partitions[0].low_watermark == offset

    def data_keys(self) -> list[str]:
        return [key for key in self.store.objects if key.endswith(".batches")]

    def once_before(self, action: cut.Action, act: Callable[[], Awaitable[object]]) -> None:
        run_step, left = Attempt._run_step, [act]

        async def interrupted(attempt: Attempt, step: cut.Step) -> None:
            if step.action is action and left:
                await left.pop()()
            await run_step(attempt, step)

        self.patch.setattr(Attempt, "_run_step", interrupted)


def on_site(test: Callable[[Site], Awaitable[None]]) -> Callable[..., None]:
    def run(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
        async def main() -> None:
            await test(Site(monkeypatch, tmp_path))

        monkeypatch.setattr(extents, "SMALL_BYTES", 0)
        virtual_time.run(main())

    return run
