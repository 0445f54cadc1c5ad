"""Runs one seed of whole brokers with the schema registry, under the faults of the layer `whole`.

The topic `_schemas` is compacted all the time, and keeps no tombstones. At the end, the schema with
the highest id is deleted and compacted away, all brokers restart, and the leader is deposed.
Next: `clients`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from unittest import mock

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.runtime.maintenance.log_maintenance import compaction
from quorate_testkit.broker.simulation.registry.clients import Clients, NoAnswer
from quorate_testkit.broker.simulation.report import LineWriter, Report
from quorate_testkit.broker.simulation.whole.run import HEAL_US, WholeSimulation

WRITERS = 3
TOPIC_CONFIG = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": 0.01,
    "delete.retention.ms": 0,
    "segment.bytes": 2_048,
}


class RegistrySimulation(WholeSimulation):
    """The run of one seed. It has the same options as that seed of the layer `whole`."""

    def __init__(self, seed: int, write_line: LineWriter | None = None) -> None:
        super().__init__(seed, write_line)
        self.cluster.settings = ("registry.enable=true",)
        self._clients = Clients(self.cluster, self.machines)
        self._writers: list[asyncio.Task[None]] = []
        self._caching = {"write.caching": "true"} if seed % 4 == 3 else {}

    def run(self) -> Report:
        with mock.patch.object(compaction, "CHECK_INTERVAL_S", 0.5):
            return super().run()

    async def _make_topics(self) -> None:
        await super()._make_topics()
        replicas = min(3, self.options.nodes)
        await self._admin.make(SCHEMAS_TOPIC, 1, replicas, {**TOPIC_CONFIG, **self._caching})

    def _start_clients(self) -> None:
        super()._start_clients()
        self._writers = [self._client(self._clients.run()) for _ in range(WRITERS)]

    def _become_healthy(self) -> int:
        self._clients.is_stopped = True
        return super()._become_healthy()

    def _run(self) -> int:
        healed_us = super()._run()
        self._until(lambda: all(one.done() for one in self._writers), HEAL_US, "N: a writer hangs")
        self._complete(self._clients.lose_highest_id)
        self._complete(self._clients.check_all_ids)
        for machine in self.machines:
            machine.kill()
        self._until(self._is_at_rest, HEAL_US, "G: not all in sync")
        self._complete(lambda: self._clients.register("after"))
        self._complete(self._clients.check_all_ids)
        self._complete(self._depose_leader)
        self._check()
        return healed_us

    def _complete(self, step: Callable[[], Awaitable[object]]) -> None:
        async def repeat() -> None:
            while True:
                try:
                    await step()
                except NoAnswer:
                    await asyncio.sleep(0.5)
                else:
                    return

        self._until(self._client(repeat()).done, 2 * HEAL_US, "N: the registry does not answer")

    async def _depose_leader(self) -> None:
        with contextlib.suppress(NoAnswer):
            await self._clients.register_past_deposed_leader()
