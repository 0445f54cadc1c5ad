"""Groups that go from one protocol to the other while their members run."""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Sequence

import pytest

from quorate_broker.core.groups import commands
from quorate_broker.core.groups.consumer.commands import DescribeConsumerGroup
from quorate_broker.core.groups.group_settings import ConsumerSettings
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.shared.errors import ErrorCode as E
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.fakes.classic_clients import ClassicClient
from quorate_testkit.broker.fakes.consumer_clients import Client
from quorate_testkit.broker.harnesses.group_bench import Bench, join, leave

Member = Client | ClassicClient


def new_bench(**settings: object) -> Bench:
    bench = Bench(offsets_retention_check_ms=1 << 40, **settings)
    bench.topics.create("t", 6)
    return bench


@pytest.fixture
def bench() -> Bench:
    return new_bench()


def turn(member: Member) -> None:
    if isinstance(member, Client):
        member.beat()
    else:
        member.step()


def settle(bench: Bench, *members: Member, rounds: int = 60) -> list[int]:
    """Let all members take turns until each partition has one owner, for five turns; the sizes of
    the shares."""
    settled = 0
    every = {(t.id, index) for t in bench.topics.topics.values() for index in t.partitions}
    for _ in range(rounds):
        for member in members:
            turn(member)
        bench.pass_time(1_000)
        owned = check_owners(members)
        stable = all(one.is_stable for one in members if isinstance(one, ClassicClient))
        settled = settled + 1 if stable and owned == every else 0
        if settled == 5:
            return [len(member.owned) for member in members]
    raise AssertionError(f"not settled: {[len(member.owned) for member in members]}")


def check_owners(members: Sequence[Member]) -> set[object]:
    owned = [partition for member in members for partition in member.owned]
    assert len(owned) == len(set(owned)), "a partition has two owners"
    return set(owned)


def type_of(bench: Bench) -> str:
    (listed,) = bench.call(commands.ListGroups())
    return str(listed.type_name)


@pytest.mark.parametrize("cooperative", [False, True])
def test_an_application_moves_over_member_by_member_and_back(
    bench: Bench, cooperative: bool
) -> None:
    old = [ClassicClient(bench, "t", cooperative=cooperative) for _ in range(2)]
    assert settle(bench, *old) == [3, 3]
    assert type_of(bench) == "classic"
    new = Client(bench, "new", "t")
    assert settle(bench, *old, new) == [2, 2, 2]
    assert type_of(bench) == "consumer"
    kinds = [one.classic is None for one, _ in bench.call(DescribeConsumerGroup("g")).members]
    assert kinds == [False, False, True]
    bench.fail_over()
    assert settle(bench, *old, new) == [2, 2, 2]
    old.pop(0).leave()
    assert settle(bench, *old, new) == [3, 3]
    new.leave()
    assert settle(bench, *old) == [6]
    assert type_of(bench) == "classic"


def test_a_member_of_the_old_protocol_joins_a_new_group(bench: Bench) -> None:
    new, old = Client(bench, "new", "t"), ClassicClient(bench, "t")
    assert settle(bench, new) == [6]
    assert settle(bench, new, old) == [3, 3]
    offset = commands.CommittedOffset("t", 0, 7)
    commit = commands.OffsetCommit(
        "g", (offset,), old.member_id, None, old.generation, knows_unknown_group=False
    )
    assert bench.call(commit) == (E.NONE,)
    bench.pass_time(9_000)
    new.beat()
    bench.pass_time(1_000)
    assert settle(bench, new) == [6], "its session timeout is its own: 10 s"


def test_a_member_of_the_old_protocol_uses_its_generation_for_offsets(bench: Bench) -> None:
    new, old = Client(bench, "new", "t"), ClassicClient(bench, "t")
    settle(bench, new, old)
    stale = old.generation - 1
    fetch = commands.OffsetFetch("g", None, member_id=old.member_id, member_epoch=stale)
    assert refusal(bench, fetch) is E.ILLEGAL_GENERATION
    offsets, producer = (commands.CommittedOffset("t", 0, 7),), ProducerIdAndEpoch(5, 0)
    commit = commands.OffsetCommit("g", offsets, old.member_id, None, stale, producer=producer)
    assert refusal(bench, commit) is E.ILLEGAL_GENERATION
    present = dataclasses.replace(commit, generation=old.generation)
    assert bench.call(present) == (E.NONE,)


def refusal(bench: Bench, command: object) -> E:
    size = len(bench.log)
    with pytest.raises(KafkaError) as error:
        bench.call(command)
    assert len(bench.log) == size, "nothing is written"
    return error.value.code


def test_a_disabled_migration_keeps_the_protocols_apart() -> None:
    bench = new_bench(consumer=ConsumerSettings(upgrades=False, downgrades=False))
    old = ClassicClient(bench, "t")
    settle(bench, old)
    assert refusal(bench, Client(bench, "new", "t").request()) is E.GROUP_ID_NOT_FOUND
    assert type_of(bench) == "classic"
    old.leave()
    new = Client(bench, "new", "t")
    settle(bench, new)
    assert refusal(bench, join()) is E.INCONSISTENT_GROUP_PROTOCOL


