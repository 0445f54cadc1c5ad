"""Scaling in: a broker is drained, then its pod and its volume are deleted; how to cancel that."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Any

import pytest

from quorate_operator.facts import Member, Room
from quorate_operator.model.base import seconds
from quorate_operator.model.lifecycle import DEFAULT_KEEP_ADDRESSES
from quorate_operator.plan import cluster_state
from quorate_operator.plan.condition_inputs import ExecutionResult
from quorate_operator.plan.membership import scaling, size
from quorate_operator.plan.planner import survey_target, with_survey
from quorate_operator.plan.status import events, status
from quorate_testkit.operator.fake_admin import survey

SET = ("StatefulSet", "orders-broker")


class Story:
    """Five brokers on five volumes, and a spec with another number. The removal of the brokers
    that leave is announced, and their replicas fit on the others."""

    def __init__(self, scene, wanted: int, **spec: Any) -> None:
        self.scene = scene
        self.spec = {"replicas": wanted, **spec}
        self.running = 5
        self.draining: set[int] = set()
        self.departed: tuple[int, ...] = ()
        self.survey = survey(brokers=5)
        self.volumes = [scene.volume(n) for n in range(5)]
        self.pods = [scene.pod(f"broker-{n}") for n in range(5)]
        self.status: dict[str, Any] = {"clusterId": "id-1"}

    def left(self, *node_ids: int) -> None:
        """They are not members any more."""
        assert self.survey is not None
        members = tuple(n for n in self.survey.members if n not in node_ids)
        self.survey = dataclasses.replace(self.survey, members=members)

    def decommission(self, *node_ids: int) -> None:
        """They were decommissioned, and may not join before they are recommissioned."""
        assert self.survey is not None
        self.left(*node_ids)
        self.departed = node_ids
        self.survey = dataclasses.replace(self.survey, departed=node_ids)

    @property
    def context(self):
        assert self.survey is None or self.survey.members
        ids = self.survey.members if self.survey else range(1, self.running + 1)
        members = tuple(Member(n, f"i-{n}", "1", n in self.draining) for n in ids)
        leaving = frozenset(n for n in ids if n > self.spec["replicas"])
        has_replicas = self.survey is not None and self.survey.replicas_left > 0
        announced = leaving if has_replicas else leaving - self.draining
        keep_ms = 1000 * seconds(DEFAULT_KEEP_ADDRESSES)
        view = self.scene.view(
            2,
            5,
            members=members,
            departed=self.departed,
            departures={n: keep_ms if n <= self.running else 0 for n in announced},
            room=Room(leaving, frozenset(ids) - leaving, 0),
        )
        workload = {
            "metadata": {"annotations": {"quorate.dev/brokers": str(self.running)}},
            "spec": {"replicas": self.running},
        }
        context = self.scene.context(
            spec=self.spec,
            status=self.status,
            pods=tuple(self.pods),
            views={pod.name: view for pod in self.pods},
            volumes=tuple(self.volumes),
            children={SET: workload},
        )
        return with_survey(context, self.survey)

    @property
    def steps(self) -> list[str]:
        found = scaling.plan_scaling(self.context, cluster_state.derive(self.context)).steps
        return [str(step) for step in found]

    @property
    def blocked(self) -> list[tuple[str, str]]:
        found = scaling.plan_scaling(self.context, cluster_state.derive(self.context)).blocked
        return [(one.reason.value, one.subject) for one in found]


def test_a_cluster_of_the_right_size_needs_no_survey(scene):
    story = Story(scene, 5)
    assert (story.steps, story.blocked, survey_target(story.context)) == ([], [], "")
    assert status.build_status(story.context, ExecutionResult(), "x:1").condition("Scaled") is None


def test_a_pod_is_removed_only_after_its_broker_has_left_and_its_volume_last(scene):
    story = Story(scene, 3, storage={"size": "1Gi", "retention": {"whenScaled": "Delete"}})
    assert survey_target(story.context) == "orders-broker-1"
    assert story.steps == ["decommission broker 4", "decommission broker 5"]
    assert len(size.list_next(story.context)) == 5
    story.draining = {4, 5}
    assert story.steps == []
    assert story.blocked == [("Draining", "orders-broker-3"), ("Draining", "orders-broker-4")]
    story.left(4)
    assert len(size.list_next(story.context)) == 5, "pods go from the highest number down"
    story.left(5)
    assert len(size.list_next(story.context)) == 3
    assert story.steps == [], "not a volume whose pod is still there"
    story.running, story.pods = 3, story.pods[:3]
    assert story.steps == [
        "mark volume data-orders-broker-3 as drained",
        "mark volume data-orders-broker-4 as drained",
    ]
    story.volumes[3:] = [scene.volume(n, drained=True) for n in (3, 4)]
    assert story.steps == [
        "delete volume data-orders-broker-3",
        "delete volume data-orders-broker-4",
    ]
    story.volumes = story.volumes[:3]
    assert (story.steps, story.blocked, survey_target(story.context)) == ([], [], "")


def test_a_new_broker_is_shown_as_filling_until_it_has_its_share_of_partitions(scene):
    story = Story(scene, 5)

    def states(*filling: int) -> list[str]:
        context = story.context
        lead = cluster_state.derive(context)
        members = tuple(
            dataclasses.replace(one, filling=one.node_id in filling) for one in lead.view.members
        )
        views = {
            name: dataclasses.replace(view, members=members)
            for name, view in context.observed.views.items()
        }
        context = context.with_observed(views=views)
        return [node.state for node in status.build_status(context, ExecutionResult(), "x:1").nodes]

    assert states(4, 5) == ["active", "active", "active", "filling", "filling"]
    assert states() == ["active"] * 5


def test_volumes_are_marked_and_kept_by_default(scene):
    story = Story(scene, 3)
    story.left(4, 5)
    story.running, story.pods = 3, story.pods[:3]
    assert story.steps == [f"mark volume data-orders-broker-{n} as drained" for n in (3, 4)]
    story.volumes[3:] = [scene.volume(n, drained=True) for n in (3, 4)]
    assert (story.steps, survey_target(story.context)) == ([], "")


@pytest.mark.parametrize("members", [(1, 2, 3, 4), (1, 2, 3, 4, 5)])
def test_the_volume_of_a_member_is_kept_even_if_its_pod_is_gone(scene, members):
    story = Story(scene, 3, storage={"size": "1Gi", "retention": {"whenScaled": "Delete"}})
    story.running, story.pods = 3, story.pods[:3]
    story.draining = {4, 5}
    story.left(*({4, 5} - set(members)))
    marked = ["mark volume data-orders-broker-4 as drained"] if 5 not in members else []
    assert story.steps == marked


def test_a_volume_with_data_of_another_cluster_is_not_deleted_with_its_broker(scene):
    story = Story(scene, 3, storage={"size": "1Gi", "retention": {"whenScaled": "Delete"}})
    story.running, story.pods = 3, story.pods[:3]
    story.left(4, 5)
    story.volumes[3] = scene.volume(3, cluster_id="id-2")
    assert story.steps == ["mark volume data-orders-broker-4 as drained"]
    story.volumes[3] = scene.volume(3, cluster_id="id-2", drained=True)
    assert story.steps == ["mark volume data-orders-broker-4 as drained"]


@pytest.mark.parametrize("missing", ["no survey", "no leader"])
def test_no_broker_is_removed_while_the_leader_does_not_answer(scene, missing):
    story = Story(scene, 3)
    story.left(4, 5)
    if missing == "no survey":
        story.survey = None
        reason = ("Unanswered", "orders-broker-1")
        context = story.context
    else:
        context = dataclasses.replace(
            story.context,
            survey=None,
            observed=dataclasses.replace(story.context.observed, views={}),
        )
        reason = ("NoLeader", "")
    assert len(size.list_next(context)) == 5
    (held,) = scaling.plan_scaling(context, cluster_state.derive(context)).blocked
    assert (held.reason.value, held.subject) == reason


def test_a_stuck_drain_is_reported_with_the_brokers_message(scene):
    story = Story(scene, 3)
    story.draining = {4, 5}
    before = status.build_status(story.context, ExecutionResult(), "x:1")
    story.survey = dataclasses.replace(survey(brokers=5), stuck={5: "kafka/wide/0 needs 5"})
    assert story.blocked == [("Draining", "orders-broker-3"), ("DrainStuck", "orders-broker-4")]
    reported = status.build_status(story.context, ExecutionResult(), "x:1")
    assert reported.effective_replicas == 5
    assert "kafka/wide/0 needs 5" in reported.blocked_by[1].message
    scaled = reported.condition("Scaled")
    assert scaled is not None
    assert (scaled.status, scaled.reason) == ("False", "DrainStuck")
    assert "DrainStuck" in [event.reason for event in events.find_events(before, reported)]


@pytest.mark.parametrize(("spec", "minutes"), [({"scaling": {"timeout": "10m"}}, 10), ({}, 60)])
def test_a_drain_that_takes_too_long_is_reported_and_continues(scene, spec, minutes):
    story = Story(scene, 3, **spec)
    story.draining = {4}
    story.survey = dataclasses.replace(story.survey, replicas_left=3)
    before = status.build_status(story.context, ExecutionResult(), "x:1")
    assert [one.reason for one in before.blocked_by] == ["Draining", "Draining"]
    story.status = before.dump()
    story.scene = dataclasses.replace(scene, now=scene.now + datetime.timedelta(minutes=minutes))
    assert ("DrainTimedOut", "orders-broker-3") not in story.blocked, "it is not over yet"
    late = datetime.timedelta(minutes=minutes, seconds=1)
    story.scene = dataclasses.replace(scene, now=scene.now + late)
    assert story.blocked[2:] == [
        ("DrainTimedOut", "orders-broker-3"),
        ("DrainTimedOut", "orders-broker-4"),
    ]
    assert story.steps == ["decommission broker 5"], "the other one is drained all the same"
    reported = status.build_status(story.context, ExecutionResult(), "x:1")
    assert reported.effective_replicas == 5
    stalled = reported.condition("Stalled")
    assert stalled is not None
    assert (stalled.status, stalled.reason) == ("True", "DrainTimedOut")
    assert ("Warning", "DrainTimedOut") in [
        (event.type, event.reason) for event in events.find_events(before, reported)
    ]
    story.left(4, 5)
    assert len(size.list_next(story.context)) == 3
    after = status.build_status(story.context, ExecutionResult(), "x:1")
    assert after.condition("Scaled") is None
    assert after.blocked_by == []


def test_a_drain_does_not_time_out_while_the_cluster_hibernates(scene):
    story = Story(scene, 3)
    story.status = status.build_status(story.context, ExecutionResult(), "x:1").dump()
    story.scene = dataclasses.replace(scene, now=scene.now + datetime.timedelta(days=1))
    assert "DrainTimedOut" in dict(story.blocked)
    story.spec |= {"hibernate": True}
    assert "DrainTimedOut" not in dict(story.blocked)


def test_draining_brokers_are_recommissioned_if_scaling_in_is_cancelled(scene):
    story = Story(scene, 5)
    story.draining = {4, 5}
    assert story.steps == ["recommission broker 4", "recommission broker 5"]


def test_a_broker_that_has_left_is_readmitted_and_a_process_that_still_runs_is_restarted(scene):
    story = Story(scene, 5)
    story.decommission(4, 5)
    story.pods = story.pods[:4]
    assert survey_target(story.context) == "orders-broker-1"
    (waiting, gone) = scaling.plan_scaling(story.context, cluster_state.derive(story.context)).steps
    assert (str(waiting), str(gone)) == ("readmit broker 4", "readmit broker 5")
    assert (waiting.uid, gone.uid) == ("uid-broker-3", "")
    story = Story(scene, 3)
    story.decommission(4)
    assert story.steps == ["decommission broker 5", "mark volume data-orders-broker-3 as drained"]


@pytest.mark.parametrize(
    ("survey_says", "steps"), [((), []), ((4,), ["readmit broker 4"]), ("nothing", [])]
)
def test_an_outdated_report_of_a_departure_does_not_restart_a_readmitted_broker(
    scene, survey_says, steps
):
    story = Story(scene, 5)
    story.departed = (4,)
    if survey_says == "nothing":
        story.survey = None
    else:
        story.survey = dataclasses.replace(story.survey, departed=survey_says)
    assert story.steps == steps


def test_a_member_whose_pod_is_already_gone_is_decommissioned(scene):
    story = Story(scene, 3)
    story.left(4)
    story.running, story.pods = 3, story.pods[:3]
    assert story.steps == ["decommission broker 5", "mark volume data-orders-broker-3 as drained"]


def test_no_broker_is_started_on_a_volume_that_is_being_deleted(scene):
    story = Story(scene, 5)
    story.running, story.pods = 3, story.pods[:3]
    story.left(4, 5)
    story.volumes[3] = scene.volume(3, drained=True)
    assert len(size.list_next(story.context)) == 3
    assert story.steps == ["unmark volume data-orders-broker-3 as drained"]
    story.volumes[3] = scene.volume(3)
    story.volumes[4] = scene.volume(4, terminating=True)
    assert len(size.list_next(story.context)) == 4
    assert story.blocked == [("VolumeLeaving", "data-orders-broker-4")]


def test_scaling_waits_until_the_cluster_has_formed(scene):
    story = Story(scene, 7)
    story.status, story.survey, story.volumes = {}, None, []
    story.pods = story.pods[:1]
    assert story.blocked == [("NotFormed", "")]
    assert len(size.list_next(story.context)) == 5


def test_no_broker_is_drained_before_the_cluster_id_is_recorded(scene):
    """Brokers that have left do not report it, and the others may be too few for a majority."""
    story = Story(scene, 3)
    story.status, story.volumes = {}, []
    assert cluster_state.derive(story.context).leader is not None
    assert story.steps == []
    story.status = {"clusterId": "id-1"}
    assert story.steps == ["decommission broker 4", "decommission broker 5"]


def test_a_hibernating_cluster_is_not_scaled_in(scene):
    story = Story(scene, 3, hibernate=True)
    story.pods, story.survey = [], None
    assert len(size.list_next(story.context)) == 5
    reported = status.build_status(story.context, ExecutionResult(), "x:1")
    ready = reported.condition("Ready")
    assert ready is not None
    assert (ready.status, ready.reason) == ("False", "Hibernated")
