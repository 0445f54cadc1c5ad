"""A broker in maintenance mode, as rpk's rolling upgrade uses it; and replicas that move."""

from __future__ import annotations

import json
import signal
import urllib.error
import urllib.request
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker.clients.producing import produce
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

TIMEOUT_S = 60


def make_topic(made: Cluster, name: str, partitions: int, replicas: int) -> None:
    admin = AdminClient({"bootstrap.servers": made.bootstrap})
    for future in admin.create_topics([NewTopic(name, partitions, replicas)]).values():
        future.result(TIMEOUT_S)


def ask(made: Cluster, node_id: int, method: str, path: str, body: Any = None) -> tuple[int, Any]:
    content = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(made.url(node_id) + path, content, method=method)
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            found = response.read()
            return response.status, json.loads(found) if found else None
    except urllib.error.HTTPError as error:
        with error:
            return error.code, json.load(error)


def led_by(made: Cluster, node_id: int) -> list[str]:
    """As another broker reports it."""
    other = next(one for one in made.running if one != node_id)
    partitions = made.get(other, "/v1/partitions") or []
    return [f"{p['topic']}/{p['partition_id']}" for p in partitions if p["leader_id"] == node_id]


def status(made: Cluster, asked: int, node_id: int) -> dict[str, Any]:
    found = made.get(asked, f"/v1/brokers/{node_id}") or {}
    return dict(found.get("maintenance_status") or {})


def test_leaderships_leave_a_broker_and_stay_away_over_its_restart_until_it_ends(
    three: Cluster,
) -> None:
    make_topic(three, "events", 12, 3)
    leader = three.wait_leader()
    eventually(lambda: len(led_by(three, leader)) > 1, "it leads some", TIMEOUT_S)
    other = next(one for one in (1, 2, 3) if one != leader)
    assert ask(three, other, "PUT", f"/v1/brokers/{leader}/maintenance")[0] == 200
    assert status(three, other, leader)["draining"] is True
    code, refused = ask(three, leader, "PUT", f"/v1/brokers/{other}/maintenance")
    assert (code, refused["code"]) == (400, 400)
    assert f"broker {leader} is in maintenance mode" in refused["message"]
    eventually(
        lambda: all(status(three, one, leader).get("finished") for one in (leader, other)),
        "drained, by the word of both",
        TIMEOUT_S,
    )
    assert led_by(three, leader) == []
    three.signal(leader, signal.SIGTERM)
    assert three.wait_ended(leader) == 0
    three.start(leader)
    three.wait_ready(leader)
    assert status(three, leader, leader)["draining"] is True
    make_topic(three, "later", 6, 3)
    eventually(lambda: status(three, other, leader).get("finished"), "drained again", TIMEOUT_S)
    assert led_by(three, leader) == []
    assert ask(three, other, "DELETE", f"/v1/brokers/{leader}/maintenance")[0] == 200
    assert not any(status(three, other, leader).values())
    eventually(lambda: led_by(three, leader), "it leads again", TIMEOUT_S)


def throttle(made: Cluster, bytes_per_second: int) -> None:
    change = {"upsert": {"leader.replication.throttled.rate": bytes_per_second}}
    assert ask(made, 1, "PUT", "/v1/cluster_config", change)[0] == 200


def test_bytes_are_counted_while_a_partition_moves_and_while_a_broker_is_decommissioned(
    three: Cluster,
) -> None:
    make_topic(three, "big", 1, 1)
    produce(three.bootstrap, "big", [b"v" * 65_536] * 24 * 16, linger_ms=20)
    throttle(three, 2 << 20)
    home = three.partition_leader("big")
    asked, target = (one for one in (1, 2, 3) if one != home)
    path = "/v1/partitions/kafka/big/0"
    replicas = [{"node_id": target, "core": 0}]
    assert ask(three, asked, "POST", path + "/replicas", replicas)[0] == 200

    def moved() -> dict[str, Any] | None:
        (one,) = three.get(asked, "/v1/partitions/reconfigurations") or [None]
        return one if one and 0 < one["bytes_moved"] < one["partition_size"] else None

    one = eventually(moved, "a part of it", TIMEOUT_S)
    assert (one["previous_replicas"], one["current_replicas"]) == (
        [{"node_id": home, "core": 0}],
        replicas,
    )
    assert one["bytes_moved"] + one["bytes_left_to_move"] == one["partition_size"] > 24 << 20
    assert ask(three, asked, "POST", path + "/cancel_reconfiguration")[0] == 200
    eventually(
        lambda: three.get(asked, "/v1/partitions/reconfigurations") == [], "as it was", TIMEOUT_S
    )
    assert ask(three, asked, "POST", path + "/cancel_reconfiguration")[0] == 400

    assert ask(three, asked, "PUT", f"/v1/brokers/{home}/decommission")[0] == 200

    def percent() -> int | None:
        """As rpk prints it."""
        found = three.get(asked, f"/v1/brokers/{home}/decommission")
        big = [one for one in found["partitions"] if one["topic"] == "big"]
        return big[0]["bytes_moved"] * 100 // big[0]["partition_size"] or None if big else None

    first = eventually(percent, "some per cent", TIMEOUT_S)
    assert 0 < first < 100
    eventually(lambda: (percent() or 0) > first, "more", TIMEOUT_S)
    throttle(three, 100 << 20)
    eventually(
        lambda: three.get(asked, f"/v1/brokers/{home}/decommission")["finished"], "all", TIMEOUT_S
    )
