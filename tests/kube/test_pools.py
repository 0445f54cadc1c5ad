"""Clusters move to other pools, and their clients notice nothing."""

import base64
import contextlib
import json
import pathlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate_testbed import (
    charts,
    extra_images,
    kube,
    load,
    operator_chaos,
    product,
    toolchains,
)
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json
from quorate_testbed.terminal import Shell
from quorate_testkit.broker import s3_server
from quorate_testkit.broker.kafka import kafka_jars
from quorate_testkit.operator import s3_pod

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

MOVED_S = 900
ZONE = "topology.kubernetes.io/zone"
ZONES = ("zone-1", "zone-2", "zone-3")
INTERNAL: Json = {"name": "internal", "port": 9092, "authentication": {"type": "none"}}
EXTERNAL: Json = {
    "name": "external",
    "port": 9094,
    "type": "nodeport",
    "tls": True,
    "authentication": {"type": "scram"},
}
SPEC: Json = {
    "tls": {"enabled": True},
    "listeners": [INTERNAL, EXTERNAL],
    "scaling": {"keepAddresses": "10s"},
    "storage": {"size": "256Mi", "retention": {"whenScaled": "Delete"}},
}
USER: Json = {
    "apiVersion": "quorate.dev/v1alpha1",
    "kind": "BrokerUser",
    "metadata": {"name": "far"},
    "spec": {"clusterRef": {"name": "moving"}, "authentication": {"type": "scram-sha-512"}},
}
WATCH_REPLICAS = """
import json, pathlib, sys, time
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

admin, fewest, seen = AdminClient({"bootstrap.servers": sys.argv[1], "log_level": 0}), 99, set()
while not pathlib.Path("/tmp/moved").exists():
    try:
        found = admin.list_topics(timeout=5).topics[sys.argv[2]].partitions.values()
    except KafkaException:
        continue
    # During an election, a broker reports neither a leader nor any in-sync replicas.
    known = (one.isrs if one.isrs or one.leader >= 0 else one.replicas for one in found)
    fewest = min(fewest, *map(len, known))
    last = sorted({replica for one in found for replica in one.replicas})
    seen.update(last)
    time.sleep(0.2)
print(json.dumps({"fewest": fewest, "seen": sorted(seen), "last": last}))
"""


@pytest.fixture
def other_class(kubectl: kube.Kubectl) -> Iterator[str]:
    """A second StorageClass, with the provisioner of the first."""
    first = kubectl.json("get", "storageclasses")["items"][0]
    kept = {
        name: first[name] for name in ("apiVersion", "kind", "provisioner", "volumeBindingMode")
    }
    name = f"{first['metadata']['name']}-{kubectl.namespace}"
    kubectl.apply(kept | {"metadata": {"name": name}})
    yield name
    kubectl("delete", "storageclass", name)


@contextlib.contextmanager
def watched_replicas(cluster: BrokerCluster, topic: str) -> Iterator[Json]:
    """Follows the replicas of a topic. The result is filled when the block ends."""
    found: Json = {}
    arguments = (WATCH_REPLICAS, cluster.bootstrap, topic)
    with ThreadPoolExecutor(1) as threads:
        result = threads.submit(cluster.client.python, *arguments, timeout_s=2 * MOVED_S)
        try:
            yield found
        finally:
            cluster.client.run("touch", "/tmp/moved")
    found |= result.result()


def read_binding(kubectl: kube.Kubectl) -> dict[str, str]:
    found = kubectl.get("secret", "far")
    assert found is not None
    return {name: base64.b64decode(text).decode() for name, text in found["data"].items()}


