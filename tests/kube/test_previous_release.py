"""The previous release's operator and brokers are upgraded, and rolled back, under load.

The test has an operator of its own, so other tests can run meanwhile.
"""

import contextlib
import json
import pathlib
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor

import pytest

from quorate_testbed import charts, extra_images, kube
from quorate_testbed.load import LIGHT
from quorate_testbed.polling import eventually
from quorate_testbed.product import SETTLED_S, Api, BrokerCluster, Json, restarts
from quorate_testkit.broker import repository

PREVIOUS = repository.PREVIOUS_RELEASE.commit
PREVIOUS_LEVEL = repository.PREVIOUS_RELEASE.feature_level
RELEASE = "upgraded-quorate-operator"
LISTENER = {"name": "internal", "port": 9092, "authentication": {"type": "none"}}
PEERS = [{"podSelector": {}}]
LABELS = {"metadata": {"labels": {"team": "shop"}}}
LABELLED = ("service", "serviceAccount", "persistentVolumeClaim", "podDisruptionBudget")
FIRST: Json = {"listeners": [LISTENER], "metadataVersion": PREVIOUS_LEVEL}
WITHOUT_RESTART: Json = {
    "declarations": [{"namespace": "payments", "topicPrefixes": ["pay."]}],
    "scaling": {"timeout": "2h"},
    "updateStrategy": {"timeoutPerNode": "20m"},
    "logging": {"level": "warning"},
    "config": {"num.partitions": "3"},
    "balancer": {"mode": "advise"},
    "disruption": {"pdb": "None"},
    "storage": {
        "size": "256Mi",
        "maxSize": "1Gi",
        "fullPolicy": "DropOldest",
        "unbindAfter": "1h",
        "retention": {"whenScaled": "Delete"},
    },
    "networkPolicy": "None",
    "networkPolicyPeers": {"metrics": PEERS},
    "listeners": [LISTENER | {"networkPolicyPeers": PEERS}],
    "template": dict.fromkeys(LABELLED, LABELS),
}
"""A value for each field that concerns no pod of a cluster without an object store."""
POST = """
import http.client, json, os, sys, time
statuses = []
is_last = False
while not is_last:
    time.sleep(0.2)
    connection = http.client.HTTPConnection(sys.argv[1], timeout=5)
    try:
        connection.connect()
    except OSError:
        continue
    is_last = os.path.exists("/tmp/upgraded")
    connection.sock.settimeout(60)
    try:
        connection.request("POST", sys.argv[2], b"{}", {"content-type": "application/json"})
        statuses.append(connection.getresponse().status)
    except ConnectionResetError:
        statuses.append("reset")
    except OSError as error:
        statuses.append(repr(error))
    connection.close()
print(json.dumps(statuses))
"""


@pytest.fixture
def previous_chart(kubectl: kube.Kubectl, tmp_path: pathlib.Path) -> Iterator[pathlib.Path]:
    """Loads the release's images."""
    source = extra_images.load_release(PREVIOUS, ("broker", "operator"), kubectl.cluster, tmp_path)
    with contextlib.ExitStack() as cleanup:
        where = ("--namespace", kubectl.namespace, "--ignore-not-found")
        cleanup.callback(kubectl.cluster.helm, "uninstall", RELEASE, *where)
        cleanup.callback(kubectl, "delete", "brokerclusters", "--all", "--wait=false")
        yield source / "charts" / charts.OPERATOR.name


def run_operator(kubectl: kube.Kubectl, chart: pathlib.Path, tag: str) -> None:
    """Installs or upgrades an operator that watches only this namespace."""
    values = (f"image.tag={tag}", f"brokerImage.tag={tag}", "replicas=1")
    values += (f"watchNamespaces={{{kubectl.namespace}}}", "resources.requests.cpu=1m")
    values += (f"secretNamespaces={{{kubectl.namespace}}}",)
    values += tuple(f"defaultRequests.{role}.cpu=1m" for role in ("broker", "flanking"))
    words = ("upgrade", "--install", RELEASE, str(chart), "--namespace", kubectl.namespace)
    kubectl.cluster.helm(*words, *(f"--set={one}" for one in values))

    def is_active() -> bool:
        (pod, *others) = kubectl.list("pods", f"app.kubernetes.io/instance={RELEASE}") or [{}]
        assert pod
        assert not others
        assert pod["spec"]["containers"][0]["image"].endswith(f":{tag}")
        path = f"/apis/coordination.k8s.io/v1/namespaces/{kubectl.namespace}/leases/{RELEASE}"
        lease = kubectl.cluster.read(path) or {"spec": {}}
        return bool(lease["spec"].get("holderIdentity", "").startswith(pod["metadata"]["name"]))

    eventually(is_active, deadline_s=SETTLED_S, every_s=0.5, what=f"only the operator {tag} runs")


