"""Faults that are aimed at the short moments of a cut, which random faults would rarely hit.

They come in addition to the faults of the layer `whole`. Next: `probe`.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.features.backups.rules.cut import SCHEMAS_TOPIC, Action, Step, Subject
from quorate_testkit.broker.simulation.backups.probe import Probe
from quorate_testkit.broker.simulation.whole.clients import COMPACTED
from quorate_testkit.broker.simulation.whole.cluster import Cluster
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.transactional import TRANSACTIONAL

KINDS = (
    "slow steps",
    "slow markers",
    "expired hold",
    "new coordinator",
    "deposed leader",
    "new topic",
    "purge",
    "compaction",
    "power cut after the manifest",
)
"""Each seed has one of these faults, in turn."""
_CHANCE = 0.6


class Interference:
    """The aimed faults of one run."""

    def __init__(self, cluster: Cluster, probe: Probe, kind: str, meddle: Callable[[], None]):
        self.is_over = False
        self._cluster = cluster
        self._probe = probe
        self._kind = kind
        self._meddle = meddle
        self._dice = random.Random(cluster.dice.getrandbits(64))

    def strikes(self, kind: str) -> bool:
        if self.is_over or kind != self._kind or self._dice.random() >= _CHANCE:
            return False
        self._cluster.seen[f"cut: {kind}"] += 1
        self._cluster.trace(f"cut: {kind}")
        return True

    async def _delay(self, seconds: float) -> None:
        until_us = self._cluster.scheduler.now_us + int(seconds * 1_000_000) + 100_000
        self._probe.active_until_us = max(self._probe.active_until_us, until_us)
        await asyncio.sleep(seconds)

    async def before_step(self, step: Step) -> None:
        """Runs in the broker that takes the backup, before it sends a step to the leaders."""
        await self._delay(0.1 if step.action is Action.PIN else 0)
        if step.action is Action.HOLD and self.strikes("slow markers"):
            self._probe.on_leader(TRANSACTIONAL, self._delay_markers)
            await self._delay(0.3)
        if step.action is Action.MARK and self.strikes("slow steps"):
            await self._delay(self._dice.uniform(0, 0.5))
        if step.subject is Subject.GROUPS and self.strikes("deposed leader"):
            self._probe.on_leader(SCHEMAS_TOPIC, self._depose)
            await self._delay(0.4)
        if step.subject is Subject.RECORDS:
            await self._before_records()

    async def _before_records(self) -> None:
        if self.strikes("expired hold"):
            await asyncio.sleep(2.2)
        elif self.strikes("new coordinator"):
            self._probe.on_leader(TRANSACTIONS_TOPIC, lambda one: one.transfer_leadership(None))
            await asyncio.sleep(1.2)
        elif self.strikes("new topic"):
            self._meddle()
            await asyncio.sleep(0.3)
        elif self.strikes("purge"):
            await self._delay(0.3)
            self._probe.purge()
            await self._delay(0.2)

    async def before_upload(self) -> None:
        if self.strikes("compaction"):
            await asyncio.sleep(0.5)
            self._probe.on_leader(COMPACTED, seal)
            await asyncio.sleep(0.2)
            for machine, _ in self._probe.replicas(COMPACTED):
                wake_compaction(machine)
            await asyncio.sleep(0.2)

    def _delay_markers(self, partition: Partition) -> None:
        """Makes the requests that end transactions on this partition arrive late."""
        end = partition.end_transaction

        async def end_later(*arguments: object) -> object:
            await asyncio.sleep(0.6)
            return await end(*arguments)  # type: ignore[arg-type]

        self._replace(partition, "end_transaction", end_later)

    def _depose(self, leader: Partition) -> None:
        """Lets the followers elect a new leader, while the old leader receives no messages."""
        self._replace(leader, "receive", lambda *_: None)
        for machine, partition in self._probe.replicas(SCHEMAS_TOPIC):
            if partition is not leader and machine.loop is not None:
                machine.loop.call_soon(partition.peer_lost, leader.state.leader_id)

    def _replace(self, partition: Partition, method: str, replacement: object) -> None:
        vars(partition)[method] = replacement
        self._cluster.scheduler.after(800_000, lambda: vars(partition).pop(method, None))


def seal(partition: Partition) -> None:
    """Makes all records eligible for compaction, which would otherwise take many seconds."""
    replica = partition._replica
    partition._feed(replica.roll)
    partition._feed(replica.checkpoint, replica._raft.now_ms)


def wake_compaction(machine: Machine) -> None:
    if machine.loop is not None and machine.node is not None and machine.node.broker is not None:
        machine.loop.call_soon(machine.node.broker._log_maintenance.compaction.wake)
