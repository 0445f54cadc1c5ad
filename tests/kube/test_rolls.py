"""Brokers are restarted, and leave, while clients go on: by the operator, one at a time."""

import time
from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from quorate_testbed.kube import Kubectl
from quorate_testbed.load import LIGHT
from quorate_testbed.polling import eventually
from quorate_testbed.product import Api, BrokerCluster, Json

ROLLED_S = 300
"""For three brokers. Each is back in five seconds, or in a minute on a saturated machine."""
LEFT_S = 360
SCALED_S = 300
SHARES = 7
"""Five brokers in three zones: two zones have two, which share a third of the replicas; and not
every topic has three."""

SPREAD = """
import sys
from confluent_kafka.admin import AdminClient, NewTopic

admin = AdminClient({"bootstrap.servers": sys.argv[1]})
for made in admin.create_topics([NewTopic(sys.argv[2], 15, 3)]).values():
    made.result(30)
print(1)
"""


def uids(three: BrokerCluster) -> dict[str, str]:
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in three.pods("broker")}


@pytest.mark.quick
def test_a_roll_takes_one_broker_at_a_time_the_leader_last_and_no_client_sees_an_error(
    three: BrokerCluster, figure: Callable[[str, float], None]
) -> None:
    before, earlier = uids(three), three.restart_events()
    leader = three.status()["leader"]["pod"]
    with three.load("rolled") as load:
        load.goes_on()
        began = time.monotonic()
        three.kubectl("annotate", "bc", three.name, "quorate.dev/restart=now", "--overwrite")

        def rolled() -> Json:
            after = uids(three)
            assert set(after) == set(before)
            assert not set(after.values()) & set(before.values())
            status = three.settled()
            assert "rollout" not in status
            return status

        status = eventually(rolled, deadline_s=ROLLED_S, what="every broker restarted")
        figure("roll_s", time.monotonic() - began)
        load.finish()
    assert status["updatedText"] == "3/3"
    events = three.restart_events(without=earlier)
    assert [one["reason"] for one in events] == ["RestartRequested"] * 3, "one of each"
    assert events[-1]["note"] == f"Restarting {leader}."


@pytest.mark.full
def test_a_second_cluster_waits_with_its_roll_until_the_first_is_through(
    three: BrokerCluster, kubectl: Kubectl, api: Api
) -> None:
    other = BrokerCluster(kubectl, api, "other", brokers=1)
    other.apply()
    other.settle()
    firsts, seconds = uids(three), uids(other)
    three.kubectl("annotate", "bc", three.name, "quorate.dev/restart=first", "--overwrite")
    eventually(lambda: three.status().get("rollout"), what="the first one begins")
    other.kubectl("annotate", "bc", other.name, "quorate.dev/restart=second")

    def waits() -> Json | None:
        blocked = other.status()["blockedBy"]
        return next((one for one in blocked if one["reason"] == "RolloutBudget"), None)

    assert three.name in eventually(waits, what="the second one says what it waits for")["message"]

    def through() -> bool:
        assert not set(uids(other).values()) & set(seconds.values())
        return True

    untouched = set(seconds.values())
    while set(uids(three).values()) & set(firsts.values()):
        assert set(uids(other).values()) == untouched, "while the first one rolls"
    eventually(through, deadline_s=ROLLED_S, what="the second one rolls after it")
    other.settle()


@pytest.mark.full
@pytest.mark.usefixtures("operator_chaos")
def test_three_brokers_become_five_and_three_again_under_load(
    three: BrokerCluster, figure: Callable[[str, float], None]
) -> None:
    keep_nothing = {"size": "256Mi", "retention": {"whenScaled": "Delete"}}

    def members(count: int) -> Json:
        status = three.settled()
        assert status["effectiveReplicas"] == count
        listed = three.admin(status["leader"]["nodeId"], "/v1/brokers")
        assert [one["node_id"] for one in listed or []] == list(range(1, count + 1))
        return status

    def shared_out() -> bool:
        status = members(5)
        assert [node["state"] for node in status["nodes"]] == ["active"] * 5
        partitions = three.admin(status["leader"]["nodeId"], "/v1/partitions")
        held = Counter(
            replica["node_id"]
            for one in partitions or []
            if one["ns"] == "kafka"
            for replica in one["replicas"]
        )
        assert min(held[i] for i in range(1, 6)) >= held.total() // SHARES >= 6, held
        return True

    three.client.python(SPREAD, three.bootstrap, f"spread-{time.monotonic_ns()}")
    with three.load("five") as load:
        for count in (5, 3):
            began = time.monotonic()
            three.apply(replicas=count, storage=keep_nothing, scaling={"keepAddresses": "10s"})
            eventually(lambda count=count: members(count), deadline_s=SCALED_S, what=f"{count}")
            figure(f"to_{count}_s", time.monotonic() - began)
            if count == 5:
                eventually(shared_out, deadline_s=SCALED_S, what="its share on each")
                figure("shared_out_s", time.monotonic() - began)
            load.goes_on()
        written = load.finish()
    figure("slowest_ack_s", written.slowest_ms / 1000)
    assert len(three.kubectl.list("pvc", f"quorate.dev/cluster={three.name}")) == 3


