from __future__ import annotations

import heapq
import random
from typing import Any

import pytest

from quorate_broker.core.groups import commands, records
from quorate_broker.core.groups.consumer.commands import DescribeConsumerGroup
from quorate_broker.core.groups.group_settings import ConsumerSettings
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages.consumer_group_records import (
    ConsumerGroupTargetAssignmentMetadataKey as TARGET,
)
from quorate_broker.shared.errors import ErrorCode as E
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.fakes.consumer_clients import Client, settle
from quorate_testkit.broker.harnesses.group_bench import REBALANCE_MS, Bench, join

SESSION_MS = 45_000


@pytest.fixture
def bench() -> Bench:
    bench = Bench(offsets_retention_check_ms=1 << 40)
    bench.topics.create("t", 4)
    return bench


def refusal(bench: Bench, command: object) -> E:
    with pytest.raises(KafkaError) as error:
        bench.call(command)
    return error.value.code


def state(bench: Bench) -> str:
    return bench.coordinator.consumer.groups["g"].state_name


def test_a_partition_moves_only_after_its_owner_has_given_it_up(bench: Bench) -> None:
    a, b = Client(bench, "a", "t"), Client(bench, "b", "t")
    a.beat()
    assert (len(a.owned), a.epoch, state(bench)) == (4, 2, "Stable")
    b.beat()
    assert (len(b.owned), b.epoch, state(bench)) == (0, 3, "Reconciling")
    kept = bench.call(a.request())
    assert (len(kept.assigned), kept.epoch) == (2, 2), "the response takes two away"
    b.beat()
    assert not b.owned, "they still belong to the other member"
    a.owned = kept.assigned
    a.beat()
    b.beat()
    assert (len(a.owned), len(b.owned), a.epoch, b.epoch) == (2, 2, 3, 3)
    assert state(bench) == "Stable"


def test_a_heartbeat_without_news_writes_nothing_and_has_no_assignment(bench: Bench) -> None:
    a = Client(bench, "a", "t")
    a.beat()
    size = len(bench.log)
    reply = a.beat()
    assert reply is not None
    assert (reply.assigned, len(bench.log)) == (None, size)


ERRORS: dict[str, tuple[dict[str, Any], E]] = {
    "ahead": ({"epoch": 9}, E.FENCED_MEMBER_EPOCH),
    "behind, with too many partitions": ({"epoch": 2}, E.FENCED_MEMBER_EPOCH),
    "a stranger": ({"member_id": "x"}, E.UNKNOWN_MEMBER_ID),
    "a stranger that leaves": ({"member_id": "x", "epoch": -1}, E.UNKNOWN_MEMBER_ID),
    "an unknown instance": ({"instance_id": "x"}, E.UNKNOWN_MEMBER_ID),
    "no such assignor": ({"assignor": "sticky"}, E.UNSUPPORTED_ASSIGNOR),
    "not a regular expression": ({"regex": "("}, E.INVALID_REGULAR_EXPRESSION),
    "no such group": ({"group_id": "other"}, E.GROUP_ID_NOT_FOUND),
    "no group id": ({"group_id": ""}, E.INVALID_GROUP_ID),
}


@pytest.mark.parametrize("name", ERRORS)
def test_what_is_wrong_is_refused_and_changes_nothing(bench: Bench, name: str) -> None:
    a = Client(bench, "a", "t")
    for topics in (("t",), ("t", "u"), ("t",)):
        a.subscribe(*topics)
    size, (changes, expected) = len(bench.log), ERRORS[name]
    request = a.request()
    fields = {slot: getattr(request, slot) for slot in type(request).__slots__}
    assert refusal(bench, type(request)(**(fields | changes))) is expected
    assert len(bench.log) == size


def test_a_member_whose_response_was_lost_may_repeat_its_epoch(bench: Bench) -> None:
    a = Client(bench, "a", "t")
    a.beat()
    bench.topics.create("t", 5)
    a.beat(response_is_lost=True)
    reply = a.beat()
    assert reply is not None
    assert reply.epoch == 3


