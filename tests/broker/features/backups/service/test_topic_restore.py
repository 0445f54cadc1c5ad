"""One topic is restored into a running cluster."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.features.backups.rules import extents
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.fakes.virtual_time import advance
from quorate_testkit.broker.harnesses.single_node import consume
from quorate_testkit.broker.harnesses.store_site import RESTORE, Site, on_site, until
from quorate_testkit.broker.harnesses.tiered_topic import TieredTopic


@on_site
async def test_a_deleted_topic_returns_from_the_newest_backup_that_has_it(site: Site) -> None:
    async with site.serving(3):
        partition = await site.create("t", 3, max_message_bytes="5000")
        for value in (b"a", b"b", b"c"):
            await site.write(partition, value)
        await partition.move_start(1)
        await site.back_up("with")
        await site.broker.context.controller(commands.DeleteTopics(("t",)))
        await site.back_up("without")
        assert (await site.restore_topic("t", "t"))["backup"] == "with"
        restored = await site.leader("t")
        await site.write(restored, b"d")
        assert (restored.state.start_offset, consume(restored)) == (1, [b"b", b"c", b"d"])
        topic = site.broker.context.image.topics["t"]
        assert (topic.config, len(topic.partitions[0].voters)) == ({"max.message.bytes": "5000"}, 3)
        await site.back_up("again")
    async with site.serving(1, RESTORE):
        assert consume(await site.leader("t")) == [b"b", b"c", b"d"]


@on_site
async def test_a_restore_keeps_a_schema_check_but_does_not_apply_it(site: Site) -> None:
    checked = {"value.schema.validation": "id"}
    async with site.serving(1):
        await site.write(await site.create("t"), b"no schema")
        change = commands.ConfigChange("t", checked)
        await site.broker.context.controller(commands.ChangeTopicConfigs((change,)))
        await site.back_up("b")
        await site.restore_topic("t", "copy")
        assert consume(await site.leader("copy")) == [b"no schema"]
        assert site.broker.context.image.topics["copy"].config == checked
    async with site.serving(1, RESTORE):
        assert consume(await site.leader("t")) == [b"no schema"]
        assert site.broker.context.image.topics["t"].config == checked


@on_site
async def test_a_tiered_copy_keeps_transactions_and_accepts_the_original_producers(
    site: Site,
) -> None:
    site.patch.setattr(extents, "OBJECT_BYTES", 1)
    async with site.serving(2):
        topic = await TieredTopic.create(site, replicas=2)
        committed = await topic.write_transactions()
        await topic.write_old(b"open", 7)
        await site.back_up("b")
        await site.restore_topic("t", "copy")
        copy = TieredTopic(site, "copy")
        assert (await site.leader("copy")).state.local_start_offset > 0
        await copy.write_old(b"no duplicate", 7)
        await copy.end_transaction(7, commits=True)
        assert await copy.consume() == [*committed, b"no duplicate"]


@on_site
async def test_a_broker_that_was_away_needs_no_backup(site: Site) -> None:
    async with site.serving(3):
        await site.write(await site.create("t", 3), b"a")
        await site.back_up("b")
        site.cluster.network.cut(3, 1)
        site.cluster.network.cut(3, 2)
        await site.restore_topic("t", "copy")
        del site.store.objects["manifests/b.json"]
        site.cluster.network.heal()
        await until(lambda: [*map(bool, site.cluster.contents("copy"))] == [True] * 3)
        assert len(set(site.cluster.contents("copy"))) == 1


@on_site
async def test_a_stuck_restore_says_why_and_ends_with_its_topic(site: Site) -> None:
    async with site.serving(1, "topic.delete.retention.ms=0"):
        await site.write(await site.create("t"), b"a")
        await site.back_up("b")
        (key,) = site.data_keys()
        data, topics = site.store.objects.pop(key), site.backups().topics
        list_folders = site.broker._resources.datadir.groups
        count = len(list_folders())
        for name in ("cancelled", "resumed"):
            await topics.start(name, "t", "b", "")
        await advance(15)
        assert f"{key} is missing" in (await topics.describe("resumed"))["error"]
        assert (site.cluster.replicas("resumed"), len(list_folders())) == ({}, count + 2)
        await site.broker.context.controller(commands.DeleteTopics(("cancelled",)))
        await until(lambda: len(list_folders()) == count + 1)
        site.store.objects[key] = data
        assert consume(await site.leader("resumed")) == [b"a"]


@on_site
async def test_a_restore_replaces_no_topic_and_takes_no_other_clusters_backup(site: Site) -> None:
    async with site.serving(1, "log.retention.ms=-1"):
        await site.write(await site.create("t"), bytes(500_000))
        await site.back_up("foreign")
    async with site.serving(1):
        topics = site.backups().topics
        for _ in range(2):
            await topics.start("t", "t", "foreign", "one request")
        assert site.broker.context.image.topics["t"].config == {"retention.ms": "-1"}
        site.patch.setattr(site.broker._resources.datadir, "free_bytes", lambda: 400_000)
        for name, backup, words in (
            ("t", "foreign", "the topic t exists"),
            ("_schemas", "foreign", "brokers own"),
            ("new", "", "no topic t in this cluster's"),
            ("new", "../up", "no backup"),
            ("new", "foreign", "use larger disks"),
        ):
            with pytest.raises(KafkaError, match=words):
                await topics.start(name, "t", backup, "another request")
