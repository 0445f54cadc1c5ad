"""The Admin API of whole nodes, while leaderships and replicas move between them."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import AsyncIterator, Callable
from typing import Any

import httpx
import pytest

from quorate_broker.core.metadata.image import PartitionInfo, Topic
from quorate_broker.core.metadata.records import Member
from quorate_broker.interfaces.admin import app
from quorate_broker.runtime.membership import reassignment_progress
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import (
    InProcessCluster,
    cluster_with_topic,
)
from quorate_testkit.broker.harnesses.single_node import produce

pytestmark = pytest.mark.virtual_time


class Admin:
    """A client for each node."""

    def __init__(self, cluster: InProcessCluster) -> None:
        self.cluster = cluster
        self.clients = {
            node_id: httpx.AsyncClient(
                transport=httpx.ASGITransport(app.build(node._view)), base_url="http://q"
            )
            for node_id, node in cluster.nodes.items()
        }

    async def get(self, node_id: int, path: str) -> Any:
        answer = await self.clients[node_id].get(path)
        assert answer.status_code == 200, answer.text
        return answer.json()

    async def ask(self, node_id: int, method: str, path: str, body: Any = None) -> httpx.Response:
        return await self.clients[node_id].request(method, path, json=body)

    async def until(self, path: str, seen: Callable[[Any], bool], node_id: int = 1) -> Any:
        while True:
            found = await self.get(node_id, path)
            if seen(found):
                return found
            await asyncio.sleep(0.05)


@contextlib.asynccontextmanager
async def clients(cluster: InProcessCluster) -> AsyncIterator[Admin]:
    admin = Admin(cluster)
    async with contextlib.AsyncExitStack() as stack:
        for client in admin.clients.values():
            await stack.enter_async_context(client)
        yield admin


@contextlib.asynccontextmanager
async def running(*overrides: str) -> AsyncIterator[Admin]:
    async with cluster_with_topic(3, *overrides) as cluster, clients(cluster) as admin:
        yield admin


async def test_a_broker_in_maintenance_mode_leads_nothing_and_stays_a_replica() -> None:
    async with running() as admin:
        leader = await admin.cluster.leader("t", (1, 2, 3))
        other = next(one for one in (1, 2, 3) if one != leader)
        path = f"/v1/brokers/{leader}"
        assert (await admin.ask(other, "PUT", path + "/maintenance")).status_code == 200
        status = (await admin.get(other, path))["maintenance_status"]
        assert (status["draining"], status["partitions"]) == (True, 2)
        refused = await admin.ask(leader, "PUT", f"/v1/brokers/{other}/maintenance")
        assert refused.status_code == 400
        assert f"broker {leader} is in maintenance mode" in refused.json()["message"]
        for asked in (other, leader):
            await admin.until(path, lambda one: one["maintenance_status"]["finished"], asked)
        partitions = await admin.get(other, "/v1/partitions")
        back = f"/v1/partitions/kafka/t/0/transfer_leadership?target={leader}"
        refused = await admin.ask(other, "POST", back)
        assert (refused.status_code, "maintenance mode" in refused.text) == (400, True)
        assert leader not in [one["leader_id"] for one in partitions]
        assert all(leader in [r["node_id"] for r in one["replicas"]] for one in partitions)
        assert (await admin.ask(other, "DELETE", path + "/maintenance")).status_code == 200
        assert not any((await admin.get(other, path))["maintenance_status"].values())


@pytest.mark.parametrize("risk", ["no leader", "out of sync", "two replicas"])
async def test_the_list_of_partitions_at_risk_omits_only_healthy_ones(risk: str) -> None:
    async with running() as admin:
        path = "/v1/partitions?at_risk=true"
        (metadata,) = await admin.until(path, lambda found: len(found) == 1)
        assert metadata["topic"] == "controller"
        if risk == "two replicas":
            replicas = [{"node_id": node_id, "core": 0} for node_id in (1, 2)]
            await admin.ask(1, "POST", "/v1/partitions/kafka/t/0/replicas", replicas)
            await admin.until("/v1/partitions/kafka/t/0", lambda one: len(one["replicas"]) == 2)
        else:
            leader, in_sync = (-1, (1, 2, 3)) if risk == "no leader" else (1, (1, 2))
            claim = LeaderClaim(admin.cluster.replicas("t")[1].group, 100, leader, in_sync)
            admin.cluster.nodes[1].broker.parts.leaders.update_from_leader(claim)
        assert await admin.get(1, path) == await admin.get(1, "/v1/partitions")


async def test_a_partition_that_moves_shows_how_many_bytes_are_there() -> None:
    async with running("leader.replication.throttled.rate=262144") as admin:
        cluster = admin.cluster
        leader = await cluster.leader("t", (1, 2, 3))
        others = [one for one in (1, 2, 3) if one != leader]
        path = "/v1/partitions/kafka/t/0"

        async def place(*node_ids: int) -> httpx.Response:
            replicas = [{"node_id": node_id, "core": 0} for node_id in node_ids]
            return await admin.ask(others[0], "POST", path + "/replicas", replicas)

        assert (await place(leader)).status_code == 200
        await admin.until(path, lambda one: len(one["replicas"]) == 1 and one["status"] == "done")
        await virtual_time.advance(5)  # until then, the removed replicas may still get the records
        for _ in range(64):
            await produce(cluster.replicas("t")[leader], (b"k", b"v" * 32_768))
        assert (await place(others[1])).status_code == 200
        (one,) = await admin.until(
            "/v1/partitions/reconfigurations",
            lambda found: bool(found) and found[0]["bytes_moved"] > 0,
        )
        assert 0 < one["bytes_moved"] < one["partition_size"]
        assert one["bytes_moved"] + one["bytes_left_to_move"] == one["partition_size"]
        assert one["previous_replicas"] == [{"node_id": leader, "core": 0}]
        assert one["current_replicas"] == [{"node_id": others[1], "core": 0}]
        cancelled = await admin.ask(leader, "POST", "/v1/cluster/cancel_reconfigurations")
        assert [one["result"] for one in cancelled.json()] == ["success"]
        await admin.until("/v1/partitions/reconfigurations", lambda found: not found)
        assert (await admin.ask(1, "POST", path + "/cancel_reconfiguration")).status_code == 400

        decommission = f"/v1/brokers/{leader}/decommission"
        assert (await admin.ask(others[0], "PUT", decommission)).status_code == 200
        found = await admin.until(
            decommission,
            lambda found: any(one["bytes_moved"] for one in found["partitions"]),
            others[0],
        )
        assert found["partitions"][0]["bytes_moved"] <= found["partitions"][0]["partition_size"]


async def test_a_partition_whose_turn_has_not_come_has_moved_nothing() -> None:
    async with running() as admin:
        cluster = admin.cluster
        leader = await cluster.leader("t", (1, 2, 3))
        for _ in range(4):
            await produce(cluster.replicas("t")[leader], (b"k", b"v" * 32_768))
        (one,) = await cluster.nodes[leader]._view.moving(leader)
        assert (one.topic, one.moved_bytes) == ("t", 0)
        assert one.size_bytes > 4 * 32_768


@pytest.mark.parametrize(("second", "third", "moved"), [(40, 70, 40), (120, 70, 70), (0, 99, 0)])
def test_the_new_replica_that_has_least_determines_the_progress_of_a_move(
    second: int, third: int, moved: int
) -> None:
    first, *others = (Member(number, f"disk-{number}") for number in (1, 2, 3))
    topic_id = uuid.UUID(int=7)
    info = PartitionInfo(0, (first,), target=tuple(others))
    group = group_name(topic_id, 0)
    leaders = Leaders()
    leaders.update_from_leader(LeaderClaim(group, 1, 1, (1,)))
    sizes = {(1, group): 100, (2, group): second, (3, group): third}
    one = reassignment_progress.measure_progress(
        leaders, Topic("t", topic_id, (info,), {}, False), info, sizes
    )
    assert (one.size_bytes, one.moved_bytes, one.before, one.after) == (100, moved, (1,), (2, 3))
