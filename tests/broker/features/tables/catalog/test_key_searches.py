"""`quorate erase --check` calls tables clean only after a writer has read them."""

from __future__ import annotations

import asyncio
import json
import shlex
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from quorate_broker.core.metadata.topics.store_claim import StoreState
from quorate_broker.features.erasure.rules.matching import make_place
from quorate_broker.features.erasure.shapes import OTHER_TABLES
from quorate_broker.features.tiering.feature import TieringFeature
from quorate_testkit.broker.harnesses.two_clusters import World
from quorate_testkit.broker.harnesses.virtual_site import Site, advance
from quorate_testkit.broker.harnesses.virtual_terminal import Result, quorate
from quorate_testkit.broker.simulation.laws.erasure import search_disks

WRITERS = "/v1/table_writers"


def run(story: Callable[[Site], Awaitable[None]], brokers: int = 1) -> None:
    world = World()
    site = world.add_site("cluster", brokers)
    world.run(lambda: story(site))


class Writer:
    """Speaks for a writer whose files hold `places`. With None, it never ends a search."""

    def __init__(self, site: Site, topic: str = "orders") -> None:
        self.site = site
        self.topic_id = str(site.image.topics[topic].id)
        self.folder = f"s3://tables/{site.image.cluster_id}/{self.topic_id}"
        self.offsets = {0: 0}
        self.places: list[Any] | None = []
        self.searches: list[dict] = []

    async def report(self) -> None:
        table = {"topic_id": self.topic_id, "location": self.folder, "offsets": self.offsets}
        await self.site.admin("POST", f"{WRITERS}/reports", {"writer": "w", "tables": [table]})

    async def serve(self) -> None:
        """It uses the last broker, and the command uses the first."""
        path, node_id = f"{WRITERS}/searches", len(self.site.machines)
        while True:
            await self.report()
            if search := (await self.site.request("POST", path, {}, node_id)).json()["search"]:
                self.searches.append(search)
                progress = {"search_id": search["id"], "places": self.places}
                await self.site.request("POST", path, progress, node_id)
            await advance(10)

    async def beside[T](self, work: Awaitable[T]) -> T:
        await self.report()
        async with asyncio.TaskGroup() as tasks:
            serving = tasks.create_task(self.serve())
            result = await work
            serving.cancel()
        return result

    async def check(self, words: str = "orders jane") -> list[dict]:
        return await self.beside(check(self.site, words))

    async def erase(self, words: str) -> Result:
        self.searches.clear()
        return await self.beside(quorate(self.site, "erase", *words.split(), patience_s=600))

    def find(self, *names: str, **more: object) -> None:
        found = {"state": "found", "values": 1, "key_names": names, "end_offsets": {"0": 1}}
        self.places = [make_place("tables", self.folder, "orders") | found | more]

    def list_actions(self) -> list[str]:
        return [search["action"] for search in self.searches]


async def check(site: Site, words: str = "orders jane") -> list[dict]:
    line = f"erase {words} --check --no-mirrors -o json"
    done = await quorate(site, *shlex.split(line), patience_s=600)
    places = json.loads(done.out)["places"]
    assert bool(done.code) == any(place["state"] != "clean" for place in places)
    return [place for place in places if place["kind"] == "tables"]


def list_states(places: list[dict]) -> list[str]:
    return [place["state"] for place in places]


async def create(site: Site, **settings: str) -> Writer:
    await site.create("orders", 1, table_enable="true", **settings)
    await advance(0.5)
    return Writer(site)


def test_a_writer_at_any_broker_gets_the_search_and_decides_its_result() -> None:
    async def story(site: Site) -> None:
        writer = await create(site)
        await site.create("other", 1, table_enable="true")
        assert list_states(await writer.check()) == ["clean"]
        [search] = writer.searches
        assert search["typed_keys"] == ["jane"]
        assert [table["topic_id"] for table in search["tables"]] == [writer.topic_id]
        assert search["skipped_ids"] == [str(site.image.topics["other"].id)]

        found = {**make_place("tables", writer.folder, "orders"), "state": "found", "values": 1}
        lost = found | {"where": "s3://tables/lost/0", "topic": ""}
        writer.places = [found | {"end_offsets": {"0": 1}}, lost]
        own, unowned = await writer.check()
        assert "within an hour after a tombstone, a trim or retention" in own["note"]
        assert "delete the folder" in unowned["note"]

        writer.places = None
        assert list_states(await writer.check()) == ["unknown"]

    run(story, brokers=3)


def test_without_a_writer_a_table_is_unknown_until_the_catalog_has_dropped_it() -> None:
    async def story(site: Site) -> None:
        await site.create("plain", 1)
        assert await check(site, "plain jane") == []
        writer = await create(site)
        words = "orders jane --no-other-tables"
        assert list_states(await check(site, words)) == ["unknown"]
        await writer.report()
        assert list_states(await check(site, words)) == ["unknown"]  # the writer has just died
        assert await check(site, "plain jane --no-other-tables") == []
        await quorate(site, "topics", "alter", "orders", "--set", "table.enable=false")
        assert list_states(await check(site, words)) == ["unknown"]
        await quorate(site, "topics", "delete", "orders", "--yes")
        assert list_states(await check(site, f"{words} --deleted")) == ["unknown"]
        await site.admin("DELETE", f"/v1/deleted_topics/{writer.topic_id}")
        [place] = await check(site, f"{words} --deleted")
        assert (place["state"], place["where"]) == ("unknown", writer.folder)
        assert not (await quorate(site, "tables", "forget", "orders", "--yes")).code
        assert await check(site, f"{words} --deleted") == []

        for others in "orders jane --deleted", "plain jane":
            [place] = await check(site, others)
            assert (place["state"], place["where"]) == ("unknown", OTHER_TABLES)

    run(story)


