"""A commit takes effect once or never, and pyiceberg reads what it wrote."""

import random
from pathlib import Path
from unittest import mock

import msgspec
import pyarrow as pa
import pytest
from pyiceberg import types
from pyiceberg.schema import Schema
from pyiceberg.table import StaticTable, update

from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg import parquet, snapshots
from quorate_broker.features.tables.iceberg.files import TableError, to_url
from quorate_broker.features.tables.iceberg.position import PROPERTY
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable, bounds
from quorate_broker.shared.config.store_location import StoreLocation
from quorate_testkit.broker.tables import START, Pointers, create_table, make_rows, read_rows


async def append(table: OpenTable, end: int, schema: Schema | None = None) -> None:
    rows = make_rows(range(table.position.offsets.get(0, 0), end))
    added = await table.write(layout.conform(rows, schema or table.metadata.schema()), schema)
    position = msgspec.structs.replace(START, offsets={0: end})
    await table.commit(Change(added=[added], position=position, schema=schema))


async def open_again(table: OpenTable) -> OpenTable:
    return await OpenTable.open(table.catalog, table.files, table.name)


def scan(table: OpenTable) -> list[int]:
    rows = StaticTable.from_metadata(table.metadata_location).scan().to_arrow()
    return sorted(rows[layout.OFFSET].to_pylist())


def with_column(schema: Schema, kind: types.IcebergType, name: str = "count") -> Schema:
    return Schema(*schema.fields, types.NestedField(100, name, kind))


@pytest.mark.parametrize("changes_schema", [False, True])
async def test_of_two_writers_with_the_same_records_one_succeeds(
    tmp_path: Path, changes_schema: bool
) -> None:
    first = await create_table(tmp_path)
    await append(first, 3)
    second = await open_again(first)
    await append(first, 6)
    schema = with_column(layout.BASE, types.LongType()) if changes_schema else None
    with pytest.raises(CommitFailed):
        await append(second, 8, schema)
    await second.reload()
    await append(second, 8, schema)
    assert scan(second) == list(range(8))


async def test_a_commit_without_an_answer_keeps_its_files(tmp_path: Path) -> None:
    pointers = Pointers()
    table = await create_table(tmp_path, pointers)
    pointers.loses_answers = True
    with pytest.raises(CommitFailed):
        await append(table, 3)
    await table.reload()
    assert table.position.offsets == {0: 3}
    assert scan(table) == [0, 1, 2]


async def test_the_position_survives_a_rewrite_and_an_expiry_by_another_program(
    tmp_path: Path,
) -> None:
    table = await create_table(tmp_path)
    await append(table, 3)
    own = table.metadata.current_snapshot()
    number = own.sequence_number + 1
    foreign = own.model_copy(update={"snapshot_id": 1, "sequence_number": number, "summary": None})
    updates = (
        update.AddSnapshotUpdate(snapshot=foreign),
        update.SetSnapshotRefUpdate(ref_name="main", type="branch", snapshot_id=1),
        update.RemoveSnapshotsUpdate(snapshot_ids=[own.snapshot_id]),
    )
    await table.catalog.commit(table.name, table.stored, (), updates)
    await table.reload()
    await append(table, 5)
    assert scan(table) == list(range(5))


