"""Wraps kubectl with JSON input and output for one namespace, and runs a Kafka client pod.

The demo and the tests share this module. `ClientPod` runs Python in a pod, where the brokers' names
resolve and their addresses are reachable, as they are for a user's Kafka client.
"""

import contextlib
import functools
import json
import re
import urllib.parse
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from importlib import resources
from typing import Any

from quorate_testbed import cluster
from quorate_testbed.polling import eventually

Json = dict[str, Any]
GONE_S = 90
READY_S = 180
ESTABLISHED_S = 300
CLIENT_IMAGE = "quorate-client:dev"
OF_TESTS = "t-"
"""The prefix of the names of test namespaces."""
_EXIT_WITHOUT_CLEANUP = """
import atexit, os, sys
atexit.register(os._exit, 0)
atexit.register(sys.stdout.flush)
"""
"""The last lines of every script in a client pod. A normal exit frees OpenSSL's state while
librdkafka's threads may still be connecting, which can crash a script that has succeeded."""
_CORE, _OURS = "/api/v1/namespaces/{}", "/apis/quorate.dev/v1alpha1/namespaces/{}"
COLLECTIONS = {
    "namespace": "/api/v1/namespaces",
    **dict.fromkeys(("pod", "pods"), f"{_CORE}/pods"),
    "pvc": f"{_CORE}/persistentvolumeclaims",
    **{kind: f"{_CORE}/{kind}s" for kind in ("configmap", "secret", "service", "serviceaccount")},
    **{
        kind: f"{_OURS}/{kind}s"
        for kind in ("brokercluster", "brokertopic", "brokeruser", "brokerbackup", "brokermirror")
    },
    "hpa": "/apis/autoscaling/v2/namespaces/{}/horizontalpodautoscalers",
}
"""The API paths of the kinds that tests poll: these are read without starting kubectl."""


@dataclass(frozen=True, slots=True)
class Kubectl:
    """kubectl for one namespace of one cluster. Calling the object returns kubectl's output."""

    cluster: cluster.Cluster
    namespace: str

    def __call__(self, *args: str, stdin: str | None = None, timeout_s: float = 120) -> str:
        return self.cluster.kubectl(
            "--namespace", self.namespace, *args, stdin=stdin, timeout_s=timeout_s
        )

    def json(self, *args: str) -> Json:
        """Returns the parsed output of `kubectl … --output=json`."""
        found: Json = json.loads(self(*args, "--output=json"))
        return found

    def get(self, kind: str, name: str) -> Json | None:
        """Returns the object, or None if it does not exist."""
        if kind in COLLECTIONS:
            one = self.cluster.read(f"{COLLECTIONS[kind].format(self.namespace)}/{name}")
            return one and _without_managers(one)
        text = self("get", kind, name, "--ignore-not-found", "--output=json")
        found: Json | None = json.loads(text) if text.strip() else None
        return found

    def list(self, kind: str, selector: str = "") -> list[Json]:
        if kind in COLLECTIONS:
            query = urllib.parse.urlencode({"labelSelector": selector})
            found = self.cluster.read(f"{COLLECTIONS[kind].format(self.namespace)}?{query}")
            if found is not None:
                head = {"apiVersion": found["apiVersion"], "kind": found["kind"][: -len("List")]}
                return [head | _without_managers(one) for one in found["items"]]
        items: list[Json] = self.json("get", kind, f"--selector={selector}")["items"]
        return items

    def apply(self, *objects: Mapping[str, Any]) -> None:
        listed = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
        self("apply", "--filename=-", stdin=json.dumps(listed))

    def apply_text(self, text: str) -> None:
        self("apply", "--filename=-", stdin=text)

    def patch(self, kind: str, name: str, change: Mapping[str, Any]) -> None:
        """Applies a merge patch."""
        self("patch", kind, name, "--type=merge", f"--patch={json.dumps(change)}")

    def delete_pods(self, *names: str, grace_s: int | None = None) -> None:
        """Deletes these pods and waits until they are gone. New pods may have taken their names.

        A pod that was already terminating is not an error. kubectl's own wait is not used, because
        it may miss the deletion and wait forever if a StatefulSet recreates the pod immediately.
        """
        old = {pod["metadata"]["uid"] for pod in self.list("pods") if _name(pod) in names}
        grace = [] if grace_s is None else [f"--grace-period={grace_s}"]
        self("delete", "pods", *names, *grace, "--wait=false", "--ignore-not-found")

        def gone() -> bool:
            left = [_name(pod) for pod in self.list("pods") if pod["metadata"]["uid"] in old]
            assert not left, left
            return True

        eventually(gone, deadline_s=GONE_S, what=f"{', '.join(names)} gone")


def _without_managers(item: Json) -> Json:
    """Returns the object without `managedFields`, as kubectl shows it."""
    item["metadata"].pop("managedFields", None)
    return item


def _name(item: Json) -> str:
    name: str = item["metadata"]["name"]
    return name


