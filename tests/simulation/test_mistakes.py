"""No single mistake of an administrator, and no wrong answer of a store, destroys a record."""

from collections.abc import Callable

import pytest

from quorate_testkit.broker.simulation.administration import store_mutations as mutations
from quorate_testkit.broker.simulation.administration import store_tasks as mistakes
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import MISTAKES

SEEDS = 300
MOST_SEEDS = 1_500
"""The search for a mutation ends at the first error. Some need a rare answer of the store."""
CHANGED, DELETED, LOST = "a copy has changed", "deleted without a decision", "Q1: "
SEGMENTS = "has deleted segments"
MUTATIONS = {
    mutations.copied_files_keep_the_ownership: (mistakes.clone_of_stopped_cluster, CHANGED),
    mutations.the_marker_is_not_renewed: (mistakes.clone_from_old_snapshots, CHANGED),
    mutations.a_moved_broker_does_not_wait: (mistakes.clone_from_fresh_snapshots, CHANGED),
    mutations.a_copy_deletes: (mistakes.clone_of_stopped_cluster, CHANGED),
    mutations.a_copy_uploads: (mistakes.clone_of_stopped_cluster, CHANGED),
    mutations.unknown_objects_count_as_released: (mistakes.clone_takes_ownership, DELETED),
    mutations.unknown_topics_count_as_purged: (mistakes.clone_takes_ownership, DELETED),
    mutations.unknown_objects_are_not_kept: (mistakes.clone_takes_ownership, DELETED),
    mutations.a_missing_store_is_not_reported: (mistakes.missing_store, "does not say"),
    mutations.an_empty_store_is_always_claimed: (mistakes.changed_store, "to another store"),
    mutations.the_newest_object_is_not_looked_for: (mistakes.incomplete_copy_of_store, SEGMENTS),
    mutations.followers_need_not_see_the_store: (mistakes.unshared_store, SEGMENTS),
    mutations.uploads_are_not_confirmed: (mistakes.unmounted_store, SEGMENTS),
    mutations.a_recovery_ignores_the_store: (mistakes.recovery_from_stale_replica, LOST),
    mutations.a_rebuild_trusts_one_listing: (mistakes.recovery_without_replicas, LOST),
    mutations.a_rebuild_trusts_one_answer: (mistakes.recovery_without_replicas, "be rebuilt"),
    mutations.a_full_disk_drops_remote_records: (mistakes.full_disk_in_outage, LOST),
    mutations.a_full_disk_purges_tiered_topics: (mistakes.full_disk_in_outage, DELETED),
    mutations.only_a_new_address_counts_as_a_move: (mistakes.clone_from_fresh_snapshots, CHANGED),
    mutations.a_follower_needs_no_proof_of_its_own: (mistakes.return_without_store, SEGMENTS),
    mutations.uploads_are_not_read_back: (mistakes.damaged_upload, LOST),
    mutations.a_leader_trusts_its_clock: (mistakes.clock_far_ahead, LOST),
}
"""For each mutation, the mistake that exposes it, and words from the error."""


@pytest.mark.parametrize("seed", range(len(mistakes.ALL)), ids=lambda at: mistakes.ALL[at].__name__)
def test_one_mistake_destroys_nothing(seed: int) -> None:
    assert MISTAKES.run(seed, None).error == ""


def test_a_seed_replays_exactly() -> None:
    assert run_twice(MISTAKES, 23).error == ""


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_many_seeds_keep_their_records() -> None:
    MISTAKES.check(range(SEEDS))


@pytest.mark.full
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutate", MUTATIONS, ids=lambda one: one.__name__)
def test_a_missing_rule_is_caught(
    mutate: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    mistake, words = MUTATIONS[mutate]
    mutate(monkeypatch)
    seeds = range(mistakes.ALL.index(mistake), MOST_SEEDS, len(mistakes.ALL))
    assert MISTAKES.catches(seeds, words)
