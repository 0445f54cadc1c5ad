"""An administrator's tasks and mistakes, a standby, careers and bad links meet in one run."""

import pytest

from quorate_testkit.broker.simulation.administration import mutations, network_tasks
from quorate_testkit.broker.simulation.administration.administrator import Administrator
from quorate_testkit.broker.simulation.administration.run import AdministrationSimulation, Options
from quorate_testkit.broker.simulation.administration.site import LARGE
from quorate_testkit.broker.simulation.batch import attempt
from quorate_testkit.broker.simulation.layers import COMBINED
from quorate_testkit.scenarios import SEED, catches, play

SEEDS = 300


def test_a_failover_with_its_way_back_keeps_the_records_of_all_topics() -> None:
    tasks = network_tasks.narrow_link_to_standby, "fail_over"
    options = Options((LARGE,) * 3, False, tasks, has_standby=True)
    assert attempt(0, AdministrationSimulation(0, None, options)).error == ""


@pytest.mark.full
@pytest.mark.timeout(7_200)
def test_many_seeds_keep_the_laws() -> None:
    COMBINED.check(range(SEEDS), replayed=3)


@pytest.mark.full
@catches({mutations.a_standby_gets_no_offsets_of_groups: "Q4: no advice gives west the group's"})
def test_a_standby_gets_the_offsets_of_groups() -> None:
    async def commit(admin: Administrator) -> None:
        await admin.applications.work()

    play(
        AdministrationSimulation(SEED, None, Options((LARGE,), False, (commit,), has_standby=True))
    )
