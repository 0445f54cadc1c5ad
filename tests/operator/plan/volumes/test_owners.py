"""The owner of a claim is the `BrokerCluster` or none, never the StatefulSet."""

from __future__ import annotations

from typing import Any

from quorate_operator.plan.actions import OwnVolume
from quorate_operator.plan.planner import plan

NAME = "data-orders-broker-0"
OURS = {"kind": "BrokerCluster", "name": "orders", "uid": "uid-c"}
SET = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders-broker", "uid": "uid-set"}
THEIRS = {"apiVersion": "v1", "kind": "ConfigMap", "name": "backup", "uid": "uid-b"}
OWNED = {"apiVersion": "quorate.dev/v1alpha1", **OURS}


def owners(scene, before, *, deleted: str, policy: str = "Retain", **volume: Any) -> Any:
    """The owner references of a claim after a reconciliation."""
    live = {"metadata": {"name": NAME, "ownerReferences": before}}
    workload = {
        "metadata": {"name": "orders-broker", "uid": "uid-set"},
        "spec": {
            "replicas": 3,
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": policy},
            "template": {"spec": {"containers": [{"image": "x:1"}]}},
        },
    }
    context = scene.context(
        spec={"storage": {"size": "1Gi", "retention": {"whenDeleted": deleted}}},
        status={"clusterId": "id-1"},
        volumes=(scene.volume(0, **volume),),
        children={
            ("PersistentVolumeClaim", NAME): live,
            ("StatefulSet", "orders-broker"): workload,
        },
    )
    steps = [one for one in plan(context, ()) if isinstance(one, OwnVolume)]
    return list(steps[0].owners) if steps else before


def test_a_claim_is_owned_by_its_cluster_only_if_it_is_deleted_with_it(scene):
    assert owners(scene, [], deleted="Delete") == [OWNED]
    assert owners(scene, [OWNED], deleted="Delete") == [OWNED]
    assert owners(scene, [OWNED], deleted="Retain") == []
    assert owners(scene, [THEIRS], deleted="Delete") == [THEIRS, OWNED]


def test_an_owner_that_kubernetes_would_set_again_stays_until_the_policy_changes(scene):
    assert owners(scene, [SET], deleted="Delete", policy="Delete") == [SET, OWNED]


def test_a_claim_with_data_of_another_cluster_is_not_owned_by_this_one(scene):
    assert owners(scene, [], deleted="Delete", cluster_id="id-2") == []
