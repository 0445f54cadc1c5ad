"""The operator under every kind of fault: its invariants hold, and every fault occurred.

A seed that ever violated an invariant is pinned in the table below, with what it found.
"""

from __future__ import annotations

import asyncio
import functools

import pytest

from quorate_testkit.operator.simulation import loop, world
from quorate_testkit.operator.simulation.batch import ENOUGH, Batch, run_seed
from quorate_testkit.virtual_loop import Standstill

ROWS = 10
MANY = 2_000
FOUND = {
    52: "a newer leader left the status with the only broker that had reported it",
    85: "a number of pods was let go of although nobody had taken it over",
    395: "a cluster whose StatefulSet was scaled by hand counted as one that never formed",
    361: "an autoscaler that could not be listed was given no flanking node to begin with",
    410: "brokers were removed at once since one of them had lost its volume",
    811: "the check counted the restart of a decommissioned broker as a second outage",
}

outcome = functools.cache(run_seed)


def batch(seeds: range) -> Batch:
    found = Batch()
    for seed in seeds:
        found.add(outcome(seed))
    return found


@pytest.mark.parametrize(
    "row",
    [
        pytest.param(0, marks=pytest.mark.quick),
        *(pytest.param(row, marks=pytest.mark.full) for row in range(1, ROWS)),
    ],
)
def test_no_law_is_broken_and_all_comes_to_rest(row):
    size = ENOUGH // ROWS
    failures = batch(range(row * size, (row + 1) * size)).failures
    assert [(one.seed, one.breach, one.options) for one in failures] == []


@pytest.mark.full
@pytest.mark.timeout(3600)  # minutes alone, many more on a machine that has other work
@pytest.mark.parametrize("first", range(ENOUGH, MANY, ENOUGH))
def test_no_law_is_broken_in_many_more_seeds(first):
    outcomes = [run_seed(seed) for seed in range(first, first + ENOUGH)]
    assert [(one.seed, one.breach, one.options) for one in outcomes if one.breach] == []


@pytest.mark.full
@pytest.mark.timeout(3600)
def test_every_kind_of_fault_occurred():
    assert batch(range(ENOUGH)).unseen() == []


@pytest.mark.parametrize("seed", FOUND)
def test_a_fault_that_a_seed_once_found_stays_fixed(seed):
    assert world.run(seed).breach == ""


def test_nothing_depends_on_the_hash_seed(printed_by_hash_seed):
    program = (
        "from quorate_testkit.operator.simulation import world;"
        "print([world.run(seed).trace for seed in (3, 4)])"
    )
    assert len(printed_by_hash_seed(program)) == 1


def test_virtual_time_jumps_to_the_next_event_and_a_deadlock_is_an_error():
    async def story() -> float:
        clock = loop.VirtualClock()
        await loop.pass_time(86_400)
        return clock.monotonic()

    assert loop.run(story()) == 86_400

    async def forever() -> None:
        await asyncio.Event().wait()

    with pytest.raises(Standstill):
        loop.run(forever())
