"""A broker tells the others its own condition, and every broker derives the steps from it."""

import dataclasses
import itertools
import pathlib

import pytest

from quorate_broker.core.metadata.conditions import (
    MAX_CONDITIONS,
    MAX_NAMED,
    MAX_REASON_LENGTH,
    Condition,
    Conditions,
    Trouble,
)
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.next_steps import Finding, Severity
from quorate_broker.features.balancing import findings as balancer_findings
from quorate_broker.features.balancing.rules.status import BalancerProblem, Cause, Goal
from quorate_broker.interfaces.admin.findings import rules
from quorate_broker.shared.config import Settings
from quorate_testkit.broker.fakes.admin_view import HEALTHY, member
from quorate_testkit.broker.harnesses.two_clusters import World
from quorate_testkit.broker.harnesses.virtual_site import until

REFERENCE = pathlib.Path(__file__).parents[4] / "docs/reference/findings.md"


def test_every_broker_shows_a_condition_until_its_process_ends() -> None:
    world = World()
    site = world.add_site("cluster", 3)

    def count_showing() -> int:
        overviews = [one.node._view.overview() for one in site.machines if one.node]
        return sum(any("2 reports: odd" in one.message for one in o.findings) for o in overviews)

    async def story() -> None:
        async def report(node) -> None:
            node._view.conditions.report(Condition("of_a_later_version", "odd"))

        await until(lambda: all(one.is_serving for one in site.machines))
        await site.call(report, 2)
        await until(lambda: count_showing() == 3)
        site.machines[1].kill()
        await until(lambda: count_showing() == 0)
        site.machines[1].start()
        await until(lambda: site.machines[1].is_serving)
        assert count_showing() == 0

    world.run(story)


@pytest.mark.parametrize("kind", Trouble)
def test_each_kind_has_its_own_steps_and_a_row_in_the_reference(kind: Trouble) -> None:
    condition = Condition(kind, "why", (3,), ("t/0",), 5)
    overview = dataclasses.replace(HEALTHY, conditions={2: (condition,)})
    (found,) = [one for one in rules.diagnose(overview, Image(), Settings()) if one.kind == kind]
    assert found.message != "Broker 2 reports: why."
    (row,) = [one for one in REFERENCE.read_text().splitlines() if one.startswith(f"| `{kind}`")]
    assert all(f"`{step.action}`" in row for step in found.steps)


FAULTS = (
    {"is_alive": False},
    {"is_alive": False, "has_other_disk": True},
    {"is_alive": False, "membership_status": "draining"},
    {"disk_hung": True},
    {"disk_full": True, "tiered_storage_error": rules.TAKE_STORE_HINT},
    {"lacks_metadata": True, "behind": 1},
)
DESTRUCTIVE = {
    *("start_empty", "decommission", "lower_replication", "delete_retired", "delete_records"),
    *("truncate_log", "take_store", "recover", "begin_empty"),
}


def diagnose(kind: str, second: dict[str, object], **changes: object) -> dict[str, Finding]:
    """Broker 2 has the condition, and the balancer has a problem of every cause."""
    members = member(1), dataclasses.replace(member(2), **second), member(3)
    conditions = {2: (Condition(kind, "why", (3,), ("t/0",)),)}
    overview = dataclasses.replace(HEALTHY, members=members, conditions=conditions, **changes)
    problems = [BalancerProblem(Goal.DISK, "?", (2,), ("t",), cause=cause) for cause in Cause]
    others = [
        Finding(f"balancer_{one.cause}", Severity.RISK, "?", tuple(ways))
        for one in problems
        if (ways := balancer_findings._list_steps(one, overview, Settings()))
    ]
    return {one.kind: one for one in rules.diagnose(overview, Image(), Settings(), others)}


def test_no_step_that_destroys_data_comes_before_one_that_keeps_it() -> None:
    lacking = ((), ("kafka/t/0", "kafka/u/0"))
    for kind, second, paths in itertools.product(Trouble, FAULTS, lacking):
        changes = {"unavailable_partitions": paths, "under_replicated_partitions": paths}
        for finding in diagnose(kind, second, **changes).values():
            destroys = [one.action in DESTRUCTIVE for one in finding.steps]
            assert destroys == sorted(destroys), finding


def test_a_full_disk_begins_with_retired_unless_a_recovery_may_need_that_folder() -> None:
    full = diagnose(Trouble.RETIRED_FILES, {"disk_full": True})["disk_full"]
    assert full.message.endswith("On broker 2, why.")
    keeping, deleting = ["enlarge_disk", "free_space"], ["delete_retired", "delete_records"]
    assert [one.action for one in full.steps] == ["move_retired", *keeping, *deleting]
    found = diagnose(Trouble.RETIRED_FILES, {"disk_full": True}, unavailable_partitions=("k/t/0",))
    assert not [one for it in found.values() for one in it.steps if "retired" in one.action]


def test_a_recovery_with_old_logs_comes_after_starting_the_brokers_that_are_down() -> None:
    found = diagnose(Trouble.RETIRED_LOGS, {"is_alive": False}, unavailable_partitions=("k/t/0",))
    for kind in "retired_logs", "leaderless":
        assert [one.action for one in found[kind].steps] == ["start_broker", "recover"]


def test_what_another_broker_reports_has_limits() -> None:
    conditions = Conditions()
    conditions.hear(2, [Condition("k", "r" * 9999, (3,) * 99, ("t/0",) * 99)] * 99)
    assert len(heard := conditions.of(2)) == MAX_CONDITIONS
    reason, named = "r" * MAX_REASON_LENGTH, ("t/0",) * MAX_NAMED
    assert heard[0] == Condition("k", reason, (3,) * MAX_NAMED, named, 99)
