"""Assignments follow restarts, removals, and changes of settings and permissions."""

from __future__ import annotations

import dataclasses

import pytest

from quorate_broker.core.groups import commands
from quorate_broker.core.groups.consumer.commands import DescribeConsumerGroup
from quorate_broker.core.groups.consumer.target import REGEX_INTERVAL_MS
from quorate_broker.core.groups.departures import Reason
from quorate_broker.core.groups.group_report import ReportGroup
from quorate_broker.core.groups.group_settings import ConsumerSettings
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.classic_clients import ClassicClient
from quorate_testkit.broker.fakes.consumer_clients import Client, settle
from quorate_testkit.broker.harnesses.group_bench import Bench, leave


def new_bench(interval_ms: int = 0, max_size: int = 10) -> Bench:
    bench = Bench(consumer=ConsumerSettings(assignment_interval_ms=interval_ms, max_size=max_size))
    for topic in "lr":
        bench.topics.create(topic, 3)
    return bench


def topics_of(client: Client) -> set[str]:
    return {client.bench.topics.topics_by_id[topic_id].name for topic_id, _ in client.owned}


@pytest.mark.parametrize("fails_over", [False, True])
def test_running_groups_follow_a_changed_default_assignor(fails_over: bool) -> None:
    bench = new_bench()
    clients = [Client(bench, name, "l", "r") for name in "ab"]
    settle(clients)
    for assignors, sizes in (("range", "uniform"), [2, 4]), (("uniform", "range"), [3, 3]):
        consumer = dataclasses.replace(bench.settings.consumer, assignors=assignors)
        bench.settings = dataclasses.replace(bench.settings, consumer=consumer)
        if fails_over:
            bench.fail_over()
        else:
            bench.coordinator.configure(bench.settings, bench.now_ms)
        settle(clients)
        assert sorted(len(one.owned) for one in clients) == sizes
        epoch = clients[0].epoch
        bench.fail_over()
        settle(clients)
        assert clients[0].epoch == epoch


def test_a_full_group_changes_its_assignor_through_failovers() -> None:
    bench = new_bench(max_size=2)
    clients = [Client(bench, name, "l", "r", instance_id=name) for name in "ab"]
    settle(clients)
    for at, name in enumerate("ab"):
        clients[at].leave(-2)
        bench.compact()
        bench.fail_over()
        clients[at] = Client(bench, name * 2, "l", "r", instance_id=name, assignor="range")
        settle(clients)
    assert all(len(one.owned) == 2 * len({index for _, index in one.owned}) for one in clients)


@pytest.mark.parametrize("member_id", ["a", "restarted"])
def test_a_static_member_does_not_inherit_its_former_subscription(member_id: str) -> None:
    bench = new_bench()
    former = Client(bench, "a", regex="l", instance_id="i")
    former.beat()
    former.leave(-2)
    client = Client(bench, member_id, "r", instance_id="i")
    settle([client])
    assert topics_of(client) == {"r"}
    client.leave(-2)
    client.beat(topics=None, regex="l")
    assert topics_of(client) == {"l"}


def test_a_dropped_topic_is_revoked_before_the_assignment_interval_ends() -> None:
    bench = new_bench(15_000)
    client = Client(bench, "a", "l", "r")
    client.beat()
    client.subscribe("r")
    for _ in range(2):
        assert topics_of(client) == {"r"}
        client.beat()
    client.subscribe("l", "r")
    bench.pass_time(15_000)
    settle([client])
    assert len(client.owned) == 6


def test_a_group_whose_members_were_all_removed_assigns_at_once() -> None:
    bench = new_bench(15_000)
    for name in "ab":
        Client(bench, name, "l").beat()
    bench.call(leave("a", "b"))
    group = bench.call(DescribeConsumerGroup("g"))
    assert group.epoch == group.target_epoch
    client = Client(bench, "c", "l")
    client.beat()
    assert len(client.owned) == 3


def test_a_removal_without_a_reason_is_attributed_to_an_administrator() -> None:
    bench = new_bench()
    Client(bench, "a", "l").beat()
    bench.call(leave("a"))
    assert bench.call(ReportGroup("g")).history.departures[-1].reason is Reason.REMOVED


@pytest.mark.parametrize("is_mixed", [False, True])
def test_a_removed_member_cannot_commit(is_mixed: bool) -> None:
    bench = new_bench()
    client, classic = Client(bench, "a", "l", instance_id="i"), ClassicClient(bench, "l")
    client.beat()
    for _ in range(3 if is_mixed else 0):
        classic.step()
    unknown = ErrorCode.UNKNOWN_MEMBER_ID
    codes = bench.call(leave("", "i", ("x", "i"), "a", "a"))
    assert codes == (unknown, unknown, ErrorCode.FENCED_INSTANCE_ID, ErrorCode.NONE, unknown)
    bench.pass_time(1)
    bench.fail_over()
    commit = commands.OffsetCommit("g", (), "a", "i", client.epoch)
    in_transaction = dataclasses.replace(commit, producer=ProducerIdAndEpoch(1, 0))
    for command in commit, in_transaction:
        with pytest.raises(KafkaError) as error:
            bench.call(command)
        assert error.value.code is unknown


def test_a_classic_member_does_not_widen_the_regular_expressions_of_others() -> None:
    bench = new_bench()
    client, classic = Client(bench, "a", regex="l|r"), ClassicClient(bench, "l")
    client.beat(may_see="l".__eq__)
    bench.fail_over()
    for _ in range(4):
        classic.step()
    client.beat(may_see="l".__eq__)
    client.beat(may_see="l".__eq__)
    assert topics_of(client) == {"l"}


def test_a_regular_expression_gets_a_topic_that_another_member_already_reads() -> None:
    bench = new_bench()
    clients = [Client(bench, "a", regex="new.*"), Client(bench, "b", "new")]
    settle(clients)
    bench.topics.create("new", 2)
    settle(clients)
    bench.pass_time(REGEX_INTERVAL_MS)
    settle(clients)
    assert [len(one.owned) for one in clients] == [1, 1]