async def test_the_position_follows_a_rollback_by_another_program(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    await append(table, 3)
    earlier = table.metadata.current_snapshot_id
    await append(table, 6)
    back = update.SetSnapshotRefUpdate(ref_name="main", type="branch", snapshot_id=earlier)
    await table.catalog.commit(table.name, table.stored, (), (back,))
    await table.reload()
    await append(table, 7)
    assert scan(table) == list(range(7))


async def test_a_table_without_a_position_is_refused(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    removal = update.RemovePropertiesUpdate(removals=[PROPERTY])
    await table.catalog.commit(table.name, table.stored, (), (removal,))
    with pytest.raises(TableError, match="another program has created or changed it"):
        await table.reload()


async def test_a_rewrite_replaces_files_and_keeps_the_position(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    for end in (2, 4, 6):
        await append(table, end)
    _, *old = await table.data_files()
    merged = await table.write(rows for file in old async for rows in table.read(file))
    expired = [snapshot.snapshot_id for snapshot in table.metadata.snapshots]
    await table.commit(Change(added=[merged], removed=old, expired=expired, is_rewrite=True))
    assert scan(table) == list(range(6))
    assert table.position.offsets == {0: 6}
    assert bounds(table, merged, layout.OFFSET) == (0, 3)
    assert bounds(table, merged, layout.TIMESTAMP) == (0, 3000)
    assert bounds(table, merged, layout.VALUE) is None
    (snapshot,) = table.metadata.snapshots
    assert (snapshot.summary["total-records"], snapshot.summary["total-data-files"]) == ("6", "2")
    with pytest.raises(TableError, match="not in the table"):
        await table.commit(Change(removed=old))


async def test_the_error_rows_are_those_of_the_present_files(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    rows = make_rows(range(3))
    at = rows.schema.get_field_index(layout.ERROR)
    errors = layout.fill(layout.ERROR, ["bad", None, "bad"])
    added = await table.write(rows.set_column(at, rows.field(at), errors))
    await table.commit(Change(added=[added]))
    assert table.position.error_rows == 2
    await table.commit(Change(removed=await table.data_files()))
    assert table.position.error_rows == 0


async def test_the_list_of_manifests_stays_short(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    for end in range(1, snapshots.MAX_SMALL_MANIFESTS + 3):
        await append(table, end)
    assert len(await table.manifests()) == 2
    assert scan(table) == list(range(end))


async def test_remembered_manifests_give_what_those_in_the_store_do(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    for end in range(1, 4):
        await append(table, end)
    store = table.files.store
    with mock.patch.object(store, "get", wraps=store.get) as get:
        files = await table.data_files()
        await table.commit(Change(removed=files[:1], is_rewrite=True))
    get.assert_not_called()
    (manifest,) = await table.manifests()
    numbers = {one.snapshot_id: one.sequence_number for one in table.metadata.snapshots}
    entries = await table.entries(manifest)
    assert [entry.data_file for entry in entries] == files[1:]
    assert [entry.sequence_number for entry in entries] == [2, 1]
    for entry in entries:
        assert entry.file_sequence_number == numbers[entry.snapshot_id] == entry.sequence_number
    assert scan(table) == [0, 1]


async def test_old_files_are_read_by_field_id_in_the_current_schema(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    await append(table, 1)
    narrow = with_column(layout.BASE, types.IntegerType())
    rows = make_rows([1]).append_column("count", pa.array([7], pa.int32()))
    await table.commit(Change(added=[await table.write(rows, narrow)], schema=narrow))
    await table.commit(Change(schema=with_column(layout.BASE, types.LongType(), "renamed")))
    assert [row["renamed"] for row in await read_rows(table)] == [None, 7]


async def test_a_large_file_is_read_in_parts(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    writer = parquet.FileWriter(layout.BASE)
    values = [random.Random(seed).randbytes(parquet.TAIL_BYTES) for seed in range(3)]
    for offset, value in enumerate(values):
        writer.add(make_rows([offset], value))
    file = await table.finish(writer)
    assert [rows[layout.VALUE][0].as_py() async for rows in table.read(file)] == values
    parts = [rows.to_pylist() async for rows in table.read(file, [layout.OFFSET])]
    assert parts == [[{layout.OFFSET: offset}] for offset in range(3)]


async def test_a_damaged_file_is_named(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    await append(table, 1)
    (file,) = await table.data_files()
    await table.files.write(file.file_path, bytes(file.file_size_in_bytes))
    with pytest.raises(TableError, match=r"\.parquet is damaged"):
        await read_rows(table)


async def test_only_locations_in_the_store_have_keys(tmp_path: Path) -> None:
    files = (await create_table(tmp_path)).files
    assert {files.key(f"{scheme}{tmp_path}/a/b") for scheme in ("", "file:", "file://")} == {"a/b"}
    with pytest.raises(TableError, match="outside the store"):
        files.key(f"file://{tmp_path}-other/a")


def test_a_store_in_azure_has_the_url_that_readers_expect() -> None:
    location = StoreLocation(url="az://box/tables/", account="firm")
    assert to_url(location) == "abfss://box@firm.dfs.core.windows.net/tables"
