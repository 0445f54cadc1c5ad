"""Unused objects leave the store, and all others stay. The simulator adds faults to this."""

import uuid
from unittest import mock

from quorate_broker.core.metadata import commands
from quorate_broker.features.tiering.rules import keys
from quorate_broker.features.tiering.service import cleaner
from quorate_broker.features.tiering.store import tree
from quorate_broker.shared.object_store.store import StoreError
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.tiered_cluster import TieredCluster, on_tiered_cluster, until

QUICKLY = "remote.log.cleanup.interval.ms=1000"
AT_ONCE = "remote.log.unknown.object.retention.ms=0"
ROUNDS_S = 4
NAME = f"{0:020}-0123456789abcdef.batches"


def folder_of(cluster: TieredCluster) -> str:
    image = cluster.broker().context.image
    return keys.partition_folder(image.cluster_id, image.topics["t"].id, 0)


async def fill(cluster: TieredCluster, records: int = 9) -> set[str]:
    """Returns the stored keys, once the sweep of the first term is over."""
    await cluster.create()
    await cluster.write(records)
    await cluster.drained()
    await virtual_time.advance(ROUNDS_S)
    return cluster.store.stored


async def until_clean(cluster: TieredCluster) -> None:
    folder = folder_of(cluster)
    await virtual_time.advance(ROUNDS_S)
    spans = tree.walk(cluster.led.state.remote, tree.loader(cluster.store, folder))
    needed = {folder + span.name async for span in spans}
    await until(lambda: cluster.store.stored == needed)


@on_tiered_cluster(1, QUICKLY)
async def test_deleted_and_expired_records_leave_the_store(cluster: TieredCluster) -> None:
    stored = await fill(cluster, 41)
    await cluster.led.move_start(15)
    await virtual_time.advance(0.99)
    assert cluster.store.stored == stored, "running reads get one interval"
    await until_clean(cluster)
    await cluster.check(15, 41)
    with mock.patch.object(cleaner, "MAX_GARBAGE", 3):
        await cluster.configure(retention_ms="1")
        await until(lambda: not cluster.store.stored)


@on_tiered_cluster(1, QUICKLY, AT_ONCE)
async def test_a_write_that_failed_but_arrived_is_deleted(cluster: TieredCluster) -> None:
    await fill(cluster)
    with mock.patch.object(cluster.store, "after_put", side_effect=StoreError("reset")) as put:
        await cluster.write(4)
        await until(lambda: put.called)
    await until_clean(cluster)
    assert put.call_args.args[0] not in cluster.store.objects
    await cluster.check(0, 13)


@on_tiered_cluster(3, QUICKLY, AT_ONCE)
async def test_the_upload_of_a_deposed_leader_is_deleted(cluster: TieredCluster) -> None:
    stored, old = await fill(cluster), cluster.led
    cluster.store.holds = True
    await cluster.write(4)
    await until(lambda: cluster.store.held)
    orphans = cluster.store.stored - stored
    cluster.isolate(old.state.leader_id)
    await until(lambda: cluster.led is not old and cluster.led.is_leader)
    cluster.store.respond()
    await until_clean(cluster)
    assert orphans.isdisjoint(cluster.store.objects)
    await cluster.check(0, 13)


@on_tiered_cluster(3, QUICKLY)
async def test_a_deleted_topic_keeps_its_objects_until_it_is_purged(cluster: TieredCluster) -> None:
    await fill(cluster)
    context = cluster.broker().context
    topic_id = context.image.topics["t"].id
    foreign = {
        "data/cluster/run/0.batches",
        f"{folder_of(cluster)}notes.txt",
        f"{keys.cluster_folder(context.image.cluster_id)}saved/0/{NAME}",
        keys.partition_folder(f"{context.image.cluster_id}2", topic_id, 0) + NAME,
    }
    for key in foreign:
        await cluster.store.put(key, b"")
    deletion = commands.DeleteTopics(("t",), deleted_ms=cluster.clock.wall_ms())
    await context.controller(deletion)
    await virtual_time.advance(ROUNDS_S)
    await context.controller(commands.RestoreTopic(str(topic_id)))
    await virtual_time.advance(2 * ROUNDS_S)
    await cluster.check(0, 9)

    await context.controller(deletion)
    await virtual_time.advance(ROUNDS_S)
    await context.controller(commands.PurgeTopics((str(topic_id),)))
    await virtual_time.advance(ROUNDS_S)
    assert cluster.store.stored == foreign


@on_tiered_cluster(3, "remote.log.cleanup.interval.ms=100", AT_ONCE)
async def test_a_cut_off_leader_spares_objects_that_it_does_not_know(
    cluster: TieredCluster,
) -> None:
    await fill(cluster)
    key = folder_of(cluster) + NAME
    await cluster.store.put(key, b"")
    cluster.tiering.orphaned.add(cluster.led.group)
    for node_id in cluster.nodes:
        cluster.isolate(node_id)
    await virtual_time.advance(ROUNDS_S)
    assert key in cluster.store.objects
    cluster.network.heal()
    await until(lambda: key not in cluster.store.objects)


@on_tiered_cluster(3, AT_ONCE)
async def test_a_cut_off_cluster_leader_spares_topics_that_it_does_not_know(
    cluster: TieredCluster,
) -> None:
    broker = cluster.broker(cluster.broker().parts.controller.leader_id)
    key = keys.partition_folder(broker.context.image.cluster_id, uuid.UUID(int=1), 0) + NAME
    await cluster.store.put(key, b"")
    uploads = broker.features.tiering.services.uploads
    parts = broker.parts
    used = parts.dynamic_config, parts.clock, parts.controller, parts.replica_manager
    current, stale = (cleaner.StoreCleaner(*used, uploads) for _ in range(2))
    await current._sweep_topics()
    cluster.isolate(broker.context.me)
    await stale._sweep_topics()
    assert (list(current._garbage), list(stale._garbage)) == ([key], [])


@on_tiered_cluster(1, QUICKLY)
async def test_a_topic_without_garbage_is_not_listed(cluster: TieredCluster) -> None:
    await fill(cluster)
    with mock.patch.object(cluster.store, "list", wraps=cluster.store.list) as listing:
        await cluster.write(10)
        await virtual_time.advance(30)
    assert not listing.called


@on_tiered_cluster(1, QUICKLY)
async def test_protected_objects_are_reported_and_block_no_others(cluster: TieredCluster) -> None:
    protected = set(sorted(await fill(cluster, 31))[: cleaner.CONCURRENT_REQUESTS + 1])
    delete, errors = cluster.store.delete, cluster.broker().parts.leaders.store_errors

    async def guarded(key: str) -> None:
        if key in protected:
            raise StoreError("AccessDenied")
        await delete(key)

    with mock.patch.object(cluster.store, "delete", guarded):
        await cluster.led.move_start(31)
        await until(lambda: cluster.store.stored == protected and errors.get(1))
        assert errors[1] == "unused objects cannot be deleted: AccessDenied"
    await until(lambda: not cluster.store.stored and not errors[1])
