"""New brokers get their share of the replicas; manual moves, racks and limits are respected."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.commands import NewTopic, Reassignment
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas import rebalancing
from quorate_broker.features.balancing.rules.plan import max_concurrent_moves
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader
from quorate_testkit.broker.harnesses.planner_world import plan_resizing

LEVEL = records.FEATURE_LEVEL


class Leader(ClusterLeader):
    """Three brokers at a level, one of each rack if there are some."""

    def __init__(self, level: int = LEVEL, racks: str = "") -> None:
        super().__init__()
        self.racks = racks
        self.do(commands.FormCluster("c1", VOTERS))
        for one in VOTERS:
            self.register(one, level)

    def register(self, member: Member, level: int = LEVEL) -> None:
        i = member.node_id
        rack = self.racks[(i - 1) % len(self.racks)] if self.racks else None
        self.do(commands.RegisterBroker(i, member.incarnation, f"b{i}", 1, (), rack, "1", level))

    def join(self, node_id: int, level: int = LEVEL) -> None:
        self.do(commands.AdmitBroker(node_id, f"disk-{node_id}", f"b{node_id}", 1, level))
        self.register(Member(node_id, f"disk-{node_id}"), level)

    def topic(self, name: str, partitions: int, replicas: int = 3) -> None:
        self.do(commands.CreateTopics((NewTopic(name, partitions, replicas),)))

    def settle(self) -> None:
        """Every partition has reached its target."""
        for topic in tuple(self.image.topics.values()):
            done = tuple(
                commands.Settled(str(topic.id), one.index, one.moves, one.target)
                for one in topic.partitions
                if one.target is not None
            )
            self.do(commands.SettlePartitions(done))

    def fill(self, limit: int = 4) -> int:
        """Run the rebalancing to its end; the number of replicas that moved."""
        moved = 0
        for _ in range(1000):
            wishes, full = plan_resizing(self.image, limit)
            assert len(wishes) <= limit
            moved += len(wishes)
            if wishes:
                self.do(commands.ReassignPartitions(tuple(wishes)))
                self.settle()
            if full:
                self.do(commands.EndFilling(tuple(full)))
            if not self.image.filling:
                return moved
        raise AssertionError("it never ends")

    def decommission(self, node_id: int) -> None:
        self.do(commands.DrainBroker(node_id, True))
        while moves := plan_resizing(self.image, 8)[0]:
            self.do(commands.ReassignPartitions(tuple(moves)))
            self.settle()
        self.do(commands.RemoveBroker(node_id, f"disk-{node_id}"))

    def held(self) -> Counter[int]:
        return rebalancing.count_replicas(self.image)

    def led(self) -> Counter[int]:
        topics = self.image.topics.values()
        return Counter(info.replicas[0] for topic in topics for info in topic.partitions)

    def count_on(self, node_id: int, name: str) -> int:
        return sum(node_id in info.replicas for info in self.image.topics[name].partitions)


def test_new_brokers_get_their_share_of_replicas_of_each_topic_and_of_leaders() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.topic("b", 20)
    leader.join(4)
    leader.join(5)
    assert leader.image.filling == {4, 5}
    moved = leader.fill()
    assert moved == 60
    assert leader.held() == {1: 30, 2: 30, 3: 30, 4: 30, 5: 30}
    assert leader.led() == {1: 10, 2: 10, 3: 10, 4: 10, 5: 10}
    assert {leader.count_on(i, "a") for i in (4, 5)} == {18}
    assert {leader.count_on(i, "b") for i in (4, 5)} == {12}


@pytest.mark.parametrize("racks", ["", "xyz"])
@pytest.mark.parametrize("most", [4, 5, 6])
def test_preferred_leaders_stay_even_while_a_cluster_grows_and_shrinks(racks, most) -> None:
    leader = Leader(racks=racks)

    def check() -> None:
        led = leader.led()
        assert max(led.values()) <= led.total() / len(leader.image.members) + 1, led

    leader.topic("a", 60)
    for node_id in range(4, most + 1):
        leader.join(node_id)
        leader.fill()
        check()
    leader.topic("b", 60)
    for node_id in range(most, 3, -1):
        leader.decommission(node_id)
        check()


def test_a_decommission_changes_only_the_preferred_leaders_on_that_broker() -> None:
    leader = Leader()
    leader.join(4)
    leader.topic("a", 6)
    leader.do(commands.ReassignPartitions(tuple(Reassignment("a", i, (1, 4, 2)) for i in range(6))))
    leader.settle()
    leader.decommission(4)
    assert {info.replicas for info in leader.image.topics["a"].partitions} == {(1, 3, 2)}


def test_what_is_on_its_way_counts_against_the_limit() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    wishes, full = plan_resizing(leader.image, 8)
    assert (len(wishes), full) == (8, [])
    leader.do(commands.ReassignPartitions(tuple(wishes[:5])))
    wishes, full = plan_resizing(leader.image, 8)
    assert (len(wishes), full) == (3, [])
    leader.do(commands.ReassignPartitions(tuple(wishes)))
    assert plan_resizing(leader.image, 8) == ([], [])


def test_rebalancing_does_not_end_while_a_replica_moves() -> None:
    leader = Leader()
    leader.topic("a", 1)
    leader.join(4)
    leader.do(commands.ReassignPartitions((Reassignment("a", 0, (1, 2, 4)),)))
    assert plan_resizing(leader.image, 8) == ([], [])
    leader.settle()
    assert plan_resizing(leader.image, 8) == ([], [4])


def test_a_broker_that_cannot_take_replicas_now_does_not_block_others() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    leader.join(5)
    wishes, full = plan_resizing(leader.image, 8, unable={4})
    assert full == []
    assert all(one.replicas and 5 in one.replicas and 4 not in one.replicas for one in wishes)
    assert plan_resizing(leader.image, 8, unable={4, 5}) == ([], [])
    assert leader.image.filling == {4, 5}


@pytest.mark.parametrize("by_hand", [(1, 2, 3), None])
def test_a_manual_move_away_from_a_new_broker_ends_its_filling(
    by_hand: tuple[int, ...] | None,
) -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    wishes, _ = plan_resizing(leader.image, 2)
    leader.do(commands.ReassignPartitions(tuple(wishes)))
    assert leader.image.filling == {4}
    taken = Reassignment("a", wishes[0].index, by_hand)
    leader.do(commands.ReassignPartitions((taken,)))
    assert leader.image.filling == frozenset()


def test_manual_moves_between_other_brokers_do_not_stop_the_rebalancing() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    leader.do(commands.ReassignPartitions((Reassignment("a", 0, (3, 1, 2)),)))
    assert leader.image.filling == {4}


def test_no_move_brings_replicas_of_two_racks_into_one() -> None:
    leader = Leader(racks="xyz")
    leader.topic("a", 30)
    leader.join(4)  # in rack x: it can stand in for broker 1 alone
    leader.fill()
    assert leader.held() == {1: 15, 2: 30, 3: 30, 4: 15}
    for info in leader.image.topics["a"].partitions:
        assert not {1, 4} <= set(info.replicas)


def test_the_first_brokers_and_those_without_topics_are_not_filled() -> None:
    leader = Leader()
    leader.join(4)
    assert leader.image.filling == frozenset()
    leader.topic("a", 4)
    leader.join(5)
    assert leader.image.filling == {5}


def test_rebalancing_to_a_broker_stops_while_it_is_drained() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    leader.do(commands.DrainBroker(4, True))
    assert leader.image.filling == frozenset()
    leader.do(commands.DrainBroker(4, False))
    assert leader.image.filling == {4}
    leader.do(commands.DrainBroker(4, True))
    leader.do(commands.RemoveBroker(4, "disk-4"))
    leader.do(commands.DrainBroker(4, False))
    assert leader.image.filling == frozenset()  # it is no member


def test_a_new_disk_of_an_old_broker_takes_its_places_and_no_more() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.do(commands.AdmitBroker(1, "another", "b1", 1, LEVEL, replace=True))
    assert leader.image.filling == frozenset()


def test_a_snapshot_keeps_the_brokers_that_are_being_filled() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    assert Image.decode(leader.image.encode()).filling == {4}


def test_asked_for_every_broker_below_its_share_is_filled_and_no_other() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    leader.do(commands.EndFilling((4,)))
    assert leader.image.filling == frozenset()
    assert leader.do(commands.Rebalance()) == commands.Done()
    assert leader.image.filling == {4}
    before = len(leader.log)
    leader.do(commands.Rebalance())
    assert len(leader.log) == before
    leader.fill()
    before = len(leader.log)
    leader.do(commands.Rebalance())
    assert len(leader.log) == before


@settings(max_examples=60, deadline=None)
@given(
    topics=st.lists(
        st.tuples(st.integers(1, 20), st.integers(1, 3)), min_size=1, max_size=4, unique=True
    ),
    more=st.integers(1, 4),
    racks=st.sampled_from(["", "xyz", "xy", "xxy"]),
    limit=st.integers(1, 9),
)
def test_rebalancing_ends_and_gives_no_existing_broker_more_replicas(
    topics: list[tuple[int, int]], more: int, racks: str, limit: int
) -> None:
    leader = Leader(racks=racks)
    for i, (partitions, replicas) in enumerate(topics):
        leader.topic(f"t{i}", partitions, replicas)
    before = leader.held()
    for node_id in range(4, 4 + more):
        leader.join(node_id)
    leader.fill(limit)
    after = leader.held()
    share = after.total() // (3 + more)
    assert after.total() == before.total()
    assert all(after[i] <= before[i] for i in (1, 2, 3))
    assert all(after[i] <= share for i in range(4, 4 + more))
    if not racks:
        assert min(after[i] for i in range(4, 4 + more)) >= share - 1
    for topic in leader.image.topics.values():
        for info in topic.partitions:
            assert len(set(info.replicas)) == len(info.replicas)


def test_what_moves_to_a_broker_that_is_down_holds_up_no_other() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    wishes, _ = plan_resizing(leader.image, 8)
    leader.do(commands.ReassignPartitions(tuple(wishes)))
    leader.join(5)
    assert plan_resizing(leader.image, 8) == ([], [])
    wishes, _ = plan_resizing(leader.image, 8, unable={4})
    assert len(wishes) == 8
    assert all(5 in one.replicas for one in wishes if one.replicas)


def test_a_drain_goes_on_beside_such_moves_and_to_brokers_that_are_up() -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    wishes, _ = plan_resizing(leader.image, 8)
    leader.do(commands.ReassignPartitions(tuple(wishes)))
    leader.join(5)
    leader.do(commands.DrainBroker(3, True))
    assert plan_resizing(leader.image, 8) == ([], [])
    wishes, full = plan_resizing(leader.image, 8, unable={4})
    assert (len(wishes), full) == (8, [])
    assert all(5 in one.replicas for one in wishes if one.replicas)


@pytest.mark.parametrize("state", ["down", "draining"])
def test_a_replaced_broker_can_be_drained_before_it_is_filled_again(state: str) -> None:
    leader = Leader()
    leader.topic("a", 30)
    leader.join(4)
    leader.fill()
    leader.do(commands.AdmitBroker(4, "another", "b4", 1, LEVEL, replace=True))
    assert plan_resizing(leader.image, 8) == ([], [])
    leader.do(commands.DrainBroker(4, True))
    wishes, full = plan_resizing(leader.image, 8, down={4} if state == "down" else ())
    assert (len(wishes), full) == (8, [])


@pytest.mark.parametrize("replicas", [(1,), (1, 2)])
def test_partitions_without_a_majority_move_only_when_it_is_back(replicas) -> None:
    leader = Leader()
    topic = NewTopic("a", assignments=dict.fromkeys(range(40), replicas))
    leader.do(commands.CreateTopics((topic,)))
    leader.join(4)
    assert plan_resizing(leader.image, 8, down={1}) == ([], [])
    assert leader.fill() == 10 * len(replicas)
    leader.do(commands.DrainBroker(1, True))
    assert plan_resizing(leader.image, 8, down={1}) == ([], [])
    assert len(plan_resizing(leader.image, 8, unable={1})[0]) == 8


def test_moves_whose_source_has_died_delay_neither_filling_nor_a_decommission() -> None:
    leader = Leader()
    leader.topic("a", 90, 1)
    leader.join(4)
    on_first = [one for one in leader.image.topics["a"].partitions if one.replicas == (1,)]
    stuck = tuple(commands.Reassignment("a", one.index, (4,)) for one in on_first[:8])
    leader.do(commands.ReassignPartitions(stuck))
    assert len(plan_resizing(leader.image, 8, down={1})[0]) == 8
    leader.do(commands.DrainBroker(2, True))
    assert len(plan_resizing(leader.image, 8, down={1})[0]) == 8


@pytest.mark.parametrize(("partitions", "moving"), [(30, 8), (1_000, 10)])
def test_of_many_partitions_more_move_at_once(partitions: int, moving: int) -> None:
    leader = Leader()
    leader.topic("a", partitions)
    leader.join(4)
    assert len(plan_resizing(leader.image, max_concurrent_moves(leader.image))[0]) == moving


def test_what_drains_goes_first() -> None:
    leader = Leader()
    leader.topic("a", 8)
    leader.join(4)
    leader.do(commands.DrainBroker(3, True))
    moves, _ = plan_resizing(leader.image, down={3})
    assert [set(one.replicas or ()) for one in moves] == [{1, 2, 4}] * 8
