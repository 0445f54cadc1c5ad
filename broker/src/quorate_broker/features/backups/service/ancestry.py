"""The clusters from which this cluster was restored. Read next: `backups.rules.choice`."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from quorate_broker.core.metadata.membership.genesis import Ancestor, Genesis
from quorate_broker.features.backups.rules.formats import Manifest
from quorate_broker.runtime.resources import BrokerResources


def find(resources: BrokerResources, manifests: Sequence[Manifest]) -> tuple[Ancestor, ...]:
    """Return the ancestors, the parent first."""
    plan = msgspec.convert(resources.datadir.node.genesis, Genesis).restore
    if plan is None or plan.ancestors:
        return plan.ancestors if plan else ()
    # This plan has no ancestors, and stores only which backup the restore has used.
    for manifest in manifests:
        if manifest.contents_sha256 == plan.contents_sha256:
            return (Ancestor(manifest.cluster_id, manifest.cut_ms, bool(plan.topics)),)
        if manifest.cluster_id == resources.peers.cluster_id and manifest.ancestors:
            return manifest.ancestors
    return ()


def own_history(resources: BrokerResources, manifests: Sequence[Manifest]) -> list[Manifest]:
    """Return this cluster's backups, and those of its ancestors up to their restore."""
    until_ms = {one.cluster_id: one.cut_ms for one in find(resources, manifests)}
    own = resources.peers.cluster_id
    return [
        manifest
        for manifest in manifests
        if manifest.cluster_id == own or manifest.cut_ms <= until_ms.get(manifest.cluster_id, -1)
    ]
