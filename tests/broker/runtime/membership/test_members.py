"""Joining, deleting a replica, addresses of peers, and the target membership of groups."""

from __future__ import annotations

import asyncio
import dataclasses
import uuid
from typing import Any, cast

import msgspec
import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.state_machine import ClusterStateMachine, Defaults
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.membership import decommission_status, joining
from quorate_broker.runtime.membership.membership_reconciler import MembershipReconciler, to_peers
from quorate_broker.runtime.membership.peer_addresses import PeerAddresses
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.runtime.replicas.replica_removal import ReplicaRemoval
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.replaying import HEADER

THREE = tuple(Member(i, f"disk-{i}") for i in (1, 2, 3))
TOPIC = uuid.UUID(int=7)


@dataclasses.dataclass
class Log:
    membership: tuple[int, bytes] = (5, b"")
    last_index: int = 9


class Replica:
    """Reaches its target membership at once, unless it is slow."""

    def __init__(self) -> None:
        self.state = self
        self.term = 3
        self.leader_id = 1
        self.log = Log()
        self.members = membership.of(to_peers(THREE))
        self.wanted: list[tuple[frozenset[Peer], frozenset[Peer]]] = []
        self.slow = False

    def want_members(
        self, target: frozenset[Peer], now_ms: int, learners: frozenset[Peer] = frozenset()
    ) -> None:
        self.wanted.append((target, learners))
        if not self.slow:
            self.members = membership.of(target, (), learners)

    def contact_with(self, peer: Peer) -> tuple[int, int]:
        return 0, 0

    @property
    def membership_settled(self) -> bool:
        target, learners = self.wanted[-1]
        return self.members == membership.of(target, (), learners)


class Partition:
    def __init__(self, group: str = "g") -> None:
        self.group = group
        self.is_leader = True
        self.replica = self.state = Replica()
        self.log = self.replica.log

    def want_members(self, voters: frozenset[Peer], learners: frozenset[Peer]) -> bool:
        self.replica.want_members(voters, 0, learners)
        return self.replica.membership_settled


class Node:
    """Broker 1 of three, which leads the metadata by default."""

    removal: ReplicaRemoval

    def __init__(self) -> None:
        self.machine = ClusterStateMachine(Defaults(1, 3), lambda: TOPIC)
        self.leads, self.leader_id, self.caught_up = True, 1, True
        self.partition = Partition("metadata")
        self.partitions: dict[tuple[uuid.UUID, int], Partition] = {}
        self.connected = {one.node_id: one.incarnation for one in THREE}
        self.me = Peer(1, "disk-1")
        self.leaders = Leaders()
        self.asked: list[tuple[int, str]] = []
        self.others: dict[int, Node] = {}
        self.peer_updates: list[tuple[Any, ...]] = []
        self.now_ms = 0
        self.calls = Calls(cast(Any, self))
        joining.Admissions(cast(Any, self), cast(Any, self), self.calls)
        self.do(commands.FormCluster("c", THREE))

    @property
    def image(self) -> Image:
        return self.machine.image

    def do(self, command: commands.AnyCommand) -> Any:
        outcome = self.machine.handle(1, command, 0)
        for record in outcome.records:
            self.machine.replay(HEADER, record, 0)
        reply = outcome.replies[0][1]
        if isinstance(reply, commands.Refused):
            raise KafkaError(ErrorCode(reply.code), reply.message)
        return reply

    async def command(self, command: commands.AnyCommand) -> Any:
        return self.do(command)

    # as peers

    def alive(self, node_id: int) -> bool:
        return node_id in self.connected

    def incarnation(self, node_id: int) -> str | None:
        return self.connected.get(node_id)

    async def request(
        self, node_id: int, method: str, body: bytes, bulk: object = (), timeout_ms: int = 0
    ) -> bytes:
        self.asked.append((node_id, method))
        if node_id not in self.others:
            raise PeerLost("it is not there")
        return await self.others[node_id].calls.serve(method, body, memoryview(b""))

    def set_address(self, node_id: int, host: str, port: int) -> None:
        self.peer_updates.append((node_id, host, port))

    def remove(self, node_id: int) -> None:
        self.peer_updates.append((node_id,))

    def retire(self, retired: frozenset[Peer]) -> None:
        self.peer_updates.append(tuple(sorted(retired)))

    # as replica manager and clock

    def peek(self, topic_id: uuid.UUID, index: int) -> Partition | None:
        return self.partitions.get((topic_id, index))

    get = peek

    def by_group(self, group: str) -> Partition | None:
        return next((one for one in self.partitions.values() if one.group == group), None)

    def monotonic_ms(self) -> int:
        return self.now_ms