@pytest.mark.parametrize("fails_over", [False, True])
def test_an_assignment_is_repeated_until_the_member_confirms_it(bench: Bench, fails_over) -> None:
    a, b = Client(bench, "a", "t"), Client(bench, "b", "t")
    for member in a, a, b:
        member.beat()
    for member in a, b:  # one loses partitions and one gains them, without a new epoch
        member.beat(response_is_lost=True, owned=None)
        if fails_over:
            bench.fail_over()
        member.beat(owned=None)
        assert len(member.owned) == 2
        member.beat()
        assert bench.call(member.request(owned=None)).assigned is None
    assert bench.call(b.request(owned=frozenset())).assigned == b.owned, "it reports others"
    assert state(bench) == "Stable"


def test_silent_members_time_out_together(bench: Bench) -> None:
    clients = [Client(bench, name, "t") for name in "abc"]
    settle(clients)
    bench.pass_time(SESSION_MS - 1)
    clients[0].beat()
    bench.pass_time(1)
    settle(clients[:1])
    assert len(clients[0].owned) == 4
    assert bench.coordinator.consumer.groups["g"].members.keys() == {"a"}


@pytest.mark.parametrize(("limit_ms", "sent_ms"), [(0, 5_000), (700, 700), (9_000, 5_000)])
def test_the_heartbeat_interval_of_a_rebalance_is_a_setting(limit_ms: int, sent_ms: int) -> None:
    bench = Bench(consumer=ConsumerSettings(rebalance_heartbeat_interval_ms=limit_ms))
    assert bench.call(Client(bench, "a", "t").request()).heartbeat_interval_ms == sent_ms


def test_a_group_has_timeouts_of_its_own(bench: Bench) -> None:
    bench.topics.group_configs["g"] = {
        "consumer.session.timeout.ms": "50000",
        "consumer.heartbeat.interval.ms": "1",
    }
    a = Client(bench, "a", "t")
    a.beat()
    bench.pass_time(49_999)
    reply = a.beat()
    assert reply is not None
    assert reply.heartbeat_interval_ms == 5_000, "the minimum, which may have been raised since"
    bench.pass_time(50_000)
    assert refusal(bench, a.request()) is E.UNKNOWN_MEMBER_ID


def test_fifty_members_share_the_partitions_within_five_seconds() -> None:
    """Of virtual time, with heartbeats exactly as often as the responses say."""
    bench = Bench(consumer=ConsumerSettings())
    bench.topics.create("t", 100)
    clients = [Client(bench, f"m{number}", "t") for number in range(50)]
    due = [(0, number) for number in range(50)]
    while any(len(client.owned) != 2 for client in clients):
        at_ms, number = heapq.heappop(due)
        assert at_ms <= 5_000
        bench.pass_time(at_ms - bench.now_ms)
        before = clients[number].owned
        reply = clients[number].beat()
        assert reply is not None
        if before - clients[number].owned:  # it has given them up, and says so at once
            reply = clients[number].beat()
            assert reply is not None
        heapq.heappush(due, (at_ms + reply.heartbeat_interval_ms, number))
    keys = [records.parse(record) for record in bench.log if isinstance(record, batch.Record)]
    computed = [key for key in keys if key and isinstance(key[0], TARGET)]
    assert len(computed) == 2, "one for the first member, one for all others"


