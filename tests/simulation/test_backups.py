"""Whole brokers take backups under faults and restore them, and every rule of the cut is needed."""

import asyncio
import contextlib
import itertools
from collections.abc import Callable
from unittest import mock

import pytest

from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.core.wire import batch
from quorate_broker.features.backups.routes import KEEP_UNKNOWN_MS
from quorate_broker.features.backups.rules import formats
from quorate_broker.features.backups.rules.cut import SCHEMAS_TOPIC
from quorate_broker.features.backups.store import catalog
from quorate_broker.features.backups.store.leases import StoreBusyError
from quorate_testkit.broker.harnesses.virtual_site import advance, until
from quorate_testkit.broker.simulation.backups import interference, mutations, probe
from quorate_testkit.broker.simulation.backups.checks import Before
from quorate_testkit.broker.simulation.backups.stage import (
    GROUPS,
    HOLD,
    RECORDS,
    UPLOAD,
    BackupStage,
)
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import BACKUPS, has_transactions
from quorate_testkit.broker.simulation.stage import on_stage
from quorate_testkit.broker.simulation.whole.clients import COMPACTED, TOPIC
from quorate_testkit.broker.simulation.whole.members import GROUP
from quorate_testkit.broker.simulation.whole.transactional import PARTITIONS, TRANSACTIONAL
from quorate_testkit.scenarios import catches
from quorate_testkit.waiting import holds

MANY, AT_A_TIME = 2_000, 250
PARTIAL = "K: "
"""The invariant of transactions."""
AHEAD = "has a group ahead of the records"
CACHING = {"write_caching": "true", "flush_ms": 500}


def test_a_seed_with_backups_is_consistent_and_replays_exactly() -> None:
    outcome = run_twice(BACKUPS, next(filter(has_transactions, itertools.count())))
    assert outcome.error == ""
    assert outcome.seen["transaction committed"] > 0


@pytest.mark.full
@pytest.mark.timeout(7_200)
@pytest.mark.parametrize("first", range(0, MANY, AT_A_TIME))
def test_many_seeds_take_and_restore_consistent_backups(
    first: int, record_property: Callable[[str, object], None]
) -> None:
    batch = BACKUPS.check(range(first, first + AT_A_TIME))
    record_property("backups", batch.seen["backup under faults"])


async def commit_in_cut(stage: BackupStage, within_s: float, before=None) -> None:
    """A transaction commits after its group has been marked, and before its records are."""
    producer = await stage.begin()
    async for step in stage.steps():
        if step == RECORDS:
            if before is not None:
                await before(producer)
            committing = stage.commit(producer)
            await holds(lambda: stage.count_markers() == PARTITIONS, within_s)
    await committing
    stage.check_transaction()


@catches({mutations.commits_are_not_held_back: PARTIAL})
@on_stage(BackupStage)
async def test_a_commit_waits_for_the_cut(stage: BackupStage) -> None:
    await commit_in_cut(stage, within_s=0.3)


@catches({mutations.an_expired_hold_counts: PARTIAL})
@on_stage(BackupStage)
async def test_a_cut_is_repeated_if_a_commit_could_not_wait(stage: BackupStage) -> None:
    await commit_in_cut(stage, within_s=10)


@catches({mutations.a_new_coordinator_is_ignored: PARTIAL})
@on_stage(BackupStage, brokers=2)
async def test_a_cut_is_repeated_if_the_coordinator_has_changed(stage: BackupStage) -> None:
    def is_known_everywhere() -> bool:
        leader = stage.site.leader(TRANSACTIONS_TOPIC)
        group = stage.site.replicas(TRANSACTIONS_TOPIC)[leader].group
        return all(one.parts.leaders.get(group).leader_id == leader for one in stage.site.machines)

    async def move_coordinator(producer) -> None:
        old = stage.site.leader(TRANSACTIONS_TOPIC)
        stage.probe.on_leader(TRANSACTIONS_TOPIC, lambda one: one.transfer_leadership(None))
        await until(lambda: stage.site.leader(TRANSACTIONS_TOPIC) not in (0, old))
        await until(is_known_everywhere)
        producer._coordinators.clear()

    await commit_in_cut(stage, within_s=1.5, before=move_coordinator)


