"""The native data path under all faults of the core layer, and that each of its rules is needed.

Pin other seeds as `test_mutations.py` says.
"""

import gc
import itertools

import pytest

from quorate_testkit.broker.simulation import lending_mutations, mutations
from quorate_testkit.broker.simulation.batch import LENDING, run_lending
from quorate_testkit.broker.simulation.lending import LendingProcess

PINNED = {
    lending_mutations.leader_lends_before_its_own_term_is_committed: (1,),
    lending_mutations.no_recall_before_a_vote: (405,),
    lending_mutations.no_recall_before_a_campaign: (0, 2),
    lending_mutations.no_recall_before_a_new_term: (5,),
    lending_mutations.no_recall_before_a_truncation: (5, 24),
    lending_mutations.no_recall_before_a_change_of_members: (3,),
    lending_mutations.no_recall_before_a_transfer: (45, 28),
    lending_mutations.no_recall_before_the_start_moves: (0,),
    lending_mutations.borrower_goes_on_after_the_recall: (1,),
    lending_mutations.recall_drops_the_producers: (1,),
    lending_mutations.tables_are_read_without_their_summaries: (1,),
    lending_mutations.returned_waiters_are_acknowledged_at_once: (1,),
    lending_mutations.appends_carry_no_term: (57,),
    lending_mutations.appends_carry_no_previous_entry: (25, 0, 35),
    lending_mutations.appends_carry_no_commit_index: (1,),
    lending_mutations.loan_never_expires: (69,),
    lending_mutations.reads_do_not_ask_the_borrower: (7,),
    lending_mutations.the_last_commit_index_is_not_sent: (0,),
    lending_mutations.follower_serves_what_it_has_synced: (9,),
    lending_mutations.known_producers_are_taken_for_new_ones: (14,),
}


@pytest.mark.parametrize("seeds", [40, pytest.param(170, marks=pytest.mark.full)])
def test_seeds_with_lent_logs_find_nothing(seeds):
    LENDING.check(range(seeds), replayed=5)


def test_clients_write_again_when_a_slow_follower_has_worked_off_a_backlog():
    assert not run_lending(2136).error


def test_a_seed_leaves_no_process_in_memory():
    def count_processes():
        gc.collect()
        return sum(type(one) is LendingProcess for one in gc.get_objects())

    before = count_processes()
    run_lending(0)
    assert count_processes() <= before


@pytest.mark.needs("extension")
@pytest.mark.parametrize("mutate", lending_mutations.ALL, ids=lambda mutate: mutate.__name__)
@pytest.mark.quick
def test_a_removed_rule_of_lending_is_caught(mutate, monkeypatch):
    seeds = itertools.chain(PINNED[mutate], range(mutations.MOST_SEEDS))
    mutate(monkeypatch)
    assert any(mutations.is_caught(run_lending(seed)) for seed in seeds)
