"""New brokers get their votes last, and brokers that leave can stay for their clients' sake."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.interfaces.kafka.cluster import brokers
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster

pytestmark = pytest.mark.virtual_time

OLD = (1, 2, 3)
NEW = (11, 12, 13)
LINGER_MS = 20_000


class Moving(InProcessCluster):
    async def do(self, command: commands.AnyCommand, at: int = 1):
        return await self.nodes[at].context.controller(command)

    async def make(self, name: str, *replicas: int, at: int = 1) -> None:
        topic = commands.NewTopic(name, assignments={0: replicas})
        assert not (await self.do(commands.CreateTopics((topic,)), at)).results[0].code

    def image(self, at: int = 1) -> Image:
        return self.nodes[at].context.image

    def voting(self, at: int = 1) -> tuple[int, ...]:
        return tuple(sorted(self.nodes[at].context.metadata_voters))

    def members(self, at: int = 1) -> tuple[int, ...]:
        return tuple(one.node_id for one in self.image(at).members)

    def lose(self, *node_ids: int) -> None:
        for lost in node_ids:
            for other in self.nodes.keys() - {lost}:
                self.network.cut(lost, other)

    async def announce(self, *node_ids: int, linger_ms: int = LINGER_MS, at: int = 1) -> None:
        for node_id in node_ids:
            await self.do(commands.PlanDeparture(node_id, linger_ms), at)

    async def drain(self, *node_ids: int, draining: bool = True) -> None:
        for node_id in node_ids:
            await self.do(commands.DrainBroker(node_id, draining))

    async def settle(self) -> None:
        await self.until(lambda: not self.image().filling)
        await pass_time(3)


async def pass_time(seconds: float) -> None:
    """Lets virtual time pass."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def cluster_of(count: int, *overrides: str) -> AsyncIterator[Moving]:
    async with Moving(count, *overrides).serving(200) as cluster:
        await cluster.until(lambda: cluster.image().feature_level == records.FEATURE_LEVEL)
        yield cluster


async def test_the_old_brokers_serve_without_new_ones_that_have_no_data() -> None:
    async with cluster_of(3) as cluster:
        await cluster.make("t", *OLD)
        await cluster.add(*NEW)
        await cluster.settle()
        assert cluster.voting() == OLD
        cluster.lose(*NEW)
        await pass_time(5)
        await cluster.make("after", *OLD)
        assert not brokers.is_cut_off(cluster.nodes[1].context, cluster.image())
        await cluster.drain(*NEW)
        await cluster.until(lambda: cluster.members() == OLD)


async def test_the_old_brokers_of_a_cluster_without_topics_keep_their_majority() -> None:
    async with cluster_of(3) as cluster:
        await cluster.add(*NEW)
        await cluster.settle()
        cluster.lose(*NEW)
        await pass_time(5)
        async with asyncio.timeout(30):
            await cluster.make("after", *OLD)


@pytest.mark.parametrize("partitions", [0, 3])
async def test_one_broker_grows_to_three_voters_without_a_replicated_topic(partitions: int) -> None:
    async with cluster_of(1) as cluster:
        for number in range(partitions):
            await cluster.make(f"t{number}", 1)
        await cluster.add(2, 3)
        await cluster.until(lambda: cluster.voting() == OLD)


async def test_new_brokers_get_no_more_say_than_they_have_in_the_partitions() -> None:
    async with cluster_of(3) as cluster:
        await cluster.make("t", *OLD)
        await cluster.add(*NEW)
        await cluster.settle()
        for node_id in NEW:
            await cluster.make(f"one-on-{node_id}", 1, 2, node_id)
        await cluster.settle()
        assert cluster.voting() == (*OLD, 11, 12)
        await cluster.make("two-on-new", 1, 12, 13)
        await cluster.until(lambda: cluster.voting() == (*OLD, *NEW))


