"""Plans what happens to the volume claims of brokers that have left the cluster.

    the claim                               what the operator does
    belongs to a broker that has left       marks it as drained, whatever the retention policy is
    is drained, and `whenScaled` is Delete  deletes it after its pod
    is drained, and its broker is wanted    removes the mark, and the broker starts empty on it
    the same, but with another storage      deletes it if the spec allows that. Otherwise it reports
    class or of another cluster             `VolumeRetained`, and the broker does not start

Only this module, the claims' owners and the status look at drained claims.

This module does no I/O. Read next: `plan/membership/size.py`, which starts no broker on a drained
claim.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_operator.facts import VolumeClaim
from quorate_operator.plan import identity
from quorate_operator.plan.actions import DeleteVolume, MarkDrained
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.membership import size
from quorate_operator.plan.volumes import volumes


def plan_changes(context: ReconcileContext) -> Iterator[MarkDrained | DeleteVolume]:
    cluster_id = identity.find_recorded_id(context)
    for claim in _list_unmarked(context):
        if size.has_left(context, claim.node_id):
            is_named = _names_class(context, claim)
            yield MarkDrained(claim.name, claim.uid, claim.resource_version, cluster_id, is_named)
    for claim in _list_drained(context):
        if _is_used_again(context, claim):
            yield MarkDrained(claim.name, claim.uid, claim.resource_version, "")
        elif _is_to_be_deleted(context, claim) and _is_known_to_be_unused(context, claim):
            yield DeleteVolume(claim.name, claim.uid, claim.resource_version)


def needs_survey(context: ReconcileContext) -> bool:
    """Whether a claim waits for the cluster leader to confirm that its broker has left."""
    doomed = (one for one in _list_drained(context) if _is_to_be_deleted(context, one))
    return any(_list_unmarked(context)) or any(doomed)


def find_blockers(context: ReconcileContext) -> Iterator[Blocked]:
    """Yields the drained claims that keep a requested broker from starting."""
    for claim in context.observed.drained_volumes:
        if not size.is_needed(context, claim) or _is_used_again(context, claim):
            continue
        if claim.terminating or _is_to_be_deleted(context, claim):
            yield Blocked(Reason.VOLUME_LEAVING, claim.name)
        elif mismatch := _find_mismatch(context, claim):
            yield Blocked(Reason.VOLUME_RETAINED, claim.name, mismatch)


def _list_drained(context: ReconcileContext) -> list[VolumeClaim]:
    return [one for one in context.observed.drained_volumes if not one.terminating]


def _list_unmarked(context: ReconcileContext) -> Iterator[VolumeClaim]:
    """Yields the claims of removed brokers that are not marked yet. Another cluster's data may
    still be needed, although its broker is not a member of this cluster."""
    unused = size.list_unused_claims(context)
    departed = context.survey.departed if context.survey else ()
    for claim in context.observed.volumes:
        is_removed = claim.node_id in departed and claim.node_id not in context.wanted_ids
        is_own = not (claim.terminating or identity.is_foreign(context, claim))
        has_work = claim.bound or (_deletes_when_scaled(context) and not claim.pool)
        if is_own and has_work and (is_removed or claim in unused):
            yield claim


def _names_class(context: ReconcileContext, claim: VolumeClaim) -> bool:
    spec = context.workload("broker", claim.pool).get("spec", {})
    return any(one["spec"].get("storageClassName") for one in spec.get("volumeClaimTemplates", ()))


def _find_mismatch(context: ReconcileContext, claim: VolumeClaim) -> str:
    """Returns why a requested broker must not start on this claim, or ""."""
    if identity.is_foreign(context, claim):
        return f"it belonged to cluster {claim.cluster_id}"
    wanted = context.pool(claim.pool).storage.storage_class
    differs = claim.storage_class != wanted if wanted else claim.had_named_class
    return f"it has the class {claim.storage_class}" if differs else ""


def _is_used_again(context: ReconcileContext, claim: VolumeClaim) -> bool:
    """If the edit is undone before the StatefulSet has shrunk, the broker returns on its claim
    despite any mismatch, and gets replicas again."""
    if claim.terminating:
        return False
    if _has_pod(context, claim) and context.survey and claim.node_id in context.survey.members:
        return True
    if not size.is_needed(context, claim):
        return False
    pool = context.pool(claim.pool)
    is_current = claim.node_id in pool.list_ids(size.count_current(context, pool))
    return is_current or not _find_mismatch(context, claim)


def _is_to_be_deleted(context: ReconcileContext, claim: VolumeClaim) -> bool:
    if identity.is_foreign(context, claim):
        return False
    if not size.is_needed(context, claim):
        return _deletes_when_scaled(context)
    is_allowed = _deletes_when_scaled(context) or volumes.is_guided(
        context, context.pool(claim.pool)
    )
    return is_allowed and bool(_find_mismatch(context, claim))


def _is_known_to_be_unused(context: ReconcileContext, claim: VolumeClaim) -> bool:
    """A member with the claim's id does not use the claim if it runs in another pool."""
    if context.survey is None or _has_pod(context, claim):
        return False
    if claim.node_id in size.list_current(context):
        return context.names.pool_of(claim.node_id) != claim.pool
    return size.has_left(context, claim.node_id)


def _has_pod(context: ReconcileContext, claim: VolumeClaim) -> bool:
    pods = context.observed.pods_of("broker")
    return any((pod.pool, pod.ordinal) == (claim.pool, claim.ordinal) for pod in pods)


def _deletes_when_scaled(context: ReconcileContext) -> bool:
    return context.spec.storage.retention.when_scaled == "Delete"
