"""Runs one seed of whole brokers whose topics are tiered as soon as the feature level allows it.

All faults and invariants of the layer `whole` apply, but most records are read from an unreliable
store. After the faults, uploads must catch up, and the store must hold only the objects that the
logs need, and those of other owners. Next: `store`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import uuid
from unittest import mock

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics import tiered_topics
from quorate_broker.features.tiering.rules import keys, sweeps
from quorate_broker.features.tiering.service import cleaner
from quorate_broker.features.tiering.store import tree
from quorate_broker.node.broker import Broker
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.object_store.retrying import RetryingStore
from quorate_testkit.broker.harnesses.tiered_cluster import is_of_partition
from quorate_testkit.broker.harnesses.virtual_site import Site
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.report import LineWriter
from quorate_testkit.broker.simulation.tiering.checks import TieringWatch
from quorate_testkit.broker.simulation.tiering.clients import OldRecordsReader, TieringAdmin
from quorate_testkit.broker.simulation.tiering.store import UnreliableStore
from quorate_testkit.broker.simulation.whole.clients import COMPACTED, TOPIC
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.options import Options
from quorate_testkit.broker.simulation.whole.run import FOREVER, HEAL_US, WholeSimulation
from quorate_testkit.broker.simulation.whole.undeleted import UNDELETED

_STORE_TIMEOUT_MS = 600
SETTINGS = (
    "object.store.url=/store",
    "remote.log.manager.task.interval.ms=200",
    "remote.log.cleanup.interval.ms=300",
    "remote.log.unknown.object.retention.ms=0",
    "log.retention.check.interval.ms=1000",
)
_OF_OTHERS = frozenset(
    (
        "data/one/run/0.batches",
        f"{keys.partition_folder('other', uuid.UUID(int=1), 0)}{0:020}-a.list",
    )
)
"""An object of a backup, and one of another cluster."""


class TieringSimulation(WholeSimulation):
    """The run of one seed. It has the faults of that seed of the layer `whole`."""

    def __init__(self, seed: int, write_line: LineWriter | None = None) -> None:
        super().__init__(seed, write_line)
        cluster = self.cluster
        self._dice = dice = cluster.dice
        self._store = store = UnreliableStore(self.scheduler, seed)
        store.seen, store.fault_rate = self.seen, dice.choice((0.0, 0.03, 0.15))
        for key in _OF_OTHERS:
            store.place(key, b"foreign")
        cluster.settings = SETTINGS
        cluster.open_store = lambda _, source: RetryingStore(store, source, _STORE_TIMEOUT_MS)
        cluster.watch = self._watch = TieringWatch(self.seen, store.objects)
        client = (cluster, self.history, self.options.nodes)
        self._switcher = TieringAdmin(*client, "tiering")
        self._old_reader = OldRecordsReader(*client, "old")
        self._interruption = dice.choice((None, None, None, self._suspend, self._disable))

    def _adapt(self, options: Options) -> Options:
        return dataclasses.replace(options, segment_bytes=2_048)

    def _run(self) -> int:
        with (
            mock.patch.multiple(tree, FANOUT=self._dice.choice((2, 3))),
            mock.patch.multiple(sweeps, FULL_SWEEP_INTERVAL_MS=self._dice.choice((0, 3_000))),
            mock.patch.multiple(cleaner, TOPICS_INTERVAL_MS=3_000),
        ):
            healed_us = super()._run()
            self._until(self._has_no_garbage, HEAL_US, "N: objects are left behind:")
            self._until(self._has_uploaded, HEAL_US, "N: tiered storage does not recover:")
        for broker in self._brokers():
            report = broker.features.tiering.report()
            assert report is not None
            self.seen["object deleted"] += report.deleted_objects
            self.seen["read from the store"] += report.read_requests
            self.seen["upload failed"] += report.errors["upload"]
        return healed_us

    def _brokers(self) -> list[Broker]:
        return [one.node.broker for one in self.machines if one.node and one.node.broker]

    # --------------------------------------------------------------------------------- clients

    def _start_clients(self) -> None:
        super()._start_clients()
        self._client(self._old_reader.run())
        self._administering = self._client(self._administer())

    async def _audit_site(self, site: Site) -> None:
        """The administrator would enable tiered storage for the auditor's topics."""
        self._administering.cancel()
        await super()._audit_site(site)

    async def _administer(self) -> None:
        while True:
            machine = self._dice.choice(self.machines)
            if machine.is_serving and machine.parts is not None:
                _purge_deleted_topics(machine)
                for topic in tuple(machine.parts.controller.image.topics.values()):
                    if not (topic.internal or topic.name == COMPACTED or _is_uploading(topic)):
                        await self._switcher.enable(topic.name)
            if self._interruption is not None and self._dice.random() < 0.1:
                await self._interruption()
                await self._switcher.pause(0, 1.5)
            await asyncio.sleep(0.3)

    async def _suspend(self) -> None:
        await self._switcher.suspend(TOPIC)

    async def _disable(self) -> None:
        for index in range(self._partitions):
            self.history.may_begin_at(index, FOREVER)
        await self._switcher.disable(TOPIC)

    # ---------------------------------------------------------------------------------- checks

    def _become_healthy(self) -> int:
        self._store.fault_rate, self._interruption = 0.0, None
        self._old_reader.is_stopped = True
        return super()._become_healthy()

    def _check(self) -> None:
        super()._check()
        for broker in self._brokers():
            self._watch.look_at_metadata(broker.parts.controller)
        self._watch.check_needed()
        must(self._store.objects.keys() >= _OF_OTHERS, "N: an object of another owner is deleted")

    def _compare(self) -> None:
        super()._compare()
        self._until(self._replicas_agree, HEAL_US, "N: replicas differ about the store:")

    def _replicas_agree(self) -> bool:
        for replicas in self._groups().values():
            found = {(one.state.start_offset, one.state.remote.spans) for one in replicas}
            if len(found) > 1 and any(spans for _, spans in found):
                self.where = f"{replicas[0].name} starts at {sorted(start for start, _ in found)}"
                return False
        return True

    def _has_no_garbage(self) -> bool:
        stored = set(filter(is_of_partition, self._store.objects))
        left = stored - self._watch.check_needed() - _OF_OTHERS
        self.where = " ".join(sorted(left)[:3])
        return not left

    def _has_uploaded(self) -> bool:
        services = [one.features.tiering.services for one in self._brokers()]
        found = [one.uploads.status() for one in services if one is not None]
        self.where = str(found)
        return not any(one.pending_bytes or one.error for one in found)


def _is_uploading(topic: Topic) -> bool:
    return tiered_topics.is_tiered(topic) and topic.config["remote.log.copy.disable"] == "false"


def _purge_deleted_topics(machine: Machine) -> None:
    node, loop = machine.node, machine.loop
    assert node is not None
    assert loop is not None
    deleted = node.context.image.deleted_topics.values()
    topic_ids = tuple(str(one.topic.id) for one in deleted if one.topic.name != UNDELETED)

    async def purge() -> None:
        with contextlib.suppress(KafkaError):
            await node.context.controller(commands.PurgeTopics(topic_ids))

    if topic_ids:
        loop.start(purge())
