"""The simulator can fail: each safety rule, switched off, is caught by a pinned seed.

The pinned seeds are tried first. A change of the code may change what they meet; then others are
tried, up to 1,000. In that case pin the seeds that catch it now, which
`python -m quorate_testkit.broker.simulation.mutations` prints.
"""

import itertools
from pathlib import Path

import pytest

from quorate_broker.core.raft import election
from quorate_testkit.broker.harnesses import transcript
from quorate_testkit.broker.simulation import mutations
from quorate_testkit.broker.simulation.batch import run_core
from quorate_testkit.broker.simulation.mutations import Mutation

pytestmark = pytest.mark.quick

PINNED: dict[Mutation, tuple[int, ...]] = {
    mutations.vote_is_said_before_it_is_on_disk: (270, 48, 93, 293),
    mutations.older_terms_are_committed_by_counting: (0, 1, 2, 3),
    mutations.any_log_is_good_enough_for_a_vote: (3, 26, 29),
    mutations.leader_serves_before_its_own_term_is_committed: (2, 3, 5, 6),
    mutations.follower_acknowledges_before_its_sync: (111, 145),
    mutations.leader_counts_itself_before_its_sync: (1, 2, 3, 4),
    mutations.entries_are_written_before_their_term: (443,),
    mutations.appends_of_older_terms_are_accepted: (80, 289),
    mutations.sequence_numbers_are_not_checked: (0, 1, 2, 3),
    mutations.producer_epochs_are_not_fenced: (9, 14, 32, 39),
    mutations.unknown_producers_begin_with_any_batch: (2, 33, 40, 53),
    mutations.what_was_refused_elsewhere_is_not_reckoned_with: (2, 33, 53, 62),
    mutations.producers_do_not_roll_back: (61,),
    mutations.checksums_are_not_checked: (11, 2, 22, 73),
    mutations.checksums_are_not_checked_on_reads: (11, 2, 62, 109),
    mutations.recovery_checks_no_checksums: (22, 68, 120, 132),
    mutations.candidate_remembers_what_matched: (61,),
    mutations.failed_replica_is_always_due: (0, 1, 2, 3),
    mutations.emptied_disk_keeps_its_identity: (23, 3, 17, 67),
    mutations.recovering_replicas_vote: (0, 1, 2, 3),
    mutations.one_of_many_votes_like_one_of_two: (11, 2, 3),
    mutations.any_survivor_goes_on_without_a_majority: (7069,),
    mutations.log_that_begins_anew_takes_what_fits: (254,),
    mutations.late_appends_are_sent_again: (30,),
    mutations.late_probes_are_sent_again: (1,),
}
SCRIPTED = {
    mutations.quarantine_drops_the_pair_of_voters: "corrupt_voter_of_two_votes_for_the_other"
}
"""Only one seed in thousands meets these mutations, so a transcript catches them instead."""
SEEDED = [one for one in mutations.CORE if one not in SCRIPTED]


@pytest.mark.parametrize("mutate", SCRIPTED, ids=lambda mutate: mutate.__name__)
def test_rare_mutation_is_caught(mutate: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = Path(__file__).parents[1] / "broker/core/raft/transcripts"
    written = (folder / f"{SCRIPTED[mutate]}.txt").read_text()
    assert transcript.run(written) == written
    mutate(monkeypatch)
    assert transcript.run(written) != written


@pytest.mark.parametrize("mutate", SEEDED, ids=lambda mutate: mutate.__name__)
def test_mutation_is_caught(mutate: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    seeds = itertools.chain(PINNED[mutate], range(mutations.MOST_SEEDS))
    mutate(monkeypatch)
    assert any(mutations.is_caught(run_core(seed)) for seed in seeds)


def test_a_mutation_that_no_longer_fits_the_code_does_not_count_as_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(election, "_is_up_to_date", lambda: True)
    outcome = run_core(0)
    assert "TypeError" in outcome.error
    assert not mutations.is_caught(outcome)
