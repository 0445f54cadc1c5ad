"""The core layer can fail: each safety rule has a scenario that fails without it."""

import errno
from pathlib import Path

import pytest

from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.raft.messages import Vote
from quorate_testkit.broker.harnesses import transcript
from quorate_testkit.broker.simulation import loss, membership_mutations, mutations
from quorate_testkit.broker.simulation.partition_stage import PartitionStage, Producer, running
from quorate_testkit.scenarios import catches

pytestmark = pytest.mark.quick

TRANSCRIPTS = Path(__file__).parents[1] / "broker/core/raft/transcripts"
LEADERLESS_MS = 3_000
"""After this time without a leader, a node is willing to vote."""


def follow(name: str) -> None:
    """Runs a Raft transcript, and fails with the first line that differs."""
    written = (TRANSCRIPTS / f"{name}.txt").read_text()
    for line, wanted in zip(transcript.run(written).split("\n"), written.split("\n"), strict=True):
        if line != wanted:
            pytest.fail(f"{line!r} instead of {wanted!r}")


@catches({mutations.vote_is_said_before_it_is_on_disk: "voted"})
def test_a_node_that_dies_while_it_stores_a_vote_votes_only_once() -> None:
    with PartitionStage() as stage:
        first, second, voter = stage.list_roles()
        log = running(voter).log
        request = Vote(log.last_term + 1, last_index=log.last_index, last_term=log.last_term)
        for host in stage.hosts:
            stage.isolate(host)
        for candidate in (first, second):
            stage.wait(LEADERLESS_MS)
            stage.tell(candidate, voter, request)
            stage.restart(voter)


@catches(
    {
        mutations.any_log_is_good_enough_for_a_vote: "which was committed",
        mutations.older_terms_are_committed_by_counting: "counts disks",
        mutations.leader_serves_before_its_own_term_is_committed: "serves up to",
    }
)
def test_the_leader_dies_before_a_follower_learns_of_the_last_commit() -> None:
    with PartitionStage(append_bytes=1, inflight=1) as stage:
        leader, _, behind = stage.list_roles()
        stage.block(leader, behind)
        stage.store()
        leader.kill()
        stage.campaign(behind, leader)
        stage.find_leader()


@catches(
    {
        mutations.follower_acknowledges_before_its_sync: "on too few disks",
        mutations.leader_counts_itself_before_its_sync: "on too few disks",
    }
)
def test_a_batch_is_not_committed_while_only_one_disk_has_it() -> None:
    """With write caching, a follower replies as soon as it has received the batch."""
    with PartitionStage(flush_ms=0) as stage:
        leader, slow, _ = stage.list_roles()
        stage.slow_down(leader, slow)
        stage.write(leader)
        stage.store()


@catches({mutations.entries_are_written_before_their_term: "entries above its term"})
def test_a_node_that_dies_while_it_stores_a_term_has_no_entry_of_that_term() -> None:
    with PartitionStage() as stage:
        leader, heir, slow = stage.list_roles()
        stage.slow_down(slow)
        stage.campaign(heir, leader)
        stage.until(
            lambda: running(slow).replica.state.term > running(slow).log.last_term, "a term"
        )
        stage.heal()  # only the job that stores the term is slow
        stage.wait(100)
        stage.restart(slow)


@catches({mutations.sequence_numbers_are_not_checked: "expected sequence"})
def test_a_retried_batch_is_stored_once() -> None:
    with PartitionStage() as stage:
        stage.store(Producer(1, 0, 0))
        stage.store(Producer(1, 0, 0))


@catches({mutations.producer_epochs_are_not_fenced: "of a fenced producer"})
def test_a_batch_of_an_older_epoch_is_rejected() -> None:
    with PartitionStage() as stage:
        stage.store(Producer(1, 1, 0))
        assert not stage.offer(Producer(1, 0, 0))


@catches(
    {
        mutations.unknown_producers_begin_with_any_batch: "expected sequence",
        mutations.what_was_refused_elsewhere_is_not_reckoned_with: "expected sequence",
    }
)
def test_the_second_batch_of_an_unknown_producer_does_not_overtake_the_first() -> None:
    first, second = Producer(1, 0, 1_000), Producer(1, 0, 1_001)
    with PartitionStage() as stage:
        stage.checkers.begins_with(first.id, first.sequence)
        for _ in range(2):
            running(stage.find_leader()).replica.record_refusal()  # of the first batch
            assert not stage.offer(second)
        assert not stage.offer(first)
        stage.store(first)
        stage.store(second)


@catches({mutations.producers_do_not_roll_back: "knows producers"})
def test_a_truncation_takes_back_the_state_of_a_producer() -> None:
    with PartitionStage() as stage:
        leader, heir, other = stage.list_roles()
        stage.block(leader, heir, other)
        stage.write(leader, Producer(1, 0, 0))
        stage.campaign(heir, leader)
        stage.find_leader(other_than=leader)


@catches(
    {
        mutations.checksums_are_not_checked: "bad bytes were served",
        mutations.checksums_are_not_checked_on_reads: "bad bytes were served",
    }
)
def test_a_corrupt_batch_is_not_served() -> None:
    with PartitionStage() as stage:
        leader = stage.find_leader()
        stage.store()
        stage.wait(50)
        stage.corrupt_last_batch(leader)
        log = running(leader).log
        log.drop_cached(log.synced_index)
        stage.read(leader)
        assert running(leader).is_corrupt
        leader.kill()


@catches({mutations.recovery_checks_no_checksums: "takes sound bytes for rot"})
def test_a_torn_batch_is_truncated_at_the_start() -> None:
    with PartitionStage() as stage:
        _, torn, _ = stage.list_roles()
        stage.slow_down(torn)
        stage.store()
        (job,) = running(torn).jobs
        torn.kill()
        job.run()
        stage.corrupt_last_batch(torn)
        stage.start(torn)
        torn.scrub()


