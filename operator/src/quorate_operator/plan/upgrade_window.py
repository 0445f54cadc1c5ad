"""Decides whether a cluster is recent enough for this operator: the upgrade window.

The window begins with `OLDEST_RELEASE` at its highest feature level. The operator leaves a cluster
outside the window as it is, with its topics, users, mirrors and backups, and names the step.

    the first of these that is known                 the step
    an operator before the window reconciled it last run the operator of `OLDEST_RELEASE`
    the feature level is in the window               none
    a broker's version is before the window          upgrade the brokers with that operator
    `spec.metadataVersion` is below the window       remove it
    the status has a level below the window          none: the operator raises the level

If nothing is known, the cluster is new, restored or down, and the operator creates and repairs its
objects. It restarts no running broker and declares nothing until `has_level` holds.

This module does no I/O. Read next: `rollout/levels.py`, which raises the feature level.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate_operator.facts import View
from quorate_operator.model.node_settings import OLDEST_RELEASE
from quorate_operator.names import RENDERED_BY_ANNOTATION
from quorate_operator.plan import cluster_state, identity
from quorate_operator.plan.actions import RaiseLevel
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.context import ReconcileContext


def has_level(view: View | None) -> bool:
    """Whether the brokers report a feature level in the window."""
    return view is not None and view.feature_level >= OLDEST_RELEASE.level


def find_obstacle(context: ReconcileContext) -> Blocked | None:
    """Returns why the operator has to leave the cluster as it is, or None."""
    operator = context.previous.operator_version
    if operator and _is_before_window(operator):
        return Blocked(Reason.OPERATOR_UPGRADE_SKIPPED, operator)
    # A level is never lowered, so a lower report comes from a broker that is still catching up.
    recorded = context.previous.metadata_version or 0
    level = max((recorded, *(view.feature_level for view in _list_views(context))))
    if level >= OLDEST_RELEASE.level:
        return None
    if old := _find_old_broker(context):
        return old
    # Without a status, the pod template tells who worked here. It can be older than the operator
    # that ran last, so it counts only while the brokers do not prove that the cluster is current.
    if not operator and (renderer := _find_old_renderer(context)):
        return Blocked(Reason.OPERATOR_UPGRADE_SKIPPED, renderer)
    pinned = context.spec.metadata_version
    if pinned and pinned < OLDEST_RELEASE.level:
        return Blocked(Reason.LEVEL_PINNED, str(pinned))
    return Blocked(Reason.LEVEL_TOO_LOW, str(level)) if recorded else None


def plan_entry(context: ReconcileContext) -> Iterator[RaiseLevel]:
    """Raises the level to the start of the window, if all brokers support it and the spec allows
    it. This does not wait for a rolling restart, because the restart waits for the level."""
    view = cluster_state.derive(context).view
    spec = context.spec
    if view is None or not view.feature_level or has_level(view) or spec.paused or spec.hibernate:
        return
    supported = min((member.feature_level for member in view.members), default=0)
    if min(supported, spec.metadata_version or supported) >= OLDEST_RELEASE.level:
        yield RaiseLevel(OLDEST_RELEASE.level)


def find_restart_blockers(view: View | None) -> tuple[Blocked, ...]:
    """Returns a blocker if the cluster leader does not report a level in the window."""
    if view is None or has_level(view):
        return ()
    detail = f"a restart needs feature level {OLDEST_RELEASE.level}"
    return (Blocked(Reason.NOT_FORMED, detail=detail),)


def _list_views(context: ReconcileContext) -> list[View]:
    """Returns the reports of the brokers, except those that belong to another cluster."""
    cluster_id = identity.find_recorded_id(context)
    return [view for view in context.observed.views.values() if cluster_id in ("", view.cluster_id)]


def _find_old_broker(context: ReconcileContext) -> Blocked | None:
    """Finds a broker that cannot reach the window's level. While no broker answers, the image of
    the StatefulSet counts, with the level that it has reported before."""
    members = [member for view in _list_views(context) for member in view.members]
    levels = {f"broker {member.node_id}": member.feature_level for member in members}
    if not members:
        seen = (one for one in context.previous.images if one.image == context.image("broker"))
        levels = {f"image {one.image.rpartition('/')[2]}": one.feature_level for one in seen}
    for subject, level in sorted(levels.items()):
        if 0 < level < OLDEST_RELEASE.level:
            detail = f"it supports feature level {level}"
            return Blocked(Reason.BROKER_UPGRADE_SKIPPED, subject, detail)
    return None


def _find_old_renderer(context: ReconcileContext) -> str:
    """Returns the version of an operator before the window that rendered a pod template, or ""."""
    for workload in context.list_broker_workloads():
        annotations = workload["metadata"].get("annotations") or {}
        version = str(annotations.get(RENDERED_BY_ANNOTATION, "")).partition("/")[0]
        if _is_before_window(version):
            return version
    return ""


def _is_before_window(version: str) -> bool:
    found = _parse_minor(version)
    return bool(found) and found < _parse_minor(OLDEST_RELEASE.version)


def _parse_minor(version: str) -> tuple[int, ...]:
    """Returns the major and the minor number, or () if the text is not a version."""
    match = re.match(r"([0-9]{1,9})\.([0-9]{1,9})", version)
    return tuple(map(int, match.groups())) if match else ()
