"""Plans the removal of brokers. A broker's replicas are moved first, and then its pod is deleted.

    member        ---operator announces the removal------------------> announced
    announced     ---the replicas fit, operator decommissions it-----> draining
    draining      ---brokers move its replicas, and then its vote----> empty
    empty         ---`scaling.keepAddresses` passes------------------> not a member
    not a member  ---operator marks the claim, scales the set down---> pod deleted

In each pool, pods are deleted from the highest ordinal down. No drain begins before all requested
brokers have joined, so that the replicas move only once, and a pool that cannot start leaves the
data in place.

The operator takes one step per reconcile pass. Each step relies only on that pass's survey, which
is a fresh report from the cluster leader (Kafka's controller). If `replicas` is raised again, the
operator recommissions a draining broker and readmits a broker that has left.

This module does no I/O. Read next: `departures.py`, `size.py`, `plan/volumes/drained_claims.py`.
"""

from __future__ import annotations

import dataclasses
import datetime
from collections.abc import Iterator

from quorate_operator.clock import stamp
from quorate_operator.facts import Member, View
from quorate_operator.model.base import seconds
from quorate_operator.model.findings import Finding
from quorate_operator.model.lifecycle import DEFAULT_DRAIN_TIMEOUT
from quorate_operator.model.status import DrainStatus
from quorate_operator.plan import cluster_state, identity
from quorate_operator.plan.actions import Action, Decommission, PlanDeparture, Readmit
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.cluster_state import ClusterState
from quorate_operator.plan.context import IdConflict, ReconcileContext
from quorate_operator.plan.membership import departures, pools, size
from quorate_operator.plan.volumes import drained_claims


@dataclasses.dataclass(frozen=True, slots=True)
class Scaling:
    """The state of a change in the number of brokers."""

    steps: tuple[Action, ...] = ()
    blocked: tuple[Blocked, ...] = ()


def plan_scaling(context: ReconcileContext, cluster: ClusterState) -> Scaling:
    """Returns the steps that can be taken now, and the reasons why other steps have to wait."""
    if context.spec.paused:
        return Scaling()
    steps = (
        *_plan_decommissions(context, cluster),
        *drained_claims.plan_changes(context),
        *pools.plan_removals(context),
    )
    return Scaling(steps, tuple(_find_blockers(context, cluster)))


def may_remove_broker(context: ReconcileContext) -> bool:
    """Whether this pass may remove or readmit a broker, and therefore needs a survey."""
    if context.spec.paused or not identity.find_recorded_id(context):
        return False
    wanted = context.wanted_ids
    if not wanted.issuperset(size.list_current(context)) or drained_claims.needs_survey(context):
        return True
    view = cluster_state.derive(context).view
    return view is not None and not wanted.isdisjoint(view.departed)


def is_scaling(context: ReconcileContext) -> bool:
    """Whether the brokers that run are not those that the spec asks for."""
    return bool(context.id_conflicts) or context.wanted_ids != set(size.list_next(context))


def find_leaving_brokers(context: ReconcileContext) -> list[int]:
    """Returns the ids of the brokers that are being removed."""
    return [one for one in size.list_next(context) if one not in context.wanted_ids]


def find_joining_brokers(context: ReconcileContext) -> list[int]:
    """Returns the ids of the requested brokers that are not members yet, or that clients cannot
    reach yet on a listener that the leaving brokers of another pool serve."""
    view = cluster_state.derive(context).view
    wanted = context.wanted_ids
    if view is None:
        return []
    leaving = [one for one in view.members if one.node_id not in wanted]
    joined = {
        member.node_id
        for member in view.members
        if all(_can_replace(context, member, other) for other in leaving)
    }
    return sorted(wanted - joined)


def _can_replace(context: ReconcileContext, new: Member, old: Member) -> bool:
    """A load balancer can take minutes to assign the address of a new broker."""
    if context.names.pool_of(new.node_id) == context.names.pool_of(old.node_id):
        return True
    served = (one.name for one in context.spec.listeners if old.advertised.get(one.name))
    return all(map(new.advertised.get, served))


def is_draining(context: ReconcileContext) -> bool:
    """Whether brokers are being removed, and the brokers that replace them have joined."""
    return bool(find_leaving_brokers(context)) and not find_joining_brokers(context)


def frees_ids(context: ReconcileContext) -> bool:
    """Whether all conflicts between the ids of pools end without a person."""
    return all(_frees_id(context, one) for one in context.id_conflicts)


def _frees_id(context: ReconcileContext, conflict: IdConflict) -> bool:
    view = cluster_state.derive(context).view
    if view and (member := view.member(conflict.node_id)) and not member.draining:
        return False
    return all(
        claim.terminating or not (claim.bound and identity.is_foreign(context, claim))
        for claim in context.observed.volumes
        if claim.node_id == conflict.node_id
    )


def _plan_decommissions(
    context: ReconcileContext, cluster: ClusterState
) -> Iterator[PlanDeparture | Decommission | Readmit]:
    if cluster.view is None or not identity.find_recorded_id(context):
        return
    yield from departures.plan_announcements(context, cluster.view)
    pods = {one.node_id: one for one in context.observed.pods_of("broker")}
    for number in _find_departed_brokers(context):
        pod = pods.get(number)
        if number not in context.wanted_ids:
            continue
        if pod is None or pod.terminating:
            yield Readmit(context.names.broker_pod(number), "", "", number)
        else:
            yield Readmit(pod.name, pod.uid, pod.resource_version, number)
    is_ready = not (context.id_conflicts or find_joining_brokers(context))
    may_drain = is_ready and departures.find_obstacle(context, cluster.view) is None
    for member in cluster.view.members:
        # A broker that the spec does not ask for is decommissioned even if it has no pod. A
        # member can lack a pod if the pod was deleted just as the broker joined.
        surplus = member.node_id not in context.wanted_ids
        if member.draining != surplus and (may_drain or not surplus):
            yield Decommission(member.node_id, surplus)


