"""Reports brokers that cannot use the object store for their tiered topics.

The cluster stays ready, because clients can still write, and can read the records on the disks.
This module does no I/O. Read next: `conditions.py`.
"""

from __future__ import annotations

from quorate_operator.plan.condition_inputs import Verdict, join_message
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.object_store import changes, location, ownership
from quorate_operator.plan.status import disks


def find_warning(context: ReconcileContext) -> Verdict | None:
    found = tuple(
        f"{pod}: {member.tiered_storage_error}"
        for pod, member in disks.own_reports(context)
        if member.tiered_storage_error
    )
    status = ownership.build_status(context)
    if status and status.state == "NotOwner":
        uid = context.observed.cluster["metadata"]["uid"]
        again = " (remove the field first, because it was used)" if status.ownership_taken else ""
        message = (
            "Another copy of this cluster owns the object store, so this one neither writes nor"
            " deletes there. If the other copy has stopped for good, set"
            f" spec.objectStore.takeOwnership to {uid}{again}."
        )
        return Verdict("TieredStorageFailing", "True", "NotOwner", message)
    if problem := location.find_volume_problem(context.spec):
        return Verdict("TieredStorageFailing", "True", changes.NOT_SHARED, problem)
    if not found:
        return None
    head = (
        "Tiered storage cannot use the object store. Producers can continue while the disks have "
        "space. Check the store and its credentials. "
    )
    return Verdict("TieredStorageFailing", "True", "ObjectStoreError", join_message(head, found))
