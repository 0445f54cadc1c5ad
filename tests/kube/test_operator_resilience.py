"""What once stopped the operator for good, or for one cluster, on a real API server."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from quorate_operator.clients import access
from quorate_operator.clients.kube import Kube, KubeError
from quorate_testbed import charts, kube, product, versions
from quorate_testbed import cluster as clusters
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json

MADE_S = 180
BACK_S = 300
"""A watch of a namespace that is gone is tried again within a minute."""
ROCKET = "\N{ROCKET}"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
APART = {
    "podAntiAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": [
            {
                "topologyKey": "kubernetes.io/hostname",
                "labelSelector": {"matchLabels": {"quorate.dev/cluster": "crowd"}},
            }
        ]
    }
}


def test_any_text_arrives_and_a_refused_setting_with_it_is_reported(
    kubectl: kube.Kubectl, api: product.Api
) -> None:
    one = BrokerCluster(kubectl, api, "text", brokers=1)
    contact = {"example.com/contact": f"Streaming team {ROCKET}"}
    one.apply(template={"pod": {"metadata": {"annotations": contact}}})
    one.settle()
    assert contact.items() <= one.pod(1)["metadata"]["annotations"].items()
    kubectl.patch("bc", one.name, {"spec": {"config": {"log.retention.ms": ROCKET}}})

    def reported() -> bool:
        resource = one.resource()
        assert resource["status"]["observedGeneration"] == resource["metadata"]["generation"]
        assert ROCKET in one.condition("ConfigInSync")["message"], resource["status"]
        return True

    eventually(reported, deadline_s=MADE_S, what="the refused setting in the status")


@pytest.mark.full
def test_five_brokers_of_which_three_are_schedulable_can_be_scaled_to_three(
    kubectl: kube.Kubectl, api: product.Api
) -> None:
    crowd = BrokerCluster(kubectl, api, "crowd", brokers=5)
    crowd.apply(storage={"size": "64Mi"}, scheduling={"affinity": APART})

    def full() -> bool:
        phases = sorted(pod["status"]["phase"] for pod in crowd.pods("broker"))
        assert phases == ["Pending"] * 2 + ["Running"] * 3, phases
        return True

    eventually(full, deadline_s=MADE_S, what="three pods run, two find no place")
    kubectl.patch("bc", crowd.name, {"spec": {"replicas": 3}})
    assert crowd.settle()["readyText"] == "3/3"


@pytest.mark.full
def test_a_mistyped_storage_class_and_size_can_be_corrected(
    kubectl: kube.Kubectl, api: product.Api
) -> None:
    typo = BrokerCluster(kubectl, api, "typo", brokers=1)
    typo.apply(storage={"size": "64Mi", "class": "lokal"})
    eventually(lambda: claim(typo), deadline_s=MADE_S, what="a claim of the mistyped class")
    # The operator compares creation timestamps, which have a resolution of one second.
    seen_s = time.monotonic()
    eventually(lambda: time.monotonic() - seen_s > 1, what="the claim is one second old")
    kubectl("delete", "bc", typo.name, "--wait")
    eventually(lambda: not typo.pods(), deadline_s=MADE_S, what="its pods are gone")
    kubectl.apply(
        typo.manifest() | {"spec": typo.manifest()["spec"] | {"storage": {"size": "64Mi"}}}
    )
    typo.settle()

    with never_grown(kubectl, claim(typo)["spec"]["volumeName"]):
        kubectl.patch("bc", typo.name, {"spec": {"storage": {"size": "20Ti"}}})
        eventually(lambda: requested(typo) == "20Ti", deadline_s=MADE_S, what="20Ti asked for")
        kubectl.patch("bc", typo.name, {"spec": {"storage": {"size": "64Mi"}}})
        if versions.minor(kubectl.cluster.version()) >= 32:  # older versions reject a lower request
            eventually(lambda: requested(typo) != "20Ti", deadline_s=MADE_S, what="20Ti taken back")
        else:
            eventually(
                lambda: any(one["reason"] == "ExpansionNotCancelled" for one in typo.events()),
                deadline_s=MADE_S,
                what="a warning that the volume can still grow",
            )
        typo.settle()


def test_a_patch_for_an_object_that_was_replaced_is_a_conflict_and_no_refusal(
    cluster: clusters.Cluster, namespace: str
) -> None:
    async def story() -> KubeError:
        talker = Kube(await access.configuration({"KUBECONFIG": str(cluster.kubeconfig_path)}))
        metadata = {"name": "replaced", "namespace": namespace}
        try:
            await talker.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
            body = {"metadata": {"uid": "of-the-one-before", "labels": {"a": "b"}}}
            with pytest.raises(KubeError) as refused:
                await talker.merge("ConfigMap", namespace, "replaced", body)
            return refused.value
        finally:
            await talker.aclose()

    assert asyncio.run(story()).status == 409


def claim(one: BrokerCluster) -> Json:
    found = one.kubectl.list("pvc", f"quorate.dev/cluster={one.name}")
    assert len(found) == 1
    return found[0]


def requested(one: BrokerCluster) -> str:
    return str(claim(one)["spec"]["resources"]["requests"]["storage"])


@contextmanager
def never_grown(kubectl: kube.Kubectl, volume: str) -> Iterator[None]:
    """The driver knows nothing of that volume meanwhile, so that no growth is delivered."""
    found = kubectl.get("pv", volume)
    assert found is not None
    driver = found["metadata"]["annotations"][PROVISIONED_BY]
    kubectl("annotate", "pv", volume, f"{PROVISIONED_BY}-")
    try:
        yield
    finally:
        kubectl("annotate", "pv", volume, f"{PROVISIONED_BY}={driver}")


@pytest.mark.full
def test_two_releases_work_beside_each_other_and_outlive_a_deleted_namespace(
    kubectl: kube.Kubectl, operator: product.Operator, api: product.Api
) -> None:
    operator.scale(0)
    cluster, home = kubectl.cluster, kubectl.namespace
    with ExitStack() as stack:
        first, second, third = (
            stack.enter_context(kube.namespace(cluster, f"beside {name}"))
            for name in ("one", "two", "three")
        )
        install(stack, cluster, home, "kafka", first, second)
        install(stack, cluster, home, "other", third)
        for name in (first, third):
            made(BrokerCluster(kube.Kubectl(cluster, name), api, "own", brokers=1))
        cluster.kubectl("delete", "namespace", first, "--wait")
        made(BrokerCluster(kube.Kubectl(cluster, second), api, "own", brokers=1))
        metadata = {"name": first, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        kubectl.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        install(stack, cluster, home, "kafka", first, second)
        made(BrokerCluster(kube.Kubectl(cluster, first), api, "back", brokers=1))
        pods = kubectl.list("pods", "app.kubernetes.io/name=quorate-operator")
        assert [product.restarts(pod) for pod in pods] == [0, 0]


def install(
    stack: ExitStack, cluster: clusters.Cluster, home: str, release: str, *watched: str
) -> None:
    where = ("--namespace", home)
    stack.callback(cluster.helm, "uninstall", release, *where, "--ignore-not-found")
    cluster.helm(
        *("upgrade", "--install", release, str(charts.OPERATOR), *where, "--wait", "--timeout=2m"),
        *("--set=image.tag=dev", "--set=brokerImage.tag=dev", "--set=replicas=1"),
        f"--set=watchNamespaces={{{','.join(watched)}}}",
    )


def made(one: BrokerCluster) -> None:
    """By an operator that looks after its namespace."""
    one.apply(storage={"size": "64Mi"})
    eventually(
        one.stateful_set, deadline_s=BACK_S, what=f"a StatefulSet in {one.kubectl.namespace}"
    )
