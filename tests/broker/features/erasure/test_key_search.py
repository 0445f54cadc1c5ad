"""A search finds a key in every place, and calls no place clean that it has not read."""

from __future__ import annotations

import itertools

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.principal import Client, Operation, Principal, ResourceType
from quorate_broker.core.wire import batch
from quorate_broker.features.backups.routes import KEEP_UNKNOWN_MS
from quorate_broker.features.erasure import jobs
from quorate_broker.features.erasure.service import disk_search
from quorate_broker.features.erasure.shapes import DISK_SEARCH, KeyPlace, KeySearchRequest
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.object_store.store import StoreError
from quorate_testkit.broker.fakes.virtual_time import advance
from quorate_testkit.broker.harnesses.single_node import consume, produce
from quorate_testkit.broker.harnesses.store_site import RESTORE, Site, on_site, until
from quorate_testkit.broker.harnesses.tiered_topic import TieredTopic

KEY = b"j"
"""`Site.write` takes the first byte of a value as its key."""
ADMIN = Client(Principal("admin"))
_ids = map(str, itertools.count())


async def search(site: Site, topic: str = "t", client: Client = ADMIN) -> list[KeyPlace]:
    """The places that are not clean."""
    erasure = site.broker.features.erasure
    job_id = next(_ids)
    job = await erasure.search(job_id, KeySearchRequest((topic,), (KEY,)), client)
    while job["state"] == "running":
        job = await erasure.search(job_id, None, client)
    assert job["result"] is not None, job["error"]
    places = job["result"]["places"]
    kinds = {"brokers", "dead_letters", "deleted_topics", "store"}
    assert {place["kind"] for place in places} - {"outputs", "tables"} == kinds
    return [place for place in places if place["state"] != "clean"]


def outline(places: list[KeyPlace]) -> list[tuple[str, str, str, int]]:
    return [(place["kind"], place["where"], place["topic"], place["values"]) for place in places]


async def append(site: Site, topic: str, record: batch.Record, codec: int = 0) -> None:
    data = batch.build([record], timestamp_ms=site.clock.wall_ms(), attributes=codec)
    await (await site.leader(topic)).append(memoryview(data), batch.parse_header(data), -1, 60_000)


def write_file(site: Site, path: str, data: bytes) -> None:
    disk = site.cluster.disks[1]
    whole = f"{site.broker.features.erasure.broker.resources.datadir.path}/{path}"
    disk.mkdirs(whole.rpartition("/")[0])
    handle = disk.open(whole, create=True)
    disk.pwrite(handle, [data], 0)
    disk.close(handle)


@on_site
async def test_a_key_is_found_until_compaction_and_the_backups_have_lost_it(site: Site) -> None:
    async with site.serving(2):
        settings = {"max_compaction_lag_ms": "4000", "delete_retention_ms": "60000"}
        partition = await site.create("t", 2, cleanup_policy="compact", **settings)
        await site.write(await site.create("unrelated"), b"jane")
        await append(site, "t", batch.Record(KEY, b"jane" * 100), batch.Codec.GZIP)
        await append(site, "t", batch.Record(b"jj", b"j"))
        await site.back_up("first")
        assert outline(await search(site)) == [
            ("brokers", "broker 1", "t", 1),
            ("brokers", "broker 2", "t", 1),
            ("store", "backup first", "t", 1),
        ]
        await append(site, "t", batch.Record(KEY, None))
        tombstone_ms = site.clock.wall_ms()
        await until(lambda: site.clock.wall_ms() > tombstone_ms + 20_000)
        await site.backups().delete("first", KEEP_UNKNOWN_MS)
        assert [(each["values"], each["tombstones"]) for each in await search(site)] == [(0, 1)] * 2
        await until(lambda: site.clock.wall_ms() > tombstone_ms + 120_000)
        assert (await search(site), consume(partition)) == ([], [b"j"])


@on_site
async def test_deleted_topics_restored_copies_and_retired_logs_are_searched(site: Site) -> None:
    async with site.serving(1):
        await site.write(await site.create("t"), b"jane")
        await site.back_up("first")
        await site.restore_topic("t", "copy")
        await site.backups().delete("first", KEEP_UNKNOWN_MS)
        topic_id = site.broker.context.image.topics["t"].id
        await site.broker.context.controller(
            commands.DeleteTopics(("t",), deleted_ms=site.clock.wall_ms())
        )
        data = bytes(batch.build([batch.Record(KEY, b"jane")], timestamp_ms=0))
        write_file(site, f"retired/node-1.x.1/groups/{topic_id}-0/{0:020}.log", data + bytes(99))
        assert sorted(outline(await search(site))) == [
            ("brokers", "broker 1", "copy", 1),
            ("deleted_topics", "broker 1", "t", 1),
            ("deleted_topics", "broker 1, retired/node-1.x.1", "t", 1),
        ]