def join(node: Node, node_id: int, incarnation: str) -> commands.Admitted:
    asked = joining.JoinRequest(node_id, incarnation, "h", 1, records.FEATURE_LEVEL)
    answer = asyncio.run(
        node.calls.serve(joining.JOIN.name, msgspec.msgpack.encode(asked), memoryview(b""))
    )
    return msgspec.msgpack.decode(answer, type=commands.Admitted)


# ---------------------------------------------------------------------------------------- joining


def test_an_empty_disk_takes_the_place_of_one_that_is_gone() -> None:
    node = Node()
    del node.connected[2]
    assert join(node, 2, "new").cluster_id == "c"
    assert node.image.member(2) == Member(2, "new")


def test_a_joining_process_does_not_count_as_the_broker_that_it_replaces() -> None:
    node = Node()
    node.connected[2] = "new"  # broker 2's address leads to the broker that asks
    join(node, 2, "new")
    assert node.image.retired == {"disk-2": 2}


@pytest.mark.parametrize("node_id", [1, 2])
def test_nobody_takes_the_place_of_a_broker_that_is_connected(node_id: int) -> None:
    node = Node()
    with pytest.raises(KafkaError, match="is connected with another disk") as caught:
        join(node, node_id, "new")
    assert caught.value.code == ErrorCode.DUPLICATE_BROKER_REGISTRATION


def test_any_broker_forwards_a_join_request_once_to_the_cluster_leader() -> None:
    leader, other = Node(), Node()
    other.leads, other.others = False, {1: leader}
    other.me = Peer(2, "disk-2")
    assert join(other, 4, "disk-4").cluster_id == "c"
    assert leader.image.member(4) == Member(4, "disk-4")
    assert other.asked == [(1, joining.JOIN.name)]
    leader.leads = False
    leader.others = {2: other}
    leader.leader_id = 2
    with pytest.raises(KafkaError, match="no leader"):
        join(other, 5, "disk-5")


# ---------------------------------------------------------------------------------------- leaving


def leaving_pair() -> tuple[Node, Node, Partition]:
    """A leader, a broker whose replica metadata no longer names, and that replica."""
    leader, gone = Node(), Node()
    gone.me = Peer(4, "disk-4")
    gone.others = {1: leader}
    for node in leader, gone:
        node.removal = ReplicaRemoval(node.me, cast(Any, node), node.leaders, node.calls)
    leader.partitions[TOPIC, 0] = Partition()
    gone.leaders.update_from_leader(LeaderClaim("g", 3, 1, (1,)))
    return leader, gone, Partition()


def may_leave(node: Node, partition: Partition) -> bool:
    return asyncio.run(node.removal.may_leave(cast(Any, partition)))


def test_a_replica_is_deleted_when_its_leader_has_removed_it_from_the_group() -> None:
    _, gone, partition = leaving_pair()
    assert may_leave(gone, partition)


def test_a_replica_is_deleted_if_its_membership_has_the_index_of_a_snapshot() -> None:
    _, gone, partition = leaving_pair()
    partition.replica.log.membership = (9, b"")
    assert may_leave(gone, partition)


def test_a_replica_stays_while_it_is_a_member_of_its_group() -> None:
    leader, gone, partition = leaving_pair()
    replica = leader.partitions[TOPIC, 0].replica
    replica.members = membership.of(to_peers(THREE), (), {gone.me})
    assert not may_leave(gone, partition)


@pytest.mark.parametrize("newer", ["term", "membership"])
def test_the_leaders_answer_is_ignored_after_a_newer_term_or_membership(newer: str) -> None:
    _, gone, partition = leaving_pair()
    if newer == "term":
        partition.replica.term = 4
    else:
        partition.replica.log.membership = (10, b"")
    assert not may_leave(gone, partition)


