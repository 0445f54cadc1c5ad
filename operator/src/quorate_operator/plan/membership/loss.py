"""Detects the loss of all or most disks, from which a cluster never recovers automatically.

A broker with an empty disk may join the existing cluster, but may not form a new cluster.
Otherwise, if two of three brokers lost their disks, those two could form a second cluster. After
all disks are lost, however, there is no cluster left to join.

The operator annotates each volume claim with the cluster id once the claim's broker reports that id
(`plan/volumes/volumes.py`). All disks count as lost if no claim has the annotation and a majority
of the brokers responds without a cluster id. Ephemeral storage has no claims, and a starting broker
briefly reports no cluster id. With ephemeral storage, the loss is therefore reported only after a
delay.

If half or more of the disks are lost, the brokers that still have data cannot elect a leader. The
brokers with empty disks cannot help, because they can only join a cluster that has a leader. A user
can recover the cluster from the remaining disks (`quorate recover`).

This module does no I/O. Read next: `plan/status/conditions.py`, which reports the loss.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Final

from quorate_operator.plan import cluster_state, identity
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.context import ReconcileContext

REPORT_DELAY: Final = datetime.timedelta(minutes=1)


def find_blockers(context: ReconcileContext) -> Iterator[Blocked]:
    if is_total_loss_suspected(context) and (
        context.spec.storage.type == "persistent" or _has_timed_out(context)
    ):
        yield Blocked(Reason.DISKS_LOST, identity.find_recorded_id(context))
    elif is_majority_loss_suspected(context) and _has_timed_out(context):
        yield Blocked(Reason.MAJORITY_LOST, identity.find_recorded_id(context))


def is_any_loss_suspected(context: ReconcileContext) -> bool:
    """Whether a loss is suspected, so that the operator must check again even without an event."""
    return is_total_loss_suspected(context) or is_majority_loss_suspected(context)


def is_total_loss_suspected(context: ReconcileContext) -> bool:
    recorded = identity.find_recorded_id(context)
    views = context.observed.views.values()
    cluster = cluster_state.derive(context)
    if not recorded or context.spec.hibernate or cluster.leader is not None:
        return False
    if any(view.cluster_id for view in views) or 2 * len(views) <= cluster.brokers:
        return False
    return not any(one.cluster_id == recorded for one in context.observed.volumes)


def is_majority_loss_suspected(context: ReconcileContext) -> bool:
    recorded = identity.find_recorded_id(context)
    views = context.observed.views.values()
    cluster = cluster_state.derive(context)
    if not recorded or context.spec.hibernate or cluster.leader is not None:
        return False
    empty = sum(not view.cluster_id for view in views)
    return 0 < empty < len(views) and 2 * empty >= cluster.brokers


def _has_timed_out(context: ReconcileContext) -> bool:
    previous = context.previous.condition("QuorumAvailable")
    if previous is None or previous.status == "True":
        return False
    since = datetime.datetime.fromisoformat(previous.last_transition_time)
    return context.observed.now - since > REPORT_DELAY
