"""Scans of all partitions are less frequent where there are many."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import types
import uuid
from typing import Any

import pytest

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas.partition_assignment import TargetChanged
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.runtime import scan_interval
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.joined_view import JoinedView
from quorate_broker.runtime.membership.membership_reconciler import MembershipReconciler
from quorate_broker.runtime.replicas import partition_health
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.runtime.replicas.replica_manager import group_name, group_names
from quorate_broker.runtime.security.authorization import Authorization
from quorate_broker.runtime.security.security_status import SecurityState
from quorate_broker.runtime.storage.drop_report import DropReport
from quorate_broker.shared import config, pacing
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.restart_limits import RESTARTS
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.scheduler import ImmediateScheduler
from quorate_testkit.broker.harnesses.call_counter import calls_by_pass

ONE, OTHER = Member(1, "a"), Member(2, "b")
TOPIC = uuid.UUID(int=7)


def parts_of(partitions: int) -> Any:
    image = Image()
    image.apply(records.ClusterFormed("c", (ONE, OTHER), records.FEATURE_LEVEL))
    rows = ((ONE, OTHER),) * partitions
    image.apply(records.TopicCreated(str(TOPIC), "t", rows, {}, False))
    controller = types.SimpleNamespace(image=image, caught_up=False, leads=False)
    replica_manager = types.SimpleNamespace(get=lambda *_: None)
    settings = config.Settings()
    return types.SimpleNamespace(
        controller=controller,
        peers=types.SimpleNamespace(alive=lambda node_id: True),
        leaders=Leaders(),
        replica_manager=replica_manager,
        dynamic_config=types.SimpleNamespace(current=settings),
        clock=types.SimpleNamespace(monotonic_ms=lambda: 0),
        drop_report=DropReport(),
    )


def scan_of(parts: Any) -> partition_health.HealthScan:
    return partition_health.HealthScan(
        parts.controller.image, parts.leaders, parts.peers, parts.clock, parts.dynamic_config
    )


def joined(parts: Any) -> JoinedView:
    given: dict[str, Any] = {one.name: None for one in dataclasses.fields(JoinedView)}
    return JoinedView(**given | {"parts": parts, "health": scan_of(parts)})


def reconciler_of(parts: Any) -> MembershipReconciler:
    return MembershipReconciler(
        controller=parts.controller,
        replica_manager=parts.replica_manager,
        peers=parts.peers,
        clock=parts.clock,
        report=lambda *_: None,
    )


def view() -> NodeView:
    listener = 'listeners=[{name="plain", host="127.0.0.1", port=1, authentication="none"}]'
    settings = config.load(None, {}, ["node.id=1", "seeds=1@127.0.0.1:1", listener])
    security = SecurityState(Authorization(settings, SystemClock()))
    return NodeView(config.DynamicConfig(settings), "1", 0, security)


def test_the_scan_interval_grows_with_the_number_of_partitions() -> None:
    assert [scan_interval.scan_interval_s(count, 5) for count in (0, 100, 1_000)] == [
        0.02,
        0.025,
        0.25,
    ]


def test_the_view_of_a_thousand_partitions_is_refreshed_at_most_four_times_a_second() -> None:
    async def drawn_after() -> float:
        seen = view()
        seen._joined = joined(parts_of(1_000))
        before = asyncio.get_running_loop().time()
        seen.refresh_soon()
        assert seen._redraw is not None
        when = seen._redraw.when()
        seen.close()
        return when - before

    assert asyncio.run(drawn_after()) >= 0.25


def test_memberships_of_a_thousand_partitions_are_reconciled_less_than_twice_a_second(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pauses: list[float] = []

    async def once(seconds: float) -> None:
        pauses.append(seconds)
        raise asyncio.CancelledError

    monkeypatch.setattr(asyncio, "sleep", once)
    parts = parts_of(1_000)
    parts.replica_manager.scheduler = ImmediateScheduler()
    membership_reconciler = reconciler_of(parts)
    membership_reconciler.trigger()
    with contextlib.suppress(asyncio.CancelledError):
        asyncio.run(membership_reconciler.run())
    assert pauses == [0.6]


def test_a_replaced_disk_is_not_in_sync_even_if_its_leader_reported_so_before() -> None:
    """Otherwise a rolling replacement of volumes would have taken two disks."""
    parts = parts_of(1)
    image = parts.controller.image
    parts.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 1, 1, (1, 2)))

    async def seen() -> Any:
        (state,) = joined(parts)._topic_states(image.topics["t"])
        return state

    assert asyncio.run(seen()).in_sync == (1, 2)
    image.members = (ONE, Member(2, "empty"))
    state = asyncio.run(seen())
    assert state.in_sync == (1,)
    assert state.under_replicated


THIRD, EMPTY = Member(3, "c"), Member(2, "empty")
MOVES = {
    "the new replica is not there yet": ((1, 2), (ONE, THIRD), 0),
    "one that it lives by is lost meanwhile": ((1,), (ONE, THIRD), 1),
    "it has got there, and metadata does not know yet": ((1, 3), (ONE, THIRD), 0),
    "a disk was replaced, and the leader's word is of the one before": ((1, 2), (ONE, EMPTY), 1),
}


@pytest.mark.parametrize("case", MOVES)
def test_a_moving_partition_is_under_replicated_only_by_the_replicas_that_it_needs(
    case: str,
) -> None:
    in_sync, target, lacking = MOVES[case]
    parts = parts_of(1)
    image = parts.controller.image
    image.members = (ONE, EMPTY if EMPTY in target else OTHER, THIRD)
    parts.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 1, 1, in_sync))
    image._update_partitions(image.topics["t"], {0: TargetChanged(target)})

    async def seen() -> Any:
        (state,) = joined(parts)._topic_states(image.topics["t"])
        return state

    state = asyncio.run(seen())
    assert (state.lacking, state.status) == (lacking, "in_progress")
    assert scan_of(parts).measure().under_replicated == (("kafka/t/0",) if lacking else ())


def test_the_health_summary_agrees_with_the_state_of_each_partition() -> None:
    parts = parts_of(4)
    groups = list(group_names(TOPIC, 4))
    assert groups == [group_name(TOPIC, index) for index in range(4)]
    parts.leaders.update_from_leader(LeaderClaim(groups[0], 1, 1, (1, 2)))
    parts.leaders.update_from_leader(LeaderClaim(groups[1], 1, 2, (2,)))
    parts.leaders.update_from_leader(LeaderClaim(groups[2], 1, 1, (1, 2)))
    image = parts.controller.image
    moving = image.topics["t"].partitions[2].apply(TargetChanged((OTHER, ONE)))
    topic = image.topics["t"]
    partitions = (*topic.partitions[:2], moving, topic.partitions[3])
    changed = dataclasses.replace(topic, partitions=partitions)
    image.topics = {"t": changed}

    async def states() -> list[Any]:
        return list(joined(parts)._topic_states(changed))

    seen = asyncio.run(states())
    led = [state for state in seen if state.leader_id != NO_LEADER]
    found = scan_of(parts).measure()
    assert found.leaderless == ("kafka/t/3",)
    assert found.leaderless == tuple(state.path for state in seen if state not in led)
    assert found.under_replicated == ("kafka/t/1",)
    assert found.under_replicated == tuple(state.path for state in led if state.under_replicated)
    assert found.behind == {1: 1}


@pytest.mark.parametrize("replicas", [1, 2])
def test_the_health_summary_counts_leaderless_partitions_with_one_replica(replicas: int) -> None:
    parts = parts_of(1)
    topic = parts.controller.image.topics["t"]
    alone = dataclasses.replace(topic.partitions[0], voters=(ONE, OTHER)[:replicas])
    parts.controller.image.topics = {"t": dataclasses.replace(topic, partitions=(alone,))}
    found = scan_of(parts).measure()
    assert (found.leaderless, found.leaderless_singles) == (("kafka/t/0",), int(replicas == 1))


@pytest.mark.parametrize(
    ("cluster", "topic", "unwritable"),
    [(1, {}, ()), (2, {}, ("kafka/t/0",)), (2, {"min.insync.replicas": "1"}, ())],
)
def test_a_partition_with_fewer_in_sync_than_are_asked_for_takes_no_records(
    cluster: int, topic: dict[str, str], unwritable: tuple[str, ...]
) -> None:
    """Asked for by the topic, or else by the cluster; never more than it has replicas."""
    parts = parts_of(2)
    parts.dynamic_config.current = config.Settings(min_insync_replicas=cluster)
    image = parts.controller.image
    image.topics = {"t": dataclasses.replace(image.topics["t"], config=topic)}
    parts.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 1, 2, (2,)))
    parts.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 1), 1, 2, (1, 2)))
    assert scan_of(parts).measure().unwritable == unwritable
    parts.dynamic_config.current = config.Settings(min_insync_replicas=9)
    assert "kafka/t/1" not in scan_of(parts).measure().unwritable


def test_the_lag_of_a_broker_changes_the_view_only_a_few_times() -> None:
    reported = [
        partition_health.round_down(count) for count in (0, 1, 9, 10, 99, 100, 999, 1000, 100_000)
    ]
    assert reported == [0, 1, 1, 10, 10, 100, 100, 1000, 1000]


def test_the_health_scan_skips_a_large_topic_only_while_nothing_changes(monkeypatch):
    parts = parts_of(20)
    scan = scan_of(parts)
    image, leaders, groups = parts.controller.image, parts.leaders, group_names(TOPIC, 20)
    for group in groups:
        leaders.update_from_leader(LeaderClaim(group, 1, 1, (1, 2)))
    before = scan.measure()
    with monkeypatch.context() as patch:
        patch.setattr(partition_health, "_judge", None)
        assert scan.measure() == before
    for change in (
        lambda: leaders.update_from_leader(LeaderClaim(groups[3], 1, 1, (1,))),
        lambda: setattr(parts.dynamic_config, "current", config.Settings(min_insync_replicas=2)),
        lambda: image._update_partitions(image.topics["t"], {3: TargetChanged((ONE,))}),
        lambda: leaders.update_from_replica(groups[5], 2, NO_LEADER, 0),
        lambda: setattr(parts.clock, "monotonic_ms", lambda: RESTARTS.transfer_ms),
        lambda: setattr(parts.peers, "alive", lambda _: False),
    ):
        change()
        assert before != (before := scan.measure())
        assert before == scan_of(parts).measure()


@pytest.mark.virtual_time
async def test_the_scans_of_many_partitions_take_several_passes() -> None:
    parts = parts_of(20_000)
    parts.replica_manager.peek = lambda *_: None
    reconciler = reconciler_of(parts)
    for number in range(3_000):
        created = records.TopicCreated(str(uuid.uuid4()), f"t{number}", ((ONE,),), {}, False)
        parts.controller.image.apply(created)
    with calls_by_pass() as calls:
        await reconciler._reconcile_partitions(parts.controller.image)
    assert max(calls.values()) < calls.total() / 10
    seen, found = view(), []
    seen._joined = joined(parts)
    seen._build_overview = lambda health: found.append(health) or seen._overview
    with calls_by_pass() as calls:
        seen.refresh_soon()
        await virtual_time.advance(60)
    assert max(calls.values()) < calls.total() / 2
    assert [len(one.leaderless) for one in found] == [23_000]


@pytest.mark.virtual_time
async def test_a_scan_that_ends_after_a_later_one_is_dropped() -> None:
    seen, found = view(), []
    seen._joined = joined(parts_of(100))
    seen._build_overview = lambda health: found.append(health) or seen._overview
    earlier = seen._refresh_in_steps()
    next(earlier)
    seen.refresh()
    pacing.at_once(earlier)
    assert len(found) == 1