def test_who_does_not_give_up_partitions_in_time_is_removed(bench: Bench) -> None:
    a, b = Client(bench, "a", "t"), Client(bench, "b", "t")
    a.beat()
    b.beat()
    bench.call(a.request())
    for _ in range(REBALANCE_MS // 10_000):
        bench.pass_time(10_000)
        b.beat()
        if "a" in bench.coordinator.consumer.groups["g"].members:
            bench.call(a.request(owned=None))
    assert refusal(bench, a.request()) is E.UNKNOWN_MEMBER_ID
    b.beat()
    assert len(b.owned) == 4


def test_a_static_member_gets_its_partitions_back(bench: Bench) -> None:
    a, b = Client(bench, "a", "t", instance_id="i"), Client(bench, "b", "t")
    settle([a, b])
    owned, epoch = a.owned, a.epoch
    again = Client(bench, "a2", "t", instance_id="i")
    assert refusal(bench, again.request()) is E.UNRELEASED_INSTANCE_ID
    a.leave(-2)
    b.beat()
    again.beat()
    assert (again.owned, again.epoch) == (owned, epoch), "without a rebalance"
    assert refusal(bench, a.request(epoch=epoch)) is E.FENCED_INSTANCE_ID


def test_a_static_member_that_stays_away_is_removed(bench: Bench) -> None:
    a = Client(bench, "a", "t", instance_id="i")
    a.beat()
    a.leave(-2)
    bench.pass_time(SESSION_MS)
    assert state(bench) == "Empty"


def test_new_partitions_and_topics_are_assigned_at_the_next_heartbeat(bench: Bench) -> None:
    a = Client(bench, "a", "t", "later")
    a.beat()
    bench.topics.create("t", 6)
    bench.topics.create("later", 1)
    bench.topics.create("not subscribed", 1)
    a.beat()
    assert len(a.owned) == 7
    bench.topics.delete("t")
    settle([a])
    assert len(a.owned) == 1


def test_regular_expressions_take_new_topics_that_the_client_may_see(bench: Bench) -> None:
    a = Client(bench, "a", regex="t.*", may_see=lambda name: name != "top-secret")
    a.beat()
    assert len(a.owned) == 4
    bench.topics.create("top-secret", 1)
    bench.topics.create("t2", 1)
    a.beat(may_see=a.more["may_see"])
    assert len(a.owned) == 4, "at most every 10 s"
    bench.pass_time(10_000)
    a.beat(may_see=a.more["may_see"])
    assert len(a.owned) == 5
    a.beat(regex="", topics=frozenset({"t2"}))
    settle([a])
    assert len(a.owned) == 1


def test_regular_expressions_follow_changed_rights_after_ten_minutes(bench: Bench) -> None:
    bench.topics.create("t2", 1)
    allowed = {"t", "t2"}
    a = Client(bench, "a", regex="t.*", may_see=allowed.__contains__)
    a.beat()
    assert len(a.owned) == 5
    allowed.remove("t2")
    for _ in range(20):
        bench.pass_time(30_000)
        a.beat(may_see=allowed.__contains__)
    settle([a])
    assert len(a.owned) == 4


def test_offsets_are_committed_with_the_epoch_of_a_member(bench: Bench) -> None:
    a, b = Client(bench, "a", "t"), Client(bench, "b", "t")
    settle([a, b])
    bench.topics.create("t", 6)
    settle([a, b])
    topic_id, index = min(a.owned)
    offset = commands.CommittedOffset("t", index, 7, topic_id=topic_id)

    def commit(member_id: str, epoch: int, **more: Any) -> commands.OffsetCommit:
        return commands.OffsetCommit("g", (offset,), member_id, None, epoch, **more)

    assert bench.call(commit("a", a.epoch)) == (E.NONE,)
    assert bench.call(commit("a", a.epoch - 1)) == (E.NONE,), "owned since then (KIP-1251)"
    assert refusal(bench, commit("a", 0)) is E.STALE_MEMBER_EPOCH
    assert refusal(bench, commit("b", a.epoch - 1)) is E.STALE_MEMBER_EPOCH
    assert refusal(bench, commit("x", a.epoch)) is E.UNKNOWN_MEMBER_ID
    old = commit("a", a.epoch, knows_unknown_group=False)
    assert refusal(bench, old) is E.UNSUPPORTED_VERSION


def test_an_empty_group_goes_over_to_the_other_protocol(bench: Bench) -> None:
    offset = commands.CommittedOffset("t", 0, 7)
    bench.call(commands.OffsetCommit("g", (offset,)))
    a = Client(bench, "a", "t")
    a.beat()
    assert refusal(bench, join(needs_member_id=False)) is E.INCONSISTENT_GROUP_PROTOCOL
    assert refusal(bench, commands.DescribeGroup("g")) is E.GROUP_ID_NOT_FOUND
    assert refusal(bench, commands.DeleteGroup("g")) is E.NON_EMPTY_GROUP
    assert [(g.type_name, g.state) for g in bench.call(commands.ListGroups())] == [
        ("consumer", "Stable")
    ]
    a.leave()
    member_id = bench.stable()[0]
    assert refusal(bench, a.request()) is E.GROUP_ID_NOT_FOUND
    bench.fail_over()
    assert refusal(bench, DescribeConsumerGroup("g")) is E.GROUP_ID_NOT_FOUND
    bench.call(commands.LeaveGroup("g", (commands.LeavingMember(member_id),)))
    a.beat()
    assert bench.call(DescribeConsumerGroup("g")).state == "Stable"
    assert bench.call(commands.OffsetFetch("g", None))[0].offset == 7
    a.leave()
    bench.call(commands.DeleteGroup("g"))
    assert bench.call(commands.ListGroups()) == ()


@pytest.mark.parametrize("seed", range(60))
def test_no_partition_has_two_owners_and_every_assignment_settles(seed: int) -> None:
    rng = random.Random(seed)
    bench = Bench(offsets_retention_check_ms=1 << 40)
    bench.topics.create("a", 3)
    clients: list[Client] = []
    for step in range(60):
        act(rng, bench, clients, step)
        owned = [partition for client in clients for partition in client.owned]
        assert len(owned) == len(set(owned)), f"two owners after step {step}"
    clients.append(Client(bench, "last", "a", "b"))
    settle(clients, rounds=40)
    wanted = {name for client in clients for name in client.topics} & bench.topics.topics.keys()
    every = {
        (t.id, i) for name in wanted for t in [bench.topics.topics[name]] for i in t.partitions
    }
    assert sorted(every) == sorted(p for client in clients for p in client.owned)

    ours, fresh = bench.coordinator.consumer.groups["g"], bench.fresh().consumer.groups["g"]
    for name in (
        "epoch",
        "members",
        "metadata_hash",
        "owners",
        "static",
        "target_epoch",
        "targets",
    ):
        assert getattr(fresh, name) == getattr(ours, name), "another broker would continue"


def act(rng: random.Random, bench: Bench, clients: list[Client], step: int) -> None:
    """One thing that may happen."""
    client = rng.choice(clients) if clients else None
    what = rng.random()
    if client is None or what < 0.08:
        topics = rng.choice([("a",), ("a", "b"), ("b",)])
        assignor = rng.choice([None, "range", "uniform"])
        clients.append(Client(bench, f"m{step}", *topics, assignor=assignor))
    elif what < 0.12:
        client.leave()
        clients.remove(client)
    elif what < 0.16:
        clients.remove(client)  # it crashed: its partitions are free when its session is over
        for _ in range(5):
            bench.pass_time(9_000)
            for other in clients:
                other.beat()
    elif what < 0.22:
        client.subscribe(*rng.choice([("a",), ("a", "b"), ("b",)]))
    elif what < 0.26:
        name = rng.choice(["a", "b"])
        before = bench.topics.topics.get(name)
        bench.topics.create(name, 1 + (len(before.partitions) if before else 0))
    elif what < 0.30:
        bench.fail_over()
    else:
        client.beat(response_is_lost=rng.random() < 0.1)


def test_an_administrator_removes_a_member_by_its_id(bench: Bench) -> None:
    a = Client(bench, "a", "t")
    a.beat()
    leaving = commands.LeavingMember("a", None, "member was removed by an admin")
    bench.call(commands.LeaveGroup("g", (leaving,)))
    assert (state(bench), refusal(bench, a.request())) == ("Empty", E.UNKNOWN_MEMBER_ID)


def test_static_members_that_restart_with_another_assignor_get_its_assignment(bench: Bench) -> None:
    for topic in "lr":
        bench.topics.create(topic, 3)
    running: dict[str, str] = {}
    for assignor, sizes in ("uniform", [3, 3]), ("range", [2, 4]), (None, [3, 3]):
        for name in "ab":
            if name in running:
                bench.call(Client(bench, running[name]).request(epoch=-2, instance_id=name))
            running[name] = f"{name}-{assignor}"
            client = Client(bench, running[name], "l", "r")
            bench.call(client.request(instance_id=name, assignor=assignor))
        group = bench.call(DescribeConsumerGroup("g"))
        assert sorted(len(target) for _, target in group.members) == sizes
