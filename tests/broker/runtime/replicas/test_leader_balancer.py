"""Leaders go back to the preferred replica: when it can take them, a few at a time."""

from __future__ import annotations

import dataclasses
import uuid
from typing import Any

import pytest

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.raft.messages import Peer
from quorate_broker.runtime.replicas.fitness import Ranking
from quorate_broker.runtime.replicas.leader_balancer import LeaderBalancer
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.runtime.replicas.replica_manager import group_names
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.scheduler import ImmediateScheduler

ME, HOME = Member(1, "a"), Member(2, "b")
SECOND = 1_000


@dataclasses.dataclass
class State:
    term = 1
    catching_up = frozenset()
    in_sync: frozenset[int] = frozenset({1, 2})


class Partition:
    """Led by this broker until a transfer is requested."""

    def __init__(self, group: str) -> None:
        self.group = group
        self.state = State()
        self.is_leader = True
        self.asked: list[int] = []
        self.refuses = False

    def transfer_leadership(self, target: int) -> None:
        self.asked.append(target)
        if self.refuses:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)


class Node:
    """Broker 1 leads everything; broker 2 is the preferred leader."""

    def __init__(self, partitions: int = 1, home: Member = HOME) -> None:
        self.me = Peer(ME.node_id, ME.incarnation)
        self.scheduler = ImmediateScheduler()
        self.auto_leader_rebalance_enable = True
        self.up = {1, 2}
        self.leaders = Leaders()
        self.image = Image()
        topic_id = uuid.UUID(int=7)
        rows = ((home, ME) if home != ME else (ME, HOME),) * partitions
        for record in (
            records.ClusterFormed("c", (ME, HOME), records.FEATURE_LEVEL),
            *(
                records.BrokerRegistered(one.node_id, one.incarnation, "h", 1, (), None, "1")
                for one in (ME, HOME)
            ),
            records.TopicCreated(str(topic_id), "t", rows, {}, False),
        ):
            self.image.apply(record)
        self.partitions = {
            (topic_id, index): Partition(f"g-{index}") for index in range(partitions)
        }
        self.current = self
        ranking = Ranking(self.image, self.leaders, self.alive, self.is_resolvable)
        node: Any = self
        self.balance = LeaderBalancer(node, ranking, node, node, node)
        self.names = {1, 2}
        """Brokers whose names resolve."""

    def peek(self, topic_id: uuid.UUID, index: int) -> Partition:
        return self.partitions[topic_id, index]

    def alive(self, node_id: int) -> bool:
        return node_id in self.up

    def is_resolvable(self, node_id: int) -> bool:
        return node_id in self.names

    def look(self, *seconds: int) -> list[int]:
        return [pacing.at_once(self.balance.rebalance(at * SECOND)) for at in seconds]

    @property
    def only(self) -> Partition:
        return self.partitions[uuid.UUID(int=7), 0]


def test_leadership_goes_to_the_preferred_replica_after_it_has_been_up_for_a_while() -> None:
    node = Node()
    assert node.look(0, 1, 2, 3, 4) == [0] * 5
    assert node.look(5) == [1]
    assert node.only.asked == [HOME.node_id]


def test_a_restarted_broker_has_to_be_up_for_a_while_first() -> None:
    node = Node()
    node.look(0, 3)
    node.up = {1}
    node.look(4)
    node.up = {1, 2}
    assert node.look(5, 6, 9) == [0, 0, 0]
    assert node.look(10) == [1]


def test_a_broker_without_live_peers_checks_no_partition() -> None:
    node = Node(partitions=1_000)
    node.up = {1}
    node.partitions.clear()  # a look at one would raise
    assert node.look(0, 1) == [0, 0]


def test_a_balanced_broker_checks_its_partitions_again_only_after_a_change() -> None:
    node = Node()
    node.only.is_leader = False
    node.look(0)
    partitions, node.partitions = node.partitions, {}  # checking a partition would raise
    assert node.look(1, 2) == [0, 0]
    node.partitions = partitions
    node.only.is_leader = True
    node.leaders.update_from_leader(LeaderClaim("g-0", 1, ME.node_id, (1, 2)))
    assert node.look(3, 7, 8) == [0, 0, 1]


