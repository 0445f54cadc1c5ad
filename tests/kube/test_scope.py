"""The operator reads and writes only the namespaces that it is configured to watch."""

import contextlib
import json
from collections.abc import Iterator

import pytest

from quorate_testbed import charts, kube, product
from quorate_testbed import cluster as clusters
from quorate_testbed.polling import eventually
from quorate_testbed.product import Api, BrokerCluster
from quorate_testbed.shell import CommandError

READY_S = 240
MADE = "statefulsets,services,configmaps,pods,persistentvolumeclaims,controllerrevisions,events"
LISTENERS = [
    {"name": "open", "port": 9092, "authentication": {"type": "none"}},
    {"name": "users", "port": 9093, "authentication": {"type": "scram"}},
]


@contextlib.contextmanager
def installed(
    cluster: clusters.Cluster, namespace: str, *watched: str, secrets: tuple[str, ...] = ()
) -> Iterator[None]:
    """A second release of the chart, with rights in those namespaces only."""
    where = ("--namespace", namespace, "--wait", "--timeout=2m")
    try:
        cluster.helm(
            *("install", "quorate-operator", str(charts.OPERATOR), *where),
            *("--set=image.tag=dev", "--set=brokerImage.tag=dev", "--set=replicas=1"),
            f"--set=watchNamespaces={{{','.join(watched)}}}",
            f"--set-json=secretNamespaces={json.dumps(secrets)}",
        )
        yield
    finally:
        cluster.helm("uninstall", "quorate-operator", *where, "--ignore-not-found")


@pytest.mark.full
def test_an_operator_for_two_namespaces_touches_nothing_in_a_third(
    kubectl: kube.Kubectl, operator: product.Operator, api: Api
) -> None:
    cluster, home = kubectl.cluster, kubectl.namespace
    operator.scale(0)
    with contextlib.ExitStack() as stack:
        names = [
            stack.enter_context(kube.namespace(cluster, f"scope {each}"))
            for each in ("one", "two", "three")
        ]
        stack.enter_context(installed(cluster, home, *names[:2]))
        every = [
            BrokerCluster(kube.Kubectl(cluster, name), api, "own", brokers=1) for name in names
        ]
        for one in every:
            one.apply()
        for one in every[:2]:
            eventually(one.settled, deadline_s=READY_S, what=f"{one.kubectl.namespace} settled")
        assert every[2].resource()["status"] == {"observedGeneration": -1}, "the CRD's default"
        found = every[2].kubectl("get", MADE, "--output=name", "--ignore-not-found").split()
        assert found == ["configmap/kube-root-ca.crt"], "which every namespace has"
        for name, may in zip(names, ("yes", "yes", "no"), strict=True):
            assert allowed(cluster, home, name) == may
    assert allowed(cluster, home, "default") == "no"


@pytest.mark.full
def test_watched_namespaces_can_be_deleted_and_the_release_can_still_be_upgraded(
    kubectl: kube.Kubectl, operator: product.Operator, api: Api
) -> None:
    cluster, home = kubectl.cluster, kubectl.namespace
    operator.scale(0)
    with contextlib.ExitStack() as stack:
        shop, team = (stack.enter_context(kube.namespace(cluster, one)) for one in ("shop", "team"))
        stack.enter_context(installed(cluster, home, home, shop, team, secrets=(shop, team)))
        made = BrokerCluster(kube.Kubectl(cluster, shop), api, "own", brokers=1)
        made.apply(
            listeners=LISTENERS,
            declarations=[{"namespace": team, "userPrefixes": [""], "topicPrefixes": [""]}],
        )
        for namespace in (shop, team):
            declare(kube.Kubectl(cluster, namespace), made)

        def names() -> set[str]:
            several = (one for what in ("users", "topics") for one in made.admin(1, f"/v1/{what}"))
            return {one["name"] for one in several}

        assert names() >= {shop, team}
        cluster.kubectl("delete", "namespace", team, "--timeout=100s")
        eventually(lambda: team not in names(), deadline_s=READY_S, what="user and topic deleted")
        assert shop in names()
        cluster.kubectl("delete", "namespace", shop, "--timeout=100s")
        notes = cluster.helm(
            *("upgrade", "quorate-operator", str(charts.OPERATOR), "--namespace", home),
            "--reset-then-reuse-values",
        )
        assert f"no Role there: {shop}, {team}." in notes


def declare(kubectl: kube.Kubectl, made: BrokerCluster) -> None:
    """A user and a topic with the name of the namespace, both with a finalizer."""
    reference = {"clusterRef": {"name": made.name, "namespace": made.kubectl.namespace}}
    common = {"apiVersion": "quorate.dev/v1alpha1", "metadata": {"name": kubectl.namespace}}
    authentication = {"authentication": {"type": "scram-sha-512"}}
    kubectl.apply(
        {**common, "kind": "BrokerUser", "spec": {**reference, **authentication}},
        {**common, "kind": "BrokerTopic", "spec": {**reference, "whenDeleted": "Delete"}},
    )
    waited = ("--all", "--for=condition=Ready", f"--timeout={READY_S}s")
    kubectl("wait", "brokerusers.quorate.dev,brokertopics", *waited, timeout_s=2 * READY_S)


def allowed(cluster: clusters.Cluster, home: str, namespace: str) -> str:
    account = f"system:serviceaccount:{home}:quorate-operator"
    asked = ("auth", "can-i", "list", "brokerclusters.quorate.dev", f"--namespace={namespace}")
    try:
        return cluster.kubectl(*asked, f"--as={account}").strip()
    except CommandError as error:
        return "no" if "no" in str(error) else str(error)
