"""Clients that ran against the old cluster, even after the backup, continue on the restored one."""

from __future__ import annotations

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.mirrors import State, TopicMirror
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire import batch
from quorate_broker.interfaces.kafka.groups import coordination
from quorate_broker.interfaces.kafka.topics import mirrored
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.store_site import RESTORE, Site, on_site, until


@on_site
async def test_epochs_producer_ids_and_members_of_the_old_cluster_do_no_harm(site: Site) -> None:
    async with site.serving(1):
        for name in ("t", "emptied"):
            await site.write(partition := await site.create(name), b"a", b"b")
        await partition.move_start(2)
        await site.back_up("b")
        later_epoch = partition.state.term + 1_000
        old_ids = await site.broker.context.controller(commands.AllocateProducerIds())
    async with site.serving(1, RESTORE):
        context = site.broker.context
        for name in ("t", "emptied"):
            await site.write(partition := await site.leader(name), b"c")
            assert partition.state.term > later_epoch
            assert partition.state.end_offset_of_epoch(later_epoch)[1] == 2, name
        new_ids = await context.controller(commands.AllocateProducerIds())
        assert abs(new_ids.first - old_ids.first) >= 10**8
        unknown = KafkaError(ErrorCode.GROUP_ID_NOT_FOUND)
        assert coordination.code_for_member(context, unknown, 5) is ErrorCode.UNKNOWN_MEMBER_ID


@on_site
async def test_a_promoted_topic_remembers_where_the_epochs_of_its_source_end(site: Site) -> None:
    async with site.serving(1):
        await site.write(partition := await site.create("t"), b"copied")
        topic_id = str(site.broker.context.image.topics["t"].id)
        promoted = TopicMirror("m", "", State.PROMOTED, term_floor=1_000_000, copied_ends=(1,))
        await site.broker.context.controller(commands.ChangeMirror("m", None, {topic_id: promoted}))
        await until(lambda: partition.is_leader and partition.state.term > promoted.term_floor)
        await site.back_up("b")
    async with site.serving(1, RESTORE):
        await site.write(await site.leader("t"), b"new")
        assert mirrored.end_of_source_epoch(site.broker.context.image.topics["t"], 0, 7) == 1


async def is_stored(partition: Partition, producer_id: int, sequence: int) -> bool:
    """Sends a batch of an idempotent producer, and returns False if it counts as a duplicate."""
    data = batch.build(
        [batch.Record(None, b"x")],
        timestamp_ms=0,
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=sequence,
    )
    result = await partition.append(memoryview(data), batch.parse_header(data), -1, 10_000)
    return not result.is_duplicate


async def rename(site: Site, name: str, new_name: str) -> Partition:
    context = site.broker.context
    topic_id = str(context.image.topics[name].id)
    await context.controller(commands.DeleteTopics((name,)))
    await context.controller(commands.RestoreTopic(topic_id, new_name))
    return await site.leader(new_name)


@on_site
async def test_a_restore_forgets_only_the_batches_from_before_an_undelete(site: Site) -> None:
    async with site.serving(1):
        partition = await site.create("old", **{"retention.ms": "-1"})
        for producer_id, sequence in (7, 0), (7, 1), (8, 0):
            assert await is_stored(partition, producer_id, sequence)
        assert await is_stored(await rename(site, "old", "new"), 7, 0)
        await site.back_up("b")
    async with site.serving(1, RESTORE):
        partition = await site.leader("new")
        assert not await is_stored(partition, 7, 0), "a retry is stored twice"
        assert await is_stored(partition, 7, 1)
        assert await is_stored(partition, 8, 0)
        assert await is_stored(await rename(site, "new", "third"), 8, 0)


@on_site
async def test_a_topic_that_is_restored_alone_counts_its_own_resets(site: Site) -> None:
    async with site.serving(1):
        await site.write(await site.create("old"), b"a")
        await rename(site, "old", "new")
        await site.back_up("b")
        await site.restore_topic("new", "copy")
        assert await is_stored(await site.leader("copy"), 7, 0)
        assert await is_stored(await rename(site, "copy", "third"), 7, 0)