@on_site
async def test_dead_letters_of_the_topic_are_found_under_any_name(site: Site) -> None:
    def letter(header: str, origin: bytes) -> batch.Record:
        return batch.Record(KEY, b"jane", ((header, origin),))

    async with site.serving(1):
        await site.create("dlq.jobs", errors_deadletterqueue_group_enable="true")
        await site.create("failures")
        for origin in (b"unrelated", b"t"):
            await append(site, "dlq.jobs", letter("__dlq.errors.topic", origin))
            await append(site, "failures", letter("quorate.error.topic", origin))
        await site.back_up("first")
        assert sorted(outline(await search(site))) == [
            ("dead_letters", "broker 1", "dlq.jobs", 1),
            ("dead_letters", "broker 1", "failures", 1),
            ("store", "backup first", "dlq.jobs", 1),
            ("store", "backup first", "failures", 1),
        ]


@on_site
async def test_the_objects_of_a_lost_cluster_and_of_no_backup_are_searched(site: Site) -> None:
    async with site.serving(1):
        topic = await TieredTopic.create(site)
        await produce(topic.leader, (KEY, b"jane"), timestamp_ms=topic.time_of(0))
        await topic.upload()
        await site.back_up("first")
        lost = site.broker.context.image.cluster_id
    data = batch.build([batch.Record(KEY, b"jane")], timestamp_ms=0)
    await site.store.put(f"data/{lost}/interrupted/1.batches", data)
    async with site.serving(1, RESTORE):
        own = site.broker.context.image.cluster_id
        assert {place["where"] for place in await search(site) if place["kind"] == "store"} == {
            "backup first",
            "objects of no backup",
            f"tiered storage of cluster {lost}",
            f"tiered storage of cluster {own}",
        }
        # No backup says whether the lost cluster has gone on to write tables.
        assert [one["state"] for one in await search(site) if one["kind"] == "tables"] == [
            "unknown"
        ]


@on_site
async def test_tables_stay_unknown_after_the_restored_topics_are_gone(site: Site) -> None:
    async with site.serving(1):
        await site.create("gone")
        await site.back_up("first")
    async with site.serving(1, RESTORE):
        context = site.broker.context
        topic_id = str(context.image.topics["gone"].id)
        await context.controller(commands.DeleteTopics(ids=(topic_id,)))
        await context.controller(commands.PurgeTopics((topic_id,)))
        await TieredTopic.create(site)
        assert not context.image.deleted_topics
        assert not any(one.restored_ms for one in context.image.topics.values())
        [place] = [one for one in await search(site) if one["kind"] == "tables"]
        assert place["state"] == "unknown"


@on_site
async def test_tables_are_unknown_after_the_restore_of_another_clusters_topic(site: Site) -> None:
    async def list_tables() -> list[str]:
        return [one["state"] for one in await search(site) if one["kind"] == "tables"]

    async with site.serving(1):
        await site.create("t")
        await site.back_up("foreign")
    async with site.serving(1):
        await site.create("own")
        await site.back_up("own")
        await site.restore_topic("own", "again")
        assert await list_tables() == []
        await site.backups().topics.start("t", "t", "foreign", "")
        assert await list_tables() == ["unknown"]
        context = site.broker.context
        topic_id = str(context.image.topics["t"].id)
        await context.controller(commands.DeleteTopics(ids=(topic_id,)))
        await context.controller(commands.PurgeTopics((topic_id,)))
        await site.create("t")
        assert not context.image.deleted_topics
        assert await list_tables() == ["unknown"]


@on_site
async def test_a_place_that_cannot_be_read_is_unknown(site: Site) -> None:
    async def list_unknown() -> list[tuple[str, str]]:
        places = await search(site)
        assert {place["state"] for place in places} == {"unknown"}
        return [(place["kind"], place["where"]) for place in places]

    async def refuse(*_: object) -> None:
        raise StoreError("403 Forbidden")

    async def time_out(node_id: int, method: str, *more: object, **named: object) -> bytes:
        if (node_id, method) == (2, DISK_SEARCH.name):
            raise TimeoutError
        return await request(node_id, method, *more, **named)

    async with site.serving(2):
        await site.write(await site.create("t"), b"other")
        await site.back_up("first")
        assert await search(site) == []
        request = site.broker.parts.peers.request
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(site.broker.parts.peers, "request", time_out)
            kinds = ("brokers", "dead_letters", "deleted_topics")
            assert await list_unknown() == [(kind, "broker 2") for kind in kinds]
        for name, value in ("list", refuse), ("objects", {}):
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(site.store, name, value)
                assert await list_unknown() == [("store", "object store")]
        (key,) = site.data_keys()
        site.store.objects[key] = site.store.objects[key][:-1] + b"!"
        topic_id = site.broker.context.image.topics["t"].id
        write_file(site, f"retired/{topic_id}-0.corrupt.1/{0:020}.log", bytes(100) + b"jane")
        assert await list_unknown() == [
            ("brokers", f"broker 1, retired/{topic_id}-0.corrupt.1"),
            ("store", "backup first"),
        ]


