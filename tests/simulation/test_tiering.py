"""Whole brokers with tiered topics lose no record and leave no object behind, under all faults."""

import pytest

from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import TIERING
from quorate_testkit.broker.simulation.stage import on_stage
from quorate_testkit.broker.simulation.tiering import mutations
from quorate_testkit.broker.simulation.tiering.stage import TieringStage
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.scenarios import catches
from quorate_testkit.waiting import holds

MANY, AT_A_TIME = 500, 250
LOST = "lacks the needed object"


def test_a_seed_with_tiered_topics_passes_and_replays_exactly() -> None:
    outcome = run_twice(TIERING, 2)
    assert outcome.error == ""
    assert outcome.seen["tiering enabled"] > 0


def test_a_moved_replica_is_deleted_although_its_membership_has_a_later_index() -> None:
    assert TIERING.run(11, None).error == ""


def test_a_partition_without_uploaded_segments_loses_records_before_a_tiered_one() -> None:
    assert TIERING.run(46, None).error == ""


@pytest.mark.full
@pytest.mark.timeout(7_200)
@pytest.mark.parametrize("first", range(0, MANY, AT_A_TIME))
def test_many_seeds_keep_their_records_and_clean_the_store(first: int) -> None:
    TIERING.check(range(first, first + AT_A_TIME))


async def upload_after_refusal(stage: TieringStage) -> str:
    """Returns the key that the store has refused."""
    refused = []
    stage.store.refuses = lambda key: key.endswith(".batches") and not refused.append(key)
    await stage.fill_segment()
    await until(lambda: refused)
    stage.store.refuses = lambda _: False
    await stage.wait_for_uploads()
    return refused[0]


@catches({mutations.a_failed_upload_counts: LOST})
@on_stage(TieringStage)
async def test_a_refused_upload_is_repeated(stage: TieringStage) -> None:
    await upload_after_refusal(stage)
    await stage.check_after_sweeps()


@catches({mutations.open_transactions_are_uploaded: "an aborted record is read"})
@on_stage(TieringStage)
async def test_the_store_knows_the_fate_of_each_transaction(stage: TieringStage) -> None:
    producer = await stage.site.begin("txn", TOPIC, b"aborted")
    end = (await stage.site.bounds(TOPIC)).stop
    await stage.fill_segment()
    await holds(lambda: stage.remote.next_offset >= end, 2)
    await producer.end(commit=False)
    await stage.fill_segment()
    await stage.wait_for_uploads()
    read = [one.value for one in await stage.site.read(TOPIC, committed=True)]
    assert b"aborted" not in read, "an aborted record is read"
    assert stage.machine(1).node.broker.features.tiering.report().read_requests > 0


@catches({mutations.the_log_is_read_before_the_listing: LOST})
@on_stage(TieringStage)
async def test_a_slow_listing_takes_no_newer_object_for_garbage(stage: TieringStage) -> None:
    async with stage.store.holding("list"):
        await until(lambda: stage.store.is_waiting, "a listing")
        await stage.fill_segment()
        await stage.wait_for_uploads()
    await stage.check_after_sweeps()


@catches({mutations.a_sweep_does_not_wait_for_uploads: LOST})
@on_stage(TieringStage)
async def test_an_object_is_no_garbage_before_its_upload_is_committed(stage) -> None:
    async with stage.store.holding("get"):
        await stage.fill_segment()
        await until(lambda: stage.store.is_waiting, "the check of an upload")
        await stage.check_after_sweeps()
    await stage.wait_for_uploads()
    await stage.check_after_sweeps()


@catches({mutations.deleted_topics_count_as_purged: LOST})
@on_stage(TieringStage)
async def test_a_deleted_topic_keeps_its_objects(stage: TieringStage) -> None:
    await stage.site.delete(TOPIC)
    assert await stage.check_after_sweeps()


@catches({mutations.orphans_are_not_swept: "left behind"})
@on_stage(TieringStage)
async def test_an_object_that_arrives_after_its_upload_has_failed_is_deleted(stage) -> None:
    orphan = await upload_after_refusal(stage)
    await stage.store.put(orphan, b"late")
    await holds(lambda: orphan not in stage.stored, 5)
    assert await stage.check_after_sweeps() == stage.stored, "objects are left behind"
