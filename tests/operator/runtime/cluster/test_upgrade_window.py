"""A cluster outside the upgrade window stays as it is, and each named step leads into it."""

import pytest

from quorate_operator import VERSION
from quorate_operator.facts import Member
from quorate_operator.model.node_settings import OLDEST_RELEASE
from quorate_operator.names import RENDERED_BY_ANNOTATION
from quorate_testkit.operator.fake_admin import survey
from quorate_testkit.operator.reconcile_harness import BC, with_harness

LEVEL = OLDEST_RELEASE.level
SET = ("statefulsets", "shop", "orders-broker")
SERVICE = ("services", "shop", "orders-brokers")
RAISE = f"raise the level to {LEVEL}"


def report(harness, level, supported=(LEVEL, LEVEL, LEVEL)):
    members = tuple(Member(n, f"inc-{n}", "1", feature_level=supported[n - 1]) for n in (1, 2, 3))
    harness.says = [harness.scene.view(2, 5, members=members, feature_level=level)] * 3


async def begin(harness, **status):
    """Leaves a cluster with this status that needs a repair and a rolling restart."""
    await harness.converge()
    harness.status.update(status)
    harness.admin.says = survey()
    harness.admin.asked.clear()
    del harness.fake.objects[SERVICE]
    harness.edit(version="next", config={"num.partitions": "2"})


async def find_hold(harness):
    """Runs a pass that may write only the status and events, and returns why it is Stalled."""
    harness.fake.writes.clear()
    result = await harness.run()
    assert [
        one for one in harness.fake.writes if "/status" not in one and "events" not in one
    ] == []
    assert (result.managed, result.backups) == (None, None)
    assert harness.condition("Stalled")["status"] == "True"
    return harness.condition("Stalled")["reason"]


async def is_repaired(harness):
    await harness.run()
    return SERVICE in harness.fake.objects and harness.condition("Stalled")["status"] == "False"


@pytest.mark.parametrize("version", ["0.6.0", "0.3.0.dev4"])
@with_harness
async def test_a_cluster_of_a_skipped_operator_waits_until_the_previous_one_ran(harness, version):
    await begin(harness, operatorVersion=version)
    for _ in range(2):
        assert await find_hold(harness) == "OperatorUpgradeSkipped"
    assert (harness.status["operatorVersion"], harness.admin.asked) == (version, [])
    assert f"Run the operator {OLDEST_RELEASE.version}" in harness.condition("Stalled")["message"]
    harness.status["operatorVersion"] = OLDEST_RELEASE.version
    assert await is_repaired(harness)
    assert harness.status["operatorVersion"] == VERSION


@pytest.mark.parametrize("recorded", [LEVEL - 1, None])
@with_harness
async def test_one_old_broker_keeps_the_whole_cluster_unchanged(harness, recorded):
    await begin(harness, metadataVersion=recorded)
    report(harness, LEVEL - 1, (LEVEL, LEVEL - 1, LEVEL))
    assert await find_hold(harness) == "BrokerUpgradeSkipped"
    assert harness.condition("Stalled")["message"].startswith("broker 2 is older")
    assert harness.admin.asked == []
    report(harness, LEVEL)
    assert await is_repaired(harness)


@pytest.mark.parametrize(
    ("supported", "reason"), [(LEVEL - 1, "BrokerUpgradeSkipped"), (LEVEL, "MetadataVersionTooLow")]
)
@with_harness
async def test_old_brokers_that_do_not_answer_are_still_old(harness, supported, reason):
    seen = [{"image": "quorate-broker:0.1.0", "featureLevel": supported}]
    await begin(harness, metadataVersion=LEVEL - 1, images=seen)
    harness.says = []
    assert (await find_hold(harness), harness.admin.asked) == (reason, [])


@with_harness
async def test_removing_the_pin_raises_the_level_before_anything_else_changes(harness):
    await begin(harness, metadataVersion=LEVEL - 1)
    report(harness, LEVEL - 1)
    harness.edit(metadataVersion=LEVEL - 1)
    assert (await find_hold(harness), harness.admin.asked) == ("MetadataVersionPinned", [])
    harness.edit(metadataVersion=None, paused=True)
    assert (await find_hold(harness), harness.admin.asked) == ("MetadataVersionTooLow", [])
    harness.edit(paused=False)
    assert (await find_hold(harness), harness.admin.asked) == ("MetadataVersionTooLow", [RAISE])
    report(harness, LEVEL)
    assert await is_repaired(harness)
    assert harness.status["metadataVersion"] == LEVEL


@pytest.mark.parametrize("is_silent", [True, False])
@with_harness
async def test_a_current_cluster_is_repaired_while_brokers_are_down_or_behind(harness, is_silent):
    await begin(harness)
    harness.fake.objects[SET]["metadata"]["annotations"][RENDERED_BY_ANNOTATION] = "0.4.0"
    report(harness, 2)
    if is_silent:
        harness.says = []
    assert await is_repaired(harness)


@with_harness
async def test_a_restored_cluster_without_a_status_is_repaired_before_its_brokers_answer(harness):
    await begin(harness)
    del harness.fake.objects[BC]["status"]
    harness.says = []
    assert await is_repaired(harness)


@with_harness
async def test_without_a_status_an_old_template_counts_until_the_brokers_disprove_it(harness):
    await begin(harness)
    del harness.fake.objects[BC]["status"]
    harness.fake.objects[SET]["metadata"]["annotations"][RENDERED_BY_ANNOTATION] = "0.6.0/3"
    harness.says = []
    assert await find_hold(harness) == "OperatorUpgradeSkipped"
    report(harness, LEVEL)
    assert await is_repaired(harness)


@with_harness
async def test_a_cluster_that_forms_at_a_low_level_gets_topics_after_the_raise(harness):
    await harness.run()
    harness.fake.run_controllers()
    report(harness, 2, (LEVEL, LEVEL, 0))
    for _ in range(2):
        assert (await harness.run()).managed.leader == ""
    assert (harness.condition("Stalled")["status"], harness.admin.asked) == ("False", [])
    report(harness, 2)
    await harness.run()
    assert harness.admin.asked == [RAISE]
    report(harness, LEVEL)
    assert (await harness.run()).managed.leader.startswith("orders-broker-1.")


@with_harness
async def test_no_running_broker_restarts_while_the_leader_reports_no_level(harness):
    await begin(harness, metadataVersion=None)
    report(harness, 0, (0, 0, 0))
    await harness.run()
    harness.fake.revision = "r2"
    harness.fake.run_controllers()
    await harness.run()
    assert harness.status["rollout"]["blockedBy"] == ["NotFormed"]
    report(harness, LEVEL)
    await harness.run()
    assert not harness.status["rollout"].get("blockedBy")
