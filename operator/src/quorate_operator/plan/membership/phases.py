"""Derives the phase of a change of the brokers, for `status.scaling`.

    Joining           the new brokers start, and join without a vote
    CheckingRoom      the brokers check that all replicas fit on those that stay
    MovingData        the replicas move, and then the votes on the metadata
    KeepingAddresses  the empty brokers keep answering
    Releasing         their pods are deleted, and their claims are marked as drained

A phase follows from the spec and the brokers' reports, so an undone edit is just another change.
This module does no I/O. Read next: `scaling.py`, which takes the steps.
"""

from __future__ import annotations

from quorate_operator.clock import stamp
from quorate_operator.facts import View
from quorate_operator.model.status import ScalingPhase, ScalingStatus
from quorate_operator.plan import cluster_state
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.membership import departures, scaling
from quorate_operator.plan.volumes import drained_claims


def build_status(context: ReconcileContext) -> ScalingStatus | None:
    before = context.previous.scaling
    view = cluster_state.derive(context).view
    if view is None:
        return before
    phase = _find_phase(context, view)
    if phase is None:
        return None
    is_same = before is not None and before.phase == phase
    return before if is_same else ScalingStatus(phase=phase, since=stamp(context.observed.now))


def _find_phase(context: ReconcileContext, view: View) -> ScalingPhase | None:
    if scaling.find_joining_brokers(context):
        return "Joining"
    if departures.list_leaving(context, view):
        return _find_phase_of_removal(context, view)
    if context.previous.scaling is None:
        return None
    pods = context.observed.pods_of("broker")
    has_pods = any(pod.node_id not in context.wanted_ids for pod in pods)
    if has_pods or drained_claims.needs_survey(context):
        return "Releasing"
    return "MovingData" if any(one.filling for one in view.members) else None


def _find_phase_of_removal(context: ReconcileContext, view: View) -> ScalingPhase:
    leaving = departures.list_leaving(context, view)
    before = context.previous.scaling
    if not any(one.draining for one in leaving):
        return "CheckingRoom"
    if context.survey is None:
        return before.phase if before else "MovingData"
    if context.survey.replicas_left or not all(one.draining for one in leaving):
        return "MovingData"
    return "KeepingAddresses" if view.departures else "Releasing"
