"""examples/autoscaling.yaml: as many flanking nodes as the work asks for, beside a sidecar that
requests no CPU, as a service mesh adds them."""

import pytest
import yaml

from quorate_testbed import kube, metrics_api, paths
from quorate_testbed.polling import eventually
from quorate_testbed.product import condition

EXAMPLE = paths.REPOSITORY / "examples" / "autoscaling.yaml"
SIDECAR = {"name": "sidecar", "image": kube.CLIENT_IMAGE}
MEASURED_S = 240
"""Pods are there and ready, the kubelet has measured them twice, the autoscaler has asked."""
WORK = """
import http.client, sys, time
end = time.monotonic() + float(sys.argv[2])
connection = http.client.HTTPConnection(sys.argv[1], 8082, timeout=10)
while time.monotonic() < end:
    connection.request("GET", "/topics")
    connection.getresponse().read()
"""
"""One request after the other, for so many seconds."""
WORKED_S = 5


@pytest.mark.alone
@pytest.mark.full
def test_the_autoscaler_adds_flanking_nodes_under_load(
    kubectl: kube.Kubectl, client_pod: kube.ClientPod
) -> None:
    example = yaml.safe_load(EXAMPLE.read_text(encoding="utf-8"))
    name = example["metadata"]["name"]
    example["spec"] |= {"replicas": 1, "storage": {"size": "256Mi"}}
    example["spec"]["flanking"]["containers"] = [SIDECAR]
    example["spec"]["flanking"]["autoscaling"]["maxReplicas"] = 2  # for this machine's sake

    def autoscaler() -> kube.Json:
        found = kubectl.get("hpa", f"{name}-flanking")
        assert found is not None, "no autoscaler yet"
        return found

    def measured() -> bool:
        active = condition(autoscaler().get("status", {}), "ScalingActive")
        assert active["status"] == "True", active
        return True

    def grown() -> bool:
        client_pod.python(WORK, f"{name}-flanking-0.{name}-brokers", str(WORKED_S))
        status = autoscaler()["status"]
        assert status["desiredReplicas"] == 2, status
        return True

    def joined() -> bool:
        found = kubectl.get("brokercluster", name)
        assert found is not None
        nodes = [one for one in found["status"]["nodes"] if one["role"] == "flanking"]
        assert [one["ready"] for one in nodes] == [True, True], nodes
        return True

    with metrics_api.serving(kubectl):
        kubectl.apply(example)
        eventually(measured, deadline_s=MEASURED_S, what="the autoscaler has figures")
        eventually(grown, deadline_s=MEASURED_S, what="the autoscaler asks for another node")
        eventually(joined, deadline_s=MEASURED_S, what="it serves")
