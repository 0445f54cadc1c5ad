"""What the brokers tell writers when a mirror replaces a topic, and what a mirror leaves alone."""

from __future__ import annotations

from typing import Any

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until

SEARCHES = "/v1/table_writers/searches"


async def list_wanted(site: Site) -> dict[str, Any]:
    listed = (await site.admin("GET", "/v1/table_writers/tables"))["tables"]
    return {one["topic_id"]: one for one in listed}


async def report(site: Site, topic_id: str) -> None:
    body = {"writer": "w", "tables": [{"topic_id": topic_id, "offsets": {"0": 2}}]}
    await site.admin("POST", "/v1/table_writers/reports", body)


async def replace_topic(link: Link, site: Site, **promotion: bool) -> str:
    """Returns the id of the new copy."""
    old_id = site.image.topics["t"].id
    await link.promote("t", **promotion)
    await site.write("t", b"discarded", key=b"k")
    await site.admin("POST", f"{link.path}/follow", {"accept": ["local-records", "active-writers"]})
    await until(lambda: "t" in site.image.topics and site.image.topics["t"].id != old_id)
    site.gateway = site.new_gateway()
    await link.catch_up("t")
    await until(lambda: old_id in site.image.deleted_topics)
    return str(site.image.topics["t"].id)


async def mirror_archive(source: Site, target: Site, policy: str = "delete") -> tuple[Link, str]:
    await source.create("t", table_enable="true", table_retention_ms=-1, cleanup_policy=policy)
    await source.write("t", b"a", b"b", key=b"k")
    link = await Link(source, target).create()
    await link.catch_up("t")
    topic_id = str(target.image.topics["t"].id)
    await report(target, topic_id)
    return link, topic_id


@pytest.mark.parametrize(
    ("way", "policy"), [("drill", "delete"), ("force", "delete"), ("force", "compact,delete")]
)
@on_two_clusters()
async def test_an_archive_stays_until_the_new_copy_has_its_rows(
    source: Site, target: Site, way: str, policy: str
):
    link, first = await mirror_archive(source, target, policy)
    second = await replace_topic(link, target, **{way: True})
    await source.write("t", b"c", key=b"k")
    await link.catch_up("t")
    third = await replace_topic(link, target, **{way: True})
    await target.request("DELETE", f"/v1/deleted_topics/{first}")
    await advance(1)
    assert list(map(str, target.image.deleted_topics)) == [second]
    wanted = await list_wanted(target)
    assert wanted[third]["predecessors"] == [
        {"topic_id": second, "shared_ends": [3]},
        {"topic_id": first, "shared_ends": [2]},
    ]
    assert wanted[first]["state"] == "deleted"
    await report(target, third)
    wanted = await list_wanted(target)
    assert (wanted[first]["state"], wanted[third]["predecessors"]) == ("purged", [])


@pytest.mark.parametrize(
    ("way", "policy"), [("drill", "delete"), ("force", "delete"), ("force", "compact,delete")]
)
@on_two_clusters()
async def test_an_archive_outlasts_a_purge_before_the_new_copy_exists(
    source: Site, target: Site, monkeypatch: pytest.MonkeyPatch, way: str, policy: str
):
    link, old_id = await mirror_archive(source, target, policy)
    await link.promote("t", **{way: True})
    await target.write("t", b"discarded", key=b"k")
    command = LocalCluster.command

    async def create_nothing(local: LocalCluster, asked: Any) -> Any:
        precedes_purge = isinstance(asked, commands.RestoreTopic) and target.image.deleted_topics
        if precedes_purge or isinstance(asked, commands.CreateTopics):
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)
        return await command(local, asked)

    with monkeypatch.context() as patch:
        patch.setattr(LocalCluster, "command", create_nothing)
        accepted = {"accept": ["local-records", "active-writers"]}
        await target.admin("POST", f"{link.path}/follow", accepted)
        await until(lambda: "t" not in target.image.topics)
        await target.request("DELETE", f"/v1/deleted_topics/{old_id}")
        await advance(10)
        assert not target.image.deleted_topics
        assert (await list_wanted(target))[old_id]["state"] == "deleted"
    new_id = str((await until(lambda: target.image.topics.get("t"))).id)
    wanted = await list_wanted(target)
    assert wanted[new_id]["predecessors"] == [{"topic_id": old_id, "shared_ends": [2]}]
    await report(target, new_id)
    assert (await list_wanted(target))[old_id]["state"] == "purged"
    await until(lambda: not any(one.reused for one in target.image.mirrors.values()))


