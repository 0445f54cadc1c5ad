"""An archive loses only the rows of a drill, although a new topic replaces its own."""

import copy
import uuid

import pytest
from msgspec.structs import replace
from pyiceberg.schema import Schema
from pyiceberg.types import LongType, NestedField

from quorate_broker.core.metadata.mirrors import Predecessor
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable
from quorate_broker.features.tables.rules import key_places
from quorate_broker.features.tables.shapes import Wanted
from quorate_broker.features.tables.upkeep import succession
from quorate_testkit.broker.kept_table import KeptTable
from quorate_testkit.broker.tables import NAME, START, read_rows

NEW = NAME._replace(topic_id=str(uuid.UUID(int=8)))


class Standby(KeptTable):
    drill_starts: tuple[int, ...] = ()

    @property
    def wanted(self) -> Wanted:
        return replace(super().wanted, drill_starts=self.drill_starts)


async def run_drill(patch: pytest.MonkeyPatch, cleanup_policy: str) -> Standby:
    """The log has lost the first record, and the drill writes both keys again."""
    kept = await Standby(patch, table_retention_ms=-1, cleanup_policy=cleanup_policy).open()
    kept.produce(b"old", b"archived")
    kept.produce(b"new", b"mirrored")
    await kept.commit()
    kept.starts[0] = 1
    kept.drill_starts = 2, 0
    kept.produce(b"old", None)
    kept.produce(b"new", b"drill")
    kept.produce(b"other", b"drill", 1)
    await kept.commit()
    return kept


async def create_successor(kept: Standby) -> tuple[OpenTable, Wanted]:
    start = replace(START, topic_id=NEW.topic_id)
    table = await OpenTable.create(kept.catalog, kept.files, NEW, layout.BASE, start)
    predecessors = Predecessor(str(uuid.UUID(int=9)), (2, 0)), Predecessor(NAME.topic_id, (2, 0))
    return table, replace(kept.wanted, drill_starts=(), predecessors=predecessors)


async def read_values(table: OpenTable) -> list[object]:
    return [row[layout.VALUE] for row in await read_rows(table)]


@pytest.mark.parametrize(
    ("policy", "values"),
    [("delete", [b"archived", b"mirrored"]), ("compact,delete", [b"archived"])],
)
async def test_the_new_table_has_each_shared_row_or_reads_it_from_the_log(
    monkeypatch: pytest.MonkeyPatch, policy: str, values: list[bytes]
) -> None:
    kept = await run_drill(monkeypatch, policy)
    schema = Schema(*layout.BASE.fields, NestedField(100, "number", LongType()))
    await kept.table.commit(Change(schema=schema))
    table, wanted = await create_successor(kept)
    for _ in range(2):  # the second call is that of a restarted writer
        assert await succession.take_over(table, wanted, kept.tools.turn)
        assert await read_values(table) == values
    assert (table.position.topic_id, table.position.offsets) == (
        NEW.topic_id,
        {0: len(values), 1: 0},
    )
    assert table.metadata.schema().find_field("number").field_id == 100
    assert all(f"/{table.prefix}" in file.file_path for file in await table.data_files())


async def test_the_new_table_waits_for_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = await run_drill(monkeypatch, "delete")
    kept.starts[0] = kept.ends[0] = 0
    table, wanted = await create_successor(kept)
    assert not await succession.take_over(table, wanted, kept.tools.turn)
    assert table.position.offsets == {}
    assert key_places.is_behind(wanted, table.position.offsets)  # so an erasure waits too


async def test_failed_attempts_do_not_fill_the_store(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = await run_drill(monkeypatch, "delete")
    table, wanted = await create_successor(kept)
    stale = copy.copy(table)
    await table.commit(Change(is_rewrite=True))
    for _ in range(2):
        with pytest.raises(CommitFailed):
            await succession.take_over(stale, wanted, kept.tools.turn)
    assert await succession.take_over(table, wanted, kept.tools.turn)
    stored = [key for key in kept.store.objects if key.startswith(f"{table.prefix}data/")]
    assert stored == [kept.files.key(file.file_path) for file in await table.data_files()]


async def test_the_tombstone_of_a_drill_that_is_kept_reaches_the_archive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kept = await run_drill(monkeypatch, "compact,delete")
    assert await read_values(kept.table) == [b"archived", b"drill", b"drill"]
    kept.drill_starts = ()
    await succession.replay_drill(kept.table, kept.wanted, kept.tools.turn)
    await kept.commit()
    await succession.replay_drill(kept.table, kept.wanted, kept.tools.turn)
    assert await read_values(kept.table) == [b"drill", b"drill"]


async def test_a_trim_in_a_drill_removes_no_row(monkeypatch: pytest.MonkeyPatch) -> None:
    kept = await Standby(monkeypatch).open()
    kept.produce(b"key", b"mirrored")
    await kept.commit()
    kept.drill_starts = 1, 0
    kept.starts[0] = 1
    await kept.idle(5)
    assert await read_values(kept.table) == [b"mirrored"]


async def test_a_drill_that_is_kept_keeps_the_rows_that_its_log_has_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kept = await run_drill(monkeypatch, "compact,delete")
    kept.starts[1] = 1
    kept.drill_starts = ()
    await succession.replay_drill(kept.table, kept.wanted, kept.tools.turn)
    assert await read_values(kept.table) == [b"archived", b"drill"]
    assert kept.table.position.offsets == {0: 2, 1: 1}
