"""Brokers join, are replaced, drained and removed; partitions move; older logs still replay."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.commands import Reassignment
from quorate_broker.core.metadata.image import Image, PartitionInfo
from quorate_broker.core.metadata.membership import members
from quorate_broker.core.metadata.membership.starts import History
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas import placement, reassignment
from quorate_broker.core.metadata.topics import topics
from quorate_broker.core.wire import batch
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader
from quorate_testkit.broker.harnesses.planner_world import plan_resizing
from quorate_testkit.broker.harnesses.replaying import HEADER

NEW_1 = Member(1, "new-disk-1")


class Leader(ClusterLeader):
    """A cluster leader, with one topic of three partitions."""

    def __init__(self, topic: bool = True) -> None:
        super().__init__()
        self.do(commands.FormCluster("c1", VOTERS))
        if topic:
            self.do(commands.CreateTopics((commands.NewTopic("t"),)))

    def refused(self, command: commands.AnyCommand) -> int:
        reply = self.refusal(command)
        assert reply.message
        return reply.code

    def partition(self, index: int = 0) -> PartitionInfo:
        return self.image.topics["t"].partitions[index]

    def move(self, *replicas: int, index: int = 0) -> int:
        reply = self.do(commands.ReassignPartitions((Reassignment("t", index, tuple(replicas)),)))
        assert isinstance(reply, commands.TopicResults)
        return reply.results[0].code

    def give_up(self, index: int = 0) -> int:
        reply = self.do(commands.ReassignPartitions((Reassignment("t", index, None),)))
        assert isinstance(reply, commands.TopicResults)
        return reply.results[0].code

    def settle(self, index: int = 0) -> None:
        """The partition's leader reports that the move is complete."""
        info = self.partition(index)
        assert info.target is not None
        topic_id = str(self.image.topics["t"].id)
        done = commands.Settled(topic_id, index, info.moves, info.target)
        self.do(commands.SettlePartitions((done,)))


@pytest.fixture
def leader() -> Leader:
    return Leader()


def join(
    node_id: int, incarnation: str, replace: bool = False, level: int = records.FEATURE_LEVEL
) -> commands.AnyCommand:
    return commands.AdmitBroker(node_id, incarnation, f"b{node_id}", 33145, level, replace)


def register(
    member: Member, level: int = records.FEATURE_LEVEL, rack: str | None = None
) -> commands.AnyCommand:
    return commands.RegisterBroker(
        member.node_id, member.incarnation, f"b{member.node_id}", 33145, (), rack, "1", level
    )


# ------------------------------------------------------------------------------------- members


def test_a_broker_of_a_new_id_is_admitted_once(leader: Leader) -> None:
    assert leader.do(join(4, "disk-4")) == commands.Admitted("c1")
    before = len(leader.log)
    assert leader.do(join(4, "disk-4")) == commands.Admitted("c1")
    assert len(leader.log) == before
    assert leader.image.members == (*VOTERS, Member(4, "disk-4"))
    assert leader.image.addresses[4] == ("b4", 33145)


def test_another_disk_of_a_connected_broker_is_refused(leader: Leader) -> None:
    assert leader.refused(join(1, "new-disk-1")) == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    assert leader.image.members == VOTERS


@pytest.mark.parametrize("node_id", [0, 100, 101])
def test_a_broker_has_an_id_from_1_to_99(leader: Leader, node_id: int) -> None:
    assert leader.refused(join(node_id, "disk")) == ErrorCode.INVALID_REQUEST


def test_a_replaced_disk_is_retired_for_ever_and_the_new_one_gets_its_replicas(
    leader: Leader,
) -> None:
    leader.do(register(VOTERS[0]))
    assert leader.do(join(1, NEW_1.incarnation, replace=True)) == commands.Admitted("c1")
    image = leader.image
    assert image.members == (NEW_1, VOTERS[1], VOTERS[2])
    assert image.retired == {"disk-1": 1}
    assert 1 not in image.brokers
    for info in image.topics["t"].partitions:
        assert info.target is not None
        assert VOTERS[0] in info.voters
        assert VOTERS[0] not in info.target
        assert NEW_1 in info.target
        assert info.moves == 1
        assert sorted(info.replicas) == [1, 2, 3]
        assert info.adding == info.removing == ()
    code = leader.refused(join(1, "disk-1", replace=True))
    assert code == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    code = leader.refused(register(VOTERS[0]))
    assert code == ErrorCode.BROKER_ID_NOT_REGISTERED


def test_a_disk_lost_while_a_partition_moves_is_replaced_in_the_target(leader: Leader) -> None:
    leader.do(join(4, "disk-4"))
    assert leader.move(4, 2, 3) == 0
    leader.do(join(4, "disk-4b", replace=True))
    assert leader.partition().target == (Member(4, "disk-4b"), *VOTERS[1:])
    assert leader.partition().voters == tuple(sorted(leader.partition().voters))
    leader.do(join(1, NEW_1.incarnation, replace=True))
    assert leader.partition().target == (Member(4, "disk-4b"), *VOTERS[1:])


