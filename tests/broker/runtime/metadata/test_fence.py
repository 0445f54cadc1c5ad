"""A broker with outdated metadata refuses clients, and a cluster without a quorum does not.

The network of these tests passes nothing through a third broker, as if no route could be found.
"""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.sasl import AuthenticationUnavailable
from quorate_broker.interfaces.net.clients import on_behalf
from quorate_broker.runtime.http_ports import HttpPorts
from quorate_broker.runtime.metadata import freshness
from quorate_broker.runtime.metadata.freshness import MAX_LAG_MS, Freshness, Report
from quorate_broker.runtime.replicas import forwarded_appends
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster, running_cluster

pytestmark = pytest.mark.virtual_time

OLD, NEW = Report(3, 10), Report(3, 11)


class Watched:
    def __init__(self) -> None:
        self.now_ms, self.freshness = 0, Freshness(0)

    def is_outdated_after(self, time_ms: int, own: Report, *heard: Report) -> bool:
        for _ in range(time_ms // 100):
            self.now_ms += 100
            self.freshness.review(self.now_ms, own, False, [(one, self.now_ms) for one in heard])
        return self.freshness.is_outdated


def test_a_broker_is_outdated_from_ten_seconds_after_a_report_until_it_has_caught_up() -> None:
    broker = Watched()
    assert not broker.is_outdated_after(MAX_LAG_MS, OLD, NEW)
    assert broker.is_outdated_after(100, OLD, NEW)
    assert broker.is_outdated_after(60_000, OLD), "silence does not bring a right back"
    assert not broker.is_outdated_after(100, NEW)


def test_a_broker_that_follows_a_busy_log_at_a_distance_is_not_outdated() -> None:
    broker = Watched()
    assert not any(
        broker.is_outdated_after(1_000, Report(3, n), Report(3, n + 5)) for n in range(60)
    )


def test_an_outdated_broker_returns_although_a_busy_log_is_always_a_little_ahead() -> None:
    broker = Watched()
    for n in range(30):
        broker.is_outdated_after(1_000, Report(3, 0), Report(3, n + 1))
    assert broker.is_outdated_after(100, Report(3, 22), Report(3, 31)), "it is still 8 s behind"
    for n in range(30, 40):
        assert not broker.is_outdated_after(500, Report(3, n), Report(3, n + 2))


def test_a_commit_that_was_missed_just_before_the_quorum_was_lost_fences_nobody() -> None:
    broker = Watched()
    broker.is_outdated_after(3_000, OLD, NEW)
    assert not broker.is_outdated_after(600_000, OLD)
    assert not broker.is_outdated_after(1_000, OLD, NEW), "the quorum has returned"


def test_a_recovery_that_has_dropped_the_change_ends_the_wait_for_it() -> None:
    broker = Watched()
    assert broker.is_outdated_after(11_000, OLD, NEW)
    assert not broker.is_outdated_after(100, Report(100_003, 10))


def test_a_report_is_passed_on_only_a_few_times() -> None:
    report: Report | None = NEW
    for _ in range(freshness.MAX_HOPS + 1):
        assert report is not None
        (broker := Watched()).is_outdated_after(100, OLD, report)
        report = broker.freshness.report
    assert report is None


# ---------------------------------------------------------------------------------- whole brokers


async def lead(cluster: InProcessCluster, topic: str, *replicas: int) -> None:
    made = commands.NewTopic(topic, assignments={0: replicas})
    await cluster.nodes[replicas[-1]].context.controller(commands.CreateTopics((made,)))
    assert await cluster.leader(topic, replicas) == replicas[0]


def is_fenced(cluster: InProcessCluster, node_id: int) -> bool:
    return bool(cluster.nodes[node_id].context._parts.controller.refusal)


async def test_a_broker_that_lacks_a_change_hands_over_and_refuses_until_it_has_it() -> None:
    async with running_cluster(3) as cluster:
        leader = cluster.nodes[1].context.controller_id
        cut, third = sorted(cluster.nodes.keys() - {leader})
        await lead(cluster, "t", cut, third, leader)
        cluster.network.cut(leader, cut)
        await lead(cluster, "change", third)
        async with asyncio.timeout(15):
            await cluster.until(lambda: cluster.replicas("t")[third].is_leader)
        node, other = cluster.nodes[cut], cluster.nodes[third]
        assert node.broker is not None
        assert not node._view.ready
        assert node._authorization.acls() is None
        with pytest.raises(AuthenticationUnavailable, match="has lacked a change"):
            HttpPorts(None, None, node.parts.controller, node.context, None).find_authenticator()
        produce = forwarded_appends.Produce("", 0, 1_000)
        for name, request in (
            ("kafka-request", on_behalf.RunRequest("", "", "", 0, 0, b"")),
            ("produce", produce),
        ):
            with pytest.raises(KafkaError, match="serves no clients"):
                await other.parts.peers.request(cut, name, msgspec.msgpack.encode(request))
        await cluster.until(lambda: cut not in other.context.live_brokers)
        other._view.refresh()
        assert "broker_fenced" in {one.kind for one in other._view.overview().findings}
        cluster.network.heal()
        await cluster.until(lambda: node._view.ready and cut in other.context.live_brokers)


@pytest.mark.parametrize("timeout_ms", [0, 20_000])
async def test_without_a_quorum_brokers_keep_serving_unless_a_setting_forbids_it(
    timeout_ms: int,
) -> None:
    cluster = InProcessCluster(5, f"broker.isolation.timeout.ms={timeout_ms}")
    async with cluster.serving():
        await lead(cluster, "t", 1, 2)
        for lost in 3, 4, 5:
            for other in cluster.nodes:
                cluster.network.cut(lost, other)
        await virtual_time.advance(19)
        early = is_fenced(cluster, 1)
        await virtual_time.advance(11)
        late = is_fenced(cluster, 1)
        leads = any(one.is_leader for one in cluster.replicas("t").values())
    assert (early, late, leads) == (False, bool(timeout_ms), True)


async def test_a_replication_throttle_does_not_keep_a_returning_broker_fenced() -> None:
    async with InProcessCluster(3, "leader.replication.throttled.rate=1").serving() as cluster:
        leader = cluster.nodes[1].context.controller_id
        away, third = sorted(cluster.nodes.keys() - {leader})
        seen = []
        for topic in "first", "second":  # the first absence would use up the throttle
            for other in leader, third:
                cluster.network.cut(away, other)
            await lead(cluster, topic, third)
            await virtual_time.advance(35)
            cluster.network.heal()
            await virtual_time.advance(12)
            topics = cluster.nodes[away].context.image.topics
            seen.append((topic in topics, is_fenced(cluster, away)))
    assert seen == [(True, False)] * 2