def test_a_table_is_unknown_while_its_writer_may_hold_a_trimmed_record() -> None:
    async def story(site: Site) -> None:
        writer = await create(site)
        await site.write("orders", b"secret", key=b"jane")
        await quorate(site, "topics", "trim", "orders", "--partition", "0", "--to", "1", "--yes")
        [place] = await writer.check()
        assert (place["state"], "not caught up" in place["note"]) == ("unknown", True)
        writer.offsets = {0: 1}
        assert list_states(await writer.check()) == ["clean"]

    run(story)


def test_an_erasure_needs_no_writer_for_a_table_that_follows_its_topic() -> None:
    async def story(site: Site) -> None:
        await create(site, cleanup_policy="compact")
        await site.write("orders", b"secret", key=b"jane")
        done = await quorate(site, "erase", "orders", "jane", "--yes")
        assert (done.code, "loses the values with its topic" in done.out) == (0, True)

    run(story)


async def create_archive(site: Site, **settings: str) -> Writer:
    """The topic has lost its only record, and the table has that record."""
    writer = await create(site, table_retention_ms="-1", **settings)
    await site.write("orders", b"secret", key=b"jane")
    await quorate(site, "topics", "trim", "orders", "--partition", "0", "--to", "1", "--yes")
    writer.offsets = {0: 1}
    return writer


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_an_erasure_has_a_writer_remove_the_rows_that_only_an_archive_has(policy: str) -> None:
    async def story(site: Site) -> None:
        writer = await create_archive(site, cleanup_policy=policy)
        assert (await writer.erase("orders jane --yes")).code == 0
        assert writer.list_actions() == ["find-archived"]

        writer.find("jane")
        assert "run `quorate erase` to remove their rows" in (await writer.check())[0]["note"]
        assert "jane from the table of topic orders?" in (await writer.erase("orders jane")).err
        assert writer.list_actions() == ["find-archived"]
        done = await writer.erase("orders jane --yes")
        assert (done.code, "Removed 1 row from the table" in done.out) == (0, True)
        assert writer.list_actions() == ["find-archived", "erase-archived"]
        assert writer.searches[1]["tables"][0]["starts"] == [1]

        writer.find("jane", is_outdated=True)
        assert "gone_by" in (await writer.check())[0]
        assert not search_disks(site.machines, b"jane")  # `_tables` has nothing of the searches

    run(story)


def test_an_erasure_fails_if_an_archive_may_keep_the_key() -> None:
    async def story(site: Site) -> None:
        writer = await create_archive(site)
        done = await quorate(site, "erase", "orders", "jane", "--yes")
        assert (done.code, "may keep the key. No writer" in done.out) == (1, True)
        writer.find(state="unknown", note="A file is damaged.")
        done = await writer.erase("orders jane --yes")
        assert (done.code, "may keep the key. A file is damaged." in done.out) == (1, True)
        writer.places = []
        writer.offsets = {0: 0}
        done = await writer.erase("orders jane --yes")
        assert (done.code, "has not caught up" in done.out) == (1, True)

    run(story)


def test_an_archive_with_two_of_the_shared_keys_is_left_alone() -> None:
    async def story(site: Site) -> None:
        writer = await create_archive(site)
        await site.create("people", 1)
        writer.find("jane", "1001")
        done = await writer.erase("people,orders jane 1001 --yes")
        assert (done.code, "may be somebody else's" in done.err) == (1, True)
        assert writer.list_actions() == ["find-archived"]

    run(story)


def test_only_a_client_that_may_write_the_topic_erases_rows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def story(site: Site) -> None:
        await create_archive(site)
        authorizer = type(site.machines[0].node.context.authorizer)
        monkeypatch.setattr(authorizer, "allows", lambda _, __, do, *___: do.name != "WRITE")
        body = {"topics": ["orders"], "typed_keys": ["jane"], "archives": ["orders"]}
        assert (await site.request("PUT", "/v1/key_searches/a", body)).is_success
        refusal = await site.request("PUT", "/v1/key_searches/b", body | {"erases": True})
        assert "may not WRITE the topic orders" in refusal.text

    run(story)


def test_a_cluster_that_does_not_own_its_store_gives_writers_no_work(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def story(site: Site) -> None:
        writer = await create_archive(site)
        assert (await site.request("GET", f"{WRITERS}/tables")).is_success
        monkeypatch.setattr(TieringFeature, "state", StoreState.NOT_OWNER)
        refusal = await site.request("GET", f"{WRITERS}/tables")
        assert not refusal.is_success
        assert "may be a copy" in refusal.text
        done = await writer.erase("orders jane --yes")
        assert (done.code, "may be a copy" in done.out, writer.searches) == (1, True, [])

    run(story)