@catches({mutations.markers_are_not_awaited: PARTIAL})
@on_stage(BackupStage)
async def test_a_cut_waits_for_the_last_marker_of_a_commit(stage: BackupStage) -> None:
    producer = await stage.begin()
    slow = stage.site.replicas(TRANSACTIONAL)[1]
    end = slow.end_transaction

    async def end_later(*arguments: object) -> object:
        await advance(0.6)
        return await end(*arguments)

    with mock.patch.object(slow, "end_transaction", end_later):
        async for step in stage.steps():
            if step == HOLD:
                committing = stage.commit(producer)
                await until(stage.count_markers)
    await committing
    stage.check_transaction()


async def consume_new_record(stage: BackupStage) -> None:
    await stage.site.commit(GROUP, TOPIC, await stage.write(TOPIC, b"record"))


@catches({mutations.records_are_cut_before_groups: AHEAD})
@on_stage(BackupStage)
async def test_a_group_that_reads_during_the_cut_is_not_ahead(stage: BackupStage) -> None:
    await stage.site.create(TOPIC)
    await consume_new_record(stage)
    async for _ in stage.steps():
        await consume_new_record(stage)
    stage.backup.check_groups(stage.history, Before({}, frozenset()))


@catches({mutations.cached_records_are_left_out: AHEAD})
@on_stage(BackupStage)
async def test_a_group_that_has_read_cached_records_is_not_ahead(stage: BackupStage) -> None:
    await stage.site.create(TOPIC, **CACHING)
    await consume_new_record(stage)
    async for step in stage.steps():
        if step == GROUPS:
            await consume_new_record(stage)
    stage.backup.check_groups(stage.history, Before({}, frozenset()))


@catches({mutations.cached_records_are_not_awaited: "never committed"})
@on_stage(BackupStage)
async def test_cached_records_are_committed_before_their_upload(stage: BackupStage) -> None:
    await stage.site.create(TOPIC, **CACHING)
    leader = stage.site.replicas(TOPIC)[1]
    async for step in stage.steps():
        if step == RECORDS:
            await stage.write(TOPIC, b"cached")
        elif step is UPLOAD:
            committed = leader.log.high_watermark(leader.state.commit_index)
    assert stage.backup.logs[TOPIC, 0].end == committed, "a record was never committed"


@pytest.mark.needs("extension")
@catches({mutations.lent_logs_are_not_recalled: "ends before the record"})
@on_stage(BackupStage, brokers=3, native=1.0)
async def test_a_cut_has_the_records_that_only_the_followers_have_synced(stage) -> None:
    site, seen = stage.site, stage.world.seen
    await site.create(TOPIC)

    async def write_natively() -> bool:
        before = seen["request taken natively"]
        offset = await site.write_once(TOPIC, b"record")
        stage.history.was_acked((TOPIC, 0, offset), b"record", None)
        return seen["request taken natively"] > before

    async for step in stage.steps():
        if step == RECORDS:
            await until(write_natively)
            leader = site.leader(TOPIC)
            stage.machine(leader).slow_until_us = stage.world.scheduler.now_us + 50_000
            writing = stage.world.begin(write_natively())
            await asyncio.sleep(0.05)  # the followers have synced the record
    assert await writing
    stage.backup.check_records(stage.history, len(stage.history.acked))


async def write_with_new_schema(stage: BackupStage) -> None:
    """The schema goes to the newest leader, which a client might not know yet."""

    async def register(_) -> int:
        data = bytearray(batch.build([batch.Record(None, b"schema")], timestamp_ms=now_ms))
        await leader.append(memoryview(data), batch.parse_header(data), -1, 1_000)
        return leader.state.high_watermark

    site, now_ms = stage.site, stage.site.gateway.clock.wall_ms()
    leader = site.replicas(SCHEMAS_TOPIC)[node_id := site.leader(SCHEMAS_TOPIC)]
    await site.write_once(probe.CACHED, b"%d" % await site.call(register, node_id))


