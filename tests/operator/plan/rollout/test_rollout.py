"""Which broker is restarted next, and what blocks a restart, case by case."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

import pytest

from quorate_operator.facts import DefaultImage, LeaderTerm, Partition
from quorate_operator.manifests import parsing
from quorate_operator.model.lifecycle import Window
from quorate_operator.plan.blocked import MESSAGES, Reason
from quorate_operator.plan.condition_inputs import ExecutionResult
from quorate_operator.plan.objects.manifest_inputs import build_subject
from quorate_operator.plan.planner import survey_target, with_survey
from quorate_operator.plan.rollout import rollout, windows
from quorate_operator.plan.status import events, status
from quorate_testkit.operator import story as base
from quorate_testkit.operator.fake_admin import survey

FORMED = {"clusterId": "id-1"}
SET = ("StatefulSet", "orders-broker")
NEW = "quorate-broker:0.2.0"
WAITS = {"waiting": {"reason": "ImagePullBackOff"}}


def workload(**annotations: str) -> dict[str, Any]:
    return {
        "metadata": {
            "resourceVersion": "70",
            "generation": 2,
            "annotations": {f"quorate.dev/{name}": value for name, value in annotations.items()},
        },
        "spec": {
            "replicas": 3,
            "template": {
                "metadata": {"annotations": {"quorate.dev/config-hash": "h"}},
                "spec": {"containers": [{"image": NEW, "resources": {"limits": {"cpu": "1"}}}]},
            },
        },
        "status": {"updateRevision": "new", "observedGeneration": 2},
    }


class Story(base.Story):
    """Three brokers; `old` has the ordinals of outdated pods."""

    def __init__(self, scene, old: tuple[int, ...] = (0, 1, 2), **other: Any) -> None:
        super().__init__(scene, ["old" if n in old else "new" for n in range(3)])
        self.workload = workload()
        self.formed = FORMED
        self.reported: dict[str, Any] = {}
        self.other = other

    def stop_answering(self, number: int) -> None:
        self.change(number, ready=False)
        del self.views[f"orders-broker-{number}"]

    @property
    def context(self):
        cluster = self.scene.cluster(self.spec, **self.formed, **self.reported)
        cluster["metadata"]["annotations"] = self.annotations
        context = self.scene.context(
            cluster=cluster,
            pods=tuple(self.pods),
            views=self.views,
            children={SET: self.workload},
            **self.other,
        )
        return with_survey(context, self.survey)


def permit(number: int) -> str:
    return f"orders-broker-{number}/uid-broker-{number}/69"


def test_a_cluster_that_is_up_to_date_needs_no_restart_and_no_survey(scene):
    story = Story(scene, old=())
    assert (story.steps, story.rollout.remaining) == ([], ())
    assert survey_target(story.context) == ""


def test_a_permit_is_recorded_first_and_then_exactly_that_pod_is_restarted(scene):
    story = Story(scene)
    assert survey_target(story.context) == "orders-broker-1"
    (step,) = story.rollout.steps
    assert str(step) == "permit the restart of pod orders-broker-0"
    assert step.resource_version == "70"
    story.workload = workload(permit=step.permit)
    (step,) = story.rollout.steps
    assert str(step) == "restart pod orders-broker-0 (ImageChanged)"
    assert (step.uid, step.resource_version) == ("uid-broker-0", "v-broker-0")


def test_the_leader_is_restarted_last_and_transfers_the_leadership_first(scene):
    story = Story(scene, old=(1, 2))
    assert story.steps == ["permit the restart of pod orders-broker-2"]
    story = Story(scene, old=(1,))
    assert story.steps == ["transfer the leadership from pod orders-broker-1 to broker 1"]
    story.spec = {"updateStrategy": {"leader": "Restart"}}
    assert story.steps == ["permit the restart of pod orders-broker-1"]


def test_the_leadership_is_transferred_to_a_broker_that_is_already_up_to_date(scene):
    story = Story(scene, old=(0, 1))
    story.workload = workload(permit=permit(1))
    assert story.steps == ["transfer the leadership from pod orders-broker-1 to broker 3"]


def test_outdated_pods_whose_containers_do_not_run_are_restarted_at_once(scene):
    story = Story(scene)
    for number in (0, 1, 2):
        story.stop_answering(number)
    for number in (1, 2):
        story.change(number, idle=True, trouble="CrashLoopBackOff")
    assert story.steps == [
        "restart pod orders-broker-1 (ImageChanged)",
        "restart pod orders-broker-2 (ImageChanged)",
    ]


def test_brokers_that_may_rejoin_the_quorum_are_restarted_one_at_a_time(scene):
    story = Story(scene)
    for number in (0, 1, 2):
        story.stop_answering(number)
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    story.workload = workload(permit=permit(0))
    assert story.steps == ["restart pod orders-broker-0 (ImageChanged)"]
    story.change(0, uid="uid-after", revision="new")
    assert story.blocked == [("BrokerDown", "orders-broker-0")]
    assert story.steps == []
    story.views["orders-broker-0"] = scene.view(None)
    assert story.steps == ["permit the restart of pod orders-broker-1"]


def test_a_restarted_broker_that_still_fails_blocks_the_next_until_its_container_stops(scene):
    story = Story(scene)
    for number in (0, 1, 2):
        story.stop_answering(number)
    story.workload = workload(permit=permit(0))
    story.pods[0] = scene.pod("broker-0", uid="uid-after", revision="new", ready=False)
    assert story.blocked == [("BrokerDown", "orders-broker-0")]
    story.change(0, idle=True, trouble="CrashLoopBackOff")
    assert story.steps == ["permit the restart of pod orders-broker-1"]


def test_the_permit_of_a_serving_broker_is_revoked_while_another_broker_is_down(scene):
    story = Story(scene)
    story.workload = workload(permit=permit(0))
    story.stop_answering(2)
    assert story.steps == ["revoke the restart permit of pod orders-broker-0"]


def test_an_unready_broker_that_still_answers_is_restarted_with_a_permit(scene):
    story = Story(scene, old=(0,))
    story.change(0, ready=False)
    assert story.steps == ["permit the restart of pod orders-broker-0"]


@pytest.mark.parametrize("fails", ["broker", "beside"])
def test_a_broker_serves_if_its_own_container_is_ready(fails):
    """While the image of any container cannot be pulled, the whole pod is Pending."""
    metadata = {
        "name": "orders-broker-0",
        "uid": "u",
        "labels": {"quorate.dev/cluster": "orders", "quorate.dev/role": "broker"},
    }
    containers = [
        {"name": name, "ready": name != fails, "state": {"running": {}} if name != fails else WAITS}
        for name in ("beside", "broker")
    ]
    status = {"phase": "Pending", "containerStatuses": containers}
    found = parsing.pod({"metadata": metadata, "status": status})
    assert found is not None
    assert (found.ready, found.serves, found.idle) == (False, fails != "broker", fails == "broker")


def broken_beside(story: Story, *numbers: int) -> None:
    """Another container of their pods fails; the brokers themselves serve."""
    for number in numbers:
        story.change(number, ready=False, serves=True)


def test_an_edit_repairs_a_failing_sidecar_of_every_broker(scene):
    story = Story(scene)
    broken_beside(story, 0, 1, 2)
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    story.pods[0] = scene.pod("broker-0", uid="uid-after", revision="new", ready=False)
    assert story.blocked == [("BrokerDown", "orders-broker-0")]
    story.change(0, ready=True)
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_new_sidecar_that_fails_stops_the_roll_at_the_first_pod(scene):
    story = Story(scene, old=(1, 2))
    broken_beside(story, 0)
    assert story.steps == []
    assert story.blocked == [("BrokerDown", "orders-broker-0")]
    story = Story(scene)  # and an edit that repairs it starts with that pod
    broken_beside(story, 2)
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_broker_with_a_failing_sidecar_needs_a_permit_even_if_it_does_not_answer(scene):
    story = Story(scene, old=(0, 2))
    broken_beside(story, 0, 2)
    del story.views["orders-broker-0"]
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    del story.views["orders-broker-2"]
    assert story.blocked == [("BrokerDown", "orders-broker-2")]


def test_a_broker_that_does_not_serve_is_restarted_before_the_others(scene):
    story = Story(scene)
    broken_beside(story, 0)
    story.change(2, ready=False)
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_a_broker_without_a_volume_is_not_restarted_unchecked_even_if_it_is_down(scene):
    story = Story(scene, old=(0,))
    story.spec = {"storage": {"size": "1Gi", "type": "ephemeral"}}
    story.stop_answering(0)
    story.change(2, ready=False)
    assert story.blocked == [("BrokerDown", "orders-broker-2")]


def test_without_volumes_all_brokers_are_protected_once_one_reports_a_cluster_id(scene):
    story = Story(scene, old=(0,))
    story.spec = {"storage": {"size": "1Gi", "type": "ephemeral"}}
    story.formed = {}
    story.stop_answering(0)
    story.change(2, ready=False)
    assert story.blocked == [("BrokerDown", "orders-broker-2")]
    story.views = {name: scene.view(None, cluster_id="") for name in story.views}
    assert story.steps == ["permit the restart of pod orders-broker-0"]


def test_a_broker_without_a_volume_is_kept_if_a_partition_would_lose_its_majority(scene):
    story = Story(scene, old=(0,))
    story.survey = dataclasses.replace(
        survey(), partitions=(Partition("redpanda/controller/0", 2, (1, 2), (1, 2)),)
    )
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    story.spec = {"storage": {"size": "1Gi", "type": "ephemeral"}}
    assert story.blocked == [("NoMajority", "redpanda/controller/0")]
    assert story.steps == []


PATH, IDS = "kafka/orders/0", (1, 2, 3)
SURVEYS = {
    "the leader does not answer": None,
    "another one answers as leader": dataclasses.replace(survey(), leader=LeaderTerm(3, 6)),
    "a broker is down to the brokers": dataclasses.replace(survey(), nodes_down=(3,)),
    "a DNS record is outdated": dataclasses.replace(survey(), awaiting_dns=(1, 3)),
    "leadership is returning": dataclasses.replace(survey(), awaiting_leadership=(1, 3)),
    "a partition has no leader": dataclasses.replace(
        survey(), partitions=(Partition(PATH, -1, IDS, IDS),)
    ),
    "a replica lags": dataclasses.replace(survey(), partitions=(Partition(PATH, 2, IDS, (1, 2)),)),
}


def change(story: Story, what: str) -> None:
    if what in SURVEYS:
        story.survey = SURVEYS[what]
        return
    match what:
        case "another pod is not ready":
            story.change(2, ready=False)
        case "another pod is leaving":
            story.change(2, terminating=True)
        case "another pod is gone":
            del story.pods[2]
        case "another pod does not answer":
            del story.views["orders-broker-2"]
        case "nobody leads":
            story.views = story.scene.views(*[story.scene.view(None)] * 3)


@pytest.mark.parametrize(
    ("what", "reason", "subject"),
    [
        ("another pod is not ready", "BrokerDown", "orders-broker-2"),
        ("another pod is leaving", "BrokerDown", "orders-broker-2"),
        ("another pod is gone", "BrokerDown", "orders-broker-2"),
        ("another pod does not answer", "BrokerDown", "orders-broker-2"),
        ("nobody leads", "NoLeader", ""),
        ("the leader does not answer", "Unanswered", "orders-broker-1"),
        ("another one answers as leader", "Unanswered", "orders-broker-1"),
        ("a broker is down to the brokers", "BrokerDown", "orders-broker-2"),
        ("a partition has no leader", "Leaderless", "kafka/orders/0"),
        ("a DNS record is outdated", "AwaitingDNS", "orders-broker-2"),
        ("leadership is returning", "AwaitingLeadership", "orders-broker-2"),
        ("a replica lags", "UnderReplicated", "kafka/orders/0"),
    ],
)
@pytest.mark.parametrize("granted", [False, True])
def test_a_blocked_restart_has_the_same_reason_in_plan_status_and_event(
    scene, what, reason, subject, granted
):
    story = Story(scene, old=(0,))
    if granted:
        story.workload = workload(permit=permit(0))
    before = status.build_status(story.context, ExecutionResult(), NEW)
    change(story, what)
    assert story.steps == []
    assert story.blocked == [(reason, subject)]
    reported = status.build_status(story.context, ExecutionResult(), NEW)
    (held,) = reported.blocked_by
    assert (held.reason, held.subject) == (reason, subject)
    up_to_date = reported.condition("UpToDate")
    assert up_to_date is not None
    assert (up_to_date.status, up_to_date.reason) == ("False", reason)
    assert held.message in up_to_date.message
    assert reason in [event.reason for event in events.find_events(before, reported)]


@pytest.mark.parametrize(
    "partition",
    [
        Partition("kafka/single/0", 1, (1,), (1,)),
        Partition("kafka/lost/0", -1, (3,), ()),
        Partition("kafka/elsewhere/0", 2, (2, 3), (2,)),
        Partition("kafka/its-own-lag/0", 2, (1, 2, 3), (2, 3)),
    ],
)
def test_a_partition_that_the_restart_makes_no_worse_does_not_block_it(scene, partition):
    story = Story(scene, old=(0,))
    story.survey = dataclasses.replace(survey(), partitions=(partition,))
    assert story.steps == ["permit the restart of pod orders-broker-0"]
    single = partition.path == "kafka/single/0"
    assert story.rollout.risks == ((partition.path,) if single else ())


def test_a_pod_that_already_has_the_permit_is_restarted_first(scene):
    story = Story(scene)
    story.workload = workload(permit=permit(2))
    assert story.steps == ["restart pod orders-broker-2 (ImageChanged)"]


def test_the_permit_of_a_pod_that_needs_no_restart_is_revoked_before_the_next_one(scene):
    story = Story(scene, old=(2,))
    story.workload = workload(permit=permit(0))
    assert story.steps == ["revoke the restart permit of pod orders-broker-0"]
    story.change(0, spared="69")
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_the_permit_of_a_deleted_pod_does_not_block_the_next_one(scene):
    story = Story(scene, old=(2,))
    story.workload = workload(permit="orders-broker-0/uid-before/60")
    assert story.steps == ["permit the restart of pod orders-broker-2"]


def test_no_restart_is_planned_before_kubernetes_has_observed_the_last_change(scene):
    story = Story(scene)
    story.workload["status"]["observedGeneration"] = 1
    assert story.rollout.remaining == ()


@pytest.mark.parametrize(
    ("facts", "why"),
    [
        ({}, "ImageChanged"),
        ({"image": NEW}, "ConfigChanged"),
        ({"image": NEW, "config_hash": "h", "restart": "x"}, "RestartRequested"),
        ({"image": NEW, "config_hash": "h"}, "ResourcesChanged"),
        (
            {"image": NEW, "config_hash": "h", "resources": '{"limits": {"cpu": "1"}}'},
            "TemplateChanged",
        ),
    ],
)
def test_a_restart_has_a_reason_from_a_closed_list(scene, facts, why):
    story = Story(scene, old=(0,))
    story.change(0, **facts)
    assert story.rollout.remaining == (("orders-broker-0", rollout.RestartReason(why)),)


@pytest.mark.parametrize("spec", [{"updateStrategy": {"type": "OnDelete"}}, {"hibernate": True}])
def test_on_delete_and_hibernated_clusters_are_not_restarted(scene, spec):
    story = Story(scene)
    story.spec = spec
    assert story.steps == []
    assert survey_target(story.context) == ""
    found = status.build_status(story.context, ExecutionResult(), NEW).condition("UpToDate")
    assert found is not None
    assert found.reason == "RestartNeeded"


def test_supervised_restarts_wait_until_their_revision_is_approved(scene):
    story = Story(scene, old=(0,))
    story.spec = {"updateStrategy": {"type": "Supervised"}}
    assert story.blocked == [("AwaitingApproval", "new")]
    story.annotations = {"quorate.dev/approved": "older"}
    assert story.blocked == [("AwaitingApproval", "new")]
    story.annotations = {"quorate.dev/approved": "new"}
    assert story.steps == ["permit the restart of pod orders-broker-0"]


def test_restarts_that_can_wait_happen_in_a_maintenance_window(scene):
    story = Story(scene, old=(0,))  # the scene's clock says Friday, 03:04:05
    story.spec = {"updateStrategy": {"windows": [{"start": "04:00", "minutes": 30}]}}
    assert story.blocked == [("OutsideWindow", "daily 04:00 +30min UTC")]
    story.spec = {"updateStrategy": {"windows": [{"start": "03:00", "minutes": 30}]}}
    assert story.steps == ["permit the restart of pod orders-broker-0"]


@pytest.mark.parametrize(
    ("window", "moment", "opened"),
    [
        ({"start": "22:00", "minutes": 240}, (2, 23, 0), True),
        ({"start": "22:00", "minutes": 240}, (3, 1, 59), True),
        ({"start": "22:00", "minutes": 240}, (3, 2, 0), False),
        ({"start": "22:00", "minutes": 240, "days": ["Fri"]}, (3, 1, 59), True),
        ({"start": "22:00", "minutes": 240, "days": ["Sat"]}, (3, 1, 59), False),
        ({"start": "00:00", "minutes": 1440}, (2, 23, 59), True),
    ],
)
def test_a_window_may_cross_midnight_and_belongs_to_its_first_day(window, moment, opened):
    day, hour, minute = moment  # the 2nd of January 2026 is a Friday
    now = datetime.datetime(2026, 1, day, hour, minute, tzinfo=datetime.UTC)
    assert windows.is_open([Window.model_validate(window)], now) is opened


@pytest.mark.parametrize(
    ("days", "hours"),
    [([], 1), (["Fri"], 1), (["Sat", "Mon"], 25), (["Thu"], 6 * 24 + 1)],
)
def test_the_time_until_the_next_window_opens_is_computed(days, hours):
    now = datetime.datetime(2026, 1, 2, 21, 0, 30, tzinfo=datetime.UTC)  # a Friday
    late = Window.model_validate({"start": "22:00", "minutes": 60, "days": ["Thu"]})
    wanted = Window.model_validate({"start": "22:00", "minutes": 60, "days": days})
    assert windows.seconds_until_open([late, wanted], now) == hours * 3600 - 30


def test_a_single_broker_is_restarted_without_a_leadership_transfer(scene):
    story = Story(scene, old=(0,))
    story.pods = story.pods[:1]
    story.views = scene.views(scene.view(1, 5))
    story.spec = {"replicas": 1}
    story.workload["spec"]["replicas"] = 1
    story.survey = survey(1, 5, brokers=1)
    assert story.steps == ["permit the restart of pod orders-broker-0"]


def test_a_leader_that_will_be_alone_transfers_to_a_member_that_has_not_left_yet(scene):
    story = Story(scene, old=(0,))
    story.views = scene.views(*[scene.view(1, 5)] * 3)
    story.pods = story.pods[:1]
    story.spec = {"replicas": 1}
    story.workload["spec"]["replicas"] = 1
    story.survey = survey(1, 5, brokers=2)
    assert story.steps == ["transfer the leadership from pod orders-broker-0 to broker 2"]


def test_a_restart_that_is_blocked_for_too_long_sets_stalled(scene):
    story = Story(scene, old=(0,))
    story.change(2, ready=False)
    rolling = status.build_status(story.context, ExecutionResult(), NEW).dump()["rollout"]
    assert (rolling["current"], rolling["blockedBy"]) == ("orders-broker-0", ["BrokerDown"])
    story.reported = {"rollout": rolling | {"currentSince": "2026-01-02T02:54:00Z"}}
    assert [reason for reason, _ in story.blocked] == ["BrokerDown", "RestartTimeout"]
    stalled = status.build_status(story.context, ExecutionResult(), NEW).condition("Stalled")
    assert stalled is not None
    assert (stalled.status, stalled.reason) == ("True", "RestartTimeout")
    story.spec = {"updateStrategy": {"timeoutPerNode": "1h"}}
    assert [reason for reason, _ in story.blocked] == ["BrokerDown"]
    story.spec = {"updateStrategy": {"windows": [{"start": "04:00", "minutes": 30}]}}
    assert "RestartTimeout" not in [reason for reason, _ in story.blocked], "it waits on purpose"


def test_the_status_has_the_brokers_that_need_a_restart_and_the_reasons(scene):
    story = Story(scene, old=(0,))
    reported = status.build_status(story.context, ExecutionResult(), NEW)
    assert [(one.needs_restart, one.restart_reason) for one in reported.nodes] == [
        (True, "ImageChanged"),
        (False, None),
        (False, None),
    ]
    assert reported.rollout is not None
    assert (reported.rollout.reason, reported.nodes[0].revision) == ("ImageChanged", "old")
    assert reported.summary == "changing"


def test_every_reason_has_a_message():
    assert set(MESSAGES) == set(Reason)


@pytest.mark.parametrize("is_stopping", [False, True])
def test_planned_transfers_are_not_reported_as_leaderless_but_an_outage_is(scene, is_stopping):
    story = Story(scene, old=(0,))
    story.workload = workload(permit=permit(0))
    story.change(0, terminating=is_stopping)
    wave = SURVEYS["a partition has no leader"].partitions * 16
    story.survey = dataclasses.replace(
        survey(), partitions=wave, awaiting_leadership=() if is_stopping else (3,)
    )
    waits = [] if is_stopping else [("AwaitingLeadership", "orders-broker-2")]
    assert (story.steps, story.blocked) == ([], waits)
    for name, view in story.views.items():
        story.views[name] = dataclasses.replace(view, unhealthy_reasons=("leaderless_partitions",))
    assert (story.steps, story.blocked) == ([], [("Leaderless", PATH), *waits])


def test_the_reported_partitions_stay_the_same_while_earlier_ones_catch_up(scene):
    story = Story(scene, old=(0,))
    lagging = tuple(Partition(f"kafka/orders/{index}", 2, IDS, (1, 2)) for index in range(100))
    story.survey = dataclasses.replace(survey(), partitions=lagging)
    before = story.blocked
    story.survey = dataclasses.replace(survey(), partitions=lagging[50:])
    assert (story.blocked, len(before)) == (before, 8)


@pytest.mark.parametrize(("restarted", "kept"), [(0, ""), (1, "today"), (3, "today")])
def test_removing_the_restart_annotation_restarts_no_broker_again(scene, restarted, kept):
    story = Story(scene)
    story.workload["spec"]["template"]["metadata"]["annotations"]["quorate.dev/restart"] = "today"
    for number in range(restarted):
        story.change(number, restart="today")
    assert build_subject(story.context, DefaultImage("quorate-broker", "0.2.0")).restart == kept