def test_a_move_to_another_class_fails_no_send_and_keeps_all_replicas_in_sync(
    kubectl: kube.Kubectl, api: product.Api, operator: product.Operator, other_class: str
) -> None:
    cluster = BrokerCluster(kubectl, api, "moving")
    cluster.apply(**SPEC)
    kubectl.apply(USER)
    cluster.client.start()
    cluster.settle()
    binding = eventually(lambda: read_binding(kubectl), deadline_s=300, what="the user's Secret")
    eventually(
        lambda: cluster.condition("ListenersReady")["status"] == "True",
        deadline_s=300,
        what="the brokers advertise their node ports",
    )
    security = {"user": "far", "password": binding["password"], "ca": binding["ca.crt"]}
    records = load.Load(cluster.client, "far")
    records.start(read_binding(kubectl)["bootstrapServers"], load.DEFAULT_PATIENCE_S, security)
    records.goes_on()

    def moved() -> Json:
        status = cluster.settled()
        claims = {one["metadata"]["name"]: one["spec"] for one in kubectl.list("pvc")}
        assert sorted(claims) == [f"data-moving-broker-fast-{n}" for n in (10, 11, 12)]
        assert {one["storageClassName"] for one in claims.values()} == {other_class}
        return status

    storage = {"size": "256Mi", "class": other_class}
    pool = {"name": "fast", "firstNodeId": 11, "replicas": 3, "storage": storage}
    with (
        watched_replicas(cluster, "far") as replicas,
        cluster.statuses() as statuses,
        operator_chaos.operator_chaos(kubectl.cluster, operator.kubectl.namespace, 5) as chaos,
    ):
        cluster.apply(**SPEC, replicas=0, pools=[pool])
        status = eventually(moved, deadline_s=MOVED_S, what="all data is in the new pool")
    print(records.finish(), replicas, f"{chaos.kills} kills")

    assert chaos.kills > 0
    assert replicas == {"fewest": 3, "seen": [1, 2, 3, 11, 12, 13], "last": [11, 12, 13]}
    assert [(one["nodeId"], one["pool"]) for one in status["nodes"]] == [
        (number, "fast") for number in (11, 12, 13)
    ]
    assert not [one for one in statuses if product.condition(one, "Stalled")["status"] == "True"]
    assert not cluster.restart_events()

    def allows_one_eviction() -> bool:
        budget = kubectl.get("pdb", "moving-broker") or {}
        counts = budget["spec"].get("minAvailable"), budget["status"]["disruptionsAllowed"]
        return counts == (2, 1)

    eventually(allows_one_eviction, deadline_s=120, what="the budget counts the pool's brokers")
    kubectl("patch", "statefulset", "moving-broker", "-p", '{"spec": {"ordinals": {"start": 5}}}')
    eventually(
        lambda: cluster.stateful_set("broker")["spec"]["ordinals"] == {"start": 0},
        deadline_s=120,
        what="the first ordinal is restored",
    )

    # The first seeds are gone, so the new brokers have to find each other after their restarts.
    with cluster.load("rolled", per_second=load.LIGHT) as rolled:
        cluster.apply(
            **SPEC, replicas=0, pools=[pool | {"resources": {"requests": {"cpu": "20m"}}}]
        )
        eventually(
            lambda: cluster.settled() and len(cluster.restart_events()) == len(status["nodes"]),
            deadline_s=MOVED_S,
            what="the pool's brokers have restarted",
        )
        rolled.finish()


def declare_topic(cluster: BrokerCluster, name: str, **spec: object) -> None:
    kind = {"apiVersion": "quorate.dev/v1alpha1", "kind": "BrokerTopic"}
    declared = {"clusterRef": {"name": cluster.name}, **spec}
    cluster.kubectl.apply({**kind, "metadata": {"name": name}, "spec": declared})
    ready = ("--for=condition=Ready", "--timeout=300s")
    cluster.kubectl("wait", f"brokertopic/{name}", *ready, timeout_s=330)
    eventually(cluster.reached, deadline_s=300, what="the bootstrap Service")


def wait_for_brokers(cluster: BrokerCluster, *node_ids: int) -> Json:
    def consists_of_them() -> Json:
        status = cluster.settled()
        assert tuple(one["nodeId"] for one in status["nodes"]) == node_ids
        assert "scaling" not in status
        return status

    what = f"the brokers {node_ids}"
    return eventually(consists_of_them, deadline_s=MOVED_S, every_s=2, what=what)


