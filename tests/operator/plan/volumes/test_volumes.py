"""Which volumes are replaced by empty ones, which are kept, and which prevent a broker's start."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

import pytest

from quorate_operator.facts import DefaultImage, Holder, Partition
from quorate_operator.manifests import render
from quorate_operator.plan import identity
from quorate_operator.plan.condition_inputs import ExecutionResult
from quorate_operator.plan.membership import size
from quorate_operator.plan.objects.differences import find_differences
from quorate_operator.plan.objects.manifest_inputs import build_subject
from quorate_operator.plan.planner import plan, survey_target, with_survey
from quorate_operator.plan.status import status
from quorate_testkit.operator import story as base
from quorate_testkit.operator.fake_admin import survey
from quorate_testkit.operator.live import as_live

GUIDED = {"size": "1Gi", "class": "fast", "replace": "Guided"}
IMAGE = "quorate-broker:0.1.0"
SET = ("StatefulSet", "orders-broker")


class Story(base.Story):
    """Three brokers on volumes of 1Gi and the class `fast`."""

    def __init__(self, scene, **storage: Any) -> None:
        super().__init__(scene, ["new"] * 3)
        self.spec = {"storage": GUIDED | storage}
        self.volumes = [scene.volume(n) for n in range(3)]
        self.permit = ""
        self.holders: dict[str, Holder] = {}

    @property
    def context(self):
        cluster = self.scene.cluster(self.spec, clusterId="id-1")
        cluster["metadata"]["annotations"] = self.annotations
        workload = {
            "metadata": {
                "uid": "uid-set",
                "resourceVersion": "70",
                "annotations": {"quorate.dev/permit": self.permit},
            },
            "spec": {
                "replicas": 3,
                "template": {"spec": {"containers": [{"image": IMAGE}]}},
            },
            "status": {"updateRevision": "new"},
        }
        return with_survey(
            self.scene.context(
                cluster=cluster,
                pods=tuple(self.pods),
                volumes=tuple(self.volumes),
                views=self.views,
                children={SET: workload},
                holders=self.holders,
            ),
            self.survey,
        )

    @property
    def storage_ready(self):
        return status.build_status(self.context, ExecutionResult(), "x:1").condition("StorageReady")


def test_volumes_of_another_class_are_replaced_one_at_a_time_and_the_leaders_last(scene):
    story = Story(scene)
    story.volumes = [scene.volume(n, storage_class="slow") for n in range(3)]
    assert survey_target(story.context) == "orders-broker-1"
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    assert story.storage_ready.reason == "Replacing"
    story.permit = "orders-broker-0/uid-broker-0/69"
    (step,) = story.rollout.steps
    assert str(step) == "restart pod orders-broker-0 with a new volume (VolumeReplaced)"
    assert (step.claim_uid, step.claim_version) == ("uid-data-0", "v-data-0")
    assert not step.restart.force
    story.permit = ""
    story.volumes[0] = scene.volume(0, uid="uid-new")
    assert story.steps == ["permit the restart of pod orders-broker-2"]
    story.volumes[2] = scene.volume(2, uid="uid-new")
    assert story.steps == ["transfer the leadership from pod orders-broker-1 to broker 1"]
    story.volumes[1] = scene.volume(1, uid="uid-new")
    assert story.rollout.remaining == ()
    assert story.storage_ready.status == "True"


@pytest.mark.parametrize("claim_goes", [False, True])
def test_a_pod_is_not_deleted_by_force_within_its_grace_period(scene, claim_goes):
    """It transfers its leaderships then. Its claim may not have been deleted with it."""
    story = Story(scene)
    story.volumes[0] = scene.volume(0, storage_class="slow", terminating=claim_goes)
    story.permit = "orders-broker-0/uid-broker-0/69"
    story.change(0, terminating=True, stranded_since=scene.now + datetime.timedelta(seconds=58))
    assert story.steps == []


def test_a_pod_that_never_ends_is_deleted_by_force_even_if_its_claim_is_being_deleted(scene):
    story = Story(scene, replace="Never")
    story.volumes[0] = scene.volume(0, terminating=True)
    story.permit = "orders-broker-0/uid-broker-0/69"
    story.change(0, terminating=True, stranded_since=scene.now - LONG_AGO)
    (step,) = story.rollout.steps
    assert (str(step), step.force) == ("restart pod orders-broker-0 (VolumeReplaced)", True)


def test_the_next_volume_waits_until_the_replicas_of_the_previous_broker_are_in_sync(scene):
    story = Story(scene)
    story.volumes[1:] = [scene.volume(n, storage_class="slow") for n in (1, 2)]
    story.survey = dataclasses.replace(
        survey(), partitions=(Partition("kafka/orders/0", 2, (1, 2, 3), (2, 3)),)
    )
    assert story.blocked == [("UnderReplicated", "kafka/orders/0")]
    assert story.steps == []


def test_a_volume_with_the_only_replica_of_a_partition_is_not_replaced(scene):
    story = Story(scene)
    story.volumes[0] = scene.volume(0, size="2Gi")
    story.survey = dataclasses.replace(
        survey(), partitions=(Partition("kafka/single/0", 1, (1,), (1,)),)
    )
    assert story.blocked == [("OnlyCopy", "kafka/single/0")]
    reported = status.build_status(story.context, ExecutionResult(), "x:1").condition("Stalled")
    assert (reported.status, reported.reason) == ("True", "OnlyCopy")


@pytest.mark.parametrize(
    ("path", "in_sync", "reasons"),
    [
        ("kafka/pair/0", (1, 2), []),
        ("kafka/pair/0", (1,), ["UnderReplicated"]),
        ("redpanda/controller/0", (1, 2), ["NoMajority"]),
    ],
)
def test_one_of_two_replicas_is_replaced_if_the_other_goes_on_alone(scene, path, in_sync, reasons):
    story = Story(scene)
    story.volumes[0] = scene.volume(0, size="2Gi")
    story.survey = dataclasses.replace(survey(), partitions=(Partition(path, 1, (1, 2), in_sync),))
    assert story.blocked == [(reason, path) for reason in reasons]


def test_no_volume_is_replaced_while_the_brokers_with_the_other_replicas_are_leaving(scene):
    """They may have left a moment after the leader reported their replicas in sync."""
    story = Story(scene)
    story.volumes[0] = scene.volume(0, size="2Gi")
    whole = (Partition("kafka/orders/0", 2, (1, 2, 3), (1, 2, 3)),)
    story.survey = dataclasses.replace(survey(), partitions=whole)
    assert story.blocked == []
    story.spec["replicas"] = 1
    assert story.blocked == [("Draining", "orders-broker-1"), ("Draining", "orders-broker-2")]


def test_the_volume_of_a_broker_that_will_be_removed_is_not_replaced(scene):
    story = Story(scene, **{"class": "slow"})
    story.spec["replicas"] = 2
    assert [pod for pod, _ in story.rollout.remaining] == ["orders-broker-0", "orders-broker-1"]
    reported = status.build_status(story.context, ExecutionResult(), IMAGE).dump()
    assert reported["storage"]["replacing"] == ["data-orders-broker-0", "data-orders-broker-1"]


def test_no_volume_is_replaced_while_the_leader_does_not_answer(scene):
    story = Story(scene)
    story.volumes[0] = scene.volume(0, size="2Gi")
    story.survey = None
    assert story.blocked == [("Unanswered", "orders-broker-1")]


def test_replacing_the_volume_of_a_broker_that_is_down_needs_the_safety_checks_too(scene):
    story = Story(scene)
    story.volumes[0] = scene.volume(0, size="2Gi")
    story.change(0, ready=False, idle=True, trouble="CrashLoopBackOff")
    story.change(2, ready=False)
    del story.views["orders-broker-0"]
    assert story.blocked == [("BrokerDown", "orders-broker-2")]


def test_brokers_that_do_not_run_are_restarted_before_their_volumes_are_replaced(scene):
    """Most were not scheduled: without a leader, the safety checks would never pass."""
    story = Story(scene)
    story.volumes = [scene.volume(n, storage_class="slow") for n in range(3)]
    for number in (0, 1):
        story.change(number, ready=False, idle=True, revision="old")
        del story.views[f"orders-broker-{number}"]
    assert [one.split(" (")[0] for one in story.steps] == [
        "restart pod orders-broker-0",
        "restart pod orders-broker-1",
    ]


@pytest.mark.parametrize("replace", ["Never", "Guided"])
def test_a_volume_that_was_resized_by_hand_is_replaced_only_with_replace_guided(scene, replace):
    story = Story(scene, replace=replace)
    story.volumes[0] = scene.volume(0, size="2Gi")
    assert bool(story.rollout.remaining) == (replace == "Guided")
    story.volumes[0] = scene.volume(0, size="512Mi")
    grown = [str(step) for step in plan(story.context, render.render(subject_of(story.context)))]
    assert "grow volume data-orders-broker-0 to 1Gi" in grown


def subject_of(context):
    return build_subject(context, DefaultImage("quorate-broker", "0.1.0"))


def test_the_pod_of_a_claim_that_a_user_deleted_is_restarted_with_a_permit(scene):
    story = Story(scene, replace="Never")
    story.volumes[2] = scene.volume(2, terminating=True)
    assert story.rollout.remaining == (("orders-broker-2", "VolumeReplaced"),)
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_the_claim_template_stays_unchanged_without_storage_replace(scene):
    """Kubernetes would reject the whole StatefulSet, and with it new images and more brokers."""
    story = Story(scene, **{"class": "slow"}, size="2Gi")
    live = as_live(render.render(subject_of(story.context)))
    story.spec = {"storage": {"size": "4Gi", "class": "fast"}}  # `replace` has been removed
    context = story.context
    observed = dataclasses.replace(context.observed, children=live)
    wanted = render.render(subject_of(dataclasses.replace(context, observed=observed)))
    (brokers,) = [one for one in wanted if (one["kind"], one["metadata"]["name"]) == SET]
    claims = [one["spec"]["volumeClaimTemplates"] for one in (brokers, live[SET])]
    assert not list(find_differences(*claims))


def test_another_claim_template_recreates_the_stateful_set_unless_a_restart_is_permitted(scene):
    story = Story(scene)
    live = as_live(render.render(subject_of(story.context)))
    claims = live[SET]["spec"]["volumeClaimTemplates"]
    assert recreated(story, live) == []
    claims[0]["spec"]["storageClassName"] = "slow"
    assert recreated(story, live) == [
        "recreate StatefulSet orders-broker with another volume claim template"
    ]
    live[SET]["metadata"]["annotations"]["quorate.dev/permit"] = "orders-broker-0/uid-broker-0/69"
    assert recreated(story, live) == []
    story.spec["storage"]["replace"] = "Never"
    live[SET]["metadata"]["annotations"].pop("quorate.dev/permit")
    assert recreated(story, live) == []


def test_the_permit_of_a_blocked_restart_is_revoked_before_the_stateful_set_is_recreated(scene):
    story = Story(scene)
    story.volumes = [scene.volume(n, storage_class="slow") for n in range(3)]
    live = as_live(render.render(subject_of(story.context)))
    live[SET]["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = "slow"
    live[SET]["status"] = {"updateRevision": "new"}
    live[SET]["metadata"]["annotations"]["quorate.dev/permit"] = "orders-broker-0/uid-broker-0/69"
    goes = "restart pod orders-broker-0 with a new volume (VolumeReplaced)"
    assert [one for one in planned(story, live) if "orders-broker-0" in one] == [goes]
    story.survey = dataclasses.replace(
        survey(), partitions=(Partition("kafka/orders/0", 1, (1,), (1,)),)
    )
    assert [one for one in planned(story, live) if "orders-broker-0" in one] == [
        "revoke the restart permit of pod orders-broker-0"
    ]
    story.change(0, spared="69")
    assert recreated(story, live) == [
        "recreate StatefulSet orders-broker with another volume claim template"
    ]


def recreated(story: Story, live: dict[tuple[str, str], Any]) -> list[str]:
    found = planned(story, live)
    if story.spec["storage"]["replace"] == "Guided":
        assert not any(one.startswith("apply StatefulSet orders-broker") for one in found)
    return [one for one in found if "recreate StatefulSet" in one]


def planned(story: Story, live: dict[tuple[str, str], Any]) -> list[str]:
    observed = dataclasses.replace(story.context.observed, children=live)
    context = dataclasses.replace(story.context, observed=observed)
    return [str(one) for one in plan(context, render.render(subject_of(context)))]


LONG_AGO = datetime.timedelta(minutes=10)


def stranded(scene, **storage: Any) -> Story:
    """Broker 3 has not run for ten minutes, because the node that holds its volume is not ready."""
    story = Story(scene, replace="Never", **storage)
    since = scene.now - LONG_AGO
    lost = Holder(("node-3",), lost=True, not_ready_since=since)
    story.holders = {"data-orders-broker-2": lost}
    story.change(2, ready=False, idle=True, trouble="Unschedulable", stranded_since=since)
    del story.views["orders-broker-2"]
    return story


def test_a_broker_that_cannot_run_on_the_node_of_its_volume_is_reported_and_not_changed(scene):
    story = stranded(scene)
    assert story.rollout.remaining == ()
    reported = status.build_status(story.context, ExecutionResult(), "x:1")
    assert [one.reason for one in reported.blocked_by] == ["VolumeStuck"]
    assert story.storage_ready.reason == "VolumeStuck"
    story.change(2, stranded_since=scene.now - datetime.timedelta(seconds=30))
    reported = status.build_status(story.context, ExecutionResult(), "x:1")
    assert [one.reason for one in reported.blocked_by] == ["BrokerDown"]


@pytest.mark.parametrize("by", ["annotation", "time"])
def test_a_volume_on_a_lost_node_is_replaced_on_request(scene, by):
    story = stranded(scene, **({"unbindAfter": "5m"} if by == "time" else {}))
    if by == "annotation":
        story.annotations = {"quorate.dev/unbind": "another,uid-data-2"}
    assert story.steps == ["permit the restart of pod orders-broker-2"]
    story.permit = "orders-broker-2/uid-broker-2/69"
    (step,) = story.rollout.steps
    assert str(step) == "restart pod orders-broker-2 with a new volume (VolumeReplaced)"
    assert not step.restart.force
    story.change(2, terminating=True)
    (step,) = story.rollout.steps
    assert step.restart.force, "its Kubernetes node would never say that it has stopped"
    story.survey = dataclasses.replace(survey(), nodes_down=(1, 3))
    assert story.blocked == [("BrokerDown", "orders-broker-0")]


@pytest.mark.parametrize("old", [(0,), (0, 1), (0, 1, 2)])
def test_a_volume_on_a_lost_node_is_replaced_in_the_middle_of_an_upgrade(scene, old):
    """The others wait for its broker, so it cannot wait for them."""
    story = stranded(scene, unbindAfter="5m")
    for number in old:
        story.change(number, revision="old")
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_volume_on_a_lost_node_is_replaced_even_if_its_pod_is_outdated(scene):
    """The pod was deleted for another image, and no kubelet is there to confirm that it stopped."""
    story = stranded(scene, unbindAfter="5m")
    story.change(2, revision="old", terminating=True)
    story.permit = "orders-broker-2/uid-broker-2/69"
    (step,) = story.rollout.steps
    assert str(step).startswith("restart pod orders-broker-2 with a new volume")
    assert step.restart.force


def test_a_permit_that_waits_for_a_lost_node_is_revoked_and_its_broker_goes_first(scene):
    story = stranded(scene, unbindAfter="5m")
    story.change(0, revision="old")
    story.permit = "orders-broker-0/uid-broker-0/69"
    assert story.steps == ["revoke the restart permit of pod orders-broker-0"]
    story.change(0, terminating=True)
    assert (story.steps, story.blocked) == ([], [("BrokerDown", "orders-broker-0")])
    story.change(0, terminating=False, spared="69")
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_volume_on_a_lost_node_is_replaced_before_volumes_that_work(scene):
    story = stranded(scene, unbindAfter="5m")
    story.spec["storage"] |= {"replace": "Guided", "class": "slow"}
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_volume_is_not_replaced_before_unbind_after_or_by_the_uid_of_another(scene):
    story = stranded(scene, unbindAfter="11m")
    story.annotations = {"quorate.dev/unbind": "uid-data-0"}
    assert story.rollout.remaining == ()


def test_the_cluster_id_is_recorded_on_a_volume_once_its_own_broker_reports_it(scene):
    story = Story(scene)
    story.volumes = [scene.volume(n, cluster_id="") for n in range(3)]
    del story.views["orders-broker-2"]
    found = [str(one) for one in plan(story.context, render.render(subject_of(story.context)))]
    assert [one for one in found if one.startswith("record")] == [
        "record cluster ID id-1 on volume data-orders-broker-0",
        "record cluster ID id-1 on volume data-orders-broker-1",
    ]


def test_the_id_of_another_cluster_is_recorded_on_a_volume_if_its_broker_reports_it(scene):
    story = Story(scene)
    story.volumes[2] = scene.volume(2, cluster_id="")
    story.views["orders-broker-2"] = scene.view(None, cluster_id="id-2")
    found = [str(one) for one in plan(story.context, render.render(subject_of(story.context)))]
    assert "record cluster ID id-2 on volume data-orders-broker-2" in found


def test_a_volume_with_data_of_another_cluster_is_replaced_only_on_request(scene):
    story = stranded(scene, unbindAfter="5m")
    story.spec["storage"] |= {"replace": "Guided"}
    story.volumes[2] = scene.volume(2, cluster_id="id-2", storage_class="slow")
    assert story.rollout.remaining == ()
    story.annotations = {"quorate.dev/unbind": "uid-data-2"}
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_recreated_cluster_reuses_its_volumes_by_their_cluster_id(scene):
    volumes = tuple(scene.volume(n) for n in range(5))
    context = scene.context(spec={"replicas": 3}, pods=(), volumes=volumes)
    assert identity.find_recorded_id(context) == "id-1"
    assert len(size.list_next(context)) == 5, "fewer than there were may be too few for a majority"
    assert subject_of(context).cluster_id == "id-1"
    drained = tuple(dataclasses.replace(one, drained=one.ordinal > 2) for one in volumes)
    assert len(size.list_next(scene.context(spec={"replicas": 3}, pods=(), volumes=drained))) == 3


def test_volumes_of_two_clusters_restore_no_cluster_id(scene):
    volumes = (scene.volume(0), scene.volume(1, cluster_id="id-2"))
    assert identity.find_recorded_id(scene.context(pods=(), volumes=volumes)) == ""


def test_brokers_with_volumes_of_another_cluster_are_reported(scene):
    story = Story(scene)
    story.views["orders-broker-2"] = scene.view(None, cluster_id="id-2")
    reported = story.storage_ready
    assert (reported.status, reported.reason) == ("False", "ForeignVolumes")
    assert "orders-broker-2 (cluster id-2)" in reported.message


def test_the_status_lists_resizing_and_orphaned_volumes(scene):
    story = Story(scene)
    story.volumes[1] = scene.volume(1, capacity="512Mi")
    story.volumes.append(scene.volume(7))
    reported = status.build_status(story.context, ExecutionResult(), "x:1").storage
    assert reported is not None
    assert (reported.volumes, reported.resizing, reported.orphaned) == (
        4,
        ["data-orders-broker-1"],
        ["data-orders-broker-7"],
    )