def test_a_replica_stays_while_no_leader_can_be_reached() -> None:
    leader, gone, partition = leaving_pair()
    leader.partitions[TOPIC, 0].is_leader = False
    assert not may_leave(gone, partition)
    gone.others = {}
    assert not may_leave(gone, partition)
    gone.leaders = Leaders()
    assert not may_leave(gone, partition)


# ------------------------------------------------------------------------------------- neighbours


SEEDS = {one: ("seed", one) for one in (1, 2, 3)}


def test_peer_connections_get_changed_addresses_and_seeds_keep_their_own() -> None:
    node = Node()
    peer_addresses = PeerAddresses(cast(Any, node), SEEDS)
    node.do(
        commands.RegisterBroker(2, "disk-2", "elsewhere", 2, (), None, "1", records.FEATURE_LEVEL)
    )
    peer_addresses.update(node.image)
    assert node.peer_updates == []
    node.do(commands.AdmitBroker(4, "disk-4", "four", 4, records.FEATURE_LEVEL))
    peer_addresses.update(node.image)
    peer_addresses.update(node.image)
    assert node.peer_updates == [(4, "four", 4)]
    node.peer_updates.clear()
    node.do(commands.DrainBroker(4, True))
    node.do(commands.RemoveBroker(4, "disk-4"))
    peer_addresses.update(node.image)
    assert node.peer_updates == [(Peer(4, "disk-4"),), (4,)]


@pytest.mark.parametrize("is_news", [True, False])
def test_a_seed_is_followed_to_a_new_address_and_forgotten_when_it_leaves(is_news: bool) -> None:
    node = Node()
    peer_addresses = PeerAddresses(cast(Any, node), SEEDS)
    for host in ("before", "after"):
        node.do(commands.RegisterBroker(2, "disk-2", host, 2, (), None, "1", records.FEATURE_LEVEL))
        peer_addresses.update(node.image, is_news)
    assert node.peer_updates == [(2, "after", 2)] * is_news
    node.peer_updates.clear()
    node.do(commands.DrainBroker(2, True))
    node.do(commands.RemoveBroker(2, "disk-2"))
    peer_addresses.update(node.image)
    node.do(commands.DrainBroker(2, False))
    peer_addresses.update(node.image)
    assert node.peer_updates == [(Peer(2, "disk-2"),), (2,), (2, "seed", 2)]


def test_a_broker_that_is_missing_in_metadata_reports_its_address_by_gossip() -> None:
    node = Node()
    peer_addresses = PeerAddresses(cast(Any, node), SEEDS)
    for _ in range(2):
        peer_addresses.add_from_gossip(4, ("four", 4), node.image)
        peer_addresses.add_from_gossip(2, ("elsewhere", 2), node.image)
        peer_addresses.update(node.image)
    assert node.peer_updates == [(4, "four", 4)]
    node.do(commands.AdmitBroker(4, "disk-4", "moved", 5, records.FEATURE_LEVEL))
    peer_addresses.update(node.image)
    peer_addresses.add_from_gossip(4, ("four", 4), node.image)
    assert node.peer_updates == [(4, "four", 4), (4, "moved", 5)]


# ---------------------------------------------------------------------------------------reconciling
# members


def reconciler_of(node: Any) -> MembershipReconciler:
    return MembershipReconciler(
        controller=node, replica_manager=node, peers=node, clock=node, report=lambda *_: None
    )


def steered(node: Node) -> None:
    asyncio.run(reconciler_of(node)._reconcile())


def moving(node: Node, *replicas: int) -> Partition:
    """A topic that is led here, and is to move."""
    node.do(commands.AdmitBroker(4, "disk-4", "four", 4, records.FEATURE_LEVEL))
    node.do(commands.CreateTopics((commands.NewTopic("t"),)))
    node.do(commands.ReassignPartitions((commands.Reassignment("t", 0, replicas),)))
    partition = node.partitions[TOPIC, 0] = Partition()
    return partition


