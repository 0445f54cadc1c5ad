"""Determines which pods get their user and group ids from the platform.

OpenShift assigns each namespace a range of user and group ids, and rejects pods that set ids
outside that range. Other platforms assign no ids. There, the operator sets default ids in the pod,
and the volumes are owned by these ids.

This module does no I/O. Read next: `manifest_inputs.py`, which passes the result to the manifests;
`manifests/pods.py`, for the default ids.
"""

from __future__ import annotations

from quorate_operator.facts import DefaultImage
from quorate_operator.manifests import pods
from quorate_operator.names import Role
from quorate_operator.plan.context import ReconcileContext


def find_roles_with_assigned_ids(
    context: ReconcileContext, default: DefaultImage
) -> frozenset[Role]:
    if not default.assigns_users:
        return frozenset()
    roles: tuple[Role, ...] = ("broker", "flanking")
    return frozenset(role for role in roles if not _uses_default_ids(context, role))


def _uses_default_ids(context: ReconcileContext, role: Role) -> bool:
    """Whether pods already run with the operator's default ids. Such pods keep these ids, to avoid
    a restart."""
    template = context.workload(role).get("spec", {}).get("template", {})
    security = template.get("spec", {}).get("securityContext") or {}
    is_ours = any(security.get(name) == pods.USER for name in pods.IDS)
    return is_ours and bool(context.observed.pods_of(role))
