"""The native data path under all faults of the core layer, and that each of its rules is needed."""

import gc

import pytest

from quorate_testkit.broker.simulation import lending_mutations as mutations
from quorate_testkit.broker.simulation.batch import LENDING, run_lending
from quorate_testkit.broker.simulation.lending import LendingProcess
from quorate_testkit.broker.simulation.partition_stage import PartitionStage, Producer, running
from quorate_testkit.scenarios import catches

QUICK = pytest.mark.quick
STILL_LENT = "while the native extension writes the log"
needs_extension = pytest.mark.needs("extension")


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


@needs_extension
@catches({mutations.leader_lends_before_its_own_term_is_committed: "counts disks"}, QUICK)
def test_a_new_leader_does_not_lend_while_a_follower_acknowledges_older_entries():
    with PartitionStage(lends=True, append_bytes=1) as stage:
        leader, heir, behind = stage.list_roles()
        stage.isolate(behind)
        stage.block(heir, leader)
        for _ in range(3):
            stage.write(leader)
        stage.wait(20)
        leader.kill()
        stage.network.blocked.clear()
        stage.campaign(heir, leader)
        stage.until(lambda: stage.read(heir) or running(heir).replica.state.serving, "the heir")


@needs_extension
@catches({mutations.no_recall_before_a_vote: "the new leader"}, QUICK)
def test_a_vote_takes_the_unreported_entries_into_account():
    with PartitionStage(lends=True) as stage:
        leader, _, behind = stage.list_roles()
        stage.block(leader, behind)
        stage.store()
        leader.kill()
        stage.campaign(behind, leader)
        stage.find_leader()


@needs_extension
@catches({mutations.no_recall_before_a_campaign: STILL_LENT}, QUICK)
def test_a_follower_whose_leader_is_silent_ends_its_loan():
    with PartitionStage(lends=True) as stage:
        leader = stage.find_leader()
        stage.store()
        leader.kill()
        stage.find_leader()


@needs_extension
@catches({mutations.no_recall_before_a_new_term: STILL_LENT}, QUICK)
def test_an_election_begins_with_the_unreported_entries():
    with PartitionStage(lends=True) as stage:
        leader, heir, _ = stage.list_roles()
        stage.store()
        stage.campaign(heir, leader)
        stage.find_leader(other_than=leader)


@needs_extension
@catches({mutations.no_recall_before_a_truncation: STILL_LENT}, QUICK)
def test_a_deposed_leader_truncates_what_its_borrower_has_appended():
    with PartitionStage(lends=True) as stage:
        leader, heir, other = stage.list_roles()
        stage.block(leader, heir, other)
        stage.write(leader)
        stage.campaign(heir, leader)
        stage.find_leader(other_than=leader)


@needs_extension
@catches({mutations.no_recall_before_a_change_of_members: STILL_LENT}, QUICK)
def test_a_change_of_members_follows_the_unreported_entries():
    with PartitionStage(lends=True) as stage:
        leader, stays, _ = stage.list_roles()
        stage.store()
        stage.controller.target = frozenset({leader.peer, stays.peer})
        stage.until(lambda: running(leader).want(stage.controller.target), "the new members")


@needs_extension
@catches({mutations.no_recall_before_a_transfer: "appends during a transfer"}, QUICK)
def test_a_leader_takes_no_batch_during_a_transfer():
    with PartitionStage(lends=True) as stage:
        leader = stage.find_leader()
        running(leader).transfer()
        stage.write(leader)
        stage.find_leader(other_than=leader)


@needs_extension
@catches({mutations.no_recall_before_the_start_moves: STILL_LENT}, QUICK)
def test_a_trim_follows_the_unreported_entries():
    with PartitionStage(lends=True) as stage:
        stage.store()
        running(stage.find_leader()).trim_before(1)


