"""A stage on which a test acts between the steps of a backup's cut."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest import mock

from quorate_broker.features.backups.rules import extents, formats
from quorate_broker.features.backups.rules.cut import SCHEMAS_TOPIC, Action, Step, Subject
from quorate_broker.features.backups.service.attempt import Attempt
from quorate_broker.features.backups.store import leases
from quorate_testkit.broker.fakes.memory_store import MemoryStore
from quorate_testkit.broker.harnesses.two_clusters import Test
from quorate_testkit.broker.simulation.backups.checks import Before, StoredBackup
from quorate_testkit.broker.simulation.backups.probe import CACHED, Probe
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.stage import Stage
from quorate_testkit.broker.simulation.whole.transactional import (
    PARTITIONS,
    TRANSACTIONAL,
    Ledger,
    TransactionalProducer,
)
from quorate_testkit.scenarios import SEED
from quorate_testkit.waiting import holds

HOLD = Step(Action.HOLD, Subject.TRANSACTIONS)
GROUPS = Step(Action.MARK, Subject.GROUPS)
RECORDS = Step(Action.MARK, Subject.RECORDS)
UPLOAD = None
"""Stands for the uploads, which follow the last step."""
_POLL_S = 0.001
_PATIENCE_S = 20


class BackupStage(Stage):
    """Only the first attempt of a backup is disturbed, so that a second attempt can succeed."""

    settings = ("object.store.url=/store",)

    def __init__(self, test: Test, **options: Any) -> None:
        super().__init__(test, **options)
        self.store = MemoryStore(lambda: self.world.scheduler.now_us // 1_000, SEED)
        self.site.cluster.open_store = lambda *_: self.store
        self.probe = Probe(self.world.scheduler, self.site.machines)
        self._ledger = Ledger()
        self._name = ""
        self._attempt: Attempt | None = None
        self._waiting: list[Step | None] = []
        """The step before which the attempt waits for the test."""

    @contextlib.contextmanager
    def _instrumented(self) -> Iterator[None]:
        run_step, copy = Attempt._run_step, Attempt._copy

        async def run_step_later(attempt: Attempt, step: Step) -> None:
            await self._wait_for_test(attempt, step)
            await run_step(attempt, step)

        async def copy_later(attempt: Attempt, node_id: int) -> None:
            await self._wait_for_test(attempt, UPLOAD)
            await copy(attempt, node_id)

        with (
            mock.patch.multiple(Attempt, _run_step=run_step_later, _copy=copy_later),
            mock.patch.multiple(extents, SMALL_BYTES=0),
            mock.patch.multiple(leases, WRITE_INTERVAL_S=0),
        ):
            yield

    async def _wait_for_test(self, attempt: Attempt, step: Step | None) -> None:
        self._attempt = self._attempt or attempt
        if attempt is self._attempt:
            self._waiting[:] = [step]
            await holds(lambda: not self._waiting, _PATIENCE_S, _POLL_S)

    async def steps(self, name: str = "b") -> AsyncIterator[Step | None]:
        """Takes a backup. Each step is yielded first, and waits until the test asks for more."""
        self._name, self._attempt = name, None
        await self.site.admin("PUT", f"/v1/backups/{name}")

        def is_complete() -> bool:
            return formats.manifest_key(name) in self.store.objects

        while not is_complete():
            has_moved = await holds(lambda: self._waiting or is_complete(), _PATIENCE_S, _POLL_S)
            if not has_moved:
                status = await self.site.admin("GET", f"/v1/backups/{name}")
                must(False, f"M: the backup does not complete: {status}")
            if self._waiting:
                yield self._waiting[0]
                self._waiting.clear()

    @property
    def backup(self) -> StoredBackup:
        """The newest backup. Reading it checks that it has all its partitions and objects."""
        return StoredBackup(self.store.objects, formats.manifest_key(self._name))

    # -- records that name a schema

    async def create_probe_topics(self) -> None:
        for topic in (SCHEMAS_TOPIC, CACHED):
            await self.site.create(topic)

    def check_probe(self) -> None:
        self.backup.check_probe(self.site.replicas(CACHED)[self.site.leader(CACHED)].state)

    # -- transactions

    async def begin(self) -> TransactionalProducer:
        """Begins a transaction with a record in each partition, and with the offset of a group."""
        await self.site.create(TRANSACTIONAL, PARTITIONS)
        producer = self.add_client(TransactionalProducer, "txn", ledger=self._ledger, version=1)
        await producer.begin(range(PARTITIONS))
        return producer

    def commit(self, producer: TransactionalProducer) -> asyncio.Task[None]:
        return self.world.begin(producer.end(committed=True))

    def count_markers(self) -> int:
        """The number of partitions in which the transaction has ended."""
        site, indexes = self.site, range(PARTITIONS)
        leaders = (site.replicas(TRANSACTIONAL, i)[site.leader(TRANSACTIONAL, i)] for i in indexes)
        return sum(one.state.last_stable_offset > 0 for one in leaders)

    def check_transaction(self) -> None:
        self.backup.check_transactions(self._ledger, ["txn"], Before({}, frozenset()))
