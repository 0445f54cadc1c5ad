"""Replicas catch up by ranges of bytes, with crashes, truncation, compaction and transactions."""

import msgspec
import pytest

from quorate_broker.core.partition.derived_state import DerivedState
from quorate_testkit.broker.simulation.layers import CATCH_UP

MOST_SEEDS = 20


@pytest.mark.parametrize("seeds", [2, pytest.param(100, marks=pytest.mark.full)])
@pytest.mark.timeout(3_600)
def test_replicas_that_receive_ranges_lose_nothing(seeds: int) -> None:
    CATCH_UP.check(range(seeds))


def test_a_range_whose_producers_are_ignored_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    record_run = DerivedState.record_run

    def ignore_producers(derived, run, first_index):
        record_run(derived, msgspec.structs.replace(run, notable=run.notable[:1]), first_index)

    monkeypatch.setattr(DerivedState, "record_run", ignore_producers)
    assert CATCH_UP.catches(range(MOST_SEEDS), "C: a range gives the producers")
