"""How many flanking nodes there are: by the spec, or by an autoscaler that the operator lets do."""

import pytest

from quorate_testbed.load import LIGHT
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json, Operator

UP_S = 180
COLUMNS = (
    "NAME READY REASON STATE BROKERS UPDATED LEADER VERSION AGE FLANKING EPOCH CLUSTERID LISTENERS"
    " OPERATOR LASTBACKUP"
)


def flanking(three: BrokerCluster) -> int:
    ready: int = three.stateful_set("flanking")["status"].get("readyReplicas", 0)
    assert len(three.pods("flanking")) == ready
    return ready


def brokers(three: BrokerCluster) -> list[str]:
    return [pod["metadata"]["uid"] for pod in three.pods("broker")]


@pytest.mark.full
def test_flanking_nodes_go_from_none_to_five_and_back_and_an_autoscaler_is_left_alone(
    three: BrokerCluster, operator: Operator
) -> None:
    before, leader = brokers(three), three.status()["leader"]
    with three.load("numbers", per_second=LIGHT) as load:
        for wanted in (5, 0):
            three.scale_flanking(wanted)

            def there(wanted: int = wanted) -> Json:
                assert flanking(three) == wanted
                return three.settled()

            eventually(there, deadline_s=UP_S, what=f"{wanted} flanking nodes")
        autoscaling = {"minReplicas": 1, "maxReplicas": 4, "targetCpuUtilization": 70}
        requested = {"requests": {"cpu": "10m"}}
        three.apply(flanking={"autoscaling": autoscaling, "resources": requested})
        path = f"/apis/autoscaling/v2/namespaces/{three.kubectl.namespace}/horizontalpodautoscalers"

        def autoscaler() -> Json:
            found = three.api.get(f"{path}/{three.name}-flanking")
            assert found is not None
            assert found["spec"]["scaleTargetRef"]["name"] == f"{three.name}-flanking"
            return found

        found = eventually(autoscaler, what="an autoscaler")
        assert (found["spec"]["minReplicas"], found["spec"]["maxReplicas"]) == (1, 4)
        three.kubectl("scale", "statefulset", f"{three.name}-flanking", "--replicas=3")

        def by_hand() -> bool:
            return flanking(three) == 3

        eventually(by_hand, deadline_s=UP_S, what="three, as somebody else says")
        passes = operator.metrics()
        three.apply(  # the operator acts meanwhile
            flanking={"autoscaling": autoscaling, "resources": requested},
            config={"num.partitions": "3"},
        )
        eventually(lambda: operator.metrics() != passes, what="a pass")
        three.kubectl("wait", "bc", three.name, "--for=condition=ConfigInSync", "--timeout=60s")
        assert by_hand()
        assert three.stateful_set("flanking")["spec"]["replicas"] == 3
        load.finish()
    assert brokers(three) == before
    assert three.status()["leader"] == leader


@pytest.mark.full
def test_what_kubectl_get_shows_is_what_the_status_says(three: BrokerCluster) -> None:
    head, line = three.kubectl("get", "bc", three.name, "--output=wide").splitlines()
    assert head.split() == COLUMNS.split()
    status = three.status()
    shown = dict(zip(head.split()[:-1], line.split(), strict=True))  # it has no backup
    del shown["AGE"]
    assert shown == {
        "NAME": three.name,
        "READY": "True",
        "REASON": "Serving",
        "STATE": "healthy",
        "BROKERS": "3/3",
        "UPDATED": "3/3",
        "LEADER": status["leader"]["pod"],
        "VERSION": status["version"],
        "FLANKING": "0",
        "EPOCH": str(status["leader"]["epoch"]),
        "CLUSTERID": status["clusterId"],
        "LISTENERS": status["listeners"][0]["bootstrapServers"],
        "OPERATOR": status["operator"],
    }
