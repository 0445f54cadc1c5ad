"""No value stays in the store unnoticed, and no version goes that may be the only good copy."""

import asyncio
import logging

import pytest

from quorate_broker.features.erasure.shapes import UNLISTED_VERSIONS
from quorate_broker.features.tables.searches import Progress, Search, Taken
from quorate_broker.features.tables.shapes import TopicState
from quorate_broker.features.tables.upkeep import key_search, leftovers
from quorate_broker.features.tables.upkeep.removal import Removal
from quorate_broker.shared.object_store.store import NoVersionListError, OldVersion, StoreError
from quorate_testkit.broker.kept_table import MINUTE_MS, KeptTable


@pytest.fixture
def kept(monkeypatch: pytest.MonkeyPatch) -> KeptTable:
    kept = asyncio.run(KeptTable(monkeypatch, cleanup_policy="compact").open())
    kept.produce(b"jane", b"secret")
    asyncio.run(kept.commit())
    return kept


def purge(kept: KeptTable) -> Removal:
    kept.state = TopicState.PURGED
    return Removal(kept.catalog, kept.files, kept.tools, "cluster")


async def refuse(_: object) -> None:
    raise StoreError("403")


@pytest.mark.parametrize("method", ["list_versions", "delete_version"])
async def test_a_table_stays_in_the_catalog_until_its_versions_are_gone(
    kept: KeptTable, method: str
) -> None:
    removal = purge(kept)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kept.store, method, refuse)
        for _ in range(2):
            assert not await removal.run(kept.wanted)
            assert "403" in removal.error
            assert "quorate tables forget orders" in removal.error
            assert (kept.store.objects, len(kept.pointers.pointers)) == ({}, 1)
    assert await removal.run(kept.wanted)
    assert (kept.store.old, kept.pointers.pointers, removal.error) == ({}, {}, "")


async def test_a_store_without_a_list_of_versions_loses_its_table_and_is_never_clean(
    kept: KeptTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lack(_: object) -> None:
        raise NoVersionListError("only with a key")

    monkeypatch.setattr(kept.store, "list_versions", lack)
    await kept.idle(3)
    assert "only with a key" in kept.keeper.find_problems(kept.wanted)[1]
    removal = purge(kept)
    assert await removal.run(kept.wanted)
    assert (kept.store.objects, kept.pointers.pointers, removal.error) == ({}, {}, "")
    search = Search("id", (), ("jane",), (), (), ())
    [place] = await key_search.KeySearch(search, kept.catalog, kept.files, None).run()
    assert (place["state"], place["where"]) == ("unknown", UNLISTED_VERSIONS)


async def test_a_removal_goes_on_after_a_listing_that_was_cut_short(
    kept: KeptTable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leftovers, "MAX_VERSIONS", 2)
    removal = purge(kept)
    assert not await removal.run(kept.wanted)
    while not await removal.run(kept.wanted):
        assert "over 2 old versions" in removal.error
    assert kept.store.old == {}


async def test_a_removal_finds_the_versions_that_another_writer_has_just_left(
    kept: KeptTable,
) -> None:
    for key in list(kept.store.objects):
        await kept.store.delete(key)
    assert await purge(kept).run(kept.wanted)
    assert kept.store.old == {}


@pytest.mark.parametrize(
    ("name", "has_values"),
    [
        ("data/0.orc", True),
        ("data/0.avro", True),
        ("data/part-0", True),
        ("metadata/statistics.puffin", True),
        ("metadata/snap-1.avro", False),
        ("metadata/00001-a.metadata.json", False),
    ],
)
async def test_a_kept_version_is_an_error_unless_it_is_known_to_have_no_values(
    kept: KeptTable, name: str, has_values: bool
) -> None:
    kept.store.old[OldVersion(kept.table.prefix + name, "1", 1, "soft-deleted")] = b""
    await kept.idle(3)
    assert bool(kept.keeper.find_problems(kept.wanted)[0]) == has_values
    assert await purge(kept).run(kept.wanted) != has_values


async def test_an_idle_table_loses_an_abandoned_file_of_any_format(kept: KeptTable) -> None:
    kept.now_ms += MINUTE_MS
    key = kept.table.prefix + "data/0.orc"
    await kept.store.put(key, b"secret")
    await kept.idle(28 * 60, 60 * MINUTE_MS)
    assert key not in kept.store.objects


async def test_the_version_of_a_file_that_was_overwritten_by_mistake_stays(kept: KeptTable) -> None:
    key = kept.files.key((await kept.table.data_files())[0].file_path)
    content = await kept.store.get(key)
    await kept.store.put(key, b"another content")
    await kept.idle(20)
    assert list(kept.store.old.values()) == [content]


async def test_a_search_that_fails_quotes_no_value_in_its_result_or_in_the_log(
    kept: KeptTable, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    answers: asyncio.Queue[Progress] = asyncio.Queue()
    [value] = kept.list_stored()

    async def exchange(progress: Progress) -> Taken:
        if progress.places:
            answers.put_nowait(progress)
        return Taken(Search("id", (), ("jane",), (), (), ()))

    def fail(*_: object) -> None:
        raise ValueError(value)

    monkeypatch.setattr(key_search.searches, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(key_search.contents, "find_keys", fail)
    monkeypatch.setattr(kept.pointers, "exchange", exchange)
    with caplog.at_level(logging.ERROR):
        async with asyncio.TaskGroup() as tasks:
            work = key_search.serve(kept.pointers, kept.catalog, kept.files, lambda: None)
            serving = tasks.create_task(work)
            [place] = (await answers.get()).places
            serving.cancel()
    assert (place["state"], "ValueError" in caplog.text) == ("unknown", True)
    assert "secret" not in caplog.text + place["note"]