def test_a_broker_is_listed_as_waiting_until_most_of_its_leaderships_have_returned() -> None:
    node = Node(partitions=100)
    node.leaders.starting.add(HOME.node_id)
    assert node.balance.list_waiting(0) == [HOME.node_id]
    for group in group_names(uuid.UUID(int=7), 70):
        node.leaders.update_from_leader(LeaderClaim(group, 2, HOME.node_id, (1, 2)))
    assert node.balance.list_waiting(0) == []


def test_a_rolling_restart_does_not_wait_for_leaderships_that_will_not_return() -> None:
    late, full, disabled = (Node(partitions=100) for _ in range(3))
    late.look(0)
    assert late.balance.list_waiting(119 * SECOND) == [HOME.node_id]
    assert late.balance.list_waiting(120 * SECOND) == []
    full.leaders.short.add(HOME.node_id)
    assert full.balance.list_waiting(0) == []
    disabled.auto_leader_rebalance_enable = False
    assert disabled.balance.list_waiting(0) == []


def test_a_new_leader_is_not_moved_at_once() -> None:
    node = Node()
    node.look(0, 4)
    node.only.state.term = 2
    assert node.look(5, 9) == [0, 0]
    assert node.look(10) == [1]


def test_a_leader_that_was_moved_by_hand_is_left_alone_for_minutes() -> None:
    node = Node()
    node.look(0, 4)
    node.only.state.term = 2
    node.leaders.by_hand["g-0"] = 2
    assert node.look(5, 10, 60, 304) == [0, 0, 0, 0]
    assert node.look(305) == [1]


def test_a_leader_moved_by_hand_may_be_moved_again_after_another_election() -> None:
    node = Node()
    node.leaders.by_hand["g-0"] = 2
    node.only.state.term = 3
    assert node.look(0, 4, 5) == [0, 0, 1]


def test_a_failed_transfer_is_retried_only_later() -> None:
    node = Node()
    node.only.refuses = True
    assert node.look(0, 5, 6, 19) == [0, 1, 0, 0]
    assert len(node.only.asked) == 1
    node.only.refuses = False
    assert node.look(20, 21) == [0, 1]


@pytest.mark.parametrize("queue", ["balancing", "catch_ups"])
def test_transfers_wait_for_earlier_transfers_and_for_followers_that_catch_up(queue) -> None:
    node = Node(partitions=20)
    assert node.look(0) == [0]
    setattr(node.scheduler, queue, ["another partition"])
    assert node.look(5) == [0]
    setattr(node.scheduler, queue, [])
    assert node.look(6, 7) == [20, 0]


def catches_up(node: Node) -> None:
    node.only.state.catching_up = frozenset({2})


def is_starting(node: Node) -> None:
    node.leaders.starting.add(2)


def lags(node: Node) -> None:
    node.only.state.in_sync = frozenset({1})


def is_short_of_room(node: Node) -> None:
    node.leaders.short.add(2)


def is_not_found_by_clients(node: Node) -> None:
    node.names.remove(2)


def is_draining(node: Node) -> None:
    node.image.apply(records.BrokerDraining(2, True))


def is_in_maintenance_mode(node: Node) -> None:
    node.image.apply(records.BrokerDraining(2, False, maintenance=True))


def was_replaced(node: Node) -> None:
    node.image.apply(records.BrokerReplaced(2, "b", "new", "h", 1))


def moves(node: Node) -> None:
    move = records.Move(0, (HOME, ME))
    node.image.apply(records.PartitionsReassigned(str(uuid.UUID(int=7)), (move,)))


def is_led_elsewhere(node: Node) -> None:
    node.only.is_leader = False


@pytest.mark.parametrize(
    "obstacle",
    [
        lags,
        catches_up,
        is_starting,
        is_short_of_room,
        is_not_found_by_clients,
        is_draining,
        is_in_maintenance_mode,
        was_replaced,
        moves,
        is_led_elsewhere,
    ],
)
def test_no_leadership_is_moved_to_a_broker_that_cannot_take_it(obstacle: Any) -> None:
    node = Node()
    obstacle(node)
    assert node.look(0, 5, 10, 20) == [0, 0, 0, 0]
    assert node.only.asked == []


def test_a_preferred_leader_keeps_its_leadership() -> None:
    node = Node(home=ME)
    assert node.look(0, 5, 10) == [0, 0, 0]
