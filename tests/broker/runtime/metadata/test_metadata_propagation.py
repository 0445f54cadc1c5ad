"""A client that has got the reply to a change of metadata finds the change at every broker."""

import asyncio

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.runtime.metadata import metadata_propagation
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.loop_network import End
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic

pytestmark = pytest.mark.virtual_time

CREATE = commands.CreateTopics((commands.NewTopic("new", 1, 3),))
CHANGES = {
    "topic": CREATE,
    "partitions": commands.CreatePartitions((commands.MorePartitions("t", 2),)),
    "deletion": commands.DeleteTopics(("t",)),
    "quota": commands.AlterClientQuotas(
        (commands.QuotaChange(client_id="app", put={"producer_byte_rate": 1_000.0}),)
    ),
}


def find_roles(cluster):
    """The cluster leader and its two followers."""
    leader = cluster.nodes[1].context.controller_id
    return leader, *(node_id for node_id in cluster.nodes if node_id != leader)


def delay_raft(monkeypatch, node_id, delay_s):
    deliver = End._deliver

    def deliver_late(self, to, group, message):
        if to.node_id == node_id:
            asyncio.get_running_loop().call_later(delay_s, deliver, self, to, group, message)
        else:
            deliver(self, to, group, message)

    monkeypatch.setattr(End, "_deliver", deliver_late)


async def measure_change(cluster, node_id, command):
    loop = asyncio.get_running_loop()
    began_s = loop.time()
    reply = await cluster.nodes[node_id].context.controller(command)
    assert [result.code for result in reply.results] == [0]
    return loop.time() - began_s


@pytest.mark.parametrize("is_forwarded", [False, True], ids=["at the leader", "forwarded"])
@pytest.mark.parametrize("change", CHANGES)
async def test_a_slow_broker_has_the_change_before_the_reply(monkeypatch, change, is_forwarded):
    async with cluster_with_topic(3) as cluster:
        await virtual_time.advance(1)  # until the new cluster has no changes of its own
        leader, other, slow = find_roles(cluster)
        before = cluster.nodes[leader].context.image.version
        delay_raft(monkeypatch, slow, 0.1)
        took_s = await measure_change(cluster, other if is_forwarded else leader, CHANGES[change])
        (version,) = {node.context.image.version for node in cluster.nodes.values()}
        assert version > before
        assert took_s < metadata_propagation.TIMEOUT_MS / 1000


async def test_a_broker_that_hangs_delays_the_reply_by_the_time_out(monkeypatch):
    async with cluster_with_topic(3) as cluster:
        leader, _, slow = find_roles(cluster)
        delay_raft(monkeypatch, slow, 5)
        took_s = await measure_change(cluster, leader, CREATE)
        assert took_s == pytest.approx(metadata_propagation.TIMEOUT_MS / 1000, abs=0.05)
        assert "new" not in cluster.nodes[slow].context.image.topics


async def test_a_broker_that_is_cut_off_does_not_delay_the_reply():
    async with cluster_with_topic(3) as cluster:
        leader, _, away = find_roles(cluster)
        cluster.network.cut(leader, away)
        assert await measure_change(cluster, leader, CREATE) < 0.05
