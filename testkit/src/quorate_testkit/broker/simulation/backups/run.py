"""Runs one seed of whole brokers that take backups, and finally restores one of the backups.

Backups are requested all the time, under the faults of the layer `whole`, of the store, and of
`interference`. Each backup must pass `checks`. Then the cluster is destroyed, and a new cluster of
a random size restores a backup while its brokers crash. Next: `interference`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Coroutine, Iterator
from typing import Any
from unittest import mock

from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.backups.routes import KEEP_UNKNOWN_MS
from quorate_broker.features.backups.rules import extents, formats
from quorate_broker.features.backups.rules.cut import SCHEMAS_TOPIC, Step, Subject
from quorate_broker.features.backups.service import log_builder, restore, topic_builder
from quorate_broker.features.backups.service.attempt import Attempt
from quorate_broker.features.backups.store import catalog, leases
from quorate_broker.features.backups.store.leases import StoreBusyError
from quorate_broker.node.broker import Broker
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.object_store.retrying import RetryingStore
from quorate_testkit.broker.fakes.memory_store import MemoryStore
from quorate_testkit.broker.harnesses.virtual_site import Site
from quorate_testkit.broker.simulation.backups import interference
from quorate_testkit.broker.simulation.backups.checks import Before, StoredBackup, StoredLog
from quorate_testkit.broker.simulation.backups.probe import CACHED, Probe
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.report import LineWriter
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.run import HEAL_US, STEP, WholeSimulation
from quorate_testkit.broker.simulation.whole.transactional import TRANSACTIONAL
from quorate_testkit.broker.simulation.whole.watch import Watch

_STORE_TIMEOUT_MS = 600
_COPY = "copy"


class BackupSimulation(WholeSimulation):
    """The run of one seed. It has the same options as that seed of the layer `whole`."""

    def __init__(self, seed: int, write_line: LineWriter | None = None) -> None:
        super().__init__(seed, write_line)
        self._dice = dice = self.cluster.dice
        self._store = store = MemoryStore(lambda: self.scheduler.now_us // 1_000, seed)
        store.seen, store.after_put = self.seen, self._was_stored
        store.fault_rate = self._fault_rate = dice.choice((0.0, 0.03, 0.15))
        self.cluster.settings = ("object.store.url=/store",)
        self.cluster.open_store = lambda _, source: RetryingStore(store, source, _STORE_TIMEOUT_MS)
        self._probe = Probe(self.scheduler, self.machines)
        kind = interference.KINDS[seed % len(interference.KINDS)]
        self._interference = interference.Interference(self.cluster, self._probe, kind, self.meddle)
        self._requested: dict[str, Before] = {}
        self._completed: dict[str, dict[str, bytes]] = {}
        """For each manifest's key, the objects in the store when the manifest was written."""
        self._acked_at_mark: dict[str, int] = {}
        """By the key of a backup's contents, the records that were acknowledged before its cut."""
        self._clients: list[asyncio.Task[Any]] = []
        self._is_requesting = True

    def _run(self) -> int:
        with self._instrumented():
            healed_us = super()._run()
            self._check_backups()
            objects = self._store.objects
            kept = [StoredBackup(objects, key) for key in self._completed if key in objects]
            self._restore(self._dice.choice(kept))
        return healed_us

    @contextlib.contextmanager
    def _instrumented(self) -> Iterator[None]:
        """Scales the sizes down to those of simulated logs, and lets the faults see the steps."""
        run_step, copy = Attempt._run_step, Attempt._copy

        async def disturbed_step(attempt: Attempt, step: Step) -> None:
            await self._interference.before_step(step)
            if step.subject is Subject.RECORDS:
                self._acked_at_mark[f"{attempt.uploads.folder}contents"] = len(self.history.acked)
            await run_step(attempt, step)

        async def disturbed_copy(attempt: Attempt, node_id: int) -> None:
            await self._interference.before_upload()
            await copy(attempt, node_id)

        with (
            mock.patch.multiple(Attempt, _run_step=disturbed_step, _copy=disturbed_copy),
            mock.patch.multiple(extents, OBJECT_BYTES=8_000, SMALL_BYTES=500),
            mock.patch.multiple(log_builder, CHECKPOINT_BYTES=4_000),
            mock.patch.multiple(restore, RETRY_S=0.5),
            mock.patch.multiple(topic_builder, RETRY_S=0.5),
            mock.patch.multiple(leases, WRITE_INTERVAL_S=0),
        ):
            yield

    def _client(self, coroutine: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        self._clients.append(super()._client(coroutine))
        return self._clients[-1]

    # --------------------------------------------------------------------------------- backups

    async def _make_topics(self) -> None:
        await super()._make_topics()
        replicas = min(3, self.options.nodes)
        await self._admin.make(CACHED, 1, replicas, {"write.caching": "true"})
        await self._admin.make(SCHEMAS_TOPIC, 1, replicas)

    def _start_clients(self) -> None:
        super()._start_clients()
        self._probe.tick()
        self._client(self._request_backups())
        self._client(self._delete_backups())

    async def _request_backups(self) -> None:
        while self._is_requesting:
            machine = self._dice.choice(self.machines)
            if machine.is_serving and machine.loop and machine.node and machine.node.broker:
                name = f"b{len(self._requested)}"
                self._requested[name] = Before(self.history.commits(), self._ledger.committed())
                machine.loop.start(_start_backup(machine.node.broker, name))
            await asyncio.sleep(self._dice.uniform(0.3, 1))

    async def _delete_backups(self) -> None:
        store = self._store.without_faults()
        while self._is_requesting:
            older = [key for key in self._completed if key in store.objects][:-1]
            try:
                if older:
                    name = catalog.name_of(self._dice.choice(older))
                    await catalog.delete(store, name, self._dice, store._wall_ms, KEEP_UNKNOWN_MS)
                    self.seen["backup deleted"] += 1
            except StoreBusyError:
                self.seen["deletion refused"] += 1
            await asyncio.sleep(self._dice.uniform(0.3, 2))

    def _was_stored(self, key: str) -> None:
        if key.startswith(formats.MANIFESTS) and key not in self._completed:
            self._completed[key] = dict(self._store.objects)
            self.trace(f"{key} is written")
            if self._interference.strikes("power cut after the manifest"):
                for machine in self.machines:
                    self.scheduler.after(0, machine.power_cut)

    def _become_healthy(self) -> int:
        self._interference.is_over, self._store.fault_rate = True, 0.0
        count = self.seen["backup under faults"] = len(self._completed)
        self._until(lambda: len(self._completed) > count, 2 * HEAL_US, "M: no backup completes")
        self._is_requesting = False
        return super()._become_healthy()

    def _check(self) -> None:
        super()._check()
        for machine in self.machines:
            broker = None if machine.node is None else machine.node.broker
            service = None if broker is None else broker.features.backups._service
            for failed in () if service is None else service._failed.values():
                must("in the object store after" in failed["error"], f"M: {failed['error']}")

    def _check_backups(self) -> None:
        final = self._probe.leader(CACHED)
        assert final is not None
        for key, objects in self._completed.items():
            backup = StoredBackup(objects, key)
            manifest, before = backup.manifest, self._requested[backup.name]
            self.seen["incremental backup"] += manifest.uploaded_bytes < manifest.size_bytes
            backup.check_records(self.history, self._acked_at_mark[manifest.contents_key])
            backup.check_groups(self.history, before)
            backup.check_probe(final[1].state)
            if not self.options.short_disk:  # a full disk also drops unread records
                backup.check_purge()
            if producers := [one.name for one in self._transactional]:
                backup.check_transactions(self._ledger, producers, before)

    # --------------------------------------------------------------------------------- restore

    def _restore(self, backup: StoredBackup) -> None:
        self._replace_cluster(backup.name, self._dice.choice((1, 2, 3, 4)))
        self._store.fault_rate = self._fault_rate
        for _ in range(self._dice.randint(0, 3)):
            self._crash_while_restoring(self._dice.choice(self.machines))
        self._store.fault_rate = 0.0
        for machine in self.machines:
            machine.has_faults, machine.doom = False, None
        self._until(self._is_at_rest, HEAL_US, "M: the restore does not finish:")
        replicas = [one for some in self._groups().values() for one in some]
        for (topic, index), log in backup.logs.items():
            found = [one for one in replicas if one.name == f"{topic}-{index}"]
            must(bool(found), f"M: {topic}-{index} is not restored")
            for partition in found:
                _compare_restored(partition, log)
                self.seen["open transaction restored"] += partition.state.next_offset > log.end
        self._compare()
        if self._transactional:
            done = self._client(self._read_restored(backup))
            self._until(done.done, HEAL_US, "M: the restored cluster cannot be read")
        self._restore_topic(backup, TRANSACTIONAL if self._transactional else CACHED)
        self._check()

    def _restore_topic(self, backup: StoredBackup, topic: str) -> None:
        """Restores a copy of a topic into the running cluster, while one of its brokers crashes."""
        machine, old = self._dice.choice(self.machines), set(self._store.objects)
        assert machine.loop and machine.node and machine.node.broker  # noqa: PT018 - it is at rest
        started = machine.loop.start(_start_copy(machine.node.broker, topic, backup.name))
        self._until(started.done, HEAL_US, "M: the restore of a topic does not start")
        if not started.result():
            return
        for _ in range(400):
            if any(
                key.startswith("leases/restore") and key not in old for key in self._store.objects
            ):
                break
            self._pass(5_000)
        self._pass(self._dice.randint(0, 8 * self.options.work_high_us + 40_000))
        self._dice.choice((machine.kill, machine.power_cut))()
        self._until(
            lambda: self._probe.leader(_COPY) is not None and self._is_at_rest(),
            HEAL_US,
            "M: the restore of a topic does not finish:",
        )
        for _, one in self._probe.replicas(_COPY):
            log, stored = one.log, backup.logs[topic, 0]
            entries = log.walk(log.first_index, STEP)
            data = b"".join(data for _, header, data in entries if not header.is_internal)
            found = StoredLog(log.start_offset, log.next_offset, data)
            must(found.values() == stored.values(), "M: the restored topic differs from the backup")
        self.seen["topic restored from a backup"] += 1

    async def _audit_site(self, site: Site) -> None:
        """The restored cluster has started without compaction."""
        await site.admin("PUT", "/v1/cluster_config", {"upsert": {"log.cleaner.enable": True}})
        await super()._audit_site(site)

    def _replace_cluster(self, name: str, nodes: int) -> None:
        self.trace(f"{name} is restored on {nodes} brokers")
        for task in self._clients:
            self._loop.call_soon(task.cancel)
        for machine in self.machines:
            machine.kill()
        self._undeleter, self._probe.active_until_us = None, 0
        cluster = dataclasses.replace(
            self.cluster,
            options=dataclasses.replace(self.options, older=0.0),
            watch=Watch(self.seen),
            settings=(
                "restore.store.url=/store",
                "object.store.url=/store",
                f"restore.backup={name}",
                "log.cleaner.enable=false",
            ),
        )
        self.machines[:] = [Machine(cluster, i, nodes) for i in range(1, nodes + 1)]
        for machine in self.machines:
            machine.start()

    def _crash_while_restoring(self, machine: Machine) -> None:
        def state() -> str:
            return "" if machine.node is None else machine.node.features.backups.restore["state"]

        for _ in range(1_000):
            if state() in ("downloading", "waiting", "completed"):
                break
            self._pass(5_000)
        self._pass(self._dice.randint(0, 8 * self.options.work_high_us + 20_000))
        self.seen["crash during a restore"] += state() == "downloading"
        machine.doom = self._dice.choice((machine.power_cut, None))
        if machine.doom is None:
            machine.kill()
        self._pass(50_000)

    async def _read_restored(self, backup: StoredBackup) -> None:
        for client in (self._committed_reader, *self._transactional):
            client.nodes = len(self.machines)
        read = await self._committed_reader.read_all()
        must(read == backup.transactional_values(), "M: the restored transactions differ")
        for one in self._transactional:
            offset = backup.offset(one.name, TRANSACTIONAL)
            must(await one.position() == offset, f"M: {one.name} is not restored at {offset}")


async def _start_backup(broker: Broker, name: str) -> None:
    with contextlib.suppress(KafkaError):
        await broker.features.backups.load().start(name, is_full=False)


async def _start_copy(broker: Broker, topic: str, backup: str) -> bool:
    try:
        await broker.features.backups.load().topics.start(_COPY, topic, backup, "")
    except KafkaError:  # for example, the disks are too small
        return False
    return True


def _compare_restored(partition: Partition, stored: StoredLog) -> None:
    """Retention may already have moved the start of the restored log."""
    log, state = partition.log, partition.state
    found = [
        bytes(data)
        for _, header, data in log.walk(log.first_index, STEP)
        if not header.is_internal and log.start_offset < header.next_offset <= stored.end
    ]
    expected = [data for header, data in stored.batches() if header.next_offset > log.start_offset]
    is_same = found == expected and log.start_offset >= stored.start
    must(is_same, f"M: the restored {partition.name} differs from the backup")
    must(state.last_stable_offset == log.next_offset, f"M: {partition.name} has a transaction open")
