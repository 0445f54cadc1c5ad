"""Planned stops of brokers, for any reason: how long clients wait, and the exit code."""

import datetime
import time
from collections.abc import Callable

import pytest

from quorate_testbed import nodes
from quorate_testbed.load import Load
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json, watched

Figure = Callable[[str, float], None]

WITHOUT_S = 1.0
"""So long a client is without an acknowledgement at most."""
ROLLED_S = 240
BACK_S = 240


def settled_again(three: BrokerCluster, before: set[str], gone: int) -> Callable[[], Json]:
    """Once so many pods have become others, and all is well."""

    def look() -> Json:
        after = {pod["metadata"]["uid"] for pod in three.pods("broker")}
        assert len(before - after) == gone
        return three.settled()

    return look


def uids(three: BrokerCluster) -> set[str]:
    return {pod["metadata"]["uid"] for pod in three.pods("broker")}


@pytest.mark.full
def test_stopping_a_broker_delays_its_clients_by_at_most_a_second_and_it_exits_with_0(
    three: BrokerCluster, figure: Figure
) -> None:
    brokers = ("pods", "--selector=quorate.dev/role=broker")
    with watched(three.kubectl, *brokers) as pods, three.load("departures") as load:
        load.goes_on()
        slowest = {"nothing": max(load.slowest_s() for _ in range(5))}
        slowest["config_roll"] = rolled(three, load)
        slowest["leader_deleted"] = leader_deleted(three, load)
        slowest["node_drained"] = leaders_node_drained(three, load, figure)
        load.finish()
    for name, seconds in slowest.items():
        figure(f"slowest_ack_{name}_s", seconds)
    ends = ended(pods)
    figure("slowest_end_s", max(took_s for took_s, _ in ends.values()))
    assert len(ends) == 5, "three, one and one"
    for took_s, end in ends.values():
        assert end["exitCode"] == 0, end
        assert took_s < three.pods("broker")[0]["spec"]["terminationGracePeriodSeconds"]
    assert max(slowest.values()) <= WITHOUT_S, slowest


def rolled(three: BrokerCluster, load: Load) -> float:
    """By a setting for which brokers restart, one after the other, the leader last."""
    before = uids(three)
    three.apply(config={"raft.heartbeat.interval.ms": "170"})
    eventually(settled_again(three, before, 3), deadline_s=ROLLED_S, what="all of them restarted")
    return load.slowest_s()


def leader_deleted(three: BrokerCluster, load: Load) -> float:
    before = uids(three)
    three.kubectl.delete_pods(three.status()["leader"]["pod"])
    eventually(settled_again(three, before, 1), deadline_s=BACK_S, what="the leader is back")
    return load.slowest_s()


def leaders_node_drained(three: BrokerCluster, load: Load, figure: Figure) -> float:
    before = uids(three)
    node = three.node_of(three.status()["leader"]["nodeId"])
    began = time.monotonic()
    with nodes.drained(three.kubectl.cluster, node):
        figure("drain_s", time.monotonic() - began)
        load.goes_on()
        slowest_s = load.slowest_s()
    eventually(settled_again(three, before, 1), deadline_s=BACK_S, what="it is back with its node")
    return max(slowest_s, load.slowest_s())


def ended(pods: list[Json]) -> dict[str, tuple[float, Json]]:
    """By the uid of each pod that was deleted: how long it took to end, and how it did."""
    stopped_at: dict[str, datetime.datetime] = {}
    found = {}
    for pod in pods:
        metadata = pod["metadata"]
        uid = metadata["uid"]
        if "deletionTimestamp" in metadata and uid not in stopped_at:
            grace = datetime.timedelta(seconds=metadata["deletionGracePeriodSeconds"])
            stopped_at[uid] = at(metadata["deletionTimestamp"]) - grace
        for one in pod["status"].get("containerStatuses", []):
            end = one["state"].get("terminated")
            if end and uid in stopped_at:
                found[uid] = ((at(end["finishedAt"]) - stopped_at[uid]).total_seconds(), end)
    return found


def at(time_: str) -> datetime.datetime:
    return datetime.datetime.fromisoformat(time_)