@pytest.fixture
def four(three: BrokerCluster) -> Iterator[BrokerCluster]:
    """The three, and a fourth for a while."""
    wanted = {"replicas": 4, "storage": {"retention": {"whenScaled": "Delete"}}}
    three.kubectl.patch("bc", three.name, {"spec": wanted | {"scaling": {"keepAddresses": "1s"}}})

    def grown() -> bool:
        found: str = three.status()["readyText"]
        return found == "4/4"

    try:
        eventually(grown, deadline_s=LEFT_S, what="four brokers")
        yield three
    finally:
        restored = {"replicas": 3, "storage": {"retention": None}}
        three.kubectl.patch("bc", three.name, {"spec": restored})


def test_a_broker_leaves_only_after_its_replicas_have_and_its_volume_goes_last(
    four: BrokerCluster,
) -> None:
    with four.load("departure", per_second=LIGHT) as load:
        load.goes_on()
        four.kubectl("scale", "brokercluster", four.name, "--replicas=3")

        def left() -> Json:
            look_for_the_order(four)
            status = four.settled()
            assert status["effectiveReplicas"] == 3
            claims = four.kubectl.list("pvc", f"quorate.dev/cluster={four.name}")
            assert len(claims) == 3
            members = four.admin(status["leader"]["nodeId"], "/v1/brokers")
            assert members is not None
            assert [one["node_id"] for one in members] == [1, 2, 3]
            return status

        eventually(
            left, deadline_s=LEFT_S, every_s=0.05, what="the fourth broker gone with its volume"
        )
        load.finish()


def look_for_the_order(four: BrokerCluster) -> None:
    """Each is looked at before what has to be over when it goes."""
    claims = f"/api/v1/namespaces/{four.kubectl.namespace}/persistentvolumeclaims"
    claim = four.api.get(f"{claims}/data-{four.pod_of(4)}")
    pod = next((one for one in four.pods("broker") if one["metadata"]["name"].endswith("-3")), None)
    members = four.admin(four.status()["leader"]["nodeId"], "/v1/brokers") or []
    is_there = any(one["node_id"] == 4 for one in members)
    if pod is not None and (claim is None or "deletionTimestamp" in claim["metadata"]):
        pytest.fail("the volume went before the pod")
    if is_there and (pod is None or "deletionTimestamp" in pod["metadata"]):
        pytest.fail("the pod went before its broker had left")


@pytest.mark.full
def test_an_outdated_broker_that_does_not_run_goes_first_and_no_other_before_it_is_back(
    three: BrokerCluster,
) -> None:
    before, earlier = uids(three), three.restart_events()
    leader = three.status()["leader"]["nodeId"]
    first = min(set(three.broker_ids()) - {leader})
    broken = max(set(three.broker_ids()) - {leader, first})
    name = three.pod_of(broken)
    with three.load("broken") as load:
        with three.kill(broken, hold=True):
            three.kubectl("annotate", "bc", three.name, "quorate.dev/restart=down", "--overwrite")

            def waits() -> Json:
                after = uids(three)
                assert {one for one in before if after.get(one) != before[one]} == {name}
                blocked = three.status()["blockedBy"]
                assert [one["reason"] for one in blocked] == ["BrokerDown"], blocked
                return three.status()

            eventually(waits, deadline_s=ROLLED_S, what="a new pod for it, and the others wait")
            load.goes_on()
            assert waits()

        def rolled() -> Json:
            assert not set(uids(three).values()) & set(before.values())
            return three.settled()

        eventually(rolled, deadline_s=2 * ROLLED_S, what="all of them, once it is back")
        load.finish()
    notes = [one["note"] for one in three.restart_events(without=earlier)]
    order = [name, three.pod_of(first), three.pod_of(leader)]
    assert notes == [f"Restarting {pod}." for pod in order]
