"""The restart permit, a lock that lets only one broker restart at a time, even if two operator
processes are running.

Before the operator restarts a broker that serves clients, it writes the pod's name to an annotation
of the StatefulSet. This annotation is the permit. The write succeeds only if the StatefulSet still
has the observed resource version. Only the pod in the permit may be deleted, and the deletion
succeeds only if the pod still has the observed uid and resource version.

The permit may move to another pod only after the first pod is gone or its permit was revoked. To
revoke a permit, the operator adds the annotation `quorate.dev/spared` to the pod. That changes the
pod's resource version, so a deletion that was decided earlier fails. This protects the pod from an
operator process that hung between deciding and deleting.

    pod/uid/token     the permit's format; the token is the observed version of the StatefulSet

This module does no I/O. Read next: `rollout.py`.
"""

from __future__ import annotations

import dataclasses

from quorate_operator.facts import Pod
from quorate_operator.names import PERMIT_ANNOTATION
from quorate_operator.plan.actions import RevokePermit, TakePermit
from quorate_operator.plan.context import ReconcileContext


@dataclasses.dataclass(frozen=True, slots=True)
class Permit:
    pod: str
    uid: str
    token: str


def find_granted(context: ReconcileContext) -> tuple[Permit, Pod] | None:
    """Returns the permit and its pod, if that exact pod still exists and the permit was not
    revoked."""
    last = _read_permit(context)
    for pod in context.observed.pods_of("broker"):
        if last.uid and (pod.name, pod.uid) == (last.pod, last.uid) and pod.spared != last.token:
            return last, pod
    return None


def find_last_restarted_pod(context: ReconcileContext) -> str:
    """Returns the name of the pod in the permit, or "" if that pod has not been deleted yet."""
    last = _read_permit(context)
    same = any(pod.uid == last.uid for pod in context.observed.pods_of("broker"))
    return "" if same else last.pod


def _read_permit(context: ReconcileContext) -> Permit:
    metadata = context.workload("broker").get("metadata", {})
    text = (metadata.get("annotations") or {}).get(PERMIT_ANNOTATION, "")
    name, _, rest = str(text).partition("/")
    uid, _, token = rest.partition("/")
    return Permit(name, uid, token)


def take(context: ReconcileContext, pod: Pod) -> TakePermit:
    workload = context.names.workload("broker")
    version = str(context.workload("broker")["metadata"].get("resourceVersion", ""))
    return TakePermit(workload, version, f"{pod.name}/{pod.uid}/{version}", pod.name)


def revoke(permit: Permit) -> RevokePermit:
    return RevokePermit(permit.pod, permit.uid, permit.token)
