"""Pods that Kubernetes refuses to make: the status says why, in the API server's words."""

import contextlib
import json
from collections.abc import Callable, Iterator

import pytest

from quorate_testbed import images, kube
from quorate_testbed.polling import eventually
from quorate_testbed.product import Api, BrokerCluster, Json
from quorate_testbed.shell import CommandError

CLIENT = images.IMAGES["client"].reference
DENIED = "brokers come here on weekdays only"


@contextlib.contextmanager
def quota(kubectl: kube.Kubectl) -> Iterator[Json]:
    metadata = {"name": "no-pods"}
    kubectl.apply(
        {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata}
        | {"spec": {"hard": {"pods": "0"}}}
    )

    def is_counted() -> bool:
        found = kubectl.get("resourcequota", "no-pods") or {}
        return "hard" in found.get("status", {})

    eventually(is_counted, what="the quota counts")
    yield {}
    kubectl("delete", "resourcequota", "no-pods")


@contextlib.contextmanager
def pod_security(kubectl: kube.Kubectl) -> Iterator[Json]:
    """The namespace enforces the restricted standard; the container beside the broker breaks it."""
    context = {"privileged": True, "allowPrivilegeEscalation": True}
    container = {"name": "probe", "image": CLIENT, "securityContext": context}
    yield {"template": {"pod": {"spec": {"containers": [container]}}}}


@contextlib.contextmanager
def policy(kubectl: kube.Kubectl) -> Iterator[Json]:
    name, version = f"{kubectl.namespace}-weekdays", "admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
    ours = {"matchLabels": {"kubernetes.io/metadata.name": kubectl.namespace}}
    rules = {"resourceRules": [{**rule, "resources": ["pods", "limitranges"]}]}
    kubectl.apply(
        {
            "apiVersion": version,
            "kind": "ValidatingAdmissionPolicy",
            "metadata": {"name": name},
            "spec": {
                "matchConstraints": rules,
                "validations": [{"expression": "false", "message": DENIED}],
            },
        },
        {
            "apiVersion": version,
            "kind": "ValidatingAdmissionPolicyBinding",
            "metadata": {"name": name},
            "spec": {
                "policyName": name,
                "validationActions": ["Deny"],
                "matchResources": {"namespaceSelector": ours},
            },
        },
    )
    limits: Json = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "x"}}
    limits["spec"] = {"limits": []}

    def is_active() -> bool:
        try:
            kubectl("create", "--dry-run=server", "--filename=-", stdin=json.dumps(limits))
        except CommandError as refusal:
            return DENIED in str(refusal)
        return False

    eventually(is_active, what="the policy acts")
    yield {}
    for kind in ("binding", ""):
        kubectl("delete", f"validatingadmissionpolicy{kind}", name)


Refusing = Callable[[kube.Kubectl], contextlib.AbstractContextManager[Json]]


@pytest.mark.parametrize(
    ("refusing", "words"),
    [
        (quota, "exceeded quota: no-pods"),
        (pod_security, 'violates PodSecurity "restricted'),
        (policy, DENIED),
    ],
)
@pytest.mark.full
def test_the_status_says_why_pods_are_rejected_and_they_start_once_they_are_allowed(
    kubectl: kube.Kubectl, api: Api, refusing: Refusing, words: str
) -> None:
    refused = BrokerCluster(kubectl, api, "refused", brokers=1)
    with refusing(kubectl) as spec:
        refused.apply(**spec)

        def reported() -> bool:
            stalled = refused.condition("Stalled")
            assert (stalled["status"], stalled["reason"]) == ("True", "PodsRefused"), stalled
            assert words in stalled["message"]
            return True

        eventually(reported, deadline_s=60, what="the reason")
    refused.apply()
    refused.settle()
