"""Users as resources under faults: none is lost wrongly, and in the end all are as declared."""

from __future__ import annotations

import collections
import itertools

import pytest

from quorate_testkit.operator.simulation import user_mutations, world
from quorate_testkit.operator.simulation.batch import WANTED_WITH_USERS

SEEDS = 16
MANY = 2_000
SLICE = 200
PINNED = {"no_retry": 4}
"""The seed that catches a mutation, if that is not 1. If it no longer does, others are tried."""

seen: collections.Counter[str] = collections.Counter()


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_user_is_taken_away_wrongly_and_all_come_to_rest(seed):
    report = world.run_with_users(seed)
    seen.update(report.seen)
    assert (report.breach, report.options) == ("", report.options)


def test_every_action_occurred():
    for seed in () if seen else range(SEEDS):  # run alone
        seen.update(world.run_with_users(seed).seen)
    assert WANTED_WITH_USERS - seen.keys() == set()


@pytest.mark.quick
@pytest.mark.parametrize("name", user_mutations.MUTATIONS)
def test_a_safeguard_that_is_taken_away_breaks_its_law(name, monkeypatch):
    mutation = user_mutations.MUTATIONS[name]
    mutation.apply(monkeypatch)
    seeds = itertools.chain([PINNED.get(name, 1)], range(MANY))
    assert any(mutation.breach in world.run_with_users(one, mutation.deeds).breach for one in seeds)


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("first", range(0, MANY, SLICE))
def test_no_user_is_taken_away_wrongly_in_many_more_seeds(first):
    reports = [world.run_with_users(seed) for seed in range(max(first, SEEDS), first + SLICE)]
    assert [(one.seed, one.breach) for one in reports if one.breach] == []
