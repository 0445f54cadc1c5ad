"""Reports brokers with a full disk, which reject produce requests but still serve reads.

With `storage.fullPolicy: DropOldest`, brokers delete old records before the disk is full. The
condition `DroppingRecords` reports this, and remains for ten minutes after the last deletion. Each
broker reports only its own state, so the operator reads the reports of all brokers. This module
does no I/O. Read next: `conditions.py`.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_operator.facts import Member
from quorate_operator.names import node_id
from quorate_operator.plan import cluster_state
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.condition_inputs import Verdict, join_message
from quorate_operator.plan.context import ReconcileContext


def find_blockers(context: ReconcileContext) -> Iterator[Blocked]:
    return (Blocked(Reason.DISK_FULL, pod) for pod in find_full_pods(context))


def find_full_pods(context: ReconcileContext) -> list[str]:
    """Returns the pods of the brokers that report a full disk."""
    return [pod for pod, member in own_reports(context) if member.disk_full]


def find_drops(context: ReconcileContext) -> Verdict | None:
    """Reports the records that brokers recently deleted for lack of disk space, if any."""
    found = [
        f"{one.topic}-{one.partition} offsets {one.first_offset} to {one.last_offset}"
        for _, member in own_reports(context)
        for one in member.dropped
    ]
    if not found:
        return None
    head = (
        "Disk space is short, so the oldest records are deleted (storage.fullPolicy). Recently "
        "deleted: "
    )
    return Verdict("DroppingRecords", "True", "RecordsDropped", join_message(head, tuple(found)))


def own_reports(context: ReconcileContext) -> Iterator[tuple[str, Member]]:
    """Yields the pod and the broker's own report for each responding broker."""
    for pod in sorted(context.observed.pods_of("broker"), key=lambda one: one.ordinal):
        number = node_id("broker", pod.ordinal)
        view = context.observed.views.get(pod.name)
        member = view.member(number) if view else None
        if member is not None and number <= cluster_state.derive(context).brokers:
            yield pod.name, member
