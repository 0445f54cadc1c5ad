"""Stalled is False while a remedy is under way, and time that a person took does not count."""

import dataclasses
import datetime

import pytest

from quorate_operator.facts import Member
from quorate_operator.model.status import BrokerClusterStatus
from quorate_operator.names import APPROVED_ANNOTATION
from quorate_operator.plan.condition_inputs import ExecutionResult
from quorate_operator.plan.status import status
from quorate_testkit.operator.fake_admin import survey
from quorate_testkit.operator.reconcile_harness import BC, with_harness


async def stalled_after(harness, minutes):
    """Returns the reason of Stalled after one pass. The reason of False is `Free`."""
    harness.clock.moment += datetime.timedelta(minutes=minutes)
    await harness.run()
    return harness.condition("Stalled")["reason"]


@pytest.mark.parametrize(
    ("field", "values"),
    [("replicas_left", (9, 6, 3, 3, 3, 1)), ("bytes_copied", (10, 20, 30, 30, 5, 6))],
)
@with_harness
async def test_a_long_drain_is_stalled_only_while_no_data_moves(harness, scene, field, values):
    await harness.converge()
    members = tuple(Member(n, f"inc-{n}", "0.1.0", draining=n > 1) for n in (1, 2, 3))
    departures = dict.fromkeys((2, 3), 360_000)
    harness.says = [scene.view(2, 5, members=members, departures=departures)] * 3
    harness.edit(replicas=1)
    for _ in range(3):
        await harness.run()
    found = []
    for value in values:
        harness.admin.says = dataclasses.replace(survey(), **{"replicas_left": 9, field: value})
        found.append(await stalled_after(harness, 40))
    assert found == [*["Free"] * 4, "DrainTimedOut", "Free"]


@with_harness
async def test_the_timeout_of_a_restart_begins_with_its_approval_or_an_edit(harness):
    harness.edit(updateStrategy={"type": "Supervised"})
    await harness.converge()
    harness.admin.says = dataclasses.replace(survey(), awaiting_dns=(3,))
    harness.fake.revision = "next"
    harness.fake.run_controllers()
    assert [await stalled_after(harness, 600) for _ in range(2)] == ["Free"] * 2
    harness.fake.objects[BC]["metadata"]["annotations"] = {APPROVED_ANNOTATION: "next"}
    for _ in range(2):
        found = [await stalled_after(harness, 6) for _ in range(3)]
        assert found == ["Free", "Free", "RestartTimeout"]
        harness.edit(logging={"level": "debug"})


def test_a_full_disk_is_not_stalled_from_its_expansion_until_the_deadline(scene):
    members = tuple(Member(n, f"inc-{n}", "0.1.0", disk_full=n == 1) for n in (1, 2, 3))
    before, found = {"clusterId": "id-1"}, []
    for minutes, size, capacity in ((0, 1, 1), (1, 2, 1), (2, 2, 2), (3, 2, 2), (20, 2, 2)):
        context = scene.context(
            spec={"storage": {"size": f"{size}Gi"}},
            status=before,
            volumes=[scene.volume(n, size=f"{size}Gi", capacity=f"{capacity}Gi") for n in range(3)],
            views=scene.views(*[scene.view(2, 5, members=members)] * 3),
            now=scene.now + datetime.timedelta(minutes=minutes),
        )
        after = status.build_status(context, ExecutionResult(), "x:1")
        before = after.dump()
        found.append(after.condition("Stalled").status)
    assert found == ["True", "False", "False", "False", "True"]


@pytest.mark.parametrize(("generation", "expected"), [(1, "True"), (2, "False")])
def test_a_failed_list_does_not_carry_stalled_into_the_next_generation(generation, expected):
    now = "2026-01-01T00:00:00Z"
    before = status.report_invalid_spec(BrokerClusterStatus(), now, 1, "invalid")
    after = status.report_list_failure(before, now, generation, {"Pod": "timeout"})
    assert after.condition("Stalled").status == expected
