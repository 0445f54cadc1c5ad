"""Finds the children (the objects that a cluster owns) that differ from their manifests.

The operator applies a child again in three cases: the child is missing, its manifest differs from
the last applied manifest, or someone changed a field that the operator sets. Manifests are compared
by a digest in an annotation, so removed fields are detected too. Changes by admission webhooks and
policies are kept (`differences.py`). A child that is no longer desired is removed, for example the
Service of a removed listener or a disabled policy. Objects that hold data or run pods are never
removed here.

The brokers' StatefulSet is applied with its observed resource version as a precondition. This
prevents an operator process that resumes after a hang from writing an outdated number of replicas.
The ConfigMap has the same precondition if it contains the inter-broker TLS mode, because an
outdated mode would disconnect the brokers from each other.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from quorate_operator.facts import Json
from quorate_operator.names import (
    APPLIED_ANNOTATION,
    MANAGER,
    ROLE_LABEL,
    RPC_SSL_MODE_ANNOTATION,
    SCALED_BY_ANNOTATION,
)
from quorate_operator.plan.actions import Apply, HandOverReplicasField, Remove
from quorate_operator.plan.objects.differences import find_differences, is_by_admission

_ALWAYS_REAPPLIED: Final = (".spec.replicas",)
"""Essential fields that are reapplied even if an admission webhook or policy changes them. If the
webhook reverts every write, `runtime/cluster/executor.py` reports the write as refused.
"""
REMOVABLE: Final = (
    "Service",
    "EndpointSlice",
    "NetworkPolicy",
    "PodDisruptionBudget",
    "HorizontalPodAutoscaler",
    "PodMonitor",
    "Certificate",
    "TLSRoute",
    "Route",
    "BrokerUser",
)


def plan_applies(desired: Iterable[Json], live: Mapping[tuple[str, str], Json]) -> Iterator[Apply]:
    for manifest in desired:
        name = manifest["metadata"]["name"]
        found = live.get((manifest["kind"], name))
        reason = "missing" if found is None else explain_difference(manifest, found)
        if reason:
            yield Apply(manifest, reason, _resource_version(manifest, found or {}))


def keep_ip_families(
    desired: Iterable[Json], live: Mapping[tuple[str, str], Json]
) -> Iterator[Json]:
    """Yields the desired objects, without changing the `ipFamilyPolicy` of existing Services.

    A single-stack Service must stay single-stack. A user may have chosen that policy, and clients
    may depend on it.
    """
    for manifest in desired:
        found = live.get((manifest["kind"], manifest["metadata"]["name"]))
        wanted = manifest.get("spec", {}).get("ipFamilyPolicy")
        if found is None or not wanted or found.get("spec", {}).get("ipFamilyPolicy") == wanted:
            yield manifest
        else:
            spec = {k: v for k, v in manifest["spec"].items() if k != "ipFamilyPolicy"}
            yield {**manifest, "spec": spec}


def _resource_version(manifest: Json, found: Json) -> str:
    metadata = manifest["metadata"]
    is_brokers = manifest["kind"] == "StatefulSet" and metadata["labels"][ROLE_LABEL] == "broker"
    if not is_brokers and RPC_SSL_MODE_ANNOTATION not in metadata.get("annotations", {}):
        return ""
    return str(found.get("metadata", {}).get("resourceVersion", ""))


def plan_removals(
    desired: Iterable[Json], live: Mapping[tuple[str, str], Json], uid: str
) -> Iterator[Remove]:
    """Plans the removal of children that the operator created for this cluster (`uid`) and that are
    no longer desired.

    Deleting a cluster with `--cascade=orphan` leaves its children without an owner. An object
    without an owner is therefore also removed if the operator is its field manager. A copy that a
    user has made has a different field manager, and is kept.
    """
    wanted = {(one["kind"], one["metadata"]["name"]) for one in desired}
    for (kind, name), child in live.items():
        metadata = child["metadata"]
        owners = [one.get("uid") for one in metadata.get("ownerReferences") or []]
        is_owned = uid in owners if owners else _is_written_by_us(metadata)
        ours = APPLIED_ANNOTATION in (metadata.get("annotations") or {}) and is_owned
        gone = "deletionTimestamp" in metadata
        if kind in REMOVABLE and ours and not gone and (kind, name) not in wanted:
            yield Remove(kind, name, metadata["uid"], metadata.get("resourceVersion", ""))


def _is_written_by_us(metadata: Json) -> bool:
    managers = metadata.get("managedFields") or []
    return any((one.get("manager"), one.get("operation")) == (MANAGER, "Apply") for one in managers)


def plan_autoscaler_handover(
    seen: Iterable[Json], desired: Iterable[Json], live: Mapping[tuple[str, str], Json]
) -> Iterator[HandOverReplicasField]:
    """Plans to give up ownership of a StatefulSet's `replicas` when autoscaling is enabled.

    `seen` has the manifests that can be applied now. The StatefulSet gets at least the autoscaler's
    `minReplicas`, even if the autoscaler cannot be created yet. An autoscaler never scales up from
    zero, so a workload that is handed over without pods would stay empty.
    """
    least = {
        manifest["spec"]["scaleTargetRef"]["name"]: manifest["spec"]["minReplicas"]
        for manifest in desired
        if manifest["kind"] == "HorizontalPodAutoscaler"
    }
    for manifest in seen:
        if manifest["kind"] != "StatefulSet" or "replicas" in manifest["spec"]:
            continue
        name = manifest["metadata"]["name"]
        found = live.get(("StatefulSet", name))
        if found is None:
            continue
        before = (found["metadata"].get("annotations") or {}).get(SCALED_BY_ANNOTATION)
        if before != manifest["metadata"]["annotations"][SCALED_BY_ANNOTATION]:
            yield HandOverReplicasField(
                name, max(found["spec"].get("replicas", 0), least.get(name, 0))
            )


def explain_difference(manifest: Json, found: Json) -> str:
    """Returns why the manifest has to be applied, or "" if the object is up to date."""
    wanted, there = (
        (side["metadata"].get("annotations") or {}).get(APPLIED_ANNOTATION)
        for side in (manifest, found)
    )
    if wanted != there:
        return "changed"
    path = first_change(manifest, found)
    return f"someone changed {path}" if path else ""


def first_change(manifest: Json, found: Json) -> str:
    """Returns the path of the first field that has to be reverted, or "" if there is none."""
    for difference in find_differences(manifest, found):
        if difference.path in _ALWAYS_REAPPLIED or not is_by_admission(difference, found):
            return difference.path
    return ""
