"""Changes by admission webhooks are kept; changes by other field managers are reverted.

The `managedFields` here imitate an API server's; tests/kube/test_admission.py has real ones.
"""

from __future__ import annotations

import copy
from typing import Any

import pytest

from quorate_operator.facts import DefaultImage, Template
from quorate_operator.manifests import render
from quorate_operator.manifests.managed_fields import container as find_container
from quorate_operator.names import (
    APPLIED_ANNOTATION,
    APPROVED_ANNOTATION,
    MANAGER,
    RENDERED_BY_ANNOTATION,
    TEMPLATE_INPUTS_ANNOTATION,
)
from quorate_operator.plan.blocked import Reason
from quorate_operator.plan.cluster_state import derive
from quorate_operator.plan.objects import admission_changes
from quorate_operator.plan.objects.manifest_inputs import build_subject
from quorate_operator.plan.planner import plan
from quorate_operator.plan.rollout import outdated, pod_template, rollout
from quorate_operator.runtime.cluster import reverted_writes
from quorate_testkit.operator.live import as_live

DEFAULT = DefaultImage("quorate-broker", "0.1.0")
KNOWN = {"clusterId": "id-1"}
BROKERS, FLANKING = ("StatefulSet", "orders-broker"), ("StatefulSet", "orders-flanking")
BOOT = ("Service", "orders-bootstrap")
MIRROR = "mirror.example/quorate-broker:0.1.0"
KEYS = {
    "ports": ("port", "containerPort"),
    "volumeMounts": ("mountPath",),
    "ownerReferences": ("uid",),
}


def fields(value: Any, name: str = "") -> dict[str, Any]:
    """The `fieldsV1` of a manifest, as its manager owns them after server-side apply."""
    if isinstance(value, dict):
        return {f"f:{key}": fields(inner, key) for key, inner in value.items()}
    if not isinstance(value, list) or not all(isinstance(one, dict) for one in value):
        return {}
    found = {}
    for one in value:
        keys = {key: one[key] for key in KEYS.get(name, ("name",)) if key in one}
        text = str(keys).replace("'", '"')
        found[f"k:{text}"] = {".": {}, **fields(one)}
    return found


def managed(manifests) -> dict[tuple[str, str], Any]:
    live = as_live(manifests)
    for one in manifests:
        sent = {name: fields(one[name], name) for name in ("spec", "data") if name in one}
        metadata = {
            name: fields(one["metadata"].get(name, {}), name) for name in ("annotations", "labels")
        }
        owned = {f"f:{name}": value for name, value in sent.items()}
        owned["f:metadata"] = {f"f:{name}": value for name, value in metadata.items()}
        entry = {"manager": MANAGER, "operation": "Apply", "fieldsV1": owned}
        live[one["kind"], one["metadata"]["name"]]["metadata"]["managedFields"] = [entry]
    return live


@pytest.fixture
def settled(scene):
    """(context, manifests) of a converged cluster with those children."""

    def make(children, **other: Any):
        pods = tuple(scene.pod(f"broker-{n}", labelled_leader=n == 1) for n in range(3))
        facts = {"status": KNOWN, "pods": pods, "views": scene.views(*[scene.view(2, 5)] * 3)}
        context = scene.context(**(facts | {"children": children} | other))
        return context, render.render(build_subject(context, DEFAULT))

    return make


def container(live, key=BROKERS) -> dict[str, Any]:
    name = key[1].rpartition("-")[2]
    return find_container(live[key]["spec"]["template"]["spec"], name)


def rewrite(live) -> None:
    """Typical changes by webhooks: a registry mirror, security settings, an injected container."""
    pod = live[BROKERS]["spec"]["template"]["spec"]
    container(live)["image"] = MIRROR
    container(live)["securityContext"]["capabilities"] = {"drop": ["NET_RAW"]}
    container(live)["readinessProbe"]["timeoutSeconds"] = 5
    pod["securityContext"].pop("seccompProfile")
    pod["tolerations"] = [{"key": "kafka", "operator": "Exists"}]
    pod["containers"].insert(0, {"name": "agent", "image": "agent:1"})
    live[BOOT]["spec"]["ports"][0]["targetPort"] = "changed"
    live[BOOT]["metadata"]["labels"]["app.kubernetes.io/name"] = "renamed"


def test_changes_by_admission_are_kept_and_reported(settled):
    _, before = settled({})
    live = managed(before)
    rewrite(live)
    context, manifests = settled(live)
    assert plan(context, manifests) == ()
    said = " ".join(admission_changes.changes(manifests, live))
    assert f"containers[0].image ({MIRROR}, not quorate-broker:0.1.0)" in said
    assert "Service orders-bootstrap .spec.ports[0].targetPort (changed, not internal)" in said


def test_a_change_by_another_manager_is_reverted_beside_those_by_admission(settled):
    _, before = settled({})
    live = managed(before)
    rewrite(live)
    container(live)["args"] = ["sleep"]
    owned = live[BROKERS]["metadata"]["managedFields"][0]["fieldsV1"]
    containers = owned["f:spec"]["f:template"]["f:spec"]["f:containers"]
    del containers['k:{"name": "broker"}']["f:args"]
    context, manifests = settled(live)
    path = ".spec.template.spec.containers[0].args"
    assert [str(one) for one in plan(context, manifests)] == [
        f"apply StatefulSet orders-broker (someone changed {path})"
    ]


