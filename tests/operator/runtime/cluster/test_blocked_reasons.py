"""Each reason for waiting in whole reconciliations, from its cause to its reports.

A condition, an event, the metric, `status.blockedBy` and the command line must have the same
reason, and the same message with it.
"""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import pytest
import typer.testing

from quorate_operator.cli import app
from quorate_operator.cli.talk import Kubectl
from quorate_operator.facts import Member, Partition, Room, View
from quorate_operator.metrics import BLOCKED
from quorate_operator.model.node_settings import OLDEST_RELEASE
from quorate_operator.names import Key
from quorate_operator.plan.blocked import MESSAGES, NEEDS_MANUAL_ACTION, Reason
from quorate_operator.runtime.cluster.reconcile import Result
from quorate_operator.runtime.workers import Limits, Workers
from quorate_testkit.operator.fake_admin import survey
from quorate_testkit.operator.fake_broker import FakeSources
from quorate_testkit.operator.reconcile_harness import (
    BC,
    KEY,
    ReconcileHarness,
    claim,
    running_reconciler,
)
from quorate_testkit.operator.simulation.pools import build

LEVEL = OLDEST_RELEASE.level
LONG = datetime.timedelta(hours=2)
WHOLE = survey()


async def rolls(harness: ReconcileHarness, **spec: Any) -> None:
    """Start a rollout: the spec has another version, and the StatefulSet a new revision."""
    harness.admin.says = harness.admin.says or WHOLE
    harness.edit(version="0.2.0", **spec)
    await harness.run()
    harness.fake.revision = "r2"
    harness.fake.run_controllers()


async def a_broker_is_down(harness: ReconcileHarness) -> None:
    harness.admin.says = dataclasses.replace(WHOLE, nodes_down=(3,))
    await rolls(harness)


async def a_dns_record_is_outdated(harness: ReconcileHarness) -> None:
    harness.admin.says = dataclasses.replace(WHOLE, awaiting_dns=(3,))
    await rolls(harness)


async def leadership_is_returning(harness: ReconcileHarness) -> None:
    harness.admin.says = dataclasses.replace(WHOLE, awaiting_leadership=(3,))
    await rolls(harness)


async def nobody_leads(harness: ReconcileHarness) -> None:
    await rolls(harness)
    harness.says = [harness.scene.view(None)] * 3


async def a_partition_has_no_leader(harness: ReconcileHarness) -> None:
    partition = Partition("kafka/orders/0", -1, (1, 2, 3), (1, 2, 3))
    harness.admin.says = dataclasses.replace(WHOLE, partitions=(partition,))
    await rolls(harness)


async def a_partition_is_behind(harness: ReconcileHarness) -> None:
    partition = Partition("kafka/orders/0", 2, (1, 2, 3), (1, 2))
    harness.admin.says = dataclasses.replace(WHOLE, partitions=(partition,))
    await rolls(harness)


async def the_leader_says_nothing(harness: ReconcileHarness) -> None:
    await rolls(harness)
    harness.admin.says = None


async def nobody_has_approved(harness: ReconcileHarness) -> None:
    await rolls(harness, updateStrategy={"type": "Supervised"})


async def no_window_is_open(harness: ReconcileHarness) -> None:
    await rolls(harness, updateStrategy={"windows": [{"start": "12:00", "minutes": 10}]})


async def another_cluster_rolls(harness: ReconcileHarness) -> None:
    harness.reconciler.budget.take(Key("shop", "stock"))
    await rolls(harness)


async def a_restart_is_late(harness: ReconcileHarness) -> None:
    await the_leader_says_nothing(harness)
    await harness.run()
    harness.clock.moment += LONG


async def a_version_is_too_old(harness: ReconcileHarness) -> None:
    members = tuple(Member(n, f"inc-{n}", "0.1.0", feature_level=LEVEL + 1) for n in (1, 2, 3))
    harness.says = [harness.scene.view(2, 5, members=members, feature_level=LEVEL + 1)] * 3
    harness.status["images"] = [{"image": "quorate-broker:0.2.0", "featureLevel": LEVEL}]
    await rolls(harness)


