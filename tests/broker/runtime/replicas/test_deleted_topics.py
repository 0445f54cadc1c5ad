"""What the deletion of a topic does to committed offsets, leaders and open transactions."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from quorate_broker.core.groups import commands as groups
from quorate_broker.core.metadata import commands
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.runtime.maintenance.replica_reconciler import ReplicaReconciler
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import (
    InProcessCluster,
    cluster_with_topic,
)

EVERYTHING = groups.OffsetFetch("g", None)


async def coordinated(cluster: InProcessCluster, command: object) -> Any:
    """The coordinator's reply, once there is one."""
    while True:
        try:
            return await cluster.nodes[1].context.coordinate("g", command)
        except KafkaError as error:
            if error.code not in (
                ErrorCode.NOT_COORDINATOR,
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
            ):
                raise
            await asyncio.sleep(0.005)


def test_coordinators_drop_the_offsets_of_a_deleted_topic() -> None:
    async def test(cluster: InProcessCluster) -> None:
        context = cluster.nodes[1].context
        await context.ensure_internal_topic()
        offset = groups.CommittedOffset("t", 0, 42, topic_id=context.image.topics["t"].id)
        await coordinated(cluster, groups.OffsetCommit("g", (offset,)))
        assert await coordinated(cluster, EVERYTHING) == (offset,)
        await context.controller(commands.DeleteTopics(("t",)))
        while await coordinated(cluster, EVERYTHING):
            await asyncio.sleep(0.005)

    at_once = "topic.delete.retention.ms=0"

    async def main() -> None:
        async with cluster_with_topic(1, "offsets.topic.num.partitions=1", at_once) as cluster:
            await test(cluster)

    virtual_time.run(main())


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.virtual_time
async def test_a_topic_that_is_restored_before_its_replicas_are_closed_has_its_leader(
    count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster_with_topic(count) as cluster:
        leader = await cluster.leader("t", list(cluster.nodes))
        await delete_and_restore(cluster, monkeypatch)
        async with asyncio.timeout(1):
            assert await cluster.leader("t", list(cluster.nodes)) == leader


@pytest.mark.virtual_time
async def test_a_transaction_that_the_deletion_interrupted_is_aborted_in_a_replica_that_stayed_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with cluster_with_topic(1) as cluster:
        partition = cluster.replicas("t")[await cluster.leader("t", [1])]
        producer = ProducerIdAndEpoch(7, 0)
        verification = partition.begin_verification(producer)
        assert verification is not None
        verification.is_confirmed = True
        data = batch.build(
            [batch.Record(None, b"open")],
            timestamp_ms=cluster.clock.wall_ms(),
            attributes=batch.TRANSACTIONAL,
            producer_id=7,
            producer_epoch=0,
            base_sequence=0,
        )
        partition.append(memoryview(data), batch.parse_header(data), -1, cluster.clock.wall_ms())
        await cluster.until(lambda: partition.state.high_watermark == 1)
        assert partition.state.last_stable_offset == 0
        await delete_and_restore(cluster, monkeypatch)
        await cluster.until(lambda: partition.state.last_stable_offset == 2)


async def delete_and_restore(cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Deletes and restores topic `t` while no broker gets to close a replica."""
    contexts = [node.context for node in cluster.nodes.values()]
    rested_ms = cluster.clock.monotonic_ms() + 2_000  # virtual time, for the reconcilers
    await cluster.until(lambda: cluster.clock.monotonic_ms() >= rested_ms)
    topic_id, before = contexts[0].image.topics["t"].id, cluster.replicas("t")
    with monkeypatch.context() as patch:
        patch.setattr(ReplicaReconciler, "trigger", lambda _: None)
        await contexts[0].controller(commands.DeleteTopics(("t",)))
        await cluster.until(lambda: all("t" not in one.image.topics for one in contexts))
    await contexts[0].controller(commands.RestoreTopic(str(topic_id)))
    await cluster.until(lambda: cluster.replicas("t") == before)