async def test_a_grown_cluster_survives_its_first_broker_once_the_data_does() -> None:
    async with cluster_of(1) as cluster:
        await cluster.make("single", 1)
        await cluster.add(2, 3)
        await cluster.settle()
        assert cluster.voting() == (1,)
        await cluster.make("t", *OLD)
        await cluster.until(lambda: cluster.voting(2) == cluster.voting(3) == OLD)
        await pass_time(1)
        cluster.lose(1)
        await cluster.make("after", 2, 3, at=2)


@pytest.mark.parametrize("has_topic", [True, False])
async def test_a_planned_move_hands_the_votes_over_last_and_then_lingers(has_topic: bool) -> None:
    async with cluster_of(3) as cluster:
        for number in range(4 if has_topic else 0):
            await cluster.make(f"t{number}", *OLD)
        await cluster.announce(*OLD)
        await cluster.add(*NEW)
        await pass_time(5)
        assert cluster.image().list_replica_sets() <= {frozenset(OLD)}, "nothing moves yet"
        assert cluster.voting() == OLD
        await cluster.drain(*OLD)

        def has_moved() -> bool:
            is_empty = cluster.image().list_replica_sets() <= {frozenset(NEW)}
            assert is_empty or cluster.voting() == OLD
            return is_empty

        await cluster.until(has_moved)
        await pass_time(LINGER_MS / 1000 - 1)
        assert cluster.voting(11) == (NEW if has_topic else OLD)
        assert all(cluster.nodes[one].serving for one in OLD)
        assert cluster.nodes[1].context.live_brokers == {*OLD, *NEW}
        await cluster.until(lambda: cluster.members(11) == NEW)
        assert (cluster.voting(11), cluster.image(11).departures) == (NEW, {})


async def test_a_new_cluster_leader_continues_the_wait_for_idle_clients() -> None:
    async with cluster_of(4) as cluster:
        await cluster.make("t", *OLD)
        await cluster.announce(4)
        await cluster.drain(4)
        await pass_time(LINGER_MS / 1000 - 5)
        leader = cluster.nodes[1].context._parts.controller.leader_id
        other = min(set(OLD) - {leader})
        cluster.lose(leader)
        await pass_time(4)
        assert 4 in cluster.image(other).departures
        async with asyncio.timeout(LINGER_MS / 2000):
            await cluster.until(lambda: not cluster.image(other).departures)


async def test_brokers_that_stay_after_all_are_new_again_if_their_data_has_gone() -> None:
    async with cluster_of(1) as cluster:
        await cluster.make("t", 1)
        await cluster.announce(1)
        await cluster.add(11)
        await cluster.drain(1)
        await cluster.until(lambda: cluster.voting() == (11,))
        await cluster.drain(1, draining=False)
        await cluster.settle()
        assert (cluster.voting(), cluster.image().departures) == ((11,), {})
        restored = Image()
        await cluster.announce(11)
        await cluster.until(lambda: cluster.image().departures)
        restored.restore(cluster.image().encode())
        assert (restored.joined, restored.departures) == ((11, 1), {11: LINGER_MS})
        await cluster.drain(11)
        await cluster.until(lambda: cluster.voting() == (1,))
        await cluster.announce(11, linger_ms=0)
        async with asyncio.timeout(LINGER_MS / 2000):
            await cluster.until(lambda: cluster.members() == (1,))
        await cluster.do(commands.DrainBroker(11, False, if_member=True))
        assert cluster.image().departed == {11}, "it is too late to keep the broker"


async def test_new_topics_stay_on_the_leaving_brokers_while_their_successors_are_lost() -> None:
    async with cluster_of(1) as cluster:
        await cluster.make("t", 1)
        await cluster.announce(1)
        await cluster.add(11)
        cluster.lose(11)
        await cluster.drain(1)
        await pass_time(5)
        await cluster.do(commands.CreateTopics((commands.NewTopic("after", 2, 1),)))
        await cluster.leading("after")
        assert cluster.image().list_replica_sets() == {frozenset({1})}
