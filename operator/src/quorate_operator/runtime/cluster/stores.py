"""Asks the brokers about the object store and about a restore.

No request is sent for a cluster that has neither. Read next: `plan/object_store/ownership.py`,
`plan/backups/recovery.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses

from quorate_operator.clients.admin import Admin, AdminError
from quorate_operator.plan.backups import recovery, review
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.object_store import ownership
from quorate_operator.plan.planner import leader_pod


async def observe(admin: Admin, context: ReconcileContext) -> ReconcileContext:
    observed = context.observed
    hosts = {pod: context.names.pod_host(pod) for pod in sorted(observed.views)}
    if recovery.is_pending(context) or review.is_running(context):
        reports = await asyncio.gather(*map(admin.restore_progress, hosts.values()))
        found = {pod: one for pod, one in zip(hosts, reports, strict=True) if one is not None}
        observed = dataclasses.replace(observed, restores=found)
    if review.needs_users(context) and (leader := leader_pod(context)):
        with contextlib.suppress(AdminError):  # the status keeps its list
            users = await admin.users(context.names.pod_host(leader))
            observed = dataclasses.replace(observed, restored_users=users)
    if ownership.has_store(context):
        states = await asyncio.gather(*map(admin.store_state, hosts.values()))
        observed = dataclasses.replace(observed, store_states=frozenset(states))
    if observed is context.observed:
        return context
    return dataclasses.replace(context, observed=observed)


def needs_polling(context: ReconcileContext) -> bool:
    """Whether the answers can change without a watch event."""
    return (
        recovery.is_pending(context)
        or review.is_running(context)
        or ownership.needs_polling(context)
    )
