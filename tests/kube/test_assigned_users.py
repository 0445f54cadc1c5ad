"""Brokers where the platform assigns the users of pods, as OpenShift does."""

from collections.abc import Iterator

import pytest

from quorate_testbed import kube, product
from quorate_testbed.product import BrokerCluster, Json

GROUP = "security.openshift.io"
PLURAL = "securitycontextconstraints"
KIND: Json = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": f"{PLURAL}.{GROUP}"},
    "spec": {
        "group": GROUP,
        "scope": "Cluster",
        "names": {"plural": PLURAL, "singular": PLURAL, "kind": "SecurityContextConstraints"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object"}},
            }
        ],
    },
}
ASSIGNED = 1_000_650_000
SECURITY = {"runAsUser": ASSIGNED, "fsGroup": ASSIGNED}
"""What the platform writes into each pod, here by the spec: the group stays that of the image for a
user that it does not know, 0."""
PRINT_IDS = "import os; print(os.getuid(), os.getgid())"


@pytest.fixture
def openshift(kubectl: kube.Kubectl, operator: product.Operator) -> Iterator[None]:
    """An operator that finds the API group. It looks when it begins."""
    kubectl.apply(KIND)
    kube.wait_established(kubectl.cluster, KIND["metadata"]["name"])
    try:
        operator.scale(0)
        operator.scale(1)
        yield
    finally:
        kubectl("delete", "crd", KIND["metadata"]["name"])
        operator.scale(0)


@pytest.mark.usefixtures("openshift")
def test_nodes_run_as_any_user_with_group_0(kubectl: kube.Kubectl, api: product.Api) -> None:
    one = BrokerCluster(kubectl, api, "any", brokers=1, flanking=1)
    one.apply(storage={"size": "64Mi"}, template={"pod": {"spec": {"securityContext": SECURITY}}})
    one.settle()
    for pod in one.pods():
        security = pod["spec"]["securityContext"]
        assert {name: security.get(name) for name in ("runAsUser", "runAsGroup", "fsGroup")} == {
            "runAsUser": ASSIGNED,
            "runAsGroup": None,
            "fsGroup": ASSIGNED,
        }
        said = kubectl("exec", pod["metadata"]["name"], "--", "python3", "-c", PRINT_IDS)
        assert said.split() == [str(ASSIGNED), "0"]