# ----------------------------------------------------------------------------------- partitions


def test_a_partition_moves_and_settles(leader: Leader) -> None:
    leader.do(join(4, "disk-4"))
    before = leader.partition().voters
    assert leader.move(4, 1, 2) == 0
    info = leader.partition()
    assert info.voters == before
    assert info.replicas == (4, 1, 2, 3)
    assert info.adding == (4,)
    assert info.removing == (3,)
    assert [topic.name for topic, _ in topics.moving_partitions(leader.image)] == ["t"]
    leader.settle()
    info = leader.partition()
    assert info.replicas == (4, 1, 2)
    assert (info.target, info.moves) == (None, 1)


@pytest.mark.parametrize("replicas", [(), (1, 1), (1, 9)])
def test_replicas_must_be_distinct_brokers(leader: Leader, replicas: tuple[int, ...]) -> None:
    assert leader.move(*replicas) == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert leader.partition().target is None


def test_the_number_of_replicas_changes_only_where_that_is_allowed(leader: Leader) -> None:
    wish = Reassignment("t", 0, (1, 2), keep_factor=True)
    reply = leader.do(commands.ReassignPartitions((wish,)))
    assert isinstance(reply, commands.TopicResults)
    assert reply.results[0].code == ErrorCode.INVALID_REPLICATION_FACTOR
    assert leader.move(1, 2) == 0


def test_a_cancelled_move_is_a_move_back_that_keeps_every_possible_voter(
    leader: Leader,
) -> None:
    for node_id in (4, 5, 6):
        leader.do(join(node_id, f"disk-{node_id}"))
    assert leader.give_up() == ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
    leader.move(4, 5, 6)
    assert leader.give_up() == 0
    info = leader.partition()
    assert info.target == info.voters
    assert info.moves == 2
    assert {one.node_id for one in info.holders} == {1, 2, 3, 4, 5, 6}
    assert info.adding == info.removing == ()
    leader.settle()
    assert {one.node_id for one in leader.partition().holders} == {1, 2, 3}


def test_a_report_about_an_earlier_target_does_not_settle_a_move(leader: Leader) -> None:
    leader.do(join(4, "disk-4"))
    leader.move(4, 1, 2)
    stale = leader.partition()
    assert stale.target is not None
    leader.give_up()
    leader.move(4, 1, 2)
    topic_id = str(leader.image.topics["t"].id)
    before = len(leader.log)
    leader.do(
        commands.SettlePartitions((commands.Settled(topic_id, 0, stale.moves, stale.target),))
    )
    assert len(leader.log) == before
    leader.settle()
    assert leader.partition().replicas == (4, 1, 2)


def test_a_reassignment_to_the_present_replicas_writes_nothing(leader: Leader) -> None:
    before = len(leader.log)
    assert leader.move(*leader.partition().replicas) == 0
    assert len(leader.log) == before


# ---------------------------------------------------------------------------------------- drain


def test_a_drained_broker_gets_no_new_replicas_and_its_own_are_moved(leader: Leader) -> None:
    leader.do(join(4, "disk-4"))
    assert leader.do(commands.DrainBroker(3, True)) == commands.Done()
    created = leader.do(commands.CreateTopics((commands.NewTopic("u"),)))
    assert isinstance(created, commands.TopicResults)
    assert all(3 not in one.replicas for one in leader.image.topics["u"].partitions)
    assert leader.refused(commands.RemoveBroker(3, "disk-3")) == ErrorCode.INVALID_REQUEST
    rounds = 0
    while True:
        wishes, _ = plan_resizing(leader.image, limit=2)
        if not wishes:
            break
        rounds += 1
        assert len(wishes) <= 2
        assert not any(reassignment.find_unmovable(leader.image))
        leader.do(commands.ReassignPartitions(tuple(wishes)))
        assert plan_resizing(leader.image, limit=2)[0] == []
        for wish in wishes:
            leader.settle(wish.index)
    assert rounds == 2
    assert members.count_replicas(leader.image, VOTERS[2]) == 0
    assert leader.do(commands.RemoveBroker(3, "disk-3")) == commands.Done()
    assert leader.image.member(3) is None
    assert leader.image.retired == {"disk-3": 3}
    assert leader.image.draining == frozenset()
    assert leader.do(commands.RemoveBroker(3, "disk-3")) == commands.Done()