async def an_image_does_not_exist(harness: ReconcileHarness) -> None:
    harness.admin.says = WHOLE
    harness.edit(version="0.2.0")
    await harness.run()
    harness.fake.revision = "r2"
    harness.fake.run_controllers()
    pod = harness.fake.objects["pods", "shop", "orders-broker-2"]
    pod["metadata"]["labels"]["controller-revision-hash"] = "r2"
    waits = {"name": "broker", "state": {"waiting": {"reason": "ImagePullBackOff"}}}
    pod["status"] = {"containerStatuses": [waits]}


async def a_setting_crashes_a_broker(harness: ReconcileHarness) -> None:
    harness.edit(config={"native.threads": 1})
    await harness.run()
    harness.fake.revision = "r2"
    del harness.fake.objects["pods", "shop", "orders-broker-2"]
    harness.fake.run_controllers()
    waits = {"name": "broker", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    crashed = {"restartCount": 2, "lastState": {"terminated": {"exitCode": 2}}}
    pod = harness.fake.objects["pods", "shop", "orders-broker-2"]
    pod["status"] = {"containerStatuses": [waits | crashed]}


async def a_level_was_left_for_good(harness: ReconcileHarness) -> None:
    harness.says = [harness.scene.view(2, 5, feature_level=LEVEL + 1)] * 3
    harness.edit(metadataVersion=LEVEL)


async def an_operator_was_skipped(harness: ReconcileHarness) -> None:
    harness.status["operatorVersion"] = "0.6.0"


async def the_level_is_too_low(harness: ReconcileHarness, supported: int = LEVEL) -> None:
    members = tuple(Member(n, f"inc-{n}", "0.1.0", feature_level=supported) for n in (1, 2, 3))
    harness.says = [harness.scene.view(2, 5, members=members, feature_level=LEVEL - 1)] * 3
    harness.status["metadataVersion"] = LEVEL - 1


async def a_release_of_the_brokers_was_skipped(harness: ReconcileHarness) -> None:
    await the_level_is_too_low(harness, supported=LEVEL - 1)


async def the_level_is_pinned(harness: ReconcileHarness) -> None:
    await the_level_is_too_low(harness)
    harness.edit(metadataVersion=LEVEL - 1)


async def a_quota_refuses_pods(harness: ReconcileHarness) -> None:
    del harness.fake.objects["pods", "shop", "orders-broker-2"]
    note = "create Pod orders-broker-2 in StatefulSet orders-broker failed error: exceeded quota: q"
    harness.fake.put(
        "events",
        {
            "metadata": {"name": "refused", "namespace": "shop"},
            "regarding": {"kind": "StatefulSet", "name": "orders-broker"},
            "type": "Warning",
            "reason": "FailedCreate",
            "note": note,
            "deprecatedLastTimestamp": "2026-01-02T03:04:05Z",
        },
    )


async def more_are_wanted_before_any_has_formed(harness: ReconcileHarness) -> None:
    harness.status.pop("clusterId")
    harness.fake.objects["configmaps", "shop", "orders-config"]["metadata"]["annotations"].clear()
    harness.says = []
    harness.edit(replicas=5)


async def a_broker_leaves(harness: ReconcileHarness) -> None:
    await the_room_is_unknown(harness, room=Room(frozenset({2, 3}), frozenset({1}), 0))
    harness.admin.says = dataclasses.replace(WHOLE, replicas_left=3)


async def the_room_is_unknown(harness: ReconcileHarness, **reported: Any) -> None:
    harness.admin.says = WHOLE
    harness.edit(replicas=1)
    harness.says = [harness.scene.view(2, 5, departures={2: 360_000, 3: 360_000}, **reported)] * 3


async def the_replicas_do_not_fit(harness: ReconcileHarness) -> None:
    await the_room_is_unknown(harness, room=Room(frozenset({2, 3}), frozenset({1}), 1 << 20))


async def empty_brokers_linger(harness: ReconcileHarness) -> None:
    members = tuple(Member(n, f"inc-{n}", "0.1.0", draining=n > 1) for n in (1, 2, 3))
    await the_room_is_unknown(harness, members=members)


async def a_drained_volume_has_another_class(harness: ReconcileHarness) -> None:
    drained = claim("data-orders-broker-3")
    marks = {"quorate.dev/drained": "id-1", "quorate.dev/named-class": "true"}
    drained["metadata"]["annotations"] = marks
    harness.fake.put("persistentvolumeclaims", drained)
    harness.edit(replicas=5)


async def a_drain_cannot_be_done(harness: ReconcileHarness) -> None:
    await a_broker_leaves(harness)
    harness.admin.says = dataclasses.replace(WHOLE, stuck={3: "no room"})


async def a_drain_takes_too_long(harness: ReconcileHarness) -> None:
    await a_broker_leaves(harness)
    await harness.run()
    harness.clock.moment += LONG


async def a_new_pool_has_not_joined(harness: ReconcileHarness) -> None:
    harness.admin.says = WHOLE
    harness.edit(replicas=0, pools=[build("fast", 3)])


async def a_removed_broker_holds_an_id(harness: ReconcileHarness) -> None:
    harness.fake.put("persistentvolumeclaims", claim("data-orders-broker-5"))
    harness.edit(pools=[build("near", 2)])


async def a_class_does_not_exist(harness: ReconcileHarness) -> None:
    harness.says = harness.says[:2]
    await a_pod_cannot_run_where_its_volume_is(harness)
    harness.fake.objects["persistentvolumeclaims", "shop", "data-orders-broker-2"]["spec"].pop(
        "volumeName"
    )
    pod = harness.fake.objects["pods", "shop", "orders-broker-2"]
    for one in pod["status"]["conditions"]:
        one |= {"message": "pod has unbound immediate PersistentVolumeClaims"}


async def a_volume_is_on_its_way_out(harness: ReconcileHarness) -> None:
    leaving = claim("data-orders-broker-3")
    leaving["metadata"]["deletionTimestamp"] = harness.scene.now.isoformat()
    harness.fake.put("persistentvolumeclaims", leaving)
    harness.edit(replicas=5)


async def a_setting_is_refused(harness: ReconcileHarness) -> None:
    harness.says = [harness.scene.view(2, 5, config_version=1)] * 3
    harness.admin.bad = {"num.partitions": "is no number"}
    harness.edit(config={"num.partitions": "many"})


async def settings_are_in_files(harness: ReconcileHarness) -> None:
    harness.edit(config={"num.partitions": "7"})


async def a_pod_cannot_run_where_its_volume_is(harness: ReconcileHarness) -> None:
    harness.fake.put("persistentvolumeclaims", claim("data-orders-broker-2"))
    since = (harness.scene.now - LONG).isoformat()
    unplaced = {"type": "PodScheduled", "status": "False", "lastTransitionTime": since}
    harness.fake.objects["pods", "shop", "orders-broker-2"]["status"]["conditions"] = [unplaced]


async def a_pod_asks_for_too_much(harness: ReconcileHarness) -> None:
    await a_pod_cannot_run_where_its_volume_is(harness)
    (unplaced,) = harness.fake.objects["pods", "shop", "orders-broker-2"]["status"]["conditions"]
    unplaced["message"] = "0/3 nodes are available: 3 Insufficient memory."


async def a_finalizer_holds_a_pod(harness: ReconcileHarness) -> None:
    harness.fake.put("persistentvolumeclaims", claim("data-orders-broker-2"))
    metadata = harness.fake.objects["pods", "shop", "orders-broker-2"]["metadata"]
    metadata["deletionTimestamp"] = (harness.scene.now - LONG).isoformat()
    metadata["finalizers"] = ["example.com/hold"]


async def every_disk_is_lost(harness: ReconcileHarness) -> None:
    harness.says = [harness.scene.view(None, cluster_id="", members=())] * 3


async def most_disks_are_lost(harness: ReconcileHarness) -> None:
    empty = harness.scene.view(None, cluster_id="", members=())
    harness.says = [harness.scene.view(None), empty, empty]
    await harness.run()
    harness.clock.moment += LONG


async def a_disk_is_full(harness: ReconcileHarness) -> None:
    members = tuple(Member(n, f"inc-{n}", "0.1.0", disk_full=n == 3) for n in (1, 2, 3))
    harness.says = [harness.scene.view(2, 5, members=members)] * 3


async def volumes_are_to_be_others(harness: ReconcileHarness, replicas: tuple[int, ...]) -> None:
    partition = Partition("kafka/orders/0", replicas[0], replicas, replicas)
    harness.admin.says = dataclasses.replace(WHOLE, partitions=(partition,))
    for number in range(3):
        harness.fake.put("persistentvolumeclaims", claim(f"data-orders-broker-{number}"))
    harness.edit(storage={"size": "1Gi", "class": "slow", "replace": "Guided"})
    for _ in range(3):
        await harness.run()
        harness.fake.run_controllers()


async def a_volume_holds_the_only_copy(harness: ReconcileHarness) -> None:
    await volumes_are_to_be_others(harness, (1,))


async def a_volume_holds_one_of_two(harness: ReconcileHarness) -> None:
    await volumes_are_to_be_others(harness, (1, 2))
    metadata = Partition("redpanda/controller/0", 2, (1, 2), (1, 2))
    harness.admin.says = dataclasses.replace(WHOLE, partitions=(metadata,))


async def a_list_fails(harness: ReconcileHarness) -> None:
    harness.fake.refuse_list["services"] = (500, "later")


async def a_service_is_another_clusters(harness: ReconcileHarness) -> None:
    of = {"kind": "BrokerCluster", "name": "orders-eu", "uid": "other"}
    metadata = {
        "name": "orders-eu-bootstrap",
        "namespace": "shop",
        "labels": {"quorate.dev/cluster": "orders-eu"},
        "ownerReferences": [of],
    }
    harness.fake.put("services", {"metadata": metadata, "spec": {}})
    outside = {"name": "eu", "port": 9094, "type": "clusterIP", "authentication": {"type": "none"}}
    harness.edit(listeners=[*harness.fake.objects[BC]["spec"]["listeners"], outside])


async def there_is_no_gateway_api(harness: ReconcileHarness) -> None:
    harness.fake.refuse_list["tlsroutes"] = (404, "the server could not find the resource")
    outside = {
        "name": "eu",
        "port": 9094,
        "type": "tlsroute",
        "tls": True,
        "authentication": {"type": "none"},
        "parentRefs": [{"name": "kafka"}],
        "bootstrap": {"host": "kafka.example.com"},
        "advertised": {"hostTemplate": "b{nodeId}.kafka.example.com"},
    }
    harness.edit(listeners=[*harness.fake.objects[BC]["spec"]["listeners"], outside])


SCENES: dict[Reason, Callable[[ReconcileHarness], Awaitable[None]]] = {
    Reason.BROKER_DOWN: a_broker_is_down,
    Reason.NO_LEADER: nobody_leads,
    Reason.LEADERLESS: a_partition_has_no_leader,
    Reason.UNDER_REPLICATED: a_partition_is_behind,
    Reason.DNS: a_dns_record_is_outdated,
    Reason.LEADERSHIP: leadership_is_returning,
    Reason.UNANSWERED: the_leader_says_nothing,
    Reason.APPROVAL: nobody_has_approved,
    Reason.WINDOW: no_window_is_open,
    Reason.NOT_FORMED: more_are_wanted_before_any_has_formed,
    Reason.CHECKING_ROOM: the_room_is_unknown,
    Reason.NO_ROOM: the_replicas_do_not_fit,
    Reason.DRAINING: a_broker_leaves,
    Reason.KEEPING_ADDRESSES: empty_brokers_linger,
    Reason.VOLUME_RETAINED: a_drained_volume_has_another_class,
    Reason.DRAIN_STUCK: a_drain_cannot_be_done,
    Reason.DRAIN_TIMEOUT: a_drain_takes_too_long,
    Reason.VOLUME_LEAVING: a_volume_is_on_its_way_out,
    Reason.CONFIG_REFUSED: a_setting_is_refused,
    Reason.NOT_SHARED: settings_are_in_files,
    Reason.VERSION_TOO_OLD: a_version_is_too_old,
    Reason.IMAGE_FAILED: an_image_does_not_exist,
    Reason.CONFIG_FAILED: a_setting_crashes_a_broker,
    Reason.LEVEL_PASSED: a_level_was_left_for_good,
    Reason.OPERATOR_UPGRADE_SKIPPED: an_operator_was_skipped,
    Reason.BROKER_UPGRADE_SKIPPED: a_release_of_the_brokers_was_skipped,
    Reason.LEVEL_PINNED: the_level_is_pinned,
    Reason.LEVEL_TOO_LOW: the_level_is_too_low,
    Reason.PODS_REFUSED: a_quota_refuses_pods,
    Reason.VOLUME_STUCK: a_pod_cannot_run_where_its_volume_is,
    Reason.UNSCHEDULABLE: a_pod_asks_for_too_much,
    Reason.HELD: a_finalizer_holds_a_pod,
    Reason.DISK_FULL: a_disk_is_full,
    Reason.MAJORITY_LOST: most_disks_are_lost,
    Reason.DISKS_LOST: every_disk_is_lost,
    Reason.ONLY_COPY: a_volume_holds_the_only_copy,
    Reason.NO_MAJORITY: a_volume_holds_one_of_two,
    Reason.BUDGET: another_cluster_rolls,
    Reason.JOINING: a_new_pool_has_not_joined,
    Reason.IDS_TAKEN: a_removed_broker_holds_an_id,
    Reason.VOLUME_UNBOUND: a_class_does_not_exist,
    Reason.TIMEOUT: a_restart_is_late,
    Reason.UNSEEN: a_list_fails,
    Reason.NAME_TAKEN: a_service_is_another_clusters,
    Reason.NOT_INSTALLED: there_is_no_gateway_api,
}


@pytest.mark.parametrize("reason", Reason)
@pytest.mark.usefixtures("cached_commands")
def test_a_reason_for_waiting_is_the_same_in_conditions_events_metric_and_command_line(
    scene, reason, monkeypatch
):
    async def story() -> dict[str, Any]:
        async with running_reconciler(scene) as harness:
            await harness.converge()
            await SCENES[reason](harness)
            counted = await work(harness)
            assert counted[reason.value] == 1, f"not in the metric: {counted}"
            conditions = [one["reason"] for one in harness.status["conditions"]]
            assert reason.value in conditions
            kind = "Warning" if reason in NEEDS_MANUAL_ACTION else "Normal"
            events = [one for (kind, *_), one in harness.fake.objects.items() if kind == "events"]
            assert (kind, reason.value) in [(one["type"], one["reason"]) for one in events]
            cluster: dict[str, Any] = harness.fake.objects[BC]
            return cluster

    cluster = asyncio.run(story())
    (held, *_) = [one for one in cluster["status"]["blockedBy"] if one["reason"] == reason.value]
    assert held["message"].startswith(MESSAGES[reason].format(held["subject"]))
    said = explained(cluster, monkeypatch)
    assert f"waiting ({reason.value}): {held['message']}" in said


async def work(harness: ReconcileHarness) -> Mapping[str, float]:
    """The metric by reason, after a worker has made one reconciliation."""

    class Passes:
        async def pods(self, _: Key) -> tuple[()]:
            return ()

        async def reconcile(self, _: Key, __: Mapping[str, View]) -> Result:
            try:
                return await harness.run()
            finally:
                over.set()

    over = asyncio.Event()
    limits = Limits(first_retry_s=60, jitter=0)
    async with asyncio.TaskGroup() as group:
        workers = Workers(group, Passes(), FakeSources(), harness.clock, limits)
        workers.wake(KEY)
        await over.wait()
        await asyncio.sleep(0)
        found = {
            one.labels["reason"]: one.value
            for metric in BLOCKED.collect()
            for one in metric.samples
        }
        workers.stop()
    return found


def explained(cluster: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> str:
    def kubectl(*where: str) -> Kubectl:
        answer = json.dumps(cluster | {"items": []})
        return Kubectl(*where, runs=lambda _: answer, asks=lambda *_: "")

    monkeypatch.setattr(app, "Kubectl", kubectl)
    result = typer.testing.CliRunner().invoke(
        app.APP, ["explain", "orders"], env={"COLUMNS": "1000"}, catch_exceptions=False
    )
    return str(result.stdout)