@catches({mutations.schemas_are_cut_before_records: "lacks the schema"})
@on_stage(BackupStage)
async def test_a_backup_has_the_schemas_of_all_its_records(stage: BackupStage) -> None:
    await stage.create_probe_topics()
    async for _ in stage.steps():
        await write_with_new_schema(stage)
    stage.check_probe()


@catches({mutations.leadership_is_not_confirmed: "lacks the schema"})
@on_stage(BackupStage, brokers=3)
async def test_a_deposed_leader_hides_no_schema_from_a_backup(stage: BackupStage) -> None:
    site = stage.site
    await stage.create_probe_topics()
    old = site.leader(SCHEMAS_TOPIC)
    if site.leader(probe.CACHED) == old:
        stage.probe.on_leader(probe.CACHED, lambda one: one.transfer_leadership(None))
        await until(lambda: site.leader(probe.CACHED) not in (0, old))
        await site.write(probe.CACHED, b"0")
    with contextlib.ExitStack() as deposed:
        async for step in stage.steps():
            if step == RECORDS:
                deposed.enter_context(stage.probe.deposing(SCHEMAS_TOPIC))
                stage.world.scheduler.after(1_000_000, deposed.close)
                await until(lambda: site.leader(SCHEMAS_TOPIC) != old)
                await write_with_new_schema(stage)
    stage.check_probe()


@catches({mutations.the_log_start_is_read_at_the_mark: "lacks the unread records"})
@on_stage(BackupStage)
async def test_a_backup_has_the_records_that_are_purged_during_its_cut(stage) -> None:
    site = stage.site
    await site.create(SCHEMAS_TOPIC)
    end = await stage.write(SCHEMAS_TOPIC, b"unread")
    await site.commit(probe.GROUP, SCHEMAS_TOPIC, 0)
    async for step in stage.steps():
        if step == RECORDS:
            await site.commit(probe.GROUP, SCHEMAS_TOPIC, end)
            await site.trim(SCHEMAS_TOPIC, end)
    stage.backup.check_purge()


@catches({mutations.compaction_continues: "has lost the key"})
@on_stage(BackupStage)
async def test_compaction_waits_for_the_upload(stage: BackupStage) -> None:
    await stage.site.create(COMPACTED, cleanup_policy="compact", min_cleanable_dirty_ratio=0.01)
    await stage.write(COMPACTED, b"in the cut", b"key")
    leader = stage.site.replicas(COMPACTED)[1]
    async for step in stage.steps():
        if step is UPLOAD:
            await stage.write(COMPACTED, b"after the cut", b"key")
            stage.probe.on_leader(COMPACTED, interference.seal)
            await asyncio.sleep(0.2)
            interference.wake_compaction(stage.machine(1))
            await holds(lambda: leader.log.clean_to, 1)
    stage.backup.check_records(stage.history, 1)


@catches({mutations.new_partitions_are_ignored: "lacks a partition"})
@on_stage(BackupStage)
async def test_a_backup_has_a_topic_that_is_created_during_its_cut(stage: BackupStage) -> None:
    await stage.site.create("earlier")
    async for step in stage.steps():
        if step == RECORDS:
            await stage.site.create(TOPIC)
    assert (TOPIC, 0) in stage.backup.logs


@catches({mutations.leases_are_ignored: "has lost an object"})
@on_stage(BackupStage)
async def test_a_deletion_takes_no_object_from_a_running_backup(stage: BackupStage) -> None:
    """The deletion runs after the backup has checked its objects, and before its manifest."""
    store, put = stage.store, stage.store.put
    await stage.site.create(TOPIC)
    await stage.write(TOPIC, b"reused")
    async for _ in stage.steps("older"):
        pass
    await until(lambda: not any(key.startswith("leases/") for key in store.objects), "no lease")

    async def put_after_deletion(key: str, *pieces: bytes) -> None:
        if key == formats.manifest_key("incremental"):
            with contextlib.suppress(StoreBusyError):
                await catalog.delete(
                    store, "older", stage.world.dice, store._wall_ms, KEEP_UNKNOWN_MS
                )
        await put(key, *pieces)

    with mock.patch.object(store, "put", put_after_deletion):
        async for _ in stage.steps("incremental"):
            pass
    assert stage.backup.manifest.uploaded_bytes < stage.backup.manifest.size_bytes