@pytest.mark.parametrize("downgrades", [False, True])
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_downgrade_does_not_wait_for_a_request(downgrades: bool, is_replaced: bool) -> None:
    bench = new_bench(consumer=ConsumerSettings(downgrades=downgrades))
    old = [ClassicClient(bench, "t")]
    settle(bench, Client(bench, "new", "t", instance_id="i"), *old)
    if is_replaced:
        old.append(ClassicClient(bench, "t", instance_id="i"))
        old[1].step()
    else:
        bench.call(leave(("", "i")))
    bench.pass_time(1)
    assert type_of(bench) == ("classic" if downgrades else "consumer")
    assert sum(settle(bench, *old)) == 6


def test_a_group_that_is_no_group_of_consumers_stays_classic(bench: Bench) -> None:
    bench.stable(protocol_type="connect")
    assert refusal(bench, Client(bench, "new", "t").request()) is E.GROUP_ID_NOT_FOUND
    assert type_of(bench) == "classic"


def test_members_that_cannot_share_a_protocol_are_refused(bench: Bench) -> None:
    new, old = Client(bench, "new", "t"), ClassicClient(bench, "t")
    settle(bench, new, old)
    for other in (
        join(protocols=(commands.Protocol("cooperative-sticky", b""),)),
        join(old.member_id, protocol_type="connect"),
    ):
        assert bench.call(other) == commands.JoinGroupReply("", E.INCONSISTENT_GROUP_PROTOCOL)
    malformed = join("x", protocols=(commands.Protocol("range", b"no subscription"),))
    assert refusal(bench, malformed) is E.INCONSISTENT_GROUP_PROTOCOL


def test_an_invalid_first_heartbeat_leaves_the_group_classic(bench: Bench) -> None:
    old = ClassicClient(bench, "t")
    settle(bench, old)
    assert refusal(bench, Client(bench, "new", regex="(").request()) is E.INVALID_REGULAR_EXPRESSION
    assert settle(bench, old) == [6]
    assert type_of(bench) == "classic"


def test_a_static_member_moves_over_by_a_restart(bench: Bench) -> None:
    old = ClassicClient(bench, "t", instance_id="i")
    settle(bench, old)
    new = Client(bench, "new", "t", instance_id="i")
    assert settle(bench, new) == [6]


def test_a_static_member_of_the_old_protocol_restarts_in_a_new_group(bench: Bench) -> None:
    new, old = Client(bench, "new", "t"), ClassicClient(bench, "t", instance_id="i")
    settle(bench, new, old)
    again = ClassicClient(bench, "t", instance_id="i")
    assert settle(bench, new, again) == [3, 3]
    assert again.owned == old.owned, "it inherits them"
    stale = commands.Heartbeat("g", old.member_id, "i", old.generation)
    assert refusal(bench, stale) is E.FENCED_INSTANCE_ID


def test_administrators_remove_members_of_both_protocols_by_their_instance_id(
    bench: Bench,
) -> None:
    new = Client(bench, "new", "t", instance_id="n")
    old = ClassicClient(bench, "t", instance_id="o")
    other = Client(bench, "other", "t")
    settle(bench, new, old, other)
    codes = bench.call(leave(("", "n"), ("", "o"), ("", "o"), ("", "x"), "gone", ("x", "n")))
    assert codes == (
        E.NONE,
        E.NONE,
        E.UNKNOWN_MEMBER_ID,
        E.UNKNOWN_MEMBER_ID,
        E.UNKNOWN_MEMBER_ID,
        E.FENCED_INSTANCE_ID,
    )
    assert settle(bench, other) == [6]


@pytest.mark.parametrize("seed", range(40))
def test_members_of_both_protocols_come_and_go(seed: int) -> None:
    rng = random.Random(seed)
    interval_ms = rng.choice([0, 1_000])
    bench = new_bench(consumer=ConsumerSettings(assignment_interval_ms=interval_ms))
    cooperative = rng.random() < 0.5
    members: list[Member] = []
    for step in range(120):
        act(rng, bench, members, step, cooperative)
        check_owners(members)
    members.append(Client(bench, "last", "t"))
    settle(bench, *members, rounds=200)
    ours, fresh = bench.coordinator.consumer.groups["g"], bench.fresh().consumer.groups["g"]
    for name in ("epoch", "members", "owners", "static", "target_epoch", "targets"):
        assert getattr(fresh, name) == getattr(ours, name), "another broker would continue"


def act(
    rng: random.Random, bench: Bench, members: list[Member], step: int, cooperative: bool
) -> None:
    """One thing that may happen."""
    what = rng.random()
    if not members or what < 0.05:
        members.append(
            Client(bench, f"m{step}", "t")
            if rng.random() < 0.5
            else ClassicClient(bench, "t", cooperative=cooperative)
        )
    elif what < 0.09:
        leaving = members.pop(rng.randrange(len(members)))
        leaving.leave()
    elif what < 0.11:
        members.pop(rng.randrange(len(members)))  # it crashes
        for _ in range(35):
            bench.pass_time(2_000)
            for member in members:
                turn(member)
    elif what < 0.13:
        bench.fail_over()
    elif what < 0.14:
        bench.topics.create("t", len(bench.topics.topics["t"].partitions) + 1)
    else:
        turn(rng.choice(members))