def wait_established(cluster: cluster.Cluster, *names: str) -> None:
    """Waits until the named CustomResourceDefinitions (by default, all) are Established.

    `kubectl wait` is not used, because it fails while the conditions of a new definition are null.
    """

    def established() -> bool:
        found = json.loads(cluster.kubectl("get", "crd", *names, "--output=json"))
        for one in found.get("items", [found]):
            conditions = one.get("status", {}).get("conditions") or []
            true = [each["type"] for each in conditions if each["status"] == "True"]
            assert "Established" in true, f"{_name(one)} has the conditions {conditions}"
        return True

    eventually(established, deadline_s=ESTABLISHED_S, what="established definitions")


@contextlib.contextmanager
def namespace(cluster: cluster.Cluster, test: str) -> Iterator[str]:
    """Creates a namespace that is named after a test, with the restricted Pod Security Standard.

    The name ends with a checksum, because long test names may share a prefix, and waiting for
    another test's namespace to be deleted takes ten seconds.

    If a killed run left a namespace of that name, this first waits until it is deleted. At the end
    the deletion is only started, and the pods are killed immediately to free the machine.
    """
    words = re.sub(r"[^a-z0-9]+", "-", test.removeprefix("test_").lower())
    name = f"{OF_TESTS}{words[:40].strip('-')}-{zlib.crc32(test.encode()):08x}"
    kubectl = Kubectl(cluster, name)
    _end_namespace(kubectl)
    gone = functools.partial(_gone, kubectl)
    eventually(gone, deadline_s=GONE_S, what=f"namespace {name} of an older run gone")
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    metadata = {"name": name, "labels": labels}
    kubectl.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    account = functools.partial(kubectl.get, "serviceaccount", "default")
    eventually(account, what=f"the account of pods in {name}")
    try:
        yield name
    finally:
        _end_namespace(kubectl)


def _gone(kubectl: Kubectl) -> bool:
    return kubectl.get("namespace", kubectl.namespace) is None


def _end_namespace(kubectl: Kubectl) -> None:
    """Starts to delete the namespace, so that no pod can be recreated, and kills its pods."""
    if not _gone(kubectl):
        kubectl("delete", "namespace", kubectl.namespace, "--ignore-not-found", "--wait=false")
        kubectl("delete", "pods", "--all", "--grace-period=0", "--force", "--wait=false")


@dataclass(frozen=True, slots=True)
class ClientPod:
    """An idle pod of the client image, in which commands can be run."""

    kubectl: Kubectl
    name: str = "client"
    image: str = CLIENT_IMAGE
    secrets: tuple[str, ...] = ()
    """The Secrets to mount under /bindings, as the Service Binding specification defines."""
    hosts: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The host names of each address, as in /etc/hosts."""
    cpu: str = "20m"
    """The pod's CPU request."""

    def start(self, node: str | None = None) -> None:
        """Creates the pod, on `node` if one is given, and waits until it is ready."""
        self.kubectl.apply(_client(self, node))
        eventually(self._ready, deadline_s=READY_S, what=f"pod {self.name} ready")

    def run(self, *command: str, stdin: str | None = None, timeout_s: float = 120) -> str:
        """Runs a command in the pod and returns its output. Raises CommandError if it fails."""
        return self.kubectl(
            "exec", "-i", self.name, "--", *command, stdin=stdin, timeout_s=timeout_s
        )

    def python(self, script: str, *args: str, timeout_s: float = 120) -> Any:
        """Runs a Python script in the pod, and returns its last output line, parsed as JSON."""
        script += _EXIT_WITHOUT_CLEANUP
        return last_line(self.run("python3", "-", *args, stdin=script, timeout_s=timeout_s))

    def _ready(self) -> bool:
        found = self.kubectl.get("pod", self.name) or {}
        conditions = found.get("status", {}).get("conditions", [])
        return {"type": "Ready", "status": "True"}.items() <= next(
            (one for one in conditions if one["type"] == "Ready"), {}
        ).items()


def last_line(text: str) -> Any:
    """The JSON of the last line that a script printed."""
    lines = text.strip().splitlines()
    return json.loads(lines[-1]) if lines else None


def script(name: str) -> str:
    """A Python script of the test bed, to be run in a client pod."""
    return resources.files("quorate_testbed").joinpath("scripts", name).read_text()


def _client(pod: ClientPod, node: str | None) -> Json:
    container = {
        "name": "client",
        "image": pod.image,
        "volumeMounts": [{"name": one, "mountPath": f"/bindings/{one}"} for one in pod.secrets],
        "imagePullPolicy": "IfNotPresent",
        "resources": {"requests": {"cpu": pod.cpu, "memory": "64Mi"}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": pod.name, "labels": {"app": "quorate-client"}},
        "spec": {
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": 10001,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [container],
            "hostAliases": [{"ip": ip, "hostnames": names} for ip, names in pod.hosts.items()],
            "volumes": [{"name": one, "secret": {"secretName": one}} for one in pod.secrets],
            **({"nodeName": node} if node else {}),
        },
    }