@on_site
async def test_an_id_belongs_to_one_request_and_few_searches_run_at_once(site: Site) -> None:
    async with site.serving(1):
        erasure = site.broker.features.erasure
        with pytest.raises(KafkaError, match="send the PUT request again"):
            await erasure.search("id", None, ADMIN)
        await erasure.search("id", KeySearchRequest(("t",), (KEY,)), ADMIN)
        await erasure.search("id", KeySearchRequest(("t",), (KEY,)), ADMIN)
        with pytest.raises(KafkaError, match="another request has used the ID"):
            await erasure.search("id", KeySearchRequest(topic="t", key=b"other"), ADMIN)
        site.patch.setattr(jobs, "MAX_RUNNING", 0)
        with pytest.raises(KafkaError, match="try again when one has finished"):
            await erasure.search("next", KeySearchRequest(("t",), (KEY,)), ADMIN)


@on_site
async def test_a_search_tells_nothing_about_topics_that_the_client_may_not_read(site: Site) -> None:
    reader = Client(Principal("reader"))

    def decide(_: object, client: Client, *asked: object) -> bool:
        return client == ADMIN or asked == (Operation.READ, ResourceType.TOPIC, "t")

    async with site.serving(1):
        await site.create("t")
        letters = await site.create(
            "secret-dead-letters", errors_deadletterqueue_group_enable="true"
        )
        for method in "allows", "shows":
            site.patch.setattr(
                type(site.broker.features.erasure.broker.resources.authorizer), method, decide
            )
        without_key = await search(site, client=reader)
        assert [each["state"] for each in without_key] == ["unknown"] * 4
        await site.write(letters, b"jane")
        await site.back_up("first")
        assert len(await search(site)) == 2
        assert await search(site, client=reader) == without_key
        with pytest.raises(KafkaError, match="may not READ the topic secret"):
            await search(site, "secret-dead-letters", reader)
        await site.broker.features.erasure.search("id", KeySearchRequest(("t",), (KEY,)), ADMIN)
        with pytest.raises(KafkaError, match="knows no request"):
            await site.broker.features.erasure.search("id", None, reader)


@on_site
async def test_records_are_found_under_their_old_and_their_new_name(site: Site) -> None:
    async with site.serving(1):
        controller = site.broker.context.controller
        await site.write(await site.create("t"), b"jane")
        await site.back_up("first")
        await site.restore_topic("t", "copy")
        assert outline(await search(site, "copy")) == [("brokers", "broker 1", "copy", 1)]
        topic_id = site.broker.context.image.topics["t"].id
        await controller(commands.DeleteTopics(("t",), deleted_ms=site.clock.wall_ms()))
        await controller(commands.RestoreTopic(str(topic_id), "renamed"))
        await site.leader("renamed")
        assert ("brokers", "broker 1", "renamed", 1) in outline(await search(site))
        await controller(commands.DeleteTopics(("renamed",), deleted_ms=site.clock.wall_ms()))
        await controller(commands.PurgeTopics((str(topic_id),)))
        await advance(60)
        expected = [("brokers", "broker 1", "copy", 1), ("store", "backup first", "t", 1)]
        for name in "t", "copy":
            assert outline(await search(site, name)) == expected


@on_site
async def test_a_replica_that_moves_during_the_search_is_not_missed(site: Site) -> None:
    search_disk = disk_search.search

    async def search_after_move(datadir, *more):
        if datadir.node.node_id == source:
            await advance(1)  # the other broker has been searched
            move = commands.Reassignment("t", 0, (3 - source,))
            await site.broker.context.controller(commands.ReassignPartitions((move,)))
            await advance(60)
        return await search_disk(datadir, *more)

    async with site.serving(2):
        partition = await site.create("t")
        await site.write(partition, b"jane")
        source = partition.state.leader_id
        site.patch.setattr(disk_search, "search", search_after_move)
        assert outline(await search(site)) == [("brokers", "moved replicas", "t", 0)]


@on_site
async def test_an_abandoned_upload_is_unknown(site: Site) -> None:
    upload = site.folder / ".uploads" / "tmp1"
    async with site.serving(1, f"object.store.url={site.folder}"):
        await site.create("t")
        assert await search(site) == []
        upload.parent.mkdir()
        upload.write_bytes(b"jane")
        (place,) = await search(site)
        assert place["state"] == "unknown"
        assert str(upload) in place["note"]