@on_two_clusters()
async def test_an_erasure_fails_if_a_new_copy_may_have_taken_its_rows(source: Site, target: Site):
    link, old_id = await mirror_archive(source, target)
    await link.promote("t", force=True)
    body = {"topics": ["t"], "typed_keys": ["k"], "archives": ["t"], "erases": True}
    await report(target, old_id)
    await target.admin("PUT", "/v1/key_searches/a", body)
    progress = {"search_id": (await target.admin("POST", SEARCHES, {}))["search"]["id"]}
    await target.write("t", b"discarded", key=b"k")
    accepted = {"accept": ["local-records", "active-writers"]}
    await target.admin("POST", f"{link.path}/follow", accepted)
    await until(lambda: "t" in target.image.topics and str(target.image.topics["t"].id) != old_id)
    await target.admin("POST", SEARCHES, progress | {"places": []})
    await advance(1)
    [place] = (await target.admin("PUT", "/v1/key_searches/a", body))["result"]["places"]
    assert (place["state"], "`quorate erase` again" in place["note"]) == ("unknown", True)


@on_two_clusters()
async def test_a_replaced_table_takes_no_rows_until_it_is_copied(source: Site, target: Site):
    link, old_id = await mirror_archive(source, target)
    new_id = await replace_topic(link, target, drill=True)
    await undelete(target, old_id, "old")
    assert (await list_wanted(target))[old_id]["state"] == "deleted"
    await report(target, new_id)
    assert (await list_wanted(target))[old_id]["state"] == "enabled"


async def undelete(site: Site, topic_id: str, name: str) -> None:
    await site.call(lambda node: node.context.controller(commands.RestoreTopic(topic_id, name)))
    await advance(1)


async def drop(site: Site, topic_id: str) -> None:
    assert (await site.admin("DELETE", f"/v1/table_writers/tables/{topic_id}"))["is_swapped"]


@pytest.mark.parametrize("is_undeleted", [False, True])
@on_two_clusters()
async def test_an_archive_that_is_built_again_does_not_copy_the_rows_that_it_has_erased(
    source: Site, target: Site, is_undeleted: bool
):
    link, old_id = await mirror_archive(source, target)
    new_id = await replace_topic(link, target, drill=True)
    if is_undeleted:
        await undelete(target, old_id, "old")
    await report(target, new_id)
    await link.promote("t", force=True)
    await target.configure("t", table_enable="false", table_retention_ms=0)
    await drop(target, new_id)
    await target.configure("t", table_enable="true", table_retention_ms=-1)
    await advance(1)
    wanted = await list_wanted(target)
    assert wanted[new_id]["predecessors"] == []
    assert wanted[old_id]["state"] == ("enabled" if is_undeleted else "disabled")

    catalog = await target.call(lambda node: node.features.tables.open_catalog())
    await target.call(lambda node: node.context.controller(commands.DeleteTopics(ids=(new_id,))))
    await target.request("DELETE", f"/v1/deleted_topics/{new_id}")
    assert list((await target.call(lambda _: catalog.log.summarize())).drops) == [new_id]
    await drop(target, old_id)
    assert not (await target.call(lambda _: catalog.log.summarize())).drops


@pytest.mark.parametrize("is_dropped", [False, True])
@on_two_clusters()
async def test_an_archive_never_copies_a_table_that_its_predecessor_has_superseded(
    source: Site, target: Site, is_dropped: bool
):
    link, first = await mirror_archive(source, target)
    second = await replace_topic(link, target, drill=True)
    await undelete(target, first, "old")
    await report(target, second)
    third = await replace_topic(link, target, drill=True)
    if is_dropped:
        await drop(target, second)
    wanted = await list_wanted(target)
    assert [one["topic_id"] for one in wanted[third]["predecessors"]] == [second]
    assert wanted[first]["state"] == "enabled"


@on_two_clusters()
async def test_a_drill_cannot_change_what_a_table_keeps(source: Site, target: Site):
    link, topic_id = await mirror_archive(source, target)
    await link.promote("t", drill=True)
    assert (await list_wanted(target))[topic_id]["drill_starts"] == [2]
    for change in {"table_retention_ms": 0}, {"cleanup_policy": "compact"}:
        with pytest.raises(KafkaError, match="POLICY_VIOLATION"):
            await target.configure("t", **change)


@on_two_clusters()
async def test_a_drill_cannot_erase_the_rows_of_an_archive(source: Site, target: Site):
    link, _ = await mirror_archive(source, target)
    await link.promote("t", drill=True)
    body = {"topics": ["t"], "typed_keys": ["k"], "archives": ["t"], "erases": True}
    [place] = (await target.admin("PUT", "/v1/key_searches/a", body))["result"]["places"]
    assert (place["state"], "is in a drill" in place["note"]) == ("unknown", True)


@on_two_clusters()
async def test_a_users_topic_with_the_name_of_the_catalog_is_copied(source: Site, target: Site):
    await source.create("_tables")
    await source.write("_tables", b"a")
    await (await Link(source, target).create()).catch_up("_tables")


@on_two_clusters()
async def test_the_catalog_of_the_source_is_not_copied(source: Site, target: Site):
    await source.admin("POST", "/v1/table_writers/reports", {"writer": "w"})
    link, _ = await mirror_archive(source, target)
    await advance(5)
    status = await link.status()
    assert "_tables" not in str([status["topics"], status["skipped"]])
    assert target.image.topics["_tables"].mirror is None
