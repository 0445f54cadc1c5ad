"""A table stays small, holds what its topic holds, and loses erased values by the deadline."""

import asyncio
import copy
import random

import msgspec
import pytest
from pyiceberg.manifest import DataFile
from pyiceberg.schema import Schema
from pyiceberg.table import update
from pyiceberg.types import LongType, NestedField

from quorate_broker.features.tables.columns.layout import KEY, OFFSET, PARTITION, VALUE, conform
from quorate_broker.features.tables.iceberg import parquet
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable
from quorate_broker.features.tables.shapes import TopicState
from quorate_broker.features.tables.upkeep import disabling, ownership, removal, rewriting, sweeping
from quorate_broker.features.tables.upkeep.rules import history, merges
from quorate_broker.shared.object_store.store import StoreError
from quorate_testkit.broker.kept_table import MINUTE_MS, KeptTable
from quorate_testkit.broker.tables import NAME, START, read_rows

DAY_MS = 24 * 60 * MINUTE_MS


@pytest.fixture
def kept(monkeypatch: pytest.MonkeyPatch) -> KeptTable:
    return asyncio.run(KeptTable(monkeypatch).open())


@pytest.fixture
def compacted(monkeypatch: pytest.MonkeyPatch) -> KeptTable:
    return asyncio.run(KeptTable(monkeypatch, cleanup_policy="compact").open())


async def add(kept: KeptTable, *records: tuple, elapsed_ms: int = MINUTE_MS) -> None:
    for record in records:
        kept.produce(*record)
    await kept.commit(elapsed_ms)


async def copy_as_another_program(kept: KeptTable, own: DataFile) -> DataFile:
    foreign = copy.deepcopy(own)
    foreign[1] = kept.files.location(kept.table.prefix + "data/00000-0-spark.parquet")
    await kept.files.write(foreign.file_path, await kept.files.read(own.file_path))
    return foreign


def list_names(kept: KeptTable) -> set[str]:
    return set(map(history.name_of, kept.store.objects))


async def measure_commits(kept: KeptTable, count: int, interval_ms: int) -> dict[str, int]:
    """Return the worst figures, and the number of requests to the store."""
    worst = dict.fromkeys(("objects", "versions", "files", "manifests", "metadata"), 0)
    kept.store.seen.clear()
    for _ in range(count):
        kept.log.clear()
        await add(kept, (b"key", b"value"), elapsed_ms=interval_ms)
        summary = kept.table.metadata.current_snapshot().summary
        now = {
            "objects": len(kept.store.objects),
            "versions": len(kept.store.old),
            "files": int(summary["total-data-files"]),
            "manifests": len(await kept.table.manifests()),
            "metadata": len(kept.pointers.pointers[NAME.topic_id].metadata),
        }
        worst = {name: max(value, now[name]) for name, value in worst.items()}
    return worst | {"requests": kept.store.seen["requests"]}


