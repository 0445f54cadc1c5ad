"""Brokers come: by growing a cluster, and with an empty volume in the place of a lost one."""

import json
from collections.abc import Iterator

import pytest

from quorate_testbed import cluster as clusters
from quorate_testbed import kube, product
from quorate_testbed.load import LIGHT
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json
from quorate_testbed.shell import CommandError

GROWN_S = 240
BACK_S = 240

REPLICATED = """
import json, sys
from confluent_kafka.admin import AdminClient, NewTopic

admin = AdminClient({"bootstrap.servers": sys.argv[1]})
for made in admin.create_topics([NewTopic(sys.argv[2], 3, 3)]).values():
    made.result(30)
found = admin.list_topics(sys.argv[2], timeout=30).topics[sys.argv[2]]
print(json.dumps([sorted(each.replicas) for each in found.partitions.values()]))
"""

INTERNAL = """
import json, sys, urllib.request
from confluent_kafka import Consumer, TopicPartition

bootstrap, action = sys.argv[1:]
url = "http://grown-registry:8081/subjects/a-value/versions"
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "kept"})
if action == "write":
    body, kind = json.dumps({"schema": '"string"'}).encode(), {"content-type": "application/json"}
    urllib.request.urlopen(urllib.request.Request(url, body, kind), timeout=30)
    consumer.commit(offsets=[TopicPartition("_schemas", 0, 7)], asynchronous=False)
(found,) = consumer.committed([TopicPartition("_schemas", 0)], 30)
print(json.dumps([found.offset, json.load(urllib.request.urlopen(url, timeout=30))]))
"""


@pytest.fixture
def lone(cluster: clusters.Cluster, api: product.Api) -> Iterator[BrokerCluster]:
    """One broker that serves, with a client pod, in a namespace of its own."""
    with kube.namespace(cluster, "growing") as name:
        made = BrokerCluster(kube.Kubectl(cluster, name), api, "grown", brokers=1)
        made.apply(schemaRegistry={"enabled": True}, config={"balancer.interval.ms": 1000})
        made.client.start()
        made.settle()
        eventually(made.reached, what="its Service leads to it")
        yield made


def test_one_broker_grows_to_three_under_load_and_can_then_lose_its_volume(
    lone: BrokerCluster,
) -> None:
    def internal(action: str) -> bool:
        """Whether the cluster has the committed offset and the schema."""
        try:
            return bool(lone.client.python(INTERNAL, lone.bootstrap, action) == [7, [1]])
        except CommandError as error:
            raise AssertionError(error) from error

    eventually(lambda: internal("write"), deadline_s=120, what="an offset and a schema")
    first = lone.status()
    assert [one["brokers"] for one in first["singlePointsOfFailure"]] == [[1]]
    with lone.load("before", per_second=LIGHT) as load:
        lone.kubectl.patch("bc", lone.name, {"spec": {"replicas": 3}})

        def voting() -> Json:
            status = lone.settled()
            assert [node["role"] for node in status["nodes"]] == ["broker"] * 3
            return status

        with product.watched(lone.kubectl, "bc", lone.name) as states:
            status = eventually(voting, deadline_s=GROWN_S, what="three brokers")
        assert list_endangered(status) == {load.topic}
        declare_replicas(lone, load.topic, 3)
        eventually(lambda: lone.settled()["singlePointsOfFailure"] == [], what="no risk")
        load.finish()
    for one in (state["status"] for state in states):
        is_replicated = product.condition(one, "FullyReplicated")["status"] == "True"
        if is_replicated and one["observedGeneration"] > first["observedGeneration"]:
            assert list_endangered(one) <= {load.topic}, "FullyReplicated came too early"
    assert status["balancer"]["mode"] == "on"
    assert status["balancer"]["moves"][0]["reason"]
    assert status["clusterId"] == first["clusterId"]
    assert status["leader"] == first["leader"], "nobody has to be elected for it"
    assert lone.client.python(REPLICATED, lone.bootstrap, "after") == [[1, 2, 3]] * 3

    lone.kubectl("delete", "pvc", f"data-{lone.pod_of(1)}", "--wait=false")
    lone.kubectl.delete_pods(lone.pod_of(1))
    lost = ("", first["nodes"][0]["incarnation"])
    eventually(lambda: identity(lone, 1) not in lost, deadline_s=BACK_S, what="an empty volume")
    eventually(lambda: internal("read"), deadline_s=BACK_S, what="the offset and the schema")


def list_endangered(status: Json) -> set[str]:
    return {topic for one in status["singlePointsOfFailure"] for topic in one["topics"]}


def declare_replicas(cluster: BrokerCluster, topic: str, replicas: int) -> None:
    spec = {"clusterRef": {"name": cluster.name}, "replicas": replicas}
    kind = {"apiVersion": "quorate.dev/v1alpha1", "kind": "BrokerTopic"}
    cluster.kubectl.apply({**kind, "metadata": {"name": topic}, "spec": spec})
    ready = ("--for=condition=Ready", "--timeout=120s")
    cluster.kubectl("wait", f"brokertopic/{topic}", *ready, timeout_s=130)


@pytest.mark.usefixtures("operator_chaos")
def test_a_broker_whose_volume_is_lost_comes_back_empty_and_is_filled_while_the_others_serve(
    three: BrokerCluster,
) -> None:
    leader = three.status()["leader"]["nodeId"]
    lost = leader % len(three.broker_ids()) + 1
    with three.load("lost-volume", per_second=LIGHT) as load:
        before = identity(three, lost)
        assert before
        claim = f"data-{three.pod_of(lost)}"
        three.kubectl("delete", "pvc", claim, "--wait=false")
        three.kubectl.delete_pods(three.pod_of(lost))

        def back() -> Json:
            three.settled()
            assert identity(three, lost) not in ("", before)
            health = three.health(leader)
            assert health["is_healthy"], health
            assert health["under_replicated_count"] == 0, health
            return health

        eventually(back, deadline_s=BACK_S, what="the empty broker filled")
        load.finish()
    assert three.status()["leader"]["nodeId"] == leader


def identity(three: BrokerCluster, node_id: int) -> str:
    """The incarnation that is written on the broker's disk; empty while that cannot be read.

    The status may be outdated: the operator is killed again and again.
    """
    path = "/var/lib/quorate/node.json"
    try:
        stored = three.kubectl("exec", three.pod_of(node_id), "--", "cat", path)
    except CommandError:
        return ""
    return str(json.loads(stored)["incarnation"])
