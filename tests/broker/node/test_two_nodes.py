"""Two whole nodes: neither can lead without the other, and either may have a corrupt byte."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_testkit.broker.harnesses.in_process_cluster import (
    cluster_with_topic,
)
from quorate_testkit.broker.harnesses.single_node import produce

pytestmark = pytest.mark.virtual_time

BOTH = (1, 2)


@pytest.mark.parametrize("role", ["leader", "follower"])
async def test_a_corrupt_byte_on_one_of_two_brokers_loses_no_record(role: str) -> None:
    async with cluster_with_topic(
        2, "log.segment.bytes=1024", "log.scrub.interval.ms=50"
    ) as cluster:
        leader = await cluster.leader("t", BOTH)
        values = [b"%d" % number + b"v" * 600 for number in range(8)]
        for value in values:
            await produce(cluster.replicas("t")[leader], (b"k", value))
        sick = leader if role == "leader" else 3 - leader
        partition = cluster.replicas("t")[sick]
        first = partition._replica
        cluster.disks[sick].flip(f"{first.log.path}/{first.log.segments[0].name}", 300)
        await cluster.until(lambda: partition._replica is not first)
        await cluster.until(lambda: not partition.log.recovering)
        leader = await cluster.leader("t", BOTH)
        await produce(cluster.replicas("t")[leader], (b"k", b"after"))
        await cluster.until(lambda: len(set(cluster.contents("t"))) == 1)
        assert all(cluster.contents("t")[0].count(value) == 1 for value in [*values, b"after"])
        assert cluster.disks[sick].listdir("/data/retired") != []


@pytest.mark.parametrize("role", ["leader", "follower"])
async def test_a_cluster_of_two_goes_on_when_one_has_corrupt_metadata(role: str) -> None:
    async with cluster_with_topic(2) as cluster:
        parts = {i: node.parts for i, node in cluster.nodes.items()}
        leads = next(i for i, one in parts.items() if one is not None and one.controller.leads)
        mine = parts[leads if role == "leader" else 3 - leads]
        assert mine is not None
        metadata = mine.controller.partition
        first = metadata._replica
        metadata.fail(CorruptReplica("rot"))
        await cluster.until(lambda: metadata._replica is not first)
        await cluster.until(lambda: not metadata.log.recovering)
        made = commands.CreateTopics((commands.NewTopic("later", 1, 2),))
        await cluster.nodes[1].context.controller(made)
        await cluster.until(lambda: len(cluster.replicas("later")) == 2)
        assert all(node.failure is None for node in cluster.nodes.values())


async def test_recover_offers_the_records_in_retired_if_both_replicas_are_quarantined() -> None:
    async with cluster_with_topic(2) as cluster:
        await produce(cluster.replicas("t")[await cluster.leader("t", BOTH)], (b"k", b"v"))
        partitions = cluster.replicas("t").values()
        for partition in partitions:
            partition.fail(CorruptReplica("rot"))
        await cluster.until(lambda: all(one.log.recovering for one in partitions))
        (found,) = (await cluster.nodes[1].broker.recovery.quorum.survey_losses(())).partitions
        assert (found.assessment.recoverability, found.kept_records) == ("incomplete", 1)
