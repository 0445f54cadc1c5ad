"""Checks whether a broker may be restarted now.

All other brokers have to be up, and every partition must have a leader. In each partition of the
broker, the replicas on the other brokers must be in sync. The check uses the survey, which is the
report that the cluster leader (Kafka's controller) sent in this reconcile pass. Partitions with a
single replica are unavailable during the restart. The status lists these partitions, but they do
not block the restart. The DNS records of the other brokers must be up to date, because clients will
be sent to these brokers. These brokers must also lead their own partitions again, or each broker
would have more leaderships to hand over than the one before.

A failing sidecar makes a pod unready. The sidecar could therefore block the rolling restart that
would fix it. To prevent that, a pod that is waiting for its restart counts as up if its broker
container is ready.

This module does no I/O. Read next: `rollout.py`, which calls the check.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterator

from quorate_operator.facts import Partition, Pod, Survey, View
from quorate_operator.plan import cluster_state
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.cluster_state import ClusterState
from quorate_operator.plan.context import ReconcileContext

LISTED = 8
"""The maximum number of partitions that are reported. An outage may affect thousands."""
NO_LEADER = -1
MAJORITY_WITHOUT_ONE = 3
"""The size of the smallest cluster that keeps a majority when one broker's data is deleted."""


def restart_blockers(
    context: ReconcileContext, cluster: ClusterState, pod: Pod, older: Collection[str]
) -> tuple[Blocked, ...]:
    """Returns the reasons why the pod may not restart now. `older` names the outdated pods."""
    down = tuple(
        Blocked(Reason.BROKER_DOWN, name) for name in find_missing_pods(context, pod.name, older)
    )
    if down:
        return down[:LISTED]
    if cluster.brokers == 1:
        return ()
    if cluster.leader is None:
        return (Blocked(Reason.NO_LEADER),)
    if context.survey is None:
        return (Blocked(Reason.UNANSWERED, context.names.broker_pod(cluster.leader.node_id)),)
    survey = context.survey
    going = pod.node_id
    if pod.stranded_since and going in survey.nodes_down:
        survey = _without_waiting_moves(survey, going)
    return tuple(_survey_blockers(context, survey, going))[:LISTED]


def _without_waiting_moves(survey: Survey, lost: int) -> Survey:
    """Omits the partitions whose reassignment waits for the lost broker.

    New replicas join the in-sync replicas together, so none of them does until that broker is back.
    A partition that has a leader while the broker is down has a majority without the broker.
    """
    others = tuple(
        partition
        for partition in survey.partitions
        if not partition.is_moving
        or partition.leader in (NO_LEADER, lost)
        or lost in partition.in_sync
    )
    return dataclasses.replace(survey, partitions=others)


def omit_transfers(
    blocked: tuple[Blocked, ...], cluster: ClusterState, is_stopping: bool
) -> tuple[Blocked, ...]:
    """Returns the blockers to report, without the partitions that are just changing their leader.

    While a broker hands over or takes back its leaderships, each survey shows other partitions
    without a leader. Reporting them would rewrite the status in every pass, and cause the next.
    """
    is_moving = is_stopping or any(one.reason is Reason.LEADERSHIP for one in blocked)
    view = cluster.view
    if not is_moving or view is None or "leaderless_partitions" in view.unhealthy_reasons:
        return blocked
    return tuple(one for one in blocked if one.reason is not Reason.LEADERLESS)


def is_handing_over(context: ReconcileContext) -> bool:
    """Whether a terminating broker still responds. Its exit will trigger a reconcile pass."""
    observed = context.observed
    return any(pod.terminating and pod.name in observed.views for pod in observed.pods_of("broker"))


def is_restarting(context: ReconcileContext) -> bool:
    """Whether a rolling restart waits for a broker to stop, start or catch up."""
    return context.rolling and not allows_eviction(context, cluster_state.derive(context))


def allows_eviction(context: ReconcileContext, cluster: ClusterState) -> bool:
    """Whether Kubernetes may evict a broker. All brokers must be up, and all replicas in sync.

    The result determines the PodDisruptionBudget, so this check runs in every reconcile pass. It
    therefore uses the brokers' cached reports, and does not request a survey.
    """
    view = cluster.view
    if (
        view is None
        or view.under_replicated
        or not (view.healthy or _only_unreplicated_are_offline(view))
    ):
        return False
    return not any(find_missing_pods(context))


