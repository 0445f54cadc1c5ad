"""Whole brokers take backups under faults and restore them, and every rule of the cut is needed."""

import itertools
from collections.abc import Callable

import pytest

from quorate_testkit.broker.simulation.backups import mutations
from quorate_testkit.broker.simulation.backups.interference import KINDS
from quorate_testkit.broker.simulation.batch import Mutation, run_twice
from quorate_testkit.broker.simulation.layers import BACKUPS

MANY, AT_A_TIME = 2_000, 250
MOST_SEEDS = 60
PARTIAL = "K: "
"""The invariant of transactions."""
AHEAD = "has a group ahead of the records"


MUTATIONS = [
    Mutation(mutations.commits_are_not_held_back, PARTIAL, 891),
    Mutation(mutations.markers_are_not_awaited, PARTIAL, 451),
    Mutation(mutations.an_expired_hold_counts, PARTIAL, 92),
    Mutation(mutations.a_new_coordinator_is_ignored, PARTIAL, 183),
    Mutation(mutations.records_are_cut_before_groups, AHEAD, 342),
    Mutation(mutations.schemas_are_cut_before_records, "lacks the schema", 342),
    Mutation(mutations.leadership_is_not_confirmed, "lacks the schema", 121),
    Mutation(mutations.lent_logs_are_not_recalled, "ends before the record", 891),
    Mutation(mutations.cached_records_are_left_out, AHEAD, 342),
    Mutation(mutations.cached_records_are_not_awaited, "never committed", 188),
    Mutation(mutations.the_log_start_is_read_at_the_mark, "lacks the unread records", 132),
    Mutation(mutations.compaction_continues, "has lost the key", 340),
    Mutation(mutations.new_partitions_are_ignored, "lacks a partition", 320),
    Mutation(mutations.leases_are_ignored, "has lost an object", 225),
]


def test_a_seed_with_backups_is_consistent_and_replays_exactly() -> None:
    outcome = run_twice(BACKUPS, 891)
    assert outcome.error == ""
    assert outcome.seen["transaction committed"] > 0


@pytest.mark.full
@pytest.mark.timeout(7_200)
@pytest.mark.parametrize("first", range(0, MANY, AT_A_TIME))
def test_many_seeds_take_and_restore_consistent_backups(
    first: int, record_property: Callable[[str, object], None]
) -> None:
    batch = BACKUPS.check(range(first, first + AT_A_TIME))
    record_property("backups", batch.seen["backup under faults"])


@pytest.mark.full
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda one: one.apply.__name__)
def test_a_backup_without_one_of_its_rules_is_caught(
    mutation: Mutation, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert BACKUPS.run(mutation.seed, None).error == ""
    mutation.apply(monkeypatch)
    seeds = itertools.islice(itertools.count(mutation.seed, len(KINDS)), MOST_SEEDS)
    assert BACKUPS.catches(seeds, mutation.words)
