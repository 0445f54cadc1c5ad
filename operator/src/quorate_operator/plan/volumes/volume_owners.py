"""Plans the owner references of volume claims, which decide whether the volumes are deleted with
the cluster.

With `storage.retention.whenDeleted: Delete` each claim has the `BrokerCluster` as its owner, and
Kubernetes garbage-collects the claim when the `BrokerCluster` is deleted. With `Retain`, the claim
has no owner. The StatefulSet is never an owner, since a user or a GitOps tool may delete the
StatefulSet while the cluster stays.

Owners that others have set are kept.

This module does no I/O. Read next: `volumes.py`.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_operator import model
from quorate_operator.facts import Json, VolumeClaim
from quorate_operator.plan import identity
from quorate_operator.plan.actions import OwnVolume
from quorate_operator.plan.context import ReconcileContext


def plan_owners(context: ReconcileContext) -> Iterator[OwnVolume]:
    if context.spec.storage.type == "ephemeral":
        return
    for claim in (*context.observed.volumes, *context.observed.drained_volumes):
        live = context.observed.children.get(("PersistentVolumeClaim", claim.name))
        if live is None or claim.terminating:
            continue
        before: list[Json] = live["metadata"].get("ownerReferences") or []
        wanted = _desired_owners(context, claim, before)
        if wanted != before:
            yield OwnVolume(claim.name, claim.uid, claim.resource_version, tuple(wanted))


def _desired_owners(
    context: ReconcileContext, claim: VolumeClaim, before: list[Json]
) -> list[Json]:
    """Returns the claim's desired owners.

    A volume with another cluster's data is not deleted with this cluster.
    """
    ours = _reference(context)
    goes = context.spec.storage.retention.when_deleted == "Delete"
    if not goes or identity.is_foreign(context, claim):
        return [one for one in before if one["uid"] != ours["uid"]]
    return before if any(one["uid"] == ours["uid"] for one in before) else [*before, ours]


def _reference(context: ReconcileContext) -> Json:
    """Builds the owner reference.

    The reference does not set `controller`, because the StatefulSet controller stops managing
    claims that have a different controller.
    """
    return {
        "apiVersion": f"{model.GROUP}/{model.VERSION}",
        "kind": model.KIND,
        "name": context.observed.key.name,
        "uid": context.observed.cluster["metadata"]["uid"],
    }