@pytest.mark.parametrize("commits", [60, pytest.param(10_000, marks=pytest.mark.full)])
@pytest.mark.timeout(3_600)
async def test_late_commits_cost_what_early_ones_did(kept: KeptTable, commits: int) -> None:
    window = min(100, commits // 3)
    await measure_commits(kept, window, MINUTE_MS)
    early = await measure_commits(kept, window, MINUTE_MS)
    await measure_commits(kept, commits - 2 * window, MINUTE_MS)
    late = await measure_commits(kept, window, MINUTE_MS)
    assert {name: value for name, value in late.items() if value > 1.25 * early[name]} == {}
    assert late["files"] <= 2 * merges.MIN_FILES
    assert await kept.read(OFFSET) == [(offset,) for offset in range(commits + window)]


async def test_frequent_commits_keep_few_snapshots_but_the_files_of_running_queries(
    kept: KeptTable,
) -> None:
    queries = []
    for _ in range(history.MAX_SNAPSHOTS + 10):
        await add(kept, (b"key", b"value"), elapsed_ms=16_000)
        snapshot = kept.table.metadata.current_snapshot()
        queries.append((kept.now_ms, await sweeping.list_used(kept.table, [snapshot])))
        assert len(kept.table.metadata.snapshots) <= history.MAX_SNAPSHOTS
        running = [used for at_ms, used in queries if kept.now_ms - at_ms <= 15 * MINUTE_MS]
        assert set().union(*running) <= list_names(kept)
    await kept.idle(20)
    assert len(kept.table.metadata.snapshots) == 1
    assert not queries[0][1] & list_names(kept)


async def test_an_idle_table_comes_to_rest(kept: KeptTable) -> None:
    await add(kept, (b"key", b"value"))
    await add(kept, (b"key", b"value"))
    await kept.idle(45)
    before = dict(kept.store.objects)
    await kept.idle(45)
    assert kept.store.objects == before
    assert kept.store.old == {}


async def test_a_trim_removes_the_rows_of_its_partition_only(kept: KeptTable) -> None:
    await add(kept, (b"a", b"gone", 0), (b"b", b"stays", 1))
    await add(kept, (b"c", b"trimmed", 0), (b"d", b"next", 0), (b"e", b"other", 1))
    kept.starts[0] = 2
    await kept.keeper.run(kept.wanted)
    assert await kept.read(PARTITION, OFFSET) == [(0, 2), (1, 0), (1, 1)]
    await kept.idle(14)
    assert b"gone" in kept.list_stored()  # for a running query
    await kept.idle(46)
    assert kept.list_stored() == {b"stays", b"next", b"other"}


async def test_an_archive_keeps_its_rows_for_its_own_time(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = await KeptTable(monkeypatch, table_retention_ms=30 * DAY_MS).open()
    kept.produce(b"a", b"old")
    kept.now_ms += 10 * DAY_MS
    await add(kept, (b"b", b"young"))
    kept.starts[0] = 2
    await kept.idle(19 * 24 * 60, DAY_MS)
    assert await kept.read(VALUE) == [(b"old",), (b"young",)]
    await kept.idle(2 * 24 * 60, DAY_MS)
    assert await kept.read(VALUE) == [(b"young",)]


async def test_a_compacted_table_has_the_newest_row_of_each_partition_and_key(
    compacted: KeptTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rewriting, "STEP_BYTES", 1)
    dice = random.Random(1)
    expected = {}
    for number in range(12):
        for step in range(10):
            key, partition = dice.choice([b"", b"0:a", b"a", b"b", b"%d" % number]), step % 2
            value = expected[partition, key] = dice.choice([None, b"", b"%d" % dice.random()])
            compacted.produce(key, value, partition)
        await compacted.commit()
        rows = [(*place, value) for place, value in expected.items() if value is not None]
        assert sorted(await compacted.read(PARTITION, KEY, VALUE)) == sorted(rows)


async def test_large_files_with_a_new_column_are_rewritten_in_steps(
    compacted: KeptTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(parquet, "ROW_GROUP_BYTES", 100_000)
    monkeypatch.setattr(rewriting, "STEP_BYTES", 1_000)
    dice = random.Random(1)
    values = {b"%03d" % number: dice.randbytes(4_000) for number in range(200)}
    await add(compacted, *values.items())
    for key in [*list(values)[::3], b"000"]:
        values[key] = dice.randbytes(8_000)
        compacted.produce(key, values[key])
    [plain] = await compacted.write()
    table = compacted.table
    schema = Schema(*table.metadata.schema().fields, NestedField(100, "number", LongType()))
    parts = (
        conform(rows.append_column("number", rows[OFFSET]), schema)
        async for rows in table.read(plain)
    )
    change = Change(added=[await table.write(parts, schema)], schema=schema)
    await compacted.keeper.commit(change, compacted.wanted)
    assert dict(await compacted.read(KEY, VALUE)) == values
    compacted.starts[0] = 150
    await compacted.idle(1)
    offsets = [
        number for number in range(150, 268) if number > 200 or (number % 3 and number < 200)
    ]
    assert await compacted.read(OFFSET, "number") == [
        (at, at if at > 200 else None) for at in offsets
    ]


async def test_a_table_is_compacted_when_its_topic_becomes_compacted(kept: KeptTable) -> None:
    await add(kept, (b"a", b"1"), (None, b"no key"), (b"b", b"1"))
    await add(kept, (b"a", b"2"), (b"b", None))
    assert len(await kept.read(KEY)) == 5
    kept.settings = copy.replace(kept.settings, cleanup_policy="compact,delete")
    await kept.idle(1)
    assert await kept.read(KEY, VALUE) == [(b"a", b"2")]


@pytest.mark.parametrize("minutes", [60, 1])
async def test_an_erased_value_leaves_all_files_and_versions_by_the_deadline(
    compacted: KeptTable, minutes: int
) -> None:
    if minutes < 60:
        compacted.settings = copy.replace(compacted.settings, max_compaction_lag_ms=MINUTE_MS)
    await add(compacted, (b"jane", b"secret"), (b"joe", b"public"))
    await compacted.idle(5)
    compacted.produce(b"jane", b"secret too")
    await compacted.write()  # by a writer that is then killed
    await compacted.open()
    delay_ms = compacted.keeper.choose_interval_ms(DAY_MS, compacted.wanted)
    await add(compacted, (b"jane", None), elapsed_ms=delay_ms)
    assert await compacted.read(KEY) == [(b"joe",)]
    await compacted.idle(minutes - delay_ms / MINUTE_MS, minutes * 1_000)
    assert compacted.list_stored() == {b"public"}
    assert compacted.list_stored(KEY) == {b"joe"}
    assert compacted.store.old == {}
    assert compacted.keeper.find_problems(compacted.wanted) == ("", "")


async def test_a_version_that_the_store_refuses_to_delete_is_an_error(compacted: KeptTable) -> None:
    async def refuse(_: object) -> None:
        raise StoreError("Object Lock protects it")

    compacted.store.delete_version = refuse
    await add(compacted, (b"jane", b"secret"))
    await add(compacted, (b"jane", None))
    await compacted.idle(30)
    error, _ = compacted.keeper.find_problems(compacted.wanted)
    assert ".parquet: Object Lock protects it" in error


async def test_a_compacted_table_that_falls_behind_its_deadline_says_so(
    compacted: KeptTable,
) -> None:
    await add(compacted, (b"jane", b"secret"))
    compacted.produce(b"jane", None)
    await compacted.idle(61)
    assert "3660 s behind" in compacted.keeper.find_problems(compacted.wanted)[0]


async def test_the_version_of_a_file_that_was_deleted_by_mistake_stays(kept: KeptTable) -> None:
    await add(kept, (b"key", b"value"))
    await kept.store.delete(kept.files.key((await kept.table.data_files())[0].file_path))
    await kept.idle(60)
    assert kept.list_stored() == {b"value"}


async def test_a_missing_or_changed_file_is_an_error_until_it_is_back(kept: KeptTable) -> None:
    await add(kept, (b"key", b"value"))
    key = kept.files.key((await kept.table.data_files())[0].file_path)
    content = await kept.store.get(key)

    async def find_error() -> str:
        await kept.idle(3)
        return kept.keeper.find_problems(kept.wanted)[0]

    await kept.store.delete(key)
    assert f"{key} is missing" in await find_error()
    await kept.store.put(key, content[1:])
    assert f"{key} was changed" in await find_error()
    await kept.store.put(key, content)
    assert await find_error() == ""


@pytest.mark.parametrize("restarts", [False, True])
async def test_an_erasure_just_before_the_end_of_compaction_reaches_the_table(
    compacted: KeptTable, restarts: bool
) -> None:
    await add(compacted, (b"jane", b"secret"), (b"joe", b"public"))
    compacted.produce(b"jane", None)
    del compacted.log[0]
    compacted.settings = msgspec.structs.replace(compacted.settings, cleanup_policy="delete")
    await compacted.commit(elapsed_ms=0)
    if restarts:
        await compacted.open()
    await compacted.idle(20)
    assert await compacted.read(KEY, VALUE) == [(b"joe", b"public"), (b"jane", None)]
    assert b"secret" not in compacted.list_stored()


async def test_a_writer_that_has_missed_a_tombstone_compares_its_table_with_the_log(
    compacted: KeptTable,
) -> None:
    await add(compacted, (b"jane", b"secret"), (b"joe", b"public"), (b"jane", b"other", 1))
    compacted.produce(b"jane", None)
    compacted.log[:] = compacted.log[1:3]
    compacted.now_ms += 2 * DAY_MS
    await compacted.open()
    position = copy.replace(START, offsets=dict(enumerate(compacted.ends)))
    await compacted.keeper.commit(Change(position=position), compacted.wanted)
    await compacted.open()  # it has caught up, and was killed before the comparison
    await compacted.idle(1)
    assert await compacted.read(VALUE) == [(b"public",), (b"other",)]


async def test_a_sweep_spares_a_competitors_file_for_as_long_as_it_can_be_committed(
    kept: KeptTable,
) -> None:
    await add(kept, (b"key", b"first"))
    kept.produce(b"key", b"pending")
    rival = await OpenTable.open(kept.catalog, kept.files, NAME)
    [pending] = await kept.write()
    while history.name_of(pending.file_path) in list_names(kept):
        await kept.idle(1)
    assert rival.metadata.current_snapshot_id != kept.table.metadata.current_snapshot_id
    with pytest.raises(CommitFailed):
        await kept.catalog.commit(NAME, rival.stored, (), ())


async def test_a_sweep_gives_another_program_a_day_and_stays_in_its_folder(kept: KeptTable) -> None:
    own_name = "data/quorate-00000000-0000-4000-8000-000000000000.parquet"
    neighbours = {kept.table.prefix[:-1] + "0/" + own_name, own_name}
    foreign = kept.table.prefix + "data/00000-0-spark.parquet"
    for key in (*neighbours, foreign):
        await kept.store.put(key, b"content")
    await add(kept, (b"key", b"value"))
    await kept.idle(23 * 60, 60 * MINUTE_MS)
    assert foreign in kept.store.objects
    await kept.idle(2 * 60, 60 * MINUTE_MS)
    assert foreign not in kept.store.objects
    assert neighbours <= kept.store.objects.keys()


async def test_a_sweep_notices_what_another_program_has_committed_since(kept: KeptTable) -> None:
    await add(kept, (b"key", b"first"))
    [own] = await kept.table.data_files()
    foreign = await copy_as_another_program(kept, own)
    await add(kept, (b"key", b"second"), elapsed_ms=2 * DAY_MS)
    other = await OpenTable.open(kept.catalog, kept.files, NAME)
    await other.commit(Change(added=[foreign], removed=[own], is_rewrite=True))
    with pytest.raises(CommitFailed):
        await kept.idle(20)
    await (await kept.open()).idle(40)
    assert await kept.read(VALUE) == [(b"first",), (b"second",)]


async def test_an_erased_value_also_leaves_a_file_of_another_program(compacted: KeptTable) -> None:
    await add(compacted, (b"jane", b"secret"), (b"joe", b"public"))
    table = compacted.table
    [own] = await table.data_files()
    foreign = await copy_as_another_program(compacted, own)
    await table.commit(Change(added=[foreign], removed=[own], is_rewrite=True))
    await add(compacted, (b"jane", None))
    await compacted.idle(55)
    assert compacted.list_stored() == {b"public"}


async def test_a_tag_keeps_its_snapshot_and_is_reported(compacted: KeptTable) -> None:
    await add(compacted, (b"jane", b"secret"))
    table = compacted.table
    snapshot_id = table.metadata.current_snapshot_id
    tag = update.SetSnapshotRefUpdate(ref_name="audit", type="tag", snapshot_id=snapshot_id)
    await compacted.catalog.commit(NAME, table.stored, (), (tag,))
    await compacted.open()
    await add(compacted, (b"jane", None))
    await compacted.idle(40)
    assert compacted.list_stored() == {b"secret"}
    assert "tag or branch audit" in compacted.keeper.find_problems(compacted.wanted)[0]


async def test_a_copy_of_the_volumes_neither_commits_nor_deletes(kept: KeptTable) -> None:
    await add(kept, (b"key", b"before the copy"))
    copied = dict(kept.pointers.pointers)
    await add(kept, (b"key", b"after the copy"))
    original = kept.table
    kept.pointers.pointers = copied
    await kept.open()
    with pytest.raises(ownership.NotOwner):
        await kept.commit()
    with pytest.raises(ownership.NotOwner):
        await kept.idle(60, 60 * MINUTE_MS)
    kept.state = TopicState.PURGED
    assert await removal.Removal(kept.catalog, kept.files, kept.tools, "cluster").run(kept.wanted)
    assert kept.pointers.pointers == {}
    assert len(await read_rows(original)) == 2


async def test_a_faster_writer_of_the_same_cluster_is_no_copy(kept: KeptTable) -> None:
    slow = await OpenTable.open(kept.catalog, kept.files, NAME)
    await add(kept, (b"key", b"value"))
    with pytest.raises(CommitFailed):
        await ownership.check(slow)


@pytest.mark.parametrize(("state", "minutes"), [(TopicState.DISABLED, 15), (TopicState.PURGED, 0)])
async def test_a_table_that_is_not_wanted_loses_all_files_and_versions(
    kept: KeptTable, state: TopicState, minutes: int
) -> None:
    await add(kept, (b"key", b"value"))
    await kept.store.put("cluster/other/data/file.parquet", b"content")
    kept.state = state
    remover = removal.Removal(kept.catalog, kept.files, kept.tools, "cluster")
    for _ in range(minutes):
        assert not await remover.run(kept.wanted)
        kept.now_ms += MINUTE_MS
    assert await kept.read(VALUE) == [(b"value",)]
    assert await remover.run(kept.wanted)
    assert (list_names(kept), kept.store.old, kept.pointers.pointers) == ({"file.parquet"}, {}, {})


async def test_the_wait_of_a_disabled_table_outlasts_its_writers_but_not_an_enabling(
    kept: KeptTable,
) -> None:
    async def is_removed_after(minutes: int) -> bool:
        kept.now_ms += minutes * MINUTE_MS
        restarted = removal.Removal(kept.catalog, kept.files, kept.tools, "cluster")
        return await restarted.run(kept.wanted)

    await add(kept, (b"key", b"value"))
    kept.state = TopicState.DISABLED
    assert not await is_removed_after(0)
    await disabling.call_off((await kept.open()).table)
    assert [await is_removed_after(minutes) for minutes in (20, 14, 1)] == [False, False, True]


async def test_an_interrupted_removal_ends_before_the_table_is_built_again(kept: KeptTable) -> None:
    await add(kept, (b"key", b"value"))
    kept.state = TopicState.DISABLED
    remover = removal.Removal(kept.catalog, kept.files, kept.tools, "cluster")
    assert not await remover.run(kept.wanted)
    kept.now_ms += 15 * MINUTE_MS
    kept.store.refuses = lambda key: history.name_of(key).startswith("snap-")
    with pytest.raises(StoreError):
        await remover.run(kept.wanted)
    kept.store.refuses = lambda _: False
    kept.state = TopicState.ENABLED
    assert removal.is_begun((await kept.open()).table)
    assert await removal.Removal(kept.catalog, kept.files, kept.tools, "cluster").run(kept.wanted)
    await (await kept.open()).commit()
    assert await kept.read(VALUE) == [(b"value",)]


@pytest.mark.parametrize("size", [3 << 10, 200 << 10, 5 << 20, 15 << 20])
def test_merges_keep_few_small_files_and_rewrite_a_row_a_few_times(size: int) -> None:
    files: list[int] = []
    rewritten = 0
    for _ in range(2_000):
        files.append(size)
        while chosen := merges.choose(files[-30:], int):
            assert len(chosen) > 1
            assert sum(chosen) <= merges.TARGET_BYTES
            for file in chosen:
                files.remove(file)
            files.append(sum(chosen))
            rewritten += sum(chosen)
        files.sort(reverse=True)
    assert sum(file < merges.TARGET_BYTES // 2 for file in files) <= 21
    assert rewritten <= 2_000 * max(3 * size, 30 << 10)
