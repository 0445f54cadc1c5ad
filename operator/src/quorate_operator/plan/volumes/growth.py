"""Chooses the size of the volumes, between `storage.size` and `storage.maxSize`.

Each broker reports the size that its disk needs. All volumes of a pool grow to the largest of these
sizes, because any broker may have to take over the replicas of another. If a ResourceQuota has less
room, the pools share it in proportion to their needs. The claims are the only record of the current
size, so the spec is never changed, and a new volume gets the size of the others.

This module does no I/O. Read next: `volumes.py`, which plans the expansions;
`plan/status/volume_growth.py`, which reports what prevents them.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterator
from typing import Final

from quorate_operator.facts import Json, VolumeClaim
from quorate_operator.model.pools import Pool
from quorate_operator.names import ABOVE_SPEC_ANNOTATION, GROWN_ANNOTATION
from quorate_operator.plan import identity, quantity
from quorate_operator.plan.context import ReconcileContext, memoize
from quorate_operator.plan.membership.size import count_next

MEBIBYTE: Final = 1 << 20
GIBIBYTE: Final = 1 << 30


@memoize
def choose_size(context: ReconcileContext, pool: Pool) -> str:
    """Returns the size that the pool's volumes in use should have now."""
    wanted = _find_wanted_size(context, pool)
    if _fits_quota(context, pool, count_bytes(wanted)):
        return wanted
    is_large = all(count_bytes(one.size) >= GIBIBYTE for one in list_claims(context, pool))
    unit, suffix = (GIBIBYTE, "Gi") if is_large else (MEBIBYTE, "Mi")
    sizes = range(unit, count_bytes(wanted), unit)
    fitting = bisect.bisect(sizes, False, key=lambda size: not _fits_quota(context, pool, size))
    return max(pool.storage.size, f"{fitting}{suffix}", key=count_bytes)


def list_growing_pools(context: ReconcileContext) -> list[Pool]:
    """Returns the pools whose volumes may grow automatically."""
    return [one for one in context.pools if one.storage.max_size]


def wants_more(context: ReconcileContext) -> bool:
    """Whether a volume would grow automatically if no quota prevented that."""
    return any(is_short(context, pool) for pool in list_growing_pools(context))


def is_short(context: ReconcileContext, pool: Pool) -> bool:
    wanted = count_bytes(_find_wanted_size(context, pool))
    return any(count_bytes(one.size) < wanted for one in list_claims(context, pool))


def _fits_quota(context: ReconcileContext, pool: Pool, size: int) -> bool:
    """Whether the pool's share of each quota lets all its volumes have this size."""
    for scope, room in context.observed.quota_room.items():
        needs = {
            pool.name: _count_need(
                context, pool, scope, count_bytes(_find_wanted_size(context, pool))
            )
            for pool in context.pools
        }
        share = max(0, room) * needs[pool.name] // max(1, sum(needs.values()))
        if _count_need(context, pool, scope, size) > share:
            return False
    return True


def _count_need(context: ReconcileContext, pool: Pool, scope: str, size: int) -> int:
    """Returns the bytes that this size takes from a quota, including volumes yet to be created."""
    brokers = pool.list_ids(count_next(context, pool))
    claims = [one for one in context.observed.volumes if one.node_id in brokers]
    sizes = [count_bytes(one.size) for one in claims if scope in ("", one.storage_class)]
    sizes += [0] * (len(brokers) - len(claims)) if sizes else []
    return sum(max(0, size - one) for one in sizes)


def find_grown_size(context: ReconcileContext, pool: Pool) -> str:
    """Returns the size that the volumes have reached automatically, or else `storage.size`."""
    reached = (
        min(claim.size, claim.capacity, key=count_bytes)
        for claim in context.observed.volumes
        if claim.pool == pool.name and claim.capacity and has_outgrown_spec(context, claim)
    )
    return max((pool.storage.size, *reached), key=count_bytes)


@memoize
def _find_wanted_size(context: ReconcileContext, pool: Pool) -> str:
    storage = pool.storage
    if storage.max_size is None:
        return storage.size
    requested = (
        claim.size
        for claim in list_claims(context, pool)
        if is_own_request(context, claim) and not _is_cancelled(claim)
    )
    # A broker's report is outdated while its volume is being expanded.
    needed = (
        _round_up(wanted)
        for claim, wanted in list_reports(context, pool)
        if wanted > count_bytes(claim.capacity) and not is_pending(claim)
    )
    largest = max((storage.size, *requested, *needed), key=count_bytes)
    return max(storage.size, min(storage.max_size, largest, key=count_bytes), key=count_bytes)


@memoize
def list_claims(context: ReconcileContext, pool: Pool) -> list[VolumeClaim]:
    """Returns the bound claims of the pool's current brokers."""
    brokers = pool.list_ids(count_next(context, pool))
    return [
        claim
        for claim in context.observed.volumes
        if claim.node_id in brokers
        and claim.capacity
        and not (claim.terminating or identity.is_foreign(context, claim))
    ]


def list_reports(context: ReconcileContext, pool: Pool) -> Iterator[tuple[VolumeClaim, int]]:
    """Yields the claim and `Member.disk_wanted_bytes` of each broker that responds."""
    for claim in list_claims(context, pool):
        view = context.observed.views.get(context.names.broker_pod(claim.node_id))
        if member := view.member(claim.node_id) if view else None:
            yield claim, member.disk_wanted_bytes


def list_growing_claims(context: ReconcileContext) -> list[VolumeClaim]:
    """Returns the claims in use that may grow automatically."""
    return [one for pool in list_growing_pools(context) for one in list_claims(context, pool)]


def find_largest_request(context: ReconcileContext) -> str | None:
    """Returns the size for the status, or None if the volumes do not grow automatically."""
    return max((one.size for one in list_growing_claims(context)), key=count_bytes, default=None)


def is_expanding(context: ReconcileContext) -> bool:
    """Whether a volume that grows automatically has yet to reach its requested size."""
    return any(map(is_pending, list_growing_claims(context)))


def is_pending(claim: VolumeClaim) -> bool:
    return count_bytes(claim.capacity) < count_bytes(claim.size) and not _is_cancelled(claim)


def _is_cancelled(claim: VolumeClaim) -> bool:
    """Whether the claim requests the one extra byte with which an expansion is cancelled."""
    return count_bytes(claim.size) == count_bytes(claim.capacity) + 1


def is_own_request(context: ReconcileContext, claim: VolumeClaim) -> bool:
    """Whether the operator made the claim's current size request."""
    return quantity.are_equal(read_annotation(context, claim, GROWN_ANNOTATION), claim.size)


def has_outgrown_spec(context: ReconcileContext, claim: VolumeClaim) -> bool:
    """Whether the claim has grown automatically to a size that `storage.size` has never had. Its
    data needed that size, so the volume is kept even if `maxSize` is lowered or removed."""
    return bool(read_annotation(context, claim, ABOVE_SPEC_ANNOTATION))


def find_object(context: ReconcileContext, claim: VolumeClaim) -> Json:
    return context.observed.children.get(("PersistentVolumeClaim", claim.name), {})


def read_annotation(context: ReconcileContext, claim: VolumeClaim, name: str) -> str:
    annotations = find_object(context, claim).get("metadata", {}).get("annotations") or {}
    return str(annotations.get(name, ""))


def count_bytes(size: str) -> int:
    return int(quantity.parse(size) or 0)


def _round_up(size: int) -> str:
    """Most providers allocate whole gibibytes."""
    return f"{-(-size // GIBIBYTE)}Gi" if size >= GIBIBYTE else f"{-(-size // MEBIBYTE)}Mi"