@catches({mutations.failed_replica_is_always_due: "always due"})
def test_a_replica_with_a_failed_disk_sets_no_timer() -> None:
    with PartitionStage() as stage:
        _, failed, _ = stage.list_roles()
        running(failed).failed(OSError(errno.EIO, "the disk has failed"))
        running(failed).drive()
        stage.wait(LEADERLESS_MS)
        failed.kill()


@catches({mutations.emptied_disk_keeps_its_identity: "which was committed"})
def test_an_empty_disk_does_not_elect_a_node_that_lacks_a_commit() -> None:
    with PartitionStage() as stage:
        leader, emptied, behind = stage.list_roles()
        stage.block(leader, behind)
        stage.store()
        leader.kill()
        emptied.kill()
        emptied.wipe()
        stage.start(emptied)
        stage.campaign(behind, leader)
        stage.wait(LEADERLESS_MS)


@catches({mutations.recovering_replicas_vote: "does not know its group"})
def test_a_lost_log_does_not_elect_a_node_that_lacks_a_commit() -> None:
    with PartitionStage() as stage:
        leader, corrupt, behind = stage.list_roles()
        stage.block(leader, behind)
        stage.store()
        leader.kill()
        running(corrupt).failed(CorruptLogError("a checksum is wrong"))
        stage.restart(corrupt)
        stage.campaign(behind, leader)
        stage.wait(LEADERLESS_MS)


@catches({mutations.removed_replica_loses_its_vote: "has forgotten its term"})
def test_a_removed_replica_keeps_its_term() -> None:
    with PartitionStage() as stage:
        _, removed, _ = stage.list_roles()
        term = running(removed).replica.state.term
        stage.until(lambda: not running(removed).is_busy, "the disk")
        removed.remove()
        stage.start(removed)
        assert running(removed).replica.state.term == term, "the node has forgotten its term"


@catches({mutations.any_survivor_goes_on_without_a_majority: "had committed"})
def test_the_survivor_with_the_longest_log_goes_on() -> None:
    with PartitionStage(nodes=5) as stage:
        leader, behind, *_ = stage.list_roles()
        stage.block(leader, behind)
        stage.store()
        loss.lose(stage.world, stage.controller, [leader, behind])
        stage.wait(loss.NOTICED_US // 1_000)
        loss.go_on(stage.world, [leader, behind])
        stage.controller.begin()


@catches({mutations.late_appends_are_sent_again: "again, without a cause"})
def test_an_append_that_waits_on_a_narrow_link_is_sent_once() -> None:
    with PartitionStage(link_bytes_per_s=100_000) as stage:
        stage.store(size=300_000)


@catches({mutations.late_probes_are_sent_again: "again, without a cause"})
def test_a_probe_that_waits_on_a_narrow_link_is_sent_once() -> None:
    with PartitionStage(link_bytes_per_s=100_000) as stage:
        _, behind, _ = stage.list_roles()
        stage.isolate(behind)
        stage.store(size=300_000)


@catches({mutations.appends_of_older_terms_are_accepted: "instead of '3>1 AppendReply"})
def test_an_append_of_an_older_term_is_rejected() -> None:
    follow("leader_of_lower_term_steps_down")


@catches({mutations.candidate_remembers_what_matched: "conflict with its earlier entries"})
def test_a_candidate_forgets_what_matched_the_last_leader() -> None:
    follow("candidate_resets_what_matched")


@catches({mutations.excluded_voter_never_campaigns: "instead of '1>2 PreVote"})
def test_a_removed_voter_campaigns_while_it_is_needed() -> None:
    follow("removed_voter_campaigns_until_it_has_the_entry")


@catches({mutations.voters_without_a_heartbeat_are_ready: "'1: to disk up to 1' instead"})
def test_a_change_of_members_waits_for_a_reply_of_each_voter() -> None:
    follow("voter_without_a_reply_is_not_ready")


@catches({mutations.quarantine_drops_the_pair_of_voters: "PreVoteReply 1 to 2 no' instead"})
def test_a_corrupt_voter_of_two_votes_for_the_other() -> None:
    follow("corrupt_voter_of_two_votes_for_the_other")


@catches({mutations.one_of_many_votes_like_one_of_two: "PreVoteReply 1 to 2 yes' instead"})
def test_a_corrupt_voter_of_three_does_not_vote() -> None:
    follow("corrupt_voter_of_three_does_not_vote")


@catches({mutations.log_that_begins_anew_takes_what_fits: "'2: to disk up to 0' instead"})
def test_a_lost_log_takes_no_entry_before_the_founding_membership() -> None:
    follow("lost_log_receives_the_founding_membership_first")


@catches(
    {
        membership_mutations.only_the_next_voters_count: "'1: to disk up to 3' instead",
        membership_mutations.members_change_in_one_step: "[1:(1 4 5)]' instead",
    }
)
def test_a_change_of_members_needs_a_majority_of_the_outgoing_voters() -> None:
    follow("joint_needs_both_majorities")


@catches(
    {
        membership_mutations.only_the_outgoing_count: "'1: committed 2' instead",
        membership_mutations.changes_do_not_wait_for_each_other: "'1: to disk up to 3' instead",
    }
)
def test_a_change_of_members_waits_for_a_majority_of_the_next_voters() -> None:
    follow("membership_change_is_cancelled")


@catches({membership_mutations.lost_logs_are_begun_anew: "recovering members -'"})
def test_a_member_that_has_lost_its_log_does_not_vote() -> None:
    follow("lost_log_never_votes")