def test_the_id_of_a_decommissioned_broker_is_refused_until_it_is_recommissioned(
    leader: Leader,
) -> None:
    leader.do(join(4, "disk-4"))
    leader.do(commands.DrainBroker(4, True))
    leader.do(commands.RemoveBroker(4, "disk-4"))
    assert leader.refused(join(4, "disk-4b")) == ErrorCode.INVALID_REQUEST
    assert leader.do(commands.DrainBroker(4, True)) == commands.Done(), "the response was lost"
    restored = Image.decode(leader.image.encode())
    assert restored.departed == frozenset({4})
    for _ in ("first", "again"):
        assert leader.do(commands.DrainBroker(4, False)) == commands.Done()
    assert leader.do(join(4, "disk-4b")) == commands.Admitted("c1")
    assert leader.image.departed == frozenset()


def test_replicas_that_no_other_broker_can_take_are_reported_as_stuck(leader: Leader) -> None:
    leader.do(commands.DrainBroker(3, True))
    assert plan_resizing(leader.image, limit=10) == ([], [])
    assert set(reassignment.find_unmovable(leader.image)) == {("t", 0), ("t", 1), ("t", 2)}


def test_cancelling_a_drain_reverses_its_moves(leader: Leader) -> None:
    leader.do(join(4, "disk-4"))
    leader.do(commands.DrainBroker(3, True))
    wishes, _ = plan_resizing(leader.image, limit=1)
    leader.do(commands.ReassignPartitions(tuple(wishes)))
    leader.do(commands.DrainBroker(3, False))
    (moved,) = [info for _, info in topics.moving_partitions(leader.image)]
    assert moved.target == moved.voters
    assert leader.image.draining == frozenset()


def test_the_last_broker_cannot_be_drained(leader: Leader) -> None:
    leader.do(commands.DrainBroker(1, True))
    leader.do(commands.DrainBroker(2, True))
    assert leader.refused(commands.DrainBroker(3, True)) == ErrorCode.INVALID_REQUEST
    assert leader.refused(commands.DrainBroker(9, True)) == ErrorCode.RESOURCE_NOT_FOUND


# --------------------------------------------------------------------------------------- config


def test_a_topics_configuration_changes_key_by_key_or_as_a_whole(leader: Leader) -> None:
    def change(**change: object) -> None:
        one = commands.ConfigChange("t", **change)  # type: ignore[arg-type]
        leader.do(commands.ChangeTopicConfigs((one,)))

    def config() -> dict[str, str]:
        return dict(leader.image.topics["t"].config)

    change(put={"a": "1", "b": "2"})
    change(put={"b": "3"}, drop=("a", "z"))
    assert config() == {"b": "3"}
    before = len(leader.log)
    change(put={"b": "3"})
    assert len(leader.log) == before
    change(put={"c": "4"}, replace=True)
    assert config() == {"c": "4"}
    nobody = commands.ConfigChange("nobody")
    reply = leader.do(commands.ChangeTopicConfigs((nobody,)))
    assert isinstance(reply, commands.TopicResults)
    assert reply.results[0].code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


# ---------------------------------------------------------------------------------------- levels


def test_a_broker_of_an_older_version_does_not_join_a_newer_cluster(leader: Leader) -> None:
    assert leader.refused(join(4, "disk-4", level=1)) == ErrorCode.UNSUPPORTED_VERSION


def test_a_registration_of_an_older_broker_is_of_level_1() -> None:
    old = {
        "type": "broker-registered",
        "node_id": 1,
        "incarnation": "disk-1",
        "rpc_host": "b1",
        "rpc_port": 1,
        "listeners": [],
        "rack": None,
        "version": "0.1",
    }
    record = records.from_batch_record(batch.Record(key=None, value=msgspec.msgpack.encode(old)))
    assert isinstance(record, records.BrokerRegistered)
    assert record.feature_level == 1


# ------------------------------------------------------------------------------------- snapshots


def replayed(log: list[batch.Record]) -> Image:
    image = Image()
    for offset, record in enumerate(log):
        image.replay(HEADER, record, offset)
    return image


def test_an_image_restored_from_a_snapshot_is_equal_and_applies_the_same_records(
    leader: Leader,
) -> None:
    leader.do(register(VOTERS[1], rack="a"))
    leader.do(join(4, "disk-4"))
    leader.do(join(1, NEW_1.incarnation, replace=True))
    leader.do(commands.DrainBroker(3, True))
    leader.move(4, 1, 2)
    leader.do(commands.ChangeTopicConfigs((commands.ConfigChange("t", {"a": "b"}),)))
    leader.do(commands.AllocateProducerIds())
    copy = Image.decode(leader.image.encode())
    assert copy.encode() == leader.image.encode() == replayed(leader.log).encode()
    assert copy.topics == leader.image.topics
    assert copy.brokers == leader.image.brokers
    taken = len(leader.log)
    leader.settle()
    leader.do(commands.CreateTopics((commands.NewTopic("later"),)))
    for offset, record in enumerate(leader.log[taken:], taken):
        copy.replay(HEADER, record, offset)
    assert copy.encode() == leader.image.encode()


