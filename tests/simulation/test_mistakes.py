"""No single mistake of an administrator, and no wrong answer of a store, destroys a record."""

import pytest

from quorate_broker.features.tiering.store import tree
from quorate_testkit.broker.harnesses.lying_store import SHORT_LISTING
from quorate_testkit.broker.simulation.administration import store_mutations as mutations
from quorate_testkit.broker.simulation.administration import store_tasks as mistakes
from quorate_testkit.broker.simulation.administration.administrator import Task
from quorate_testkit.broker.simulation.administration.run import (
    QUICK_STORE,
    AdministrationSimulation,
    Options,
)
from quorate_testkit.broker.simulation.administration.site import LARGE
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import MISTAKES
from quorate_testkit.scenarios import SEED, catches, play

SEEDS = 300
CHANGED, DELETED, LOST = "a copy has changed", "deleted without a decision", "Q1: "
SEGMENTS = "has deleted segments"


@pytest.mark.parametrize("seed", range(len(mistakes.ALL)), ids=lambda at: mistakes.ALL[at].__name__)
def test_one_mistake_destroys_nothing(seed: int) -> None:
    assert MISTAKES.run(seed, None).error == ""


def test_a_seed_replays_exactly() -> None:
    assert run_twice(MISTAKES, 23).error == ""


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_many_seeds_keep_their_records() -> None:
    MISTAKES.check(range(SEEDS))


def make(mistake: Task, brokers: int = 1, **prescribed: object) -> None:
    """Makes one mistake on a new cluster."""
    options = Options(
        (LARGE,) * brokers,
        True,
        (mistake,),
        settings=QUICK_STORE,
        constants=((tree, "FANOUT", 16),),
        prescribed=prescribed,
    )
    play(AdministrationSimulation(SEED, None, options))


@pytest.mark.full
@catches(
    {
        mutations.copied_files_keep_the_ownership: CHANGED,
        mutations.a_copy_deletes: CHANGED,
        mutations.a_copy_uploads: CHANGED,
    }
)
def test_a_copy_of_the_files_leaves_the_store_alone() -> None:
    make(mistakes.clone_of_stopped_cluster)


@pytest.mark.full
@catches({mutations.the_marker_is_not_renewed: CHANGED})
def test_old_snapshots_leave_the_store_alone() -> None:
    make(mistakes.clone_from_old_snapshots)


@pytest.mark.full
@catches(
    {
        mutations.a_moved_broker_does_not_wait: CHANGED,
        mutations.only_a_new_address_counts_as_a_move: CHANGED,
    }
)
def test_fresh_snapshots_at_the_same_addresses_leave_the_store_alone() -> None:
    make(mistakes.clone_from_fresh_snapshots, subnet="")


@pytest.mark.full
@catches(
    {
        mutations.unknown_objects_count_as_released: DELETED,
        mutations.unknown_topics_count_as_purged: DELETED,
        mutations.unknown_objects_are_not_kept: DELETED,
    }
)
def test_a_new_owner_keeps_the_objects_that_it_does_not_know() -> None:
    make(mistakes.clone_takes_ownership)


@pytest.mark.full
@catches({mutations.a_missing_store_is_not_reported: "does not say"})
def test_a_missing_store_is_reported() -> None:
    make(mistakes.missing_store)


@pytest.mark.full
@catches({mutations.an_empty_store_is_always_claimed: "to another store"})
def test_a_cluster_writes_to_no_other_store() -> None:
    make(mistakes.changed_store)


@pytest.mark.full
@catches({mutations.the_newest_object_is_not_looked_for: SEGMENTS})
def test_an_incomplete_copy_of_the_store_costs_no_segment() -> None:
    make(mistakes.incomplete_copy_of_store)


@pytest.mark.full
@catches({mutations.followers_need_not_see_the_store: SEGMENTS})
def test_a_follower_without_the_store_keeps_its_segments() -> None:
    make(mistakes.unshared_store, brokers=3, replica=1)


@pytest.mark.full
@catches({mutations.uploads_are_not_confirmed: SEGMENTS})
def test_a_leader_whose_store_is_unmounted_keeps_its_segments() -> None:
    make(mistakes.unmounted_store)


@pytest.mark.full
@catches({mutations.a_follower_needs_no_proof_of_its_own: SEGMENTS})
def test_a_follower_that_returns_without_the_store_keeps_its_segments() -> None:
    make(mistakes.return_without_store, brokers=3, replica=1, needs_only_entry=True)


@pytest.mark.full
@catches({mutations.a_recovery_ignores_the_store: LOST})
def test_a_recovery_from_a_stale_replica_keeps_the_later_uploads() -> None:
    make(
        mistakes.recovery_from_stale_replica,
        brokers=3,
        replica=1,
        pause_s=0,
        lie="",
        begin_empty=(),
    )


@pytest.mark.full
@catches({mutations.a_rebuild_trusts_one_listing: LOST})
def test_a_rebuild_survives_a_short_listing() -> None:
    make(
        mistakes.recovery_without_replicas,
        hides_newest_object=False,
        lie=SHORT_LISTING,
        truths=0,
        begin_empty=(),
    )


@pytest.mark.full
@catches({mutations.a_rebuild_trusts_one_answer: "be rebuilt"})
def test_a_rebuild_survives_a_false_404() -> None:
    make(mistakes.recovery_without_replicas, hides_newest_object=True, lie="", begin_empty=())


@pytest.mark.full
@catches(
    {
        mutations.a_full_disk_drops_remote_records: LOST,
        mutations.a_full_disk_purges_tiered_topics: DELETED,
    }
)
def test_a_full_disk_in_an_outage_costs_no_remote_record() -> None:
    make(mistakes.full_disk_in_outage)


@pytest.mark.full
@catches({mutations.uploads_are_not_read_back: LOST})
def test_a_damaged_upload_is_repeated() -> None:
    make(mistakes.damaged_upload)


@pytest.mark.full
@catches({mutations.a_leader_trusts_its_clock: LOST})
def test_a_leader_whose_clock_is_ahead_deletes_nothing() -> None:
    make(mistakes.clock_far_ahead, brokers=3)