def create(cluster: BrokerCluster) -> None:
    """Creates the cluster for the test's operator. The operator of all namespaces may claim it
    first, but creates no pod while it is paused."""
    cluster.apply(**FIRST, paused=True)
    eventually(lambda: cluster.status().get("conditions"), deadline_s=SETTLED_S, what="a status")
    status = {"operator": f"{cluster.kubectl.namespace}/{RELEASE}"}
    patch = json.dumps([{"op": "replace", "path": "/status", "value": status}])
    cluster.kubectl("patch", "bc", cluster.name, "--subresource=status", "--type=json", "-p", patch)


def list_lives(cluster: BrokerCluster) -> set[tuple[str, int]]:
    return {(pod["metadata"]["uid"], restarts(pod)) for pod in cluster.pods()}


def roll_out(cluster: BrokerCluster, tag: str, **spec: object) -> None:
    """Replaces the spec, and waits as the guide does. By then, all brokers must run that image."""

    def runs_image(role: str) -> bool:
        images = {pod["spec"]["containers"][0]["image"] for pod in cluster.pods(role)}
        assert images == {f"quorate-broker:{tag}"}
        return True

    cluster.apply(**FIRST | spec)
    wait = ("--for=condition=Reconciling=False", f"--timeout={SETTLED_S}s")
    cluster.kubectl("wait", f"bc/{cluster.name}", *wait, timeout_s=2 * SETTLED_S)
    assert runs_image("broker")
    eventually(lambda: runs_image("flanking"), deadline_s=SETTLED_S, what="the flanking node")
    status = cluster.settle()
    assert cluster.condition("UpToDate")["status"] == "True"
    assert status["operator"].endswith(RELEASE)
    assert status["metadataVersion"] == PREVIOUS_LEVEL


def edit_without_restart(cluster: BrokerCluster, **spec: object) -> None:
    def list_templates() -> list[Json]:
        return [cluster.stateful_set(role)["spec"]["template"] for role in ("broker", "flanking")]

    before = list_lives(cluster), list_templates()
    for fields in (WITHOUT_RESTART, {}):
        roll_out(cluster, PREVIOUS, **spec, **fields)
        assert (list_lives(cluster), list_templates()) == before


def is_closed(cluster: BrokerCluster) -> bool:
    config = cluster.kubectl.get("configmap", f"{cluster.name}-config") or {}
    mode = config["metadata"].get("annotations", {}).get("quorate.dev/rpc-ssl-mode")
    return bool(mode == "require")


@contextlib.contextmanager
def posting(cluster: BrokerCluster) -> Iterator[Future[str]]:
    """Writes over plain HTTP during the block. The result lists the statuses of all requests that
    were sent, the last of them after the block. A Service still leads to a stopped pod for a
    moment. A connection is then refused or times out, and the client connects again."""
    cluster.kubectl("exec", cluster.pod_of(1), "--", "quorate", "topics", "create", "posted")
    with ThreadPoolExecutor(1) as threads:
        command = ("python3", "-c", POST, f"{cluster.name}-proxy:8082", "/topics/posted/records")
        try:
            yield threads.submit(cluster.client.run, *command, timeout_s=4 * SETTLED_S)
        finally:
            cluster.client.run("touch", "/tmp/upgraded")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("rollback", ["brokers", pytest.param("all", marks=pytest.mark.full)])
def test_an_upgrade_and_its_rollback_restart_only_what_they_must(
    kubectl: kube.Kubectl, api: Api, previous_chart: pathlib.Path, rollback: str
) -> None:
    cluster = BrokerCluster(kubectl, api, "aged", flanking=2)
    run_operator(kubectl, previous_chart, PREVIOUS)
    create(cluster)
    cluster.apply(**FIRST)
    cluster.client.start()
    cluster.settle()
    eventually(cluster.reached, deadline_s=120, what="the brokers are reached from a pod")
    with cluster.load("aged", per_second=LIGHT) as load:
        with posting(cluster) as posted:
            run_operator(kubectl, charts.OPERATOR, "dev")
            eventually(lambda: is_closed(cluster), deadline_s=2 * SETTLED_S, what="mutual TLS")
            cluster.settle()
        statuses = json.loads(posted.result())
        assert set(statuses) - {"reset"} == {200}, "no request over HTTP has failed"
        # A stopping pod of 0.7.0 resets the connections whose request it has not read yet, whether
        # it has accepted them or not. Later versions answer them: see `web.serve`.
        assert statuses.count("reset") <= len(cluster.pods("flanking"))
        assert statuses[-1] == 200
        load.goes_on()
        edit_without_restart(cluster)

        roll_out(cluster, "dev", version="dev")
        load.goes_on()
        roll_out(cluster, PREVIOUS, version=PREVIOUS)
        load.goes_on()
        edit_without_restart(cluster, version=PREVIOUS)
        if rollback == "all":
            tls = {"enabled": True, "httpProxy": "Disabled"}
            roll_out(cluster, PREVIOUS, version=PREVIOUS, tls=tls)
            run_operator(kubectl, previous_chart, PREVIOUS)
            roll_out(cluster, PREVIOUS, version=PREVIOUS, tls=tls, scaling={"timeout": "3h"})
        load.finish()
    assert not any(count for _, count in list_lives(cluster)), "no container has crashed"
    assert not [one for one in cluster.events() if "CrashLoopBackOff" in one.get("note", "")]