def test_a_leader_gets_the_target_and_metadata_is_settled_when_it_is_reached() -> None:
    node = Node()
    partition = moving(node, 4, 1, 2)
    partition.replica.slow = True
    steered(node)
    assert {one.node_id for one in partition.replica.wanted[-1][0]} == {1, 2, 4}
    assert node.image.topics["t"].partitions[0].target is not None
    partition.replica.slow = False
    steered(node)
    assert node.image.topics["t"].partitions[0].target is None
    assert node.image.topics["t"].partitions[0].replicas == (4, 1, 2)


def test_a_group_that_reached_its_target_gets_it_once_in_each_term() -> None:
    node = Node()
    node.do(commands.CreateTopics((commands.NewTopic("t"),)))
    partition = node.partitions[TOPIC, 0] = Partition()
    membership_reconciler = reconciler_of(node)
    for epoch, times in ((3, 1), (3, 1), (4, 2), (4, 2)):
        partition.state.term = epoch
        asyncio.run(membership_reconciler._reconcile())
        assert len(partition.replica.wanted) == times
    node.do(commands.ReassignPartitions((commands.Reassignment("t", 0, (2, 1)),)))
    asyncio.run(membership_reconciler._reconcile())
    assert len(partition.replica.wanted[-1][0]) == 2


def test_memberships_are_not_reconciled_with_outdated_metadata() -> None:
    node = Node()
    partition = moving(node, 4, 1, 2)
    node.caught_up = False
    steered(node)
    assert partition.replica.wanted == []


def test_only_the_leader_reconciles_the_membership_of_its_group() -> None:
    node = Node()
    partition = moving(node, 4, 1, 2)
    partition.is_leader = False
    steered(node)
    assert partition.replica.wanted == []


def test_nine_members_vote_on_metadata_and_the_others_learn() -> None:
    node = Node()
    for node_id in range(4, 12):
        disk = f"disk-{node_id}"
        node.do(commands.AdmitBroker(node_id, disk, "h", 1, records.FEATURE_LEVEL))
    on_the_newest = commands.NewTopic("t", assignments={0: (9, 10, 11)})
    node.do(commands.CreateTopics((on_the_newest,)))
    steered(node)
    voters, learners = node.partition.replica.wanted[-1]
    assert {one.node_id for one in voters} == set(range(1, 10))
    assert {one.node_id for one in learners} == {10, 11}


def test_the_cluster_leader_removes_a_broker_once_it_is_drained() -> None:
    node = Node()
    moving(node, 1, 2, 3)
    node.do(commands.DrainBroker(3, True))
    steered(node)
    assert node.image.member(3) is not None
    node.do(commands.ReassignPartitions((commands.Reassignment("t", 0, (1, 2, 4)),)))
    steered(node)
    steered(node)
    assert node.image.member(3) is None
    steered(node)
    assert Peer(3, "disk-3") not in node.partition.replica.wanted[-1][0]


def test_a_drain_names_what_was_lost_with_its_disk_once_nobody_leads_it() -> None:
    node = Node()
    node.do(commands.AdmitBroker(4, "disk-4", "four", 4, records.FEATURE_LEVEL))
    wanted = commands.NewTopic("t", assignments={0: (4,), 1: (4, 1, 2)})
    node.do(commands.CreateTopics((wanted,)))
    node.do(commands.DrainBroker(4, True))
    assert lost_with(node, 4) == []
    node.do(commands.AdmitBroker(4, "disk-4b", "four", 4, records.FEATURE_LEVEL, replace=True))
    assert lost_with(node, 4) == [0], "of the other, two of three copies are left"
    node.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 3, 1, (1,)))
    assert lost_with(node, 4) == [], "its group had moved on"


def lost_with(node: Node, node_id: int) -> list[int]:
    status = asyncio.run(
        decommission_status.status(node.image, cast(Any, node), node.leaders, node_id)
    )
    assert status is not None
    assert {one.partition for one in status.partitions} == {0, 1}
    return [one.partition for one in status.partitions if one.is_lost]


def test_a_follower_of_metadata_drains_nothing() -> None:
    node = Node()
    moving(node, 1, 2, 3)
    node.do(commands.DrainBroker(3, True))
    node.leads = False
    steered(node)
    assert node.image.topics["t"].partitions[0].target is None
    assert node.partition.replica.wanted == []
