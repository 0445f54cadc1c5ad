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
from quorate_testkit.broker.simulation.backups.probe import Probe
from quorate_testkit.broker.simulation.registry.clients import Clients, NoAnswer
from quorate_testkit.broker.simulation.report import LineWriter, Report
from quorate_testkit.broker.simulation.whole.run import HEAL_US, STEP, WholeSimulation

WRITERS = 3
_CONFIG = {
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
        await self._admin.make(SCHEMAS_TOPIC, 1, replicas, {**_CONFIG, **self._caching})

    def _start_clients(self) -> None:
        super()._start_clients()
        self._writers = [self._client(self._clients.run()) for _ in range(WRITERS)]

    def _become_healthy(self) -> int:
        self._clients.is_stopped = True
        return super()._become_healthy()

    def _run(self) -> int:
        healed_us = super()._run()
        self._until(lambda: all(one.done() for one in self._writers), HEAL_US, "N: a writer hangs")
        self._complete(self._lose_highest_id)
        self._complete(self._check_all_ids)
        for machine in self.machines:
            machine.kill()
        self._until(self._is_at_rest, HEAL_US, "G: not all in sync")
        self._complete(lambda: self._clients.register("after"))
        self._complete(self._check_all_ids)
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

    async def _lose_highest_id(self) -> None:
        """Only one broker takes part in the deletion, so the others miss the tombstone."""
        clients, machine = self._clients, self.machines[0]
        schema_id = await clients.register("last", machine)
        for url in ("subjects/last", "subjects/last?permanent=true"):
            await clients.write("DELETE", url, None, machine)
        clients.settled[schema_id] = None
        for _ in range(16):
            await clients.write("PUT", "config/x", {"compatibilityGroup": "x" * 2_048}, machine)
            await asyncio.sleep(1)  # two compactions are needed, each after a checkpoint
            replicas = [one for some in self._groups().values() for one in some]
            logs = [one.log for one in replicas if one.name == f"{SCHEMAS_TOPIC}-0"]
            stored = (bytes(data) for log in logs for *_, data in log.walk(log.first_index, STEP))
            if not any(b'"last"' in data for data in stored):
                self.seen["highest id compacted"] += 1
                return

    async def _depose_leader(self) -> None:
        """Registers a schema with a new leader, before the old leader knows of the election."""
        probe = Probe(self.scheduler, self.machines)
        found, replicas = probe.leader(SCHEMAS_TOPIC), list(probe.replicas(SCHEMAS_TOPIC))
        if found is None or len(replicas) < 3:
            return
        old, leader = found
        assert old.node is not None
        with (
            mock.patch.object(leader, "receive", _drop),
            mock.patch.object(old.node.broker, "receive", _drop),
            contextlib.suppress(NoAnswer),
        ):
            others = [one for one in replicas if one != found]
            for machine, partition in others:
                assert machine.loop is not None
                machine.loop.call_soon(partition.peer_lost, old.node_id)
            await asyncio.sleep(0.4)
            await self._clients.register("deposed", others[0][0])

    async def _check_all_ids(self) -> None:
        for schema_id, text in self._clients.settled.items():
            if await self._clients.check_id(schema_id, text) < len(self.machines):
                raise NoAnswer


def _drop(*_: object) -> None:
    """Loses a message."""
