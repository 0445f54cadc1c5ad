"""A change of the replication factor keeps the replicas, the racks and the writes that it can."""

from __future__ import annotations

import dataclasses
from collections import Counter

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.replicas import replication_factor
from quorate_broker.core.metadata.topics.topics import Defaults
from quorate_broker.shared.config import Settings
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.harnesses.metadata import ClusterLeader
from quorate_testkit.broker.harnesses.planner_world import World, observe_empty, plan_factors

SETTINGS = Settings(node_id=1)
ALL = frozenset(range(1, 7))
STRICT = {"min.insync.replicas": "2"}


class Cluster(ClusterLeader):
    """Six brokers in three racks, and a topic with twelve partitions."""

    def __init__(self, factor, name="t", config=()):
        super().__init__()
        self.name = name
        self.do(commands.FormCluster("c", tuple(records.Member(i, f"d{i}") for i in ALL)))
        for i in ALL:
            self.do(
                commands.RegisterBroker(
                    i, f"d{i}", "h", 1, (), str(i % 3), "1", records.FEATURE_LEVEL
                )
            )
        self.do(commands.CreateTopics((commands.NewTopic(name, 12, factor, config=dict(config)),)))

    def change(self, factor, able=ALL, in_sync=ALL):
        seen = observe_empty(self.image, limit=100, unable=ALL - able)
        seen = dataclasses.replace(seen, in_sync=lambda *_: in_sync)
        (moves,) = plan_factors(seen, [(self.name, factor)])
        if isinstance(moves, KafkaError):
            raise moves
        self.do(commands.ReassignPartitions(tuple(moves)))
        return [one.replicas for one in moves]

    def settle(self):
        topic = self.image.topics[self.name]
        done = (
            commands.Settled(str(topic.id), p.index, p.moves, p.target) for p in topic.partitions
        )
        self.do(commands.SettlePartitions(tuple(done)))


@pytest.mark.parametrize("before", [1, 5])
def test_the_new_replicas_span_all_racks_evenly_and_keep_their_leaders(before):
    cluster = Cluster(before)
    old = [one.replicas for one in cluster.image.topics["t"].partitions]
    new = cluster.change(3)
    for was, now in zip(old, new, strict=True):
        assert (now[0], sorted(one % 3 for one in now)) == (was[0], [0, 1, 2])
        assert len({*was, *now}) == max(before, 3)
    assert set(Counter(one for row in new for one in row).values()) <= {5, 6, 7}
    assert cluster.change(3) == []


def test_brokers_that_are_down_or_behind_are_the_last_choice():
    assert not any(2 in row[1:] for row in Cluster(1).change(3, able=ALL - {2}))
    assert (2,) not in Cluster(3).change(1, in_sync=ALL - {2})


def test_new_replicas_count_only_when_they_have_been_copied():
    cluster = Cluster(1, "_schemas", STRICT)
    image = cluster.image

    def observe():
        short = replication_factor.find_short_internal_topics(image, SETTINGS)
        return image.topics["_schemas"].min_in_sync(0, SETTINGS), short

    first = image.topics_version
    cluster.change(3)
    assert observe() == (1, ("_schemas",))
    second = image.topics_version
    cluster.settle()
    assert observe() == (2, ())
    assert first < second < image.topics_version, "the operator waits for this counter"


@pytest.mark.parametrize(
    ("name", "factor", "why"),
    [
        ("t", 0, "from 1 to 6"),
        ("t", 7, "from 1 to 6"),
        ("t", 1, "min.insync.replicas is 2"),
        ("_schemas", 2, "keeps it at 3"),
    ],
)
def test_an_impossible_or_unsafe_factor_is_refused(name, factor, why):
    with pytest.raises(KafkaError, match=why):
        Cluster(3, name, STRICT).change(factor)


def test_a_higher_factor_uses_only_disks_with_room_and_is_refused_without_them():
    world = World(4, [(1,)] * 4)
    world.size, world.foreign = (lambda index: 10), Counter({2: 80, 4: 60})
    world.leader.do(commands.CreateTopics((commands.NewTopic("u", assignments={0: (1,)}),)))
    (refusal, moves) = plan_factors(world.observe(), [("t", 3), ("u", 3)])
    assert "room for partition 2 (10,485,760 bytes)" in refusal.message
    assert len(moves) == 1
    (moves,) = plan_factors(world.observe(), [("t", 2)])
    assert [one.replicas for one in moves] == [(1, 3), (1, 4), (1, 3), (1, 4)]


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state", "_schemas"])
def test_internal_topics_do_not_follow_the_default_factor(name):
    cluster, settings = Cluster(1), Settings(default_replication_factor=1)
    cluster.machine.configure(Defaults(1, 1, settings))
    new = commands.NewTopic(name, internal=name != "_schemas"), commands.NewTopic("plain")
    made = cluster.do(commands.CreateTopics(new))
    assert [one.replication_factor for one in made.results] == [3, 1]
    assert replication_factor.internal_factors(cluster.image, settings) == {name: 3}


def start_large_change():
    world = World(3, [(1,)] * 20, balancer_mode="off")
    (moves,) = plan_factors(world.observe(), [("t", 3)])
    assert len(moves) == 8
    world.leader.do(commands.ReassignPartitions(tuple(moves)))
    world.leader.do(commands.RequestFactor("t", 3))
    return world


def count_with(world, factor):
    return sum(len(one.wanted) == factor for one in world.partitions)


def test_a_higher_factor_copies_only_as_many_partitions_at_a_time_as_the_limit_allows():
    world = start_large_change()
    assert Image.decode(world.leader.image.encode()).topics["t"].pending_factor == 3
    started = []
    for _ in range(4):
        world.run()
        started.append(count_with(world, 3))
    assert started == [8, 16, 20, 20]
    assert world.leader.image.topics["t"].pending_factor == 0


def test_a_cancelled_move_ends_a_pending_factor():
    world = start_large_change()
    world.leader.do(commands.ReassignPartitions((commands.Reassignment("t", 0, None),)))
    world.run(3)
    assert count_with(world, 3) == 7


def test_a_pending_factor_waits_for_room_and_says_so():
    world = start_large_change()
    world.run()
    world.foreign[3] = 95
    (problem,) = world.run().problems
    assert (problem.cause, problem.partitions, count_with(world, 3)) == ("no_room", 12, 8)
    world.foreign[3] = 0
    world.run(2)
    assert count_with(world, 3) == 20
