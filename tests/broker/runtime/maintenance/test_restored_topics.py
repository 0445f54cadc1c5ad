"""A deleted topic comes back with its records, offsets, settings and groups."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.groups import commands as groups
from quorate_broker.core.metadata import commands
from quorate_broker.core.raft.messages import HardState
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_testkit.broker.harnesses.in_process_cluster import (
    InProcessCluster,
    cluster_with_topic,
)
from quorate_testkit.broker.harnesses.single_node import consume, produce

pytestmark = pytest.mark.virtual_time

EVERYONE = (1, 2, 3)


@contextlib.asynccontextmanager
async def running(*overrides: str) -> AsyncIterator[InProcessCluster]:
    async with cluster_with_topic(3, *overrides) as cluster:
        images = [node.context.image for node in cluster.nodes.values()]
        await cluster.until(lambda: all(one.cluster_id for one in images))
        yield cluster


async def write(cluster: InProcessCluster, topic: str, value: bytes) -> None:
    leader = await cluster.leader(topic, EVERYONE)
    await produce(cluster.replicas(topic)[leader], (b"k", value))


async def read(cluster: InProcessCluster, topic: str) -> list[bytes | None]:
    leader = await cluster.leader(topic, EVERYONE)
    return consume(cluster.replicas(topic)[leader])


async def delete(cluster: InProcessCluster, topic: str) -> str:
    """Its id; returns when all brokers that can be reached have closed their replicas."""
    image = cluster.nodes[1].context.image
    topic_id = image.topics[topic].id
    await cluster.nodes[1].context.controller(commands.DeleteTopics((topic,)))
    await cluster.until(lambda: topic_id in image.deleted_topics)
    return str(topic_id)


async def restore(cluster: InProcessCluster, topic_id: str) -> str:
    reply = await cluster.nodes[1].context.controller(commands.RestoreTopic(topic_id))
    name = reply.results[0].name
    assert name is not None
    return str(name)


async def test_a_topic_is_restored_beside_a_new_one_of_its_name() -> None:
    async with running() as cluster:
        for value in (b"1", b"2"):
            await write(cluster, "t", value)
        before = cluster.contents("t")[0]
        topic_id = await delete(cluster, "t")
        await cluster.nodes[1].context.controller(
            commands.CreateTopics((commands.NewTopic("t", 1, 3),))
        )
        await write(cluster, "t", b"new")
        assert await restore(cluster, topic_id) == "t-restored"
        assert await read(cluster, "t-restored") == [b"1", b"2"]
        assert await read(cluster, "t") == [b"new"]
        await cluster.until(lambda: len(cluster.replicas("t-restored")) == 3)
        await write(cluster, "t-restored", b"3")
        await cluster.until(lambda: len(set(cluster.contents("t-restored"))) == 1)
        assert cluster.contents("t-restored")[0].startswith(before), "the same log goes on"


async def test_a_broker_that_missed_everything_takes_part_again() -> None:
    async with running() as cluster:
        await write(cluster, "t", b"1")
        cluster.network.cut(2, 3)
        cluster.network.cut(1, 3)
        topic_id = await delete(cluster, "t")
        name = await restore(cluster, topic_id)
        leader = await cluster.leader(name, (1, 2))
        await produce(cluster.replicas(name)[leader], (b"k", b"2"))
        cluster.network.heal()
        await cluster.until(lambda: len(set(cluster.contents("t"))) == 1)
        assert await read(cluster, "t") == [b"1", b"2"]


async def test_a_purged_topic_leaves_no_files_and_no_votes() -> None:
    async with running() as cluster:
        await write(cluster, "t", b"1")
        group = cluster.replicas("t")[1].group
        topic_id = await delete(cluster, "t")
        folders = dict.fromkeys(EVERYONE, f"/data/groups/{group}")
        assert all(cluster.disks[i].exists(path) for i, path in folders.items())
        await cluster.nodes[1].context.controller(commands.PurgeTopics((topic_id,)))
        await cluster.until(
            lambda: not any(cluster.disks[i].exists(path) for i, path in folders.items())
        )
        disks = [node._disks for node in cluster.nodes.values()]
        await cluster.until(lambda: all(one.hard_state(group) == HardState() for one in disks))


async def test_a_transaction_that_was_open_is_aborted() -> None:
    """Nobody else would end it, and consumers in read_committed would wait for good."""
    async with running() as cluster:
        await write(cluster, "t", b"1")
        raw = batch.build(
            [batch.Record(None, b"open")],
            timestamp_ms=0,
            producer_id=7,
            producer_epoch=1,
            base_sequence=0,
            attributes=batch.TRANSACTIONAL,
        )
        leader = cluster.replicas("t")[await cluster.leader("t", EVERYONE)]
        leader.begin_verification(ProducerIdAndEpoch(7, 1))
        leader._replica.propose(memoryview(raw), batch.parse_header(raw))
        await write(cluster, "t", b"2")
        assert leader.state.last_stable_offset == 1
        topic_id = await delete(cluster, "t")
        closed = [node.broker.replica_reconciler.kept for node in cluster.nodes.values()]  # type: ignore[union-attr]
        await cluster.until(lambda: all(closed))
        await restore(cluster, topic_id)
        await write(cluster, "t", b"3")
        after = cluster.replicas("t")[await cluster.leader("t", EVERYONE)]
        await cluster.until(lambda: after.state.last_stable_offset == 5)
        assert [one.producer_id for one in after.state.aborted_transactions(0, 5)] == [7]


async def test_groups_stand_where_they_stood() -> None:
    async with running("offsets.topic.num.partitions=1") as cluster:
        context = cluster.nodes[1].context
        await write(cluster, "t", b"1")
        await context.ensure_internal_topic()
        await cluster.leader("__consumer_offsets", EVERYONE)
        stood = groups.CommittedOffset("t", 0, 1, topic_id=context.image.topics["t"].id)
        fetch = groups.OffsetFetch("g", None)

        async def ask(command: object) -> object:
            leader = await cluster.leader("__consumer_offsets", EVERYONE)
            parts = cluster.nodes[leader].context
            host = parts.groups.find_host("g")
            await cluster.until(lambda: host.machine is not None)
            return await parts.coordinate("g", command)

        await ask(groups.OffsetCommit("g", (stood,)))
        topic_id = await delete(cluster, "t")
        while await ask(fetch):
            pass
        await restore(cluster, topic_id)
        while not await ask(fetch):
            pass
        assert await ask(fetch) == (stood,)