@needs_extension
@catches(
    {
        mutations.borrower_goes_on_after_the_recall: "acts on a recalled loan",
        mutations.returned_waiters_are_acknowledged_at_once: "on too few disks",
    },
    QUICK,
)
def test_a_request_that_outlives_its_loan_waits_for_the_commit():
    with PartitionStage(lends=True) as stage:
        leader = stage.find_leader()
        stage.slow_down(*stage.hosts)
        results = stage.write(leader)
        running(leader).lend_chance = 0.0
        running(leader).replica.end_loan()
        running(leader).drive()
        stage.until(lambda: results, "a response")


@needs_extension
@catches(
    {
        mutations.recall_drops_the_producers: "knows producers",
        mutations.tables_are_read_without_their_summaries: "knows producers",
    },
    QUICK,
)
def test_a_new_leader_knows_the_producers_of_its_loan():
    with PartitionStage(lends=True) as stage:
        leader, heir, _ = stage.list_roles()
        for sequence in range(10):
            stage.store(Producer(1, 0, sequence))
        stage.wait(500)
        stage.campaign(heir, leader)
        stage.find_leader(other_than=leader)


@needs_extension
@catches({mutations.known_producers_are_taken_for_new_ones: "expected sequence"}, QUICK)
def test_a_new_loan_recognizes_the_retry_of_a_first_batch():
    with PartitionStage(lends=True) as stage:
        stage.store(Producer(1, 0, 0))
        leader = running(stage.find_leader())
        leader.replica.end_loan()
        leader.drive()
        stage.await_loans()
        stage.store(Producer(1, 0, 0))


@needs_extension
@catches({mutations.appends_carry_no_term: "two leaders in term"}, QUICK)
def test_a_late_append_of_a_deposed_leader_is_rejected():
    with PartitionStage(lends=True) as stage:
        leader, heir, other = stage.list_roles()
        stage.block(leader, heir)
        stage.network.clogged[leader.node, other.node] = stage.scheduler.now_us + 100_000
        stage.write(leader)
        stage.campaign(heir, leader)
        stage.wait(200)


@needs_extension
@catches({mutations.appends_carry_no_previous_entry: "in vain for all members to commit"}, QUICK)
def test_an_append_after_a_lost_one_is_rejected():
    with PartitionStage(lends=True) as stage:
        leader, follower, _ = stage.list_roles()
        stage.block(leader, follower)
        stage.store()
        stage.heal()
        stage.store()


@needs_extension
@catches(
    {
        mutations.appends_carry_no_commit_index: "on too few disks",
        mutations.follower_serves_what_it_has_synced: "on too few disks",
    },
    QUICK,
)
def test_a_follower_shows_no_batch_that_only_its_own_disk_has():
    with PartitionStage(lends=True) as stage:
        leader, slow, fast = stage.list_roles()
        stage.slow_down(leader, slow)
        stage.write(leader)
        stage.wait(20)
        stage.read(fast)


@needs_extension
@catches({mutations.loan_never_expires: "unrenewed"}, QUICK)
def test_the_borrower_stops_while_python_is_paused():
    with PartitionStage(lends=True) as stage:
        leader = stage.find_leader()
        leader.paused_until_us = stage.scheduler.now_us + 3_000_000
        for _ in range(30):
            stage.write(leader)
            stage.wait(100)
        stage.wait(1_000)


@needs_extension
@catches({mutations.reads_do_not_ask_the_borrower: "hides what it acknowledged"}, QUICK)
@pytest.mark.parametrize("flush_ms", [-1, 100])
def test_a_read_shows_what_the_borrower_has_just_acknowledged(flush_ms):
    with PartitionStage(lends=True, flush_ms=flush_ms) as stage:
        leader = stage.find_leader()
        stage.write(leader)
        stage.until(lambda: stage.seen["acknowledged natively"], "the borrower's response")
        stage.read(leader)


@needs_extension
@catches({mutations.the_last_commit_index_is_not_sent: "in vain for all members to commit"}, QUICK)
def test_followers_learn_that_the_last_batch_is_committed():
    with PartitionStage(lends=True) as stage:
        stage.store()
        stage.await_agreement()
