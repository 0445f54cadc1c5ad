"""What others have made under names that a cluster wants stays theirs, and nothing else waits."""

import pytest

from quorate_testbed import kube, product
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json

NAME = "mine"
OPERATOR = "quorate-operator"
LABELS = {"app": "of-somebody-else"}
PORTS = {"ports": [{"port": 80}]}
POD = {"metadata": {"labels": LABELS}, "spec": {"containers": [{"name": "none", "image": "none"}]}}
SET = {"selector": {"matchLabels": LABELS}, "serviceName": "none", "replicas": 0, "template": POD}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
FOREIGN: dict[tuple[str, str], Json] = {
    ("ConfigMap", f"{NAME}-config"): {"apiVersion": "v1", "data": {"quorate.toml": "mine"}},
    ("NetworkPolicy", f"{NAME}-broker"): {
        "apiVersion": "networking.k8s.io/v1",
        "spec": {"podSelector": {"matchLabels": LABELS}},
    },
    ("PersistentVolumeClaim", f"data-{NAME}-broker-0"): {"apiVersion": "v1", "spec": CLAIM},
    ("PodDisruptionBudget", f"{NAME}-broker"): {
        "apiVersion": "policy/v1",
        "spec": {"minAvailable": 1, "selector": {"matchLabels": LABELS}},
    },
    ("Service", f"{NAME}-bootstrap"): {"apiVersion": "v1", "spec": PORTS},
    ("ServiceAccount", f"{NAME}-nodes"): {"apiVersion": "v1"},
    ("StatefulSet", f"{NAME}-flanking"): {"apiVersion": "apps/v1", "spec": SET},
}


def look(kubectl: kube.Kubectl) -> dict[str, Json]:
    """Each foreign object but for what Kubernetes' own controllers say of it."""
    found = {}
    for kind, name in FOREIGN:
        one = kubectl.json("get", kind, name, "--show-managed-fields")
        managers = one["metadata"].pop("managedFields")
        assert OPERATOR not in {manager["manager"] for manager in managers}, one
        del one["metadata"]["resourceVersion"]
        one.pop("status", None)
        found[f"{kind} {name}"] = one
    return found


@pytest.mark.full
def test_foreign_objects_are_left_alone_and_the_cluster_goes_on_once_they_are_gone(
    kubectl: kube.Kubectl, api: product.Api
) -> None:
    kubectl.apply(
        *({"kind": kind, "metadata": {"name": name}} | one for (kind, name), one in FOREIGN.items())
    )
    before = look(kubectl)
    cluster = BrokerCluster(kubectl, api, NAME, brokers=1)
    cluster.apply()

    def named() -> bool:
        condition = cluster.condition("NameTaken")
        assert condition["status"] == "True"
        assert [one for one in before if one not in condition["message"]] == []
        return True

    eventually(named, what="all of them are named")
    assert kubectl.get("service", f"{NAME}-admin") is not None, "all else is made"
    assert kubectl.get("statefulset", f"{NAME}-broker") is None, "its pods would use what is taken"
    assert look(kubectl) == before

    for kind, name in FOREIGN:
        kubectl("delete", kind, name)
    cluster.settle()
    assert "NameTaken" not in {one["type"] for one in cluster.status()["conditions"]}

    pod = cluster.pod(1)["metadata"]["uid"]
    kubectl("delete", "bc", NAME, "--cascade=orphan")
    cluster.apply()
    owner = cluster.resource()["metadata"]["uid"]

    def taken_back() -> bool:
        cluster.settled()
        for kind, name in FOREIGN:
            if kind != "PersistentVolumeClaim":
                found = kubectl.json("get", kind, name)["metadata"]["ownerReferences"]
                assert [one["uid"] for one in found] == [owner], (kind, name)
        return True

    eventually(taken_back, deadline_s=60, what="the cluster has its objects again")
    assert cluster.pod(1)["metadata"]["uid"] == pod, "no broker restarts for it"
