"""Settings of running brokers, the feature level, and drift from the spec."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import Any

import pytest

from quorate_operator.clients.admin import AdminError, ConfigRefused, HttpAdmin
from quorate_operator.clients.brokers import Brokers, parse
from quorate_operator.facts import AppliedSettings, DefaultImage, DroppedRange, Member
from quorate_operator.manifests import config_file, render, template_origin
from quorate_operator.model.node_settings import OLDEST_RELEASE
from quorate_operator.names import RENDERED_BY_ANNOTATION, TEMPLATE_INPUTS_ANNOTATION
from quorate_operator.plan import cluster_state
from quorate_operator.plan.actions import Configure, RaiseLevel
from quorate_operator.plan.condition_inputs import ExecutionResult
from quorate_operator.plan.objects.manifest_inputs import build_subject
from quorate_operator.plan.planner import plan, with_survey
from quorate_operator.plan.rollout import config, levels, rollout
from quorate_operator.plan.rollout import pod_template as templates
from quorate_operator.plan.status import events, status
from quorate_testkit.operator.fake_admin import survey
from quorate_testkit.operator.fake_broker import FakeBroker, answer
from quorate_testkit.operator.live import as_live

FORMED = {"clusterId": "id-1"}
SET = ("StatefulSet", "orders-broker")
IMAGE = "quorate-broker:0.1.0"


def workload(image: str = IMAGE) -> dict[str, Any]:
    return {
        "metadata": {"resourceVersion": "70", "generation": 2, "annotations": {}},
        "spec": {
            "replicas": 3,
            "template": {
                "metadata": {"annotations": {}},
                "spec": {"containers": [{"image": image, "resources": {}}]},
            },
        },
        "status": {"updateRevision": "new", "observedGeneration": 2},
    }


OLDEST = OLDEST_RELEASE.level
LEVEL = OLDEST + 1


class Story:
    """Three brokers, led by broker 2, that share their settings. Their feature level is the one
    after `OLDEST`."""

    def __init__(self, scene) -> None:
        self.scene = scene
        self.spec: dict[str, Any] = {"config": {"num.partitions": "7"}}
        self.config = {"num.partitions": "7"}
        self.version = 4
        self.level = LEVEL
        self.draining: set[int] = set()
        self.standings: dict[int, AppliedSettings | None] = {
            n: AppliedSettings(4, False) for n in (1, 2, 3)
        }
        self.versions = dict.fromkeys((1, 2, 3), "0.1.0")
        self.levels = dict.fromkeys((1, 2, 3), LEVEL)
        self.images = dict.fromkeys((1, 2, 3), IMAGE)
        self.revisions = dict.fromkeys((1, 2, 3), "new")
        self.status: dict[str, Any] = dict(FORMED)
        self.workload = workload()

    @property
    def context(self):
        members = tuple(
            Member(
                n,
                f"inc-{n}",
                self.versions[n],
                n in self.draining,
                self.levels[n],
                self.standings[n],
            )
            for n in self.levels
        )
        view = self.scene.view(
            2,
            5,
            members=members,
            feature_level=self.level,
            config=self.config,
            config_version=self.version,
        )
        pods = tuple(
            self.scene.pod(f"broker-{n - 1}", revision=self.revisions[n], image=self.images[n])
            for n in (1, 2, 3)
        )
        context = self.scene.context(
            spec=self.spec,
            status=self.status,
            pods=pods,
            views=self.scene.views(view, view, view),
            children={SET: self.workload},
        )
        return with_survey(context, survey())

    @property
    def lead(self):
        return cluster_state.derive(self.context)

    @property
    def config_steps(self) -> list[Configure]:
        return list(config.plan_changes(self.context, self.lead))

    def reported_status(self, passed: ExecutionResult | None = None):
        return status.build_status(self.context, passed or ExecutionResult(), IMAGE)

    def condition(self, kind: str, passed: ExecutionResult | None = None) -> tuple[str, str] | None:
        found = self.reported_status(passed).condition(kind)
        return (found.status, found.reason) if found else None


@pytest.fixture
def story(scene) -> Story:
    return Story(scene)


# ---------------------------------------------------------------------------------- settings


def test_no_settings_are_sent_while_those_of_the_brokers_match_the_spec(story):
    assert story.config_steps == []
    assert story.condition("ConfigInSync") == ("True", "InSync")


def test_changed_settings_are_sent_and_those_removed_from_the_spec_are_reset(story):
    story.spec = {"config": {"num.partitions": "9", "max.connections": "5"}}
    story.config = {"num.partitions": "7", "fetch.max.bytes": "4096"}
    (step,) = story.config_steps
    assert step == Configure({"num.partitions": "9", "max.connections": "5"}, ("fetch.max.bytes",))
    assert str(step) == "configure num.partitions, max.connections, fetch.max.bytes"
    assert story.condition("ConfigInSync") == ("False", "Applying")


def test_the_policy_for_full_disks_is_a_setting_of_the_brokers(story):
    story.spec = {"storage": {"size": "1Gi", "fullPolicy": "DropOldest"}}
    story.config = {}
    assert story.config_steps == [Configure({"storage.full.policy": "drop-oldest"}, ())]
    story.config = {"storage.full.policy": "drop-oldest"}
    assert story.config_steps == []
    story.spec = {"storage": {"size": "1Gi"}}
    assert story.config_steps == [Configure({}, ("storage.full.policy",))]


def test_log_settings_are_applied_through_the_file_and_not_the_admin_api(story):
    story.spec = {"config": {"num.partitions": "7"}, "logging": {"level": "debug"}}
    assert story.config_steps == []
    assert story.condition("ConfigInSync") == ("True", "InSync")


def test_no_settings_are_sent_before_the_brokers_share_them(story):
    story.version, story.config = 0, {}
    assert story.config_steps == []
    assert story.condition("ConfigInSync") == ("False", "NotYetShared")


def test_a_change_of_settings_restarts_only_brokers_that_report_that_they_need_it(story):
    story.spec = {"config": {"num.partitions": "9"}}
    assert rollout.plan_rollout(story.context, story.lead).remaining == ()
    story.config = {"num.partitions": "9"}
    story.standings[3] = AppliedSettings(4, True)
    found = rollout.plan_rollout(story.context, story.lead)
    assert found.remaining == (("orders-broker-2", rollout.RestartReason.CONFIG),)
    assert [str(step) for step in found.steps] == ["permit the restart of pod orders-broker-2"]
    assert story.condition("ConfigInSync") == ("False", "RestartNeeded")
    assert story.condition("UpToDate") == ("False", "Rolling")


def test_the_report_of_a_restarted_broker_overrides_the_older_one_of_the_leader(story):
    story.standings[3] = AppliedSettings(4, True)
    context = story.context
    views = dict(context.observed.views)
    story.standings[3] = AppliedSettings(4, False)
    views["orders-broker-2"] = story.context.observed.views["orders-broker-2"]
    restarted = context.with_observed(views=views)
    assert config.find_pending_restarts(restarted, cluster_state.derive(restarted)) == ()


def test_an_approval_of_a_restart_for_settings_is_valid_for_one_config_version(story):
    story.spec |= {"updateStrategy": {"type": "Supervised"}}
    story.standings[3] = AppliedSettings(4, True)
    (blocked,) = rollout.plan_rollout(story.context, story.lead).blocked
    assert (blocked.reason.value, blocked.subject) == ("AwaitingApproval", "new.4")
    assert story.reported_status().rollout.revision == "new.4"


def test_config_in_sync_names_a_broker_with_an_older_config_version(story):
    story.standings[1] = AppliedSettings(3, False)
    found = story.reported_status().condition("ConfigInSync")
    assert (found.status, found.reason) == ("False", "Applying")
    assert "orders-broker-0" in found.message


def test_a_setting_that_the_brokers_refuse_is_reported_with_their_message(story):
    passed = ExecutionResult(refused=("x",), config_refused={"num.partition": "unknown setting"})
    reported = story.reported_status(passed)
    found = reported.condition("ConfigInSync")
    assert (found.status, found.reason) == ("False", "ConfigRefused")
    assert "num.partition (unknown setting)" in found.message
    (held,) = reported.blocked_by
    assert (held.reason, held.subject) == ("ConfigRefused", "num.partition")


def test_a_change_of_settings_does_not_change_the_pod_templates(story):
    image = DefaultImage("quorate-broker", "0.1.0")

    def pods() -> list[Any]:
        manifests = render.render(build_subject(story.context, image))
        sets = [one for one in manifests if one["kind"] == "StatefulSet"]
        return [one["spec"]["template"] for one in sets]

    before = pods()
    story.spec = {"config": {"num.partitions": "9", "raft.election.timeout.ms": "2000"}}
    assert pods() == before
    text = config_file.brokers(story.context.spec, story.context.names, "", (1, 2, 3))
    assert '"num.partitions" = 9' in text, "they seed the settings of a new cluster"


# ------------------------------------------------------------------------------------- levels


def raised(story: Story, rolling: bool = False) -> list[int]:
    return [one.level for one in levels.plan_upgrade(story.context, story.lead, rolling=rolling)]


def test_the_feature_level_is_raised_once_every_broker_supports_it_and_none_rolls(story):
    story.level = OLDEST
    assert raised(story) == [LEVEL]
    assert raised(story, rolling=True) == []
    story.levels[1] = OLDEST
    assert raised(story) == []
    story.levels[1] = LEVEL
    story.spec = {"metadataVersion": OLDEST}
    assert raised(story) == []
    story.spec = {"metadataVersion": LEVEL}
    assert raised(story) == [LEVEL]


def test_a_feature_level_that_is_reached_is_reported_and_not_raised_again(story):
    assert raised(story) == []
    assert story.reported_status().metadata_version == LEVEL
    assert RaiseLevel(LEVEL) not in plan(story.context, ())


def test_the_status_records_the_feature_level_of_each_image(story):
    story.images[1], story.levels[1] = "quorate-broker:older", 2
    story.revisions[1] = "before"
    seen = {one.image: one.feature_level for one in story.reported_status().images}
    assert seen == {IMAGE: LEVEL, "quorate-broker:older": 2}


def test_no_broker_is_rolled_to_an_image_that_cannot_read_the_metadata(story):
    story.status |= {"images": [{"image": "quorate-broker:older", "featureLevel": OLDEST}]}
    story.workload = workload("quorate-broker:older")
    story.revisions = dict.fromkeys((1, 2, 3), "old")
    found = rollout.plan_rollout(story.context, story.lead)
    assert found.steps == ()
    (blocked,) = found.blocked
    assert (blocked.reason.value, blocked.subject) == ("VersionTooOld", "quorate-broker:older")
    assert f"the cluster is at level {LEVEL}, which cannot be lowered" in blocked.sentence
    story.level = OLDEST
    assert len(rollout.plan_rollout(story.context, story.lead).steps) == 1


# ---------------------------------------------------------------------------------- drift


@pytest.mark.parametrize("draining", [False, True])
def test_drift_names_a_broker_that_is_not_in_the_spec(story, draining):
    before = story.reported_status()
    story.levels[9] = 3
    story.versions[9], story.standings[9] = "0.1.0", None
    story.draining = {9} if draining else set()
    reported = story.reported_status()
    found = reported.condition("Drift")
    assert (found.status, found.reason) == ("True", "UnknownBroker")
    assert "broker 9" in found.message
    (event,) = events.find_events(before, reported)
    assert (event.type, event.reason, event.note) == ("Warning", "UnknownBroker", found.message)
    assert list(events.find_events(reported, reported)) == []


def test_drift_does_not_name_a_broker_that_is_being_drained(story):
    story.levels[4], story.versions[4], story.standings[4] = 3, "0.1.0", None
    assert story.reported_status().condition("Drift").reason == "UnknownBroker"
    node = {"nodeId": 4, "pod": "orders-broker-3", "role": "broker", "state": "draining"}
    story.status |= {"nodes": [{**node, "ready": True}]}
    assert story.reported_status().condition("Drift") is None


def test_drift_names_a_broker_of_another_version_unless_it_is_about_to_be_restarted(story):
    story.versions[3] = "0.0.9"
    found = story.reported_status().condition("Drift")
    assert (found.reason, "broker 3 runs version 0.0.9" in found.message) == ("VersionSkew", True)
    story.revisions[3] = "old"
    assert story.reported_status().condition("Drift") is None


@pytest.mark.parametrize("field", ["own", "unknown", "invalid"])
def test_drift_names_a_broker_with_other_settings(story, field):
    story.standings[3] = dataclasses.replace(
        AppliedSettings(4, False), **{field: ("max.connections",)}
    )
    found = story.reported_status().condition("Drift")
    assert found.reason == "ConfigSkew"
    assert "orders-broker-2" in found.message
    assert "max.connections" in found.message


def test_a_cluster_that_matches_its_spec_has_no_drift_condition(story):
    assert story.reported_status().condition("Drift") is None


# --------------------------------------------------------------------- another operator version


def sets(story: Story) -> list[dict[str, Any]]:
    found = render.render(build_subject(story.context, DefaultImage("quorate-broker", "0.1.0")))
    return [one for one in found if one["kind"] == "StatefulSet"]


def test_a_new_operator_version_does_not_change_the_pod_templates(story, monkeypatch):
    """Its own defaults are applied with the next change of the spec that concerns the pods."""
    live = as_live(sets(story))
    assert list(templates.keep_live_templates(sets(story), live)) == sets(story), (
        "the same operator goes on"
    )
    monkeypatch.setattr(template_origin, "VERSION", "9.9.9")
    render.render.cache_clear()
    try:
        new = sets(story)
        for one in new:
            assert one["metadata"]["annotations"][RENDERED_BY_ANNOTATION].startswith("9.9.9")
            one["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 99
        assert list(templates.keep_live_templates(new, live)) == []
        new[0]["spec"]["replicas"] = 5
        (kept,) = templates.keep_live_templates(new, live)
        assert kept["spec"]["replicas"] == 5
        assert kept["spec"]["template"] == live["StatefulSet", "orders-broker"]["spec"]["template"]
        new[0]["metadata"]["annotations"][TEMPLATE_INPUTS_ANNOTATION] = "other"
        assert new[0] in list(templates.keep_live_templates(new, live))
    finally:
        render.render.cache_clear()


LISTENER = {"name": "lb", "port": 9094, "type": "loadbalancer", "authentication": {"type": "none"}}
PEERS = {"networkPolicyPeers": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}
INTERNAL = {"name": "internal", "port": 9092, "authentication": {"type": "none"}}
BUSY = {"autoscaling": {"minReplicas": 1, "maxReplicas": 3, "targetCpuUtilization": 50}}
MARKED = {"metadata": {"labels": {"a": "b"}}}


@pytest.mark.parametrize(
    "change",
    [
        {"replicas": 5},
        {"paused": True},
        {"hibernate": True},
        {"metadataVersion": 3},
        {"updateStrategy": {"type": "OnDelete"}},
        {"config": {"num.partitions": "9"}},
        {"logging": {"level": "debug", "format": "json"}},
        {"networkPolicy": "None"},
        {"metrics": {"podMonitor": True}},
        {"storage": {"size": "2Gi"}},
        {"storage": {"size": "1Gi", "fullPolicy": "DropOldest"}},
        {"flanking": {"replicas": 3}},
        {"flanking": BUSY},
        {"listeners": [INTERNAL, {**LISTENER, "annotations": {"a": "b"}}]},
        {"listeners": [{**INTERNAL, **PEERS}, {**LISTENER, **PEERS}]},
        *({"template": {name: MARKED}} for name in ("service", "podDisruptionBudget")),
        *({"template": {name: MARKED}} for name in ("serviceAccount", "persistentVolumeClaim")),
    ],
    ids=str,
)
def test_spec_fields_that_do_not_concern_pods_do_not_change_the_pod_templates(story, change):
    story.spec = before = {"listeners": [INTERNAL, LISTENER]}
    old = sets(story)
    story.spec = before | change
    for one, other in zip(old, sets(story), strict=True):
        assert one["spec"]["template"] == other["spec"]["template"]
        marks = [
            each["metadata"]["annotations"][TEMPLATE_INPUTS_ANNOTATION] for each in (one, other)
        ]
        assert marks[0] == marks[1], change


# -------------------------------------------------------------------------------- over HTTP


def test_settings_and_feature_levels_are_optional_in_the_answer_of_a_broker():
    body = answer(2, 5)
    assert parse(body).config_version == 0
    assert not parse(body).members[0].filling
    body |= {"feature_level": 3, "config": {"a": "1"}, "config_version": 4}
    body["members"][0] |= {
        "feature_level": 3,
        "filling": True,
        "config": {"version": 4, "restart": True, "invalid": [], "unknown": ["x"], "own": []},
        "dropped": [{"topic": "t", "partition": 1, "first_offset": 2, "last_offset": 9}],
    }
    view = parse(body)
    assert (view.feature_level, view.config, view.config_version) == (3, {"a": "1"}, 4)
    assert view.members[0].config == AppliedSettings(4, True, (), ("x",), ())
    assert view.members[0].dropped == (DroppedRange("t", 1, 2, 9),)
    assert (view.members[1].config, view.members[1].dropped) == (None, ())
    assert [member.filling for member in view.members] == [True, False, False]


def over_http(answers: dict[str, tuple[int, Any]], ask: Any) -> tuple[list[str], Exception | None]:
    async def run() -> tuple[list[str], Exception | None]:
        broker = FakeBroker("127.0.0.1")
        broker.answers = answers
        async with broker.serve(), Brokers(port=broker.port) as brokers:
            brokers.addresses.add("b", "127.0.0.1")
            try:
                await ask(HttpAdmin(brokers))
            except AdminError as error:
                return broker.called, error
            return broker.called, None

    return asyncio.run(run())


def test_refused_settings_do_not_block_the_others():
    bad = {"num.partition": "unknown setting"}
    calls: list[dict[str, Any]] = []

    class Refusing(dict[str, tuple[int, Any]]):
        def get(self, call: str, default: Any = None) -> Any:
            calls.append({"call": call})
            return (400, bad) if len(calls) == 1 else (200, {"config_version": 5})

    put = {"num.partition": "7", "max.connections": "5"}
    called, error = over_http(Refusing(), lambda admin: admin.configure("b", put, ()))
    assert called == ["PUT /v1/cluster_config"] * 2
    assert isinstance(error, ConfigRefused)
    assert error.problems == bad


def test_any_other_error_has_the_brokers_message():
    answers = {"PUT /v1/cluster_config": (503, {"message": "no leader", "code": 503})}
    _, error = over_http(answers, lambda admin: admin.configure("b", {"a": "1"}, ()))
    assert str(error) == "no leader"
    assert not isinstance(error, ConfigRefused)


def test_the_feature_level_is_raised_by_activating_its_features():
    rows = [("old", "active", 2), ("new", "available", 3), ("far", "available", 4)]
    features = [{"name": n, "state": s, "level": level} for n, s, level in rows]
    answers = {
        "GET /v1/features": (200, {"features": features}),
        "PUT /v1/features/new": (200, {}),
    }
    called, error = over_http(answers, lambda admin: admin.raise_level("b", 3))
    assert (called, error) == (["GET /v1/features", "PUT /v1/features/new"], None)