@settings(max_examples=200)
@given(st.binary(max_size=200))
def test_any_other_bytes_are_no_snapshot_and_change_nothing(content: bytes) -> None:
    leader = Leader()
    before = leader.image.encode()
    with pytest.raises(ValueError, match="snapshot"):
        leader.image.restore(content)
    assert leader.image.encode() == before


# ----------------------------------------------------------------------------------------- racks


@given(
    racks=st.lists(st.sampled_from("abcd"), min_size=1, max_size=12),
    factor=st.integers(1, 5),
    partitions=st.integers(1, 40),
    start=st.integers(0, 50),
)
def test_replicas_are_spread_over_racks_first(
    racks: list[str], factor: int, partitions: int, start: int
) -> None:
    some = [Member(i, "x") for i in range(1, len(racks) + 1)]
    by_id = dict(enumerate(racks, 1))
    factor = min(factor, len(some))
    rows = placement.place(some, partitions, factor, start, by_id)
    assert len(rows) == partitions
    for row in rows:
        assert len(set(row)) == factor
        used = {by_id[one.node_id] for one in row}
        assert len(used) == min(factor, len(set(racks)))


@given(per_rack=st.integers(1, 4), racks=st.integers(1, 4), factor=st.integers(1, 3))
def test_leaders_come_out_even_over_racks(per_rack: int, racks: int, factor: int) -> None:
    by_id = {i + 1: "abcd"[i % racks] for i in range(per_rack * racks)}
    some = [Member(i, "x") for i in by_id]
    rows = placement.place(some, 3 * len(some), min(factor, len(some)), 0, by_id)
    assert {sum(row[0] == one for row in rows) for one in some} == {3}


def test_racks_count_only_when_every_broker_has_one() -> None:
    leader = Leader(topic=False)
    leader.do(register(VOTERS[0], rack="a"))
    leader.do(register(VOTERS[1]))
    assert placement.map_racks(leader.image.brokers.values()) == {}
    leader.do(register(VOTERS[1], rack="b"))
    assert placement.map_racks(leader.image.brokers.values()) == {1: "a", 2: "b"}


def test_a_drain_prefers_another_rack_to_an_idle_broker() -> None:
    leader = Leader(topic=False)
    for one, rack in zip(VOTERS, "abc", strict=True):
        leader.do(register(one, rack=rack))
    for node_id, rack in ((4, "a"), (5, "c")):
        leader.do(join(node_id, f"disk-{node_id}"))
        leader.do(register(Member(node_id, f"disk-{node_id}"), rack=rack))
    three = commands.NewTopic("t", assignments={0: (1, 2, 3)})
    leader.do(commands.CreateTopics((three,)))
    leader.do(commands.DrainBroker(3, True))
    (wish,), _ = plan_resizing(leader.image, limit=9)
    assert wish.replicas == (1, 2, 5)


def test_only_a_later_start_of_a_member_is_recorded_and_survives_a_snapshot(leader: Leader) -> None:
    for member in VOTERS:
        leader.do(register(member))
    for start in (2, "b"), (2, "x"), (1, "a"):
        leader.do(commands.RecordStart(VOTERS[0], start))
    assert Image.decode(leader.image.encode()).starts == {VOTERS[0]: ((2, "b"),)}
    leader.do(commands.RetireLostDisks(VOTERS[:1]))
    assert leader.image.starts == {}
    code = leader.refused(commands.RecordStart(VOTERS[0], (3, "c")))
    assert code == ErrorCode.BROKER_ID_NOT_REGISTERED


@pytest.mark.parametrize(
    ("known", "has_forked"),
    [
        ("1a 2b", False),  # the other broker is behind
        ("1a 2b 3c 4x", False),  # the directory is only outdated
        ("5x 6y", False),  # the metadata has forgotten the directory's starts
        ("1a 2b 3x", True),
        ("2b 3x 4y 5z", True),
    ],
)
def test_a_directory_has_forked_if_each_side_lacks_a_recorded_start(known, has_forked) -> None:
    history = History(4, ("a", "b", "c", "d"), recorded=(3, "c"))
    assert history.has_forked([(int(one[0]), one[1]) for one in known.split()]) == has_forked


def test_a_recommission_does_not_bring_back_a_replaced_disk(leader: Leader) -> None:
    leader.do(join(1, NEW_1.incarnation, replace=True))
    leader.do(commands.DrainBroker(3, True))
    assert leader.move(1, 2) == 0
    leader.do(commands.DrainBroker(3, False))
    assert set(leader.partition().wanted) == {NEW_1, *VOTERS[1:]}