def _only_unreplicated_are_offline(view: View) -> bool:
    """Whether the cluster's only problem is leaderless partitions that have a single replica.

    These partitions must not block evictions, because they may never get a leader again.
    """
    return view.unhealthy_reasons == ("leaderless_partitions",) and not view.replicated_leaderless


def find_missing_pods(
    context: ReconcileContext, apart: str = "", older: Collection[str] = ()
) -> Iterator[str]:
    """Yields the expected pods that are missing, terminating, unresponsive or not ready."""
    pods = {one.name: one for one in context.observed.pods_of("broker")}
    for number in cluster_state.derive(context).node_ids:
        name = context.names.broker_pod(number)
        pod = pods.get(name)
        if name == apart:
            continue
        if pod is None or pod.terminating or name not in context.observed.views:
            yield name
            continue
        if not (pod.ready or (pod.serves and name in older)):
            yield name


def _survey_blockers(context: ReconcileContext, survey: Survey, going: int) -> Iterator[Blocked]:
    for down in survey.nodes_down:
        if down != going:
            yield Blocked(Reason.BROKER_DOWN, context.names.broker_pod(down))
    returned = sorted({*survey.awaiting_dns, *survey.awaiting_leadership} - {going})
    room = max(1, LISTED - len(returned))
    # The last partitions catch up last, so their names change least often in the status.
    yield from list(_partition_blockers(survey, going))[-room:]
    for waiting in returned:
        reason = Reason.DNS if waiting in survey.awaiting_dns else Reason.LEADERSHIP
        yield Blocked(reason, context.names.broker_pod(waiting))


def _partition_blockers(survey: Survey, going: int) -> Iterator[Blocked]:
    for partition in survey.partitions:
        if len(partition.replicas) < 2:
            continue
        if partition.leader == NO_LEADER:
            yield Blocked(Reason.LEADERLESS, partition.path)
        elif not _is_replicated_without(partition, going):
            yield Blocked(Reason.UNDER_REPLICATED, partition.path)


def _is_replicated_without(partition: Partition, going: int) -> bool:
    """Whether all other replicas are in sync; also true if the broker has no replica of the
    partition."""
    if going not in partition.replicas:
        return True
    return set(partition.replicas) - {going} <= set(partition.in_sync)


def find_two_replica_partitions(survey: Survey, going: int) -> tuple[str, ...]:
    """Returns the broker's partitions that have two replicas, and would need `recover` if the
    broker's data were deleted. The metadata always does, because it cannot admit the new volume."""
    paths = (
        one.path for one in survey.partitions if len(one.replicas) == 2 and going in one.replicas
    )
    if len(survey.members) >= MAJORITY_WITHOUT_ONE:
        return tuple(path for path in paths if not path.startswith("kafka/"))[:LISTED]
    return tuple(paths)[:LISTED]


def find_departure_blockers(
    context: ReconcileContext, cluster: ClusterState, going: int
) -> Iterator[Blocked]:
    """Checks that a majority survives if the data of broker `going` is deleted during a scale-down.
    Brokers that are being removed do not count towards the majority, because their replicas may be
    deleted at any moment. If too few other brokers remain, the function yields one blocker per
    broker that is being removed.
    """
    view = cluster.view
    members = context.survey.members if context.survey else ()
    leaving = [
        number
        for number in members
        if number not in context.wanted_ids
        or (view and (member := view.member(number)) and member.draining)
    ]
    if going not in leaving and len(members) - len(leaving) < MAJORITY_WITHOUT_ONE:
        for number in leaving:
            yield Blocked(Reason.DRAINING, context.names.broker_pod(number))


def find_single_replica_partitions(survey: Survey | None, going: int) -> tuple[str, ...]:
    """Returns the partitions whose only replica is on this broker. They are unavailable while the
    broker is down."""
    partitions = survey.partitions if survey else ()
    return tuple(one.path for one in partitions if one.replicas == (going,))[:LISTED]


def find_uncopied_partitions(survey: Survey, lost: int) -> tuple[str, ...]:
    """Returns the partitions whose new replicas cannot get the data without the lost broker."""
    return tuple(
        partition.path
        for partition in survey.partitions
        if partition.is_moving
        and partition.leader == NO_LEADER
        and lost in partition.replicas
        and set(partition.in_sync) <= {lost}
    )[:LISTED]
