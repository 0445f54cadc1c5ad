"""Runs a gateway in front of a cluster: Traefik in a pod, installed as its users install it.

Traefik reads the objects of the Gateway API, whose CRDs come from the API's Go module. Clients
reach it through one Service on port 443, and it chooses the broker by the TLS server name (SNI).
"""

import functools
from typing import Final

from quorate_testbed import cluster, golang, images, kube, versions
from quorate_testbed.polling import eventually
from quorate_testbed.progress import step

API: Final = "sigs.k8s.io/gateway-api@v1.5.1"
API_CHECKSUM: Final = "h1:RqVRIlkhLhUO8wOHKTLnTJA6o/1un4po4/6M1nRzdd0="
DEFINITIONS: Final = "config/crd/standard"
IP_RULE: Final = "self.all(h, !isIP(h))"
"""A validation rule of TLSRoute that requires Kubernetes 1.31. It is disabled on older versions."""
GROUP: Final = "gateway.networking.k8s.io"
NAME: Final = "gateway"
PORT: Final = 8443
"""The port inside the pod, which cannot bind ports below 1024."""
FLAGS: Final = (
    f"--entryPoints.tls.address=:{PORT}",
    "--providers.kubernetesGateway=true",
    "--providers.providersThrottleDuration=100ms",
    "--global.checkNewVersion=false",
    "--global.sendAnonymousUsage=false",
    "--log.level=INFO",
)
READ: Final = ("get", "list", "watch")
RIGHTS: Final = (
    {"apiGroups": [""], "resources": ["namespaces", "nodes", "services", "secrets", "configmaps"]},
    {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"]},
    {"apiGroups": [GROUP], "resources": ["*"]},
)


def install_definitions(target: cluster.Cluster) -> None:
    """Installs the CRDs of the Gateway API, and waits until they are served."""
    with step("Definitions of the Gateway API"):
        folder = golang.sources(API, API_CHECKSUM) / DEFINITIONS
        files = sorted(folder.glob(f"{GROUP}_*s.yaml"))
        text = "\n---\n".join(path.read_text() for path in files if "safeupgrades" not in path.name)
        if versions.minor(target.version()) < 31:
            text = text.replace(IP_RULE, "'true'")
        target.kubectl("apply", "--server-side", "--filename=-", stdin=text)
        kube.wait_established(target)


def start(kubectl: kube.Kubectl) -> str:
    """Creates a Gateway named `gateway` in the namespace, with a TLS passthrough listener named
    `tls`. Returns the address of its Service."""
    images.build_and_load(kubectl.cluster, ["gateway"])
    kubectl.apply(*_access(kubectl.namespace), _pod(), _service(), *_gateway())
    ready = functools.partial(_is_programmed, kubectl)
    eventually(ready, deadline_s=300, what="the Gateway is programmed")
    found = kubectl.get("service", NAME)
    assert found is not None
    return str(found["spec"]["clusterIP"])


def _is_programmed(kubectl: kube.Kubectl) -> bool:
    found = kubectl.get("gateways", NAME) or {}
    conditions = found.get("status", {}).get("conditions", [])
    states = {one["type"]: one["status"] for one in conditions}
    assert states.get("Programmed") == "True", conditions
    return True


def _access(namespace: str) -> list[kube.Json]:
    rbac = "rbac.authorization.k8s.io"
    name = f"{namespace}-{NAME}"
    written = {"apiGroups": [GROUP], "resources": ["*/status"], "verbs": ["update", "patch"]}
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": NAME}},
        {
            "apiVersion": f"{rbac}/v1",
            "kind": "ClusterRole",
            "metadata": {"name": name},
            "rules": [*({**one, "verbs": list(READ)} for one in RIGHTS), written],
        },
        {
            "apiVersion": f"{rbac}/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": name},
            "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": namespace}],
        },
    ]


def _pod() -> kube.Json:
    container = {
        "name": "traefik",
        "image": images.IMAGES["gateway"].reference,
        "imagePullPolicy": "IfNotPresent",
        "args": list(FLAGS),
        "ports": [{"name": "tls", "containerPort": PORT}],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": NAME, "labels": {"app": NAME}},
        "spec": {
            "serviceAccountName": NAME,
            "terminationGracePeriodSeconds": 0,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": 10001,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [container],
        },
    }


def _service() -> kube.Json:
    ports = [{"name": "tls", "port": 443, "targetPort": PORT}]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": NAME},
        "spec": {"selector": {"app": NAME}, "ports": ports},
    }


def _gateway() -> list[kube.Json]:
    listener = {"name": "tls", "protocol": "TLS", "port": PORT, "tls": {"mode": "Passthrough"}}
    return [
        {
            "apiVersion": f"{GROUP}/v1",
            "kind": "GatewayClass",
            "metadata": {"name": "traefik"},
            "spec": {"controllerName": "traefik.io/gateway-controller"},
        },
        {
            "apiVersion": f"{GROUP}/v1",
            "kind": "Gateway",
            "metadata": {"name": NAME},
            "spec": {"gatewayClassName": "traefik", "listeners": [listener]},
        },
    ]