def test_a_newer_operator_resends_the_original_template_without_changes_by_admission(
    settled,
):
    _, before = settled({})
    live = managed(before)
    rewrite(live)
    _, manifests = settled(live, spec={"replicas": 5})
    newer = copy.deepcopy([one for one in manifests if one["metadata"]["name"] == BROKERS[1]])
    newer = [one for one in newer if one["kind"] == BROKERS[0]]
    newer[0]["metadata"]["annotations"][RENDERED_BY_ANNOTATION] = "9.9.9"
    (sent,) = pod_template.keep_live_templates(newer, live)
    assert sent["spec"]["replicas"] == 5
    assert [one["name"] for one in sent["spec"]["template"]["spec"]["containers"]] == ["broker"]
    assert container({BROKERS: sent})["image"] == "quorate-broker:0.1.0"
    assert "tolerations" not in sent["spec"]["template"]["spec"]


def test_without_spec_version_the_image_stays_the_applied_one_and_not_the_mirror(settled):
    _, before = settled({})
    live = managed(before)
    rewrite(live)
    _, manifests = settled(live)
    sent = {container({BROKERS: one})["image"] for one in manifests if one["kind"] == "StatefulSet"}
    assert sent == {"quorate-broker:0.1.0"}


def test_replicas_that_admission_reverts_are_applied_again_and_count_as_refused(
    settled,
):
    _, before = settled({})
    live = managed(before)
    live[BROKERS]["spec"]["replicas"] = 1
    context, manifests = settled(live)
    (action,) = plan(context, manifests)
    with pytest.raises(
        reverted_writes.RevertedWriteError, match=r"keeps reverting \.spec\.replicas"
    ):
        reverted_writes.check(action.manifest, live[BROKERS])


def test_a_digest_annotation_that_admission_removes_counts_as_refused():
    manifest = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"annotations": {APPLIED_ANNOTATION: "x"}},
    }
    with pytest.raises(reverted_writes.RevertedWriteError, match=r"\.metadata\.annotations"):
        reverted_writes.check(manifest, {"metadata": {}})


def test_a_pod_label_that_admission_removes_counts_as_refused():
    body = {"metadata": {"uid": "u", "labels": {"a": "b", "c": None}}}
    reverted_writes.check_merge(body, {"metadata": {"uid": "u", "labels": {"a": "b"}}})
    with pytest.raises(reverted_writes.RevertedWriteError, match=r"\.metadata\.labels\.a"):
        reverted_writes.check_merge(body, {"metadata": {"uid": "u"}})


@pytest.fixture
def rewritten(scene, settled):
    """Names of the outdated pods when their template differs by an injected timestamp."""

    def make(by: str = "", asked: str = ""):
        _, before = settled({})
        live = managed(before)
        workload = live[BROKERS]
        annotations = workload["spec"]["template"]["metadata"]["annotations"]
        annotations["injected-at"] = "10:00"
        old = Template(
            "old",
            asked or workload["metadata"]["annotations"][TEMPLATE_INPUTS_ANNOTATION],
            "quorate-broker:0.1.0",
            copy.deepcopy(workload["spec"]["template"]),
        )
        annotations["injected-at"] = "10:01"
        if by:
            owned = {
                "f:spec": {"f:template": {"f:metadata": {"f:annotations": {"f:injected-at": {}}}}}
            }
            entry = {"manager": by, "operation": "Update", "fieldsV1": owned}
            workload["metadata"]["managedFields"].append(entry)
        workload["status"] = {"updateRevision": "new"}
        config = annotations["quorate.dev/config-hash"]
        pods = tuple(scene.pod(f"broker-{n}", revision="old", config_hash=config) for n in range(3))
        context, _ = settled(live, pods=pods, templates={"old": old})
        return [pod.name for pod, _ in outdated.find_outdated(context, derive(context))]

    return make


def test_a_template_that_admission_changes_at_each_apply_restarts_no_broker(rewritten):
    assert rewritten() == []


def test_a_template_changed_by_another_manager_or_by_the_spec_restarts_all_brokers(rewritten):
    assert len(rewritten(by="kubectl-edit")) == 3
    assert len(rewritten(asked="another")) == 3


@pytest.mark.parametrize(("asked", "held"), [("", False), ("another", True)])
def test_an_approval_stays_valid_when_admission_changes_the_same_template(settled, asked, held):
    _, before = settled({})
    live = managed(before)
    workload = live[BROKERS]
    digest = workload["metadata"]["annotations"][TEMPLATE_INPUTS_ANNOTATION]
    content = copy.deepcopy(workload["spec"]["template"])
    approved = Template("approved", asked or digest, "quorate-broker:0.1.0", content)
    workload["spec"]["template"]["metadata"]["annotations"]["injected-at"] = "10:01"
    workload["status"] = {"updateRevision": "later"}
    spec = {"updateStrategy": {"type": "Supervised"}}
    context, _ = settled(live, spec=spec, templates={"approved": approved})
    context.observed.cluster["metadata"]["annotations"] = {APPROVED_ANNOTATION: "approved"}
    reasons = [one.reason for one in rollout.find_approval_blockers(context, derive(context))]
    assert (Reason.APPROVAL in reasons) is held
