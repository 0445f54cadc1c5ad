"""An erasure removes the rows that only an archive has, and no others."""

import asyncio
import copy

import pytest

from quorate_broker.features.erasure.shapes import KeyPlace
from quorate_broker.features.tables.columns.layout import KEY, VALUE
from quorate_broker.features.tables.iceberg.table import CommitFailed
from quorate_broker.features.tables.searches import Search, SearchAction, SearchedTable
from quorate_broker.features.tables.upkeep import archives
from quorate_broker.features.tables.upkeep.key_search import KeySearch
from quorate_testkit.broker.kept_table import KeptTable
from quorate_testkit.broker.tables import NAME


@pytest.fixture(params=["delete", "compact,delete"])
def kept(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> KeptTable:
    kept = KeptTable(monkeypatch, cleanup_policy=request.param, table_retention_ms=-1)
    asyncio.run(kept.open())
    kept.produce(b"jane", b"secret", 0)
    kept.produce(b"joe", b"public", 1)
    kept.produce(b'"jane"', b"secret too", 1)
    asyncio.run(kept.commit())
    trim(kept)
    return kept


def trim(kept: KeptTable) -> None:
    kept.log.clear()
    kept.starts[:] = kept.ends


async def run(kept: KeptTable, action: SearchAction) -> list[KeyPlace]:
    table = SearchedTable(NAME.topic_id, NAME.topic, "", "brokers", False, tuple(kept.starts))
    search = Search("id", (), ("jane", "ann"), (table,), (), (NAME.topic,), action)
    kind = KeySearch if action is SearchAction.SEARCH_FILES else archives.ArchiveSearch
    return await kind(search, kept.catalog, kept.files, None).run()


async def erase(kept: KeptTable) -> list[tuple[str, int]]:
    return [
        (place["state"], place["values"]) for place in await run(kept, SearchAction.ERASE_ARCHIVED)
    ]


async def test_the_rows_of_a_key_leave_all_files_by_the_deadline(kept: KeptTable) -> None:
    before = dict(kept.store.objects)
    [place] = await run(kept, SearchAction.FIND_ARCHIVED)
    assert (place["values"], place["key_names"], kept.store.objects) == (2, ["jane"], before)
    assert "is_outdated" not in (await run(kept, SearchAction.SEARCH_FILES))[0]

    assert await erase(kept) == [("found", 2)]
    assert await erase(kept) == []
    assert (await run(kept, SearchAction.SEARCH_FILES))[0]["is_outdated"]
    with pytest.raises(CommitFailed):  # the table's own writer notices the commit
        await kept.idle(3)
    await (await kept.open()).idle(55)
    assert await kept.read(KEY, VALUE) == [(b"joe", b"public")]
    assert kept.table.position.offsets == {0: 1, 1: 2}
    assert kept.list_stored() == {b"public"}
    assert await run(kept, SearchAction.SEARCH_FILES) == []


async def test_a_row_stays_while_the_topic_has_its_record(kept: KeptTable) -> None:
    kept.starts[1] = 1
    assert await erase(kept) == [("found", 1)]
    assert await (await kept.open()).read(VALUE) == [(b"public",), (b"secret too",)]


async def test_a_key_that_may_be_somebody_elses_stays_and_is_reported(kept: KeptTable) -> None:
    kept.produce(b'{"friend": "jane"}', b"partial")
    kept.produce(b"\0\0\0\0\7\x08jane", b"undecodable", 1)
    await kept.commit()
    trim(kept)
    assert sorted(await erase(kept)) == [("found", 2), ("unknown", 0)]
    assert await (await kept.open()).read(VALUE) == [(b"partial",), (b"public",), (b"undecodable",)]


@pytest.mark.parametrize(("lost", "result"), [(2, ("found", 2)), (3, ("unknown", 0))])
async def test_an_erasure_repeats_a_lost_commit_and_counts_none_that_it_has_not_made(
    kept: KeptTable, monkeypatch: pytest.MonkeyPatch, lost: int, result: tuple[str, int]
) -> None:
    monkeypatch.setattr(archives, "MAX_CONFLICTS", 3)
    rivals = [b"rival %d" % number for number in range(lost)]
    remaining = list(rivals)
    write = archives.Rewrite.write

    class Overtaken(archives.Rewrite):
        async def write(self) -> tuple[list, list]:
            if remaining:
                kept.produce(remaining[0], remaining.pop(0))
                await kept.commit()
            return await write(self)

    monkeypatch.setattr(archives, "Rewrite", Overtaken)
    assert await erase(kept) == [result]
    values = [value for (value,) in await (await kept.open()).read(VALUE)]
    secrets = [b"secret", b"secret too"] if result[0] == "unknown" else []
    assert sorted(values) == [b"public", *rivals, *secrets]


async def test_an_archive_that_cannot_be_read_is_unknown(kept: KeptTable) -> None:
    [file] = await kept.table.data_files()
    await kept.store.delete(kept.files.key(file.file_path))
    assert await erase(kept) == [("unknown", 0)]
    kept.pointers.pointers.clear()
    assert await erase(kept) == [("unknown", 0)]


async def test_a_copy_of_the_volumes_erases_nothing_in_the_original(kept: KeptTable) -> None:
    copied = copy.copy(kept.pointers.pointers)
    kept.produce(b"joe", b"after the copy")
    await kept.commit()
    kept.pointers.pointers = dict(copied)
    assert await erase(kept) == [("unknown", 0)]
    assert kept.pointers.pointers == copied
