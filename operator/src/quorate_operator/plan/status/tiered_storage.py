"""Reports brokers that cannot use the object store for their tiered topics.

The cluster stays ready, because clients can still write, and can read the records on the disks.
This module does no I/O. Read next: `conditions.py`.
"""

from __future__ import annotations

from quorate_operator.plan.condition_inputs import Verdict, join_message
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.status import disks


def find_warning(context: ReconcileContext) -> Verdict | None:
    found = tuple(
        f"{pod}: {member.tiered_storage_error}"
        for pod, member in disks.own_reports(context)
        if member.tiered_storage_error
    )
    if not found:
        return None
    head = (
        "Tiered storage cannot use the object store. Producers can continue while the disks have "
        "space. Check the store and its credentials. "
    )
    return Verdict("TieredStorageFailing", "True", "ObjectStoreError", join_message(head, found))