def test_an_idle_java_3_producer_writes_again_after_its_only_broker_has_moved(
    kubectl: kube.Kubectl, api: product.Api, tmp_path: pathlib.Path
) -> None:
    cluster = BrokerCluster(kubectl, api, "single", brokers=1)
    cluster.apply()
    cluster.client.start()
    toolchains.require(*toolchains.JAVA)
    folder = kafka_jars.fetch(kafka_jars.KAFKA_3_POM)
    jars = [*folder.glob("kafka-clients-*.jar"), *folder.glob("slf4j-api-*.jar")]
    source = pathlib.Path(__file__).with_name("Idle.java")
    extra_images.load_java([source], jars, kubectl.cluster, tmp_path)
    java = kube.ClientPod(kubectl, "java", extra_images.JAVA)
    java.start()
    cluster.settle()
    declare_topic(cluster, "idle", partitions=1, replicas=1)
    pool = {"name": "fast", "firstNodeId": 11, "replicas": 1, "storage": {"size": "256Mi"}}
    with ThreadPoolExecutor(1) as threads, cluster.statuses() as statuses:
        command = ("java", "Idle", cluster.bootstrap, "idle")
        printed = threads.submit(java.run, *command, timeout_s=2 * MOVED_S)
        try:
            java.run("sh", "-c", "until [ -e /tmp/idle ]; do sleep 1; done", timeout_s=300)
            cluster.apply(replicas=0, pools=[pool])
            wait_for_brokers(cluster, 11)
        finally:
            java.run("touch", "/tmp/moved")
    assert kube.last_line(printed.result()) == [kafka_jars.version(kafka_jars.KAFKA_3_POM), 0, 1]
    phases = {one["scaling"]["phase"] for one in statuses if "scaling" in one}
    assert phases >= {"Joining", "KeepingAddresses", "Releasing"}
    assert not [one for one in statuses if product.condition(one, "Stalled")["status"] == "True"]
    claim = kubectl.json("get", "pvc", "data-single-broker-0")
    assert "quorate.dev/drained" in claim["metadata"]["annotations"]


def test_a_release_with_racks_and_an_object_store_moves_and_is_reverted_in_git(
    kubectl: kube.Kubectl, api: product.Api, tmp_path: pathlib.Path
) -> None:
    cluster = BrokerCluster(kubectl, api, "zoned")
    count = "200"

    def release(values: Json) -> None:
        path = tmp_path / "values.json"
        path.write_text(json.dumps(values))
        words = ("upgrade", "--install", cluster.name, str(charts.CLUSTER), f"--values={path}")
        kubectl.cluster.helm(*words, "--namespace", kubectl.namespace)

    def has_remote_records() -> bool:
        command = f"quorate --cluster {cluster.name} topics storage tiered -o json"
        found = json.loads(Shell(kubectl, tmp_path).run(command))["partitions"]
        return all(one["local_start_offset"] > one["start_offset"] for one in found)

    def write(first: str) -> None:
        script = kube.script("produce.py")
        written = cluster.client.python(script, cluster.bootstrap, "tiered", first, count)
        assert written["acknowledged"] == int(count)

    def check(node_ids: tuple[int, ...], records: int) -> None:
        status = wait_for_brokers(cluster, *node_ids)
        assert {one["rack"] for one in status["nodes"]} == set(ZONES)
        assert status["singlePointsOfFailure"] == []
        assert "TieredStorageFailing" not in [one["type"] for one in status["conditions"]]
        script = kube.script("consume.py")
        read = cluster.client.python(script, cluster.bootstrap, "tiered", str(records))
        assert read["different"] == records

    with s3_pod.running(kubectl.cluster) as store:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "object-store"}}
        kubectl.apply(secret | {"stringData": dict(s3_server.KEYS)})
        values = {
            "storage": {"size": "256Mi"},
            "listeners": cluster.manifest()["spec"]["listeners"],
            "rack": {"topologyKey": ZONE},
            "scaling": {"keepAddresses": "10s"},
            "objectStore": {
                "url": f"s3://{s3_server.BUCKET}/zoned",
                "region": "us-east-1",
                "endpoint": f"http://{s3_pod.LOOPBACK}",
                "credentials": {"source": "Secret", "secretName": "object-store"},
            },
            "template": {"pod": {"spec": {"containers": [s3_pod.relay(s3_pod.LOOPBACK, store)]}}},
        }
        release(values)
        cluster.client.start()
        wait_for_brokers(cluster, 1, 2, 3)
        tiered = {"remote.storage.enable": True, "local.retention.ms": 1, "segment.ms": 2_000}
        declare_topic(cluster, "tiered", partitions=3, replicas=3, config=tiered)
        write("0")
        eventually(has_remote_records, deadline_s=300, every_s=5, what="records in the store")

        pools = [
            {"name": zone, "firstNodeId": 10 * number + 1, "replicas": 1}
            | {"storage": {"size": "256Mi"}, "scheduling": {"nodeSelector": {ZONE: zone}}}
            for number, zone in enumerate(ZONES, 1)
        ]
        with cluster.load("moving", per_second=load.LIGHT) as records:
            release(values | {"replicas": 0, "pools": pools})
            check((11, 21, 31), int(count))
            write(count)
            release(values)
            check((1, 2, 3), 2 * int(count))
            records.finish()
    assert not cluster.restart_events()
