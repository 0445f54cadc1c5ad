"""Decides when the drain of the brokers that leave may begin, and how long they stay afterwards.

The operator announces their removal as soon as the spec asks for it. The brokers then give new
brokers neither votes nor replicas, and check whether all replicas fit on those that stay. After the
drain, they keep the empty brokers as members for `scaling.keepAddresses`.

This module does no I/O. Read next: `scaling.py`, which takes the steps.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from quorate_operator.facts import Member, View
from quorate_operator.model.base import seconds
from quorate_operator.model.lifecycle import DEFAULT_KEEP_ADDRESSES
from quorate_operator.plan.actions import Decommission, PlanDeparture
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.membership import advice, size
from quorate_operator.plan.volumes import growth, volumes

MAX_KEEP_S: Final = 7 * 86_400
"""The longest time that the brokers accept: `MAX_LINGER_MS` of their Admin API."""


def count_keep_s(context: ReconcileContext) -> int:
    """Returns for how many seconds the old addresses keep answering."""
    return min(MAX_KEEP_S, seconds(context.spec.scaling.keep_addresses or DEFAULT_KEEP_ADDRESSES))


def list_leaving(context: ReconcileContext, view: View) -> list[Member]:
    return [one for one in view.members if one.node_id not in context.wanted_ids]


def plan_announcements(
    context: ReconcileContext, view: View
) -> Iterator[PlanDeparture | Decommission]:
    """Announces removals, and withdraws the announcements of brokers that stay after all."""
    leaving = () if context.id_conflicts else list_leaving(context, view)
    with_address = () if _are_stranded(context, view) else size.list_current(context)
    has_replicas = context.survey is not None and context.survey.replicas_left > 0
    for member in leaving:
        linger_ms = 1000 * count_keep_s(context) if member.node_id in with_address else 0
        planned_ms = view.departures.get(member.node_id)
        is_over = planned_ms is None and member.draining and not has_replicas
        if planned_ms != linger_ms and not is_over:
            yield PlanDeparture(member.node_id, linger_ms)
    for member in view.members:
        stays = member.node_id in context.wanted_ids and not member.draining
        if stays and member.node_id in view.departures:
            yield Decommission(member.node_id, leave=False)


def _are_stranded(context: ReconcileContext, view: View) -> bool:
    """Whether no leaving broker can run, so that there is no address to keep."""
    stranded = {pod.node_id for pod, _ in volumes.find_stranded_brokers(context)}
    return all(one.node_id in stranded and not one.alive for one in list_leaving(context, view))


def find_obstacle(context: ReconcileContext, view: View) -> Blocked | None:
    """Returns what has to be over before the drain begins, once the new brokers have joined."""
    leaving = list_leaving(context, view)
    if all(one.draining for one in leaving):
        return None
    pod = context.names.broker_pod(leaving[0].node_id)
    node_ids = {one.node_id for one in leaving}
    if not all(one.draining or one.node_id in view.departures for one in leaving):
        return Blocked(Reason.CHECKING_ROOM, pod)
    if not all(one.alive for one in leaving):
        return None  # every replica that fits elsewhere restores some redundancy
    room = view.room
    if room is None or room.leaving != node_ids:
        return Blocked(Reason.CHECKING_ROOM, pod)
    if room.missing_bytes <= _count_growth(context):
        return None
    return describe_lack_of_room(context, pod, f"{room.missing_bytes >> 20} MiB do not fit")


def describe_lack_of_room(context: ReconcileContext, pod: str, why: str) -> Blocked:
    fields = (advice.name_field(context, one) for one in ("storage.size", "replicas"))
    return Blocked(Reason.NO_ROOM, pod, f"{why}: raise {', or '.join(fields)}")


def _count_growth(context: ReconcileContext) -> int:
    """Returns the bytes by which the operator may expand the volumes of the brokers that stay."""
    return sum(
        max(0, growth.count_bytes(pool.storage.max_size) - growth.count_bytes(claim.capacity))
        for pool in context.pools
        if pool.storage.max_size
        for claim in growth.list_claims(context, pool)
        if claim.node_id in context.wanted_ids
    )
