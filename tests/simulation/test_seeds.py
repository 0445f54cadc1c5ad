"""A cluster of real replicas and logs, 200 seeds: safety after every event, liveness at the end."""

import functools
from collections.abc import Callable

import pytest

from quorate_broker.core.log.recovery import recovery
from quorate_testkit.broker.simulation.batch import CORE, Layer, Outcome, run_twice

SHORT, ROWS = 2, 8
"""The rows of seeds in `make test-all`, and in `make test-full`."""
SEEDS_PER_ROW = 25
TWICE = 8


@functools.cache
def outcome(seed: int) -> Outcome:
    """Every eighth seed runs twice, to prove that it can be replayed. `make sim` runs all twice."""
    return CORE.run(seed, None) if seed % TWICE else run_twice(CORE, seed)


KEPT = Layer(lambda seed, _: outcome(seed), CORE.troubles)


@pytest.mark.parametrize(
    "row",
    [
        pytest.param(0, marks=pytest.mark.quick),
        *range(1, SHORT),
        *(pytest.param(row, marks=pytest.mark.full) for row in range(SHORT, ROWS)),
    ],
)
def test_seeds_find_nothing(row: int) -> None:
    KEPT.check(range(row * SEEDS_PER_ROW, (row + 1) * SEEDS_PER_ROW))


@pytest.mark.full
def test_every_kind_of_fault_occurred_in_some_seed() -> None:
    assert KEPT.check(range(ROWS * SEEDS_PER_ROW)).acked > 10_000


@pytest.mark.parametrize("count", [25, pytest.param(400, marks=pytest.mark.full)])
@pytest.mark.timeout(900)
def test_tails_that_stay_in_place_lose_nothing(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulated tails are small, so they would otherwise be copied unless the disk is full."""
    monkeypatch.setattr(recovery, "MAX_COPY_BYTES", 0)
    assert Layer(CORE.run, {}).check(range(count)).seen[recovery.RecoveryEvent.KEPT_IN_PLACE] > 10


def test_nothing_depends_on_the_hash_seed(
    printed_by_hash_seed: Callable[[str], set[str]],
) -> None:
    program = (
        "from quorate_testkit.broker.simulation.run import simulate;"
        "print([simulate(seed).trace for seed in (4, 5, 6)])"
    )
    assert len(printed_by_hash_seed(program)) == 1
