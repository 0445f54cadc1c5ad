"""The voters of the metadata are spread over the racks, one change at a time."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import Collection

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.membership.voters import Seats
from quorate_broker.core.metadata.records import Member
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster, running_cluster

pytestmark = pytest.mark.virtual_time


def make_image(racks: str) -> Image:
    """Broker n is in the rack of the nth letter. A dot is a broker without a rack."""
    image, ids = Image(), range(1, len(racks) + 1)
    image.apply(records.ClusterFormed("c", tuple(Member(i, f"disk-{i}") for i in ids), 2))
    for i, rack in zip(ids, racks, strict=True):
        image.apply(records.BrokerRegistered(i, f"disk-{i}", "h", 1, (), rack.strip("."), "v"))
    return image


def settle(racks: str, voting: Collection[int], down: Collection[int] = ()) -> list[set[int]]:
    """Returns the voters before each change, and after the last one. Broker 1 leads."""
    seats = Seats(make_image(racks), voting, set(range(1, len(racks) + 1)) - set(down))
    chosen, steps = seats.fill(), list[set[int]]()
    while (ids := {one.node_id for one in chosen}) not in steps:
        steps.append(ids)
        chosen = seats.improve(chosen, 1)
    assert ids == steps[-1], "the changes go round in circles"
    return steps


def count(racks: str, voting: Collection[int]) -> list[int]:
    return sorted(Counter(racks[i - 1] for i in voting).values(), reverse=True)


@pytest.mark.parametrize(
    ("racks", "spread"),
    [
        ("aaaaabbbbbccccc", [3, 3, 3]),
        ("aaaaabbcc", [3, 2, 2]),
        ("aaaaaaaaaabc", [1, 1, 1]),
        ("aaaaaaabc", [1, 1, 1]),
        ("aabc", [1, 1, 1]),
        ("aabbc", [2, 2, 1]),
        ("aaaaaaaabbbbbbbb", [5, 4]),
        ("aab", [2, 1]),
        ("aaaaaaaaaaaa", [9]),
        ("............", [9]),
        ("....", [4]),
    ],
)
def test_the_nine_lowest_ids_give_way_to_a_spread(racks: str, spread: list[int]) -> None:
    assert count(racks, settle(racks, range(1, 10))[-1]) == spread


def test_any_cluster_with_three_racks_reaches_a_safe_spread_by_single_changes() -> None:
    dice = random.Random(1)
    for _ in range(500):
        racks = "".join(dice.choices("abcde", [9, 4, 2, 1, 1], k=dice.randint(1, 24)))
        others = range(2, len(racks) + 1)
        steps = settle(racks, {1, *dice.sample(others, dice.randint(0, len(others)))})
        for before, after in itertools.pairwise(steps):
            assert len(before - after) == 1 >= len(after - before), racks
        assert 1 in steps[-1]
        assert len(steps[-1]) <= 9
        assert len(set(racks)) < 3 or 2 * count(racks, steps[-1])[0] < len(steps[-1]), racks


def test_a_broker_that_is_down_takes_no_seat_from_a_running_one() -> None:
    steps = settle("aaaaabbbbbccccc", range(1, 10), down=range(11, 16))
    assert steps[-1].isdisjoint(range(11, 16))


def test_the_group_does_not_shrink_to_voters_that_are_down() -> None:
    assert settle("aaaaabc", range(1, 8), down=[7]) == [set(range(1, 8))]


def test_a_failure_changes_no_voter() -> None:
    spread = {1, 2, 3, 6, 7, 8, 11, 12, 13}
    assert settle("aaaaabbbbbccccc", spread, down=range(6, 11)) == [spread]


# ---------------------------------------------------------------------------------- whole brokers


async def assign_racks(cluster: InProcessCluster, racks: str, spread: list[int]) -> None:
    """Gives running brokers their racks, and waits until all know the new voters."""
    context = cluster.nodes[1].context
    for node_id, rack in enumerate(racks, 1):
        known = context.image.brokers[node_id]
        place = known.node_id, known.incarnation, known.rpc_host, known.rpc_port, known.listeners
        version = known.version, known.feature_level
        await context.controller(commands.RegisterBroker(*place, rack, *version))
    parts = [node.parts for node in cluster.nodes.values() if node.parts]
    async with asyncio.timeout(60):
        await cluster.until(
            lambda: all(
                count(racks, one.controller.voter_ids) == spread
                and not one.controller.partition.state.members.joint
                for one in parts
            )
        )


async def test_an_existing_cluster_of_fifteen_survives_the_loss_of_each_rack() -> None:
    racks = "aaaaabbbbbccccc"
    async with running_cluster(15) as cluster:
        await assign_racks(cluster, racks, [3, 3, 3])
        for rack in "abc":
            lost = [i for i in cluster.nodes if racks[i - 1] == rack]
            left = [i for i in cluster.nodes if i not in lost]
            for one in lost:
                for other in left:
                    cluster.network.cut(one, other)
            topic = commands.NewTopic(rack, 1, 1)
            reply = await cluster.nodes[left[0]].context.controller(commands.CreateTopics((topic,)))
            assert reply.results[0].code == 0
            cluster.network.heal()


async def test_a_broker_that_does_not_vote_is_no_missing_replica_of_the_metadata() -> None:
    async with running_cluster(4) as cluster:
        await assign_racks(cluster, "aabc", [1, 1, 1])
        view = cluster.nodes[1]._view
        await cluster.until(lambda: len(view.partitions()[0].in_sync) == 3)
        (metadata,) = view.partitions()
        assert (metadata.replicas, metadata.lacking) == (metadata.in_sync, 0)
        view.refresh()
        assert sum(one.is_voter for one in view.overview().members) == 3
        assert not view.overview().failure_points


async def test_a_broker_that_does_not_vote_can_recover_the_metadata_alone() -> None:
    async with running_cluster(4) as cluster:
        await assign_racks(cluster, "aabc", [1, 1, 1])
        lost = cluster.nodes[1].context._parts.controller.voter_ids
        (left,) = cluster.nodes.keys() - lost
        for one in lost:
            cluster.network.cut(one, left)
        parts = cluster.nodes[left].context._parts
        await cluster.until(lambda: parts.controller.leader_id == -1)
        await cluster.nodes[left].broker.recovery.quorum.recover(lost, ())
        assert parts.controller.leads
