"""A stage with one tiered topic, on which a test delays or fails single requests to the store."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any
from unittest import mock

from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.features.tiering.rules import sweeps
from quorate_broker.shared.object_store.store import StoredObject
from quorate_testkit.broker.fakes.memory_store import MemoryStore
from quorate_testkit.broker.harnesses.tiered_cluster import is_of_partition
from quorate_testkit.broker.harnesses.two_clusters import Test
from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation.stage import Stage
from quorate_testkit.broker.simulation.tiering.checks import TieringWatch
from quorate_testkit.broker.simulation.tiering.run import SETTINGS
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.scenarios import SEED

SEGMENT_BYTES = 2_048
ROUNDS_S = 1.5
"""Enough time for the cleaner to find garbage in one round, and to delete it in the next."""


class HeldStore(MemoryStore):
    """Listings of a partition wait before they begin, and reads of its objects before they end."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        super().__init__(wall_ms, SEED)
        self._held = ""
        self.is_waiting = False

    @contextlib.asynccontextmanager
    async def holding(self, operation: str) -> AsyncIterator[None]:
        self._held, self.is_waiting = operation, False
        yield
        self._held = ""

    async def _wait(self, operation: str) -> None:
        self.is_waiting |= self._held == operation
        await until(lambda: self._held != operation)

    async def list(self, prefix: str, after: str = "") -> tuple[StoredObject, ...]:
        if prefix.endswith("/0/"):
            await self._wait("list")
        return await super().list(prefix, after)

    async def get(self, key: str) -> bytes:
        data = await super().get(key)
        if key.endswith(".batches"):
            await self._wait("get")
        return data


class TieringStage(Stage):
    """One broker, which sweeps in every round, and deletes each segment after its upload."""

    settings = SETTINGS

    def __init__(self, test: Test) -> None:
        super().__init__(test, segment_bytes=SEGMENT_BYTES)
        cluster = self.site.cluster
        self.store = HeldStore(lambda: self.world.scheduler.now_us // 1_000)
        cluster.open_store = lambda *_: self.store
        cluster.watch = self._watch = TieringWatch(self.world.seen, self.store.objects)

    def _instrumented(self) -> contextlib.AbstractContextManager[Any]:
        return mock.patch.multiple(sweeps, FULL_SWEEP_INTERVAL_MS=0)

    async def _prepare(self) -> None:
        await self.site.create(TOPIC, remote_storage_enable="true", local_retention_bytes=1)
        await self.fill_segment()
        await self.wait_for_uploads()

    @property
    def remote(self) -> RemoteLog:
        return self.site.replicas(TOPIC)[1].state.remote

    @property
    def stored(self) -> set[str]:
        return set(filter(is_of_partition, self.store.objects))

    async def fill_segment(self) -> None:
        for _ in range(2):
            await self.site.write(TOPIC, bytes(SEGMENT_BYTES))

    async def wait_for_uploads(self) -> None:
        """Waits until the closed segments are only in the store."""
        leader = self.site.replicas(TOPIC)[1]
        await until(lambda: leader.state.local_start_offset >= leader.log.active_offset, "uploads")

    async def check_after_sweeps(self) -> set[str]:
        """Returns the keys that the logs need, and checks that the store has them."""
        await asyncio.sleep(ROUNDS_S)
        parts = self.machine(1).parts
        assert parts is not None
        self._watch.look_at_metadata(parts.controller)
        return self._watch.check_needed()
