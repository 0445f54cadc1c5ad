"""Plans changes to the settings of the running brokers. These changes precede any restart.

    spec.config ──differences──▶ PUT /v1/cluster_config ──▶ each broker applies the changes, or
                                                            asks for a restart (`rollout.py`)

The brokers store the current settings in their metadata, and report them to the operator. The spec
is the source of truth. A setting that was changed in another way is reverted, and a setting that is
removed from the spec returns to its default. A cluster whose metadata has no settings yet takes its
settings from the brokers' configuration files. A few settings (`is_node_setting`) exist only in
those files.

This module does no I/O. Read next: `levels.py`, which raises the feature level.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate_operator.facts import Member
from quorate_operator.model.node_settings import find_field, is_node_setting
from quorate_operator.plan.actions import Configure
from quorate_operator.plan.backups import review
from quorate_operator.plan.blocked import Blocked, Reason
from quorate_operator.plan.cluster_state import ClusterState
from quorate_operator.plan.context import ReconcileContext, memoize


def plan_changes(context: ReconcileContext, cluster: ClusterState) -> Iterator[Configure]:
    """Plans a single change with all settings that differ."""
    view = cluster.view
    if context.spec.hibernate or view is None or view.config_version == 0:
        return
    asked = context.spec.shared_config.items()
    wanted = {name: text for name, text in asked if not is_node_setting(name)}
    put = {name: text for name, text in wanted.items() if view.config.get(name) != text}
    drop = tuple(sorted(view.config.keys() - wanted.keys() - {*review.find_kept_settings(context)}))
    if put or drop:
        yield Configure(put, drop)


def find_rejections(problems: Mapping[str, str]) -> tuple[Blocked, ...]:
    """Returns a blocker (an entry of `status.blockedBy`) for each setting that the brokers
    rejected.
    """
    return tuple(
        Blocked(Reason.CONFIG_REFUSED, name, f"use {field}" if (field := find_field(name)) else why)
        for name, why in sorted(problems.items())
    )


def find_unsupported_settings(
    context: ReconcileContext, cluster: ClusterState
) -> tuple[Blocked, ...]:
    """Returns a blocker if the spec has settings but the brokers' metadata holds no settings
    yet."""
    is_early = cluster.view is not None and cluster.view.config_version == 0
    return (Blocked(Reason.NOT_SHARED),) if is_early and context.spec.shared_config else ()


def find_lagging_brokers(context: ReconcileContext, cluster: ClusterState) -> tuple[str, ...]:
    """Returns the responding brokers that have not applied the current settings yet."""
    if cluster.view is None:
        return ()
    version = cluster.view.config_version
    return tuple(
        pod
        for pod, member in _list_responding_members(context, cluster)
        if member.config is not None and member.config.version < version
    )


@memoize
def find_pending_restarts(context: ReconcileContext, cluster: ClusterState) -> tuple[str, ...]:
    """Returns the pods whose broker needs a restart to apply the cluster's settings."""
    return tuple(
        pod
        for pod, member in _list_responding_members(context, cluster)
        if member.config and member.config.restart
    )


def describe_drift(context: ReconcileContext, cluster: ClusterState) -> tuple[str, ...]:
    """Describes the settings that each broker overrides, rejects or does not support."""
    found = []
    for pod, member in _list_responding_members(context, cluster):
        if member.config is None:
            continue
        kinds = (
            ("does not support", member.config.unknown),
            ("rejects", member.config.invalid),
            ("overrides", member.config.own),
        )
        found += [f"{pod} {what} {', '.join(names)}" for what, names in kinds if names]
    return tuple(found)


def _list_responding_members(
    context: ReconcileContext, cluster: ClusterState
) -> Iterator[tuple[str, Member]]:
    """Yields each responding broker's pod name, and the state that the broker reports about itself.

    The cluster leader's report is not used, because it may be outdated right after a restart.
    """
    for pod in sorted(context.observed.pods_of("broker"), key=lambda pod: pod.ordinal):
        number = pod.node_id
        own = context.observed.views.get(pod.name)
        member = own.member(number) if own else None
        is_known = cluster.view is not None and cluster.view.member(number) is not None
        if member is not None and is_known and number in cluster.node_ids:
            yield pod.name, member