def _find_departed_brokers(context: ReconcileContext) -> tuple[int, ...]:
    """Returns the brokers that have left, according to the leader's survey in this reconciliation.

    The cached view may still list a broker that was just readmitted.
    """
    return context.survey.departed if context.survey else ()


def _find_blockers(context: ReconcileContext, cluster: ClusterState) -> Iterator[Blocked]:
    yield from map(_describe_conflict, context.id_conflicts)
    yield from drained_claims.find_blockers(context)
    if size.list_current(context) and not identity.find_recorded_id(context):
        if context.wanted_ids != set(cluster.node_ids):
            yield Blocked(Reason.NOT_FORMED)
        return
    for volume in context.observed.volumes:
        if volume.terminating and volume.node_id in context.wanted_ids - set(cluster.node_ids):
            yield Blocked(Reason.VOLUME_LEAVING, volume.name)
    if find_leaving_brokers(context):
        yield from _find_removal_blockers(context, cluster)


def _find_removal_blockers(context: ReconcileContext, cluster: ClusterState) -> Iterator[Blocked]:
    if joining := find_joining_brokers(context):
        yield from (Blocked(Reason.JOINING, context.names.broker_pod(one)) for one in joining)
    elif cluster.leader is None or cluster.view is None:
        yield Blocked(Reason.NO_LEADER)
    elif context.survey is None:
        yield Blocked(Reason.UNANSWERED, context.names.broker_pod(cluster.leader.node_id))
    else:
        yield from _find_drain_blockers(context, cluster.view)
    timeout_s = seconds(context.spec.scaling.timeout or DEFAULT_DRAIN_TIMEOUT)
    if context.previous.scaling and context.previous.scaling.phase == "KeepingAddresses":
        timeout_s += departures.count_keep_s(context)
    if has_stood_still(context, timeout_s):
        yield from (
            Blocked(Reason.DRAIN_TIMEOUT, context.names.broker_pod(n))
            for n in find_leaving_brokers(context)
        )


def _describe_conflict(conflict: IdConflict) -> Blocked:
    pool, holder = (
        f"pool {it}" if it else "the default pool" for it in (conflict.pool, conflict.holder)
    )
    why = f"{holder} still has a broker or a volume with the ID {conflict.node_id}"
    return Blocked(Reason.IDS_TAKEN, pool, why)


def track_drain(context: ReconcileContext) -> DrainStatus | None:
    """Returns the progress of the removal of brokers, or None if no broker is being removed."""
    if not is_draining(context) or context.spec.hibernate or context.spec.paused:
        return None
    before = context.previous.drain
    survey = context.survey
    left = survey.replicas_left if survey else before.replicas_left if before else None
    was_stuck = any(one.reason == Reason.DRAIN_STUCK for one in context.previous.blocked_by)
    is_freed = was_stuck and survey is not None and not (survey.stuck or _has_complaint(context))
    copied = survey.bytes_copied if survey else before.bytes_copied if before else None
    since = stamp(context.observed.now)
    if before and left == before.replicas_left and not (is_freed or context.is_edited):
        # Fewer bytes are no progress: retention has deleted some, or a copy has started again.
        since = since if (copied or 0) > (before.bytes_copied or 0) else before.unchanged_since
    return DrainStatus(replicas_left=left, bytes_copied=copied, unchanged_since=since)


def has_stood_still(context: ReconcileContext, for_s: float) -> bool:
    """Whether the removal of brokers has made no progress for this long."""
    drain = track_drain(context)
    if drain is None:
        return False
    since = datetime.datetime.fromisoformat(drain.unchanged_since)
    return context.observed.now - since > datetime.timedelta(seconds=for_s)


def _find_drain_blockers(context: ReconcileContext, view: View) -> Iterator[Blocked]:
    survey = context.survey
    assert survey is not None
    if not context.id_conflicts and (obstacle := departures.find_obstacle(context, view)):
        yield obstacle
        return
    for number in find_leaving_brokers(context):
        pod = context.names.broker_pod(number)
        finding = _find_complaint(view, number)
        if why := survey.stuck.get(number, ""):
            yield Blocked(Reason.DRAIN_STUCK, pod, why)
        elif finding and any(step.action == "free_space" for step in finding.steps):
            yield departures.describe_lack_of_room(context, pod, "some replicas do not fit")
        elif finding:
            yield Blocked(Reason.DRAIN_STUCK, pod, finding.message)
        elif number in survey.members and frees_ids(context):
            is_empty = number in view.departures and not survey.replicas_left
            yield Blocked(Reason.KEEPING_ADDRESSES if is_empty else Reason.DRAINING, pod)


def _has_complaint(context: ReconcileContext) -> bool:
    view = cluster_state.derive(context).view
    return view is not None and any(_find_complaint(view, n) for n in find_leaving_brokers(context))


def _find_complaint(view: View, node_id: int) -> Finding | None:
    """Returns the brokers' finding that this broker's drain needs a person, if they have one."""
    subject = f"The decommission of broker {node_id} "
    serious = (one for one in view.findings or () if one.needs_action)
    return next((one for one in serious if one.message.startswith(subject)), None)
