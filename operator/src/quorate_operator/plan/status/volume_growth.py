"""Reports why volumes with `storage.maxSize` cannot grow, in the condition `StorageGrowthBlocked`.

The cluster still matches its spec, so it is neither Reconciling nor Stalled. Otherwise, a filling
disk would make Helm or Flux roll back an unrelated release.

This module does no I/O. Read next: `plan/volumes/growth.py`.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Final

from quorate_operator.manifests import parsing
from quorate_operator.names import GROWN_AT_ANNOTATION
from quorate_operator.plan.condition_inputs import ExecutionResult, Verdict, join_message
from quorate_operator.plan.context import ReconcileContext
from quorate_operator.plan.volumes import growth

PATIENCE: Final = datetime.timedelta(minutes=10)
_ERRORS: Final = ("ControllerResizeError", "NodeResizeError")


def find_warnings(context: ReconcileContext, passed: ExecutionResult) -> list[Verdict]:
    pools = growth.list_growing_pools(context)
    if not pools:
        return []
    reports = [report for pool in pools for report in growth.list_reports(context, pool)]
    at_limit = {}
    at_quota = []
    for claim, wanted in reports:
        pool = context.pool(claim.pool)
        capacity = growth.count_bytes(claim.capacity)
        limit = str(pool.storage.max_size)
        allowed = growth.choose_size(context, pool)
        if wanted > capacity >= growth.count_bytes(limit):
            at_limit[claim.name] = limit
        if wanted > capacity >= growth.count_bytes(allowed) and growth.is_short(context, pool):
            at_quota.append(claim.name)
    limits = ", ".join(dict.fromkeys(at_limit.values()))
    for reason, head, details in (
        (
            "ExpansionRefused",
            "A disk is filling, but Kubernetes refuses to expand the volumes. Check"
            " allowVolumeExpansion of the StorageClass, and the namespace's quota: ",
            passed.growth_refused,
        ),
        (
            "ExpansionStuck",
            "The storage provider has not expanded these volumes: ",
            tuple(_describe_stuck_claims(context)),
        ),
        (
            "MaxSizeReached",
            f"Volumes are filling, but have reached storage.maxSize ({limits}). Raise it, add"
            " brokers, or reduce the retention of topics: ",
            tuple(at_limit),
        ),
        (
            "QuotaReached",
            "Volumes are filling, but the namespace's ResourceQuota has no room to expand the"
            " volumes of all brokers. Raise the quota, or reduce the retention of topics: ",
            tuple(at_quota),
        ),
    ):
        if details:
            return [Verdict("StorageGrowthBlocked", "True", reason, join_message(head, details))]
    return []


def _describe_stuck_claims(context: ReconcileContext) -> Iterator[str]:
    for claim in filter(growth.is_pending, growth.list_growing_claims(context)):
        status = growth.find_object(context, claim).get("status", {})
        kinds = {one["type"] for one in status.get("conditions") or () if one["status"] == "True"}
        since = parsing.parse_time(growth.read_annotation(context, claim, GROWN_AT_ANNOTATION))
        is_late = since is not None and context.observed.now - since > PATIENCE
        # The provider's own message is omitted, because it may differ with every attempt.
        if errors := sorted(kinds.intersection(_ERRORS)):
            yield f"{claim.name} has a {errors[0]}, which kubectl describe pvc shows"
        elif is_late and "FileSystemResizePending" in kinds:
            yield f"{claim.name} is expanded only when its pod starts, so run kubectl quorate roll"
        elif is_late:
            yield f"{claim.name} is still waiting for {claim.size}, see kubectl describe pvc"
