"""A broker tells the others its own condition, and every broker derives the steps from it."""

import dataclasses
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
from quorate_broker.interfaces.admin.findings import rules
from quorate_broker.shared.config import Settings
from quorate_testkit.broker.fakes.admin_view import HEALTHY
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


def test_what_another_broker_reports_has_limits() -> None:
    conditions = Conditions()
    conditions.hear(2, [Condition("k", "r" * 9999, (3,) * 99, ("t/0",) * 99)] * 99)
    assert len(heard := conditions.of(2)) == MAX_CONDITIONS
    reason, named = "r" * MAX_REASON_LENGTH, ("t/0",) * MAX_NAMED
    assert heard[0] == Condition("k", reason, (3,) * MAX_NAMED, named, 99)
