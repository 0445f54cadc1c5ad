"""The append journal under power cuts and failed syncs, and that each of its rules is needed."""

import collections
import itertools

import pytest

from quorate_testkit.broker.simulation import journal_mutations as mutations
from quorate_testkit.broker.simulation.batch import (
    JOURNAL,
    JOURNAL_TROUBLES,
)
from quorate_testkit.broker.simulation.journal_model import JournalModel, JournalStage
from quorate_testkit.scenarios import catches

MODEL_SEEDS = 1_000
QUICK = pytest.mark.quick
LOST, RETURNED = "has lost acknowledged bytes", "has removed bytes again"


def run_model(seeds):
    seen = collections.Counter()
    for seed in range(seeds):
        model = JournalModel(seed)
        model.run()
        seen += model.seen
    return seen


@pytest.mark.needs("extension")
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(MODEL_SEEDS, marks=pytest.mark.quick),
        pytest.param(30 * MODEL_SEEDS, marks=pytest.mark.full),
    ],
)
def test_segments_have_exactly_their_acknowledged_bytes_after_each_start(seeds):
    assert set(run_model(seeds)) >= set(JOURNAL_TROUBLES)


@pytest.mark.needs("extension")
@catches(
    {
        mutations.a_block_is_acknowledged_before_its_sync: LOST,
        mutations.the_journal_is_not_replayed: LOST,
    },
    QUICK,
)
def test_an_append_survives_a_power_cut():
    stage = JournalStage()
    stage.append()
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.a_file_is_reused_before_the_segments_are_synced: LOST}, QUICK)
def test_an_append_survives_the_reuse_of_its_file():
    stage = JournalStage()
    stage.fill_a_file()
    stage.journal.reuse_full_files()
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.a_failed_sync_is_ignored: LOST}, QUICK)
def test_a_file_is_not_reused_after_a_failed_sync():
    stage = JournalStage()
    stage.fill_a_file()
    with stage.failing_syncs():
        stage.journal.reuse_full_files()
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.a_segment_is_released_before_it_is_synced: LOST}, QUICK)
def test_an_interrupted_truncation_keeps_the_bytes_before_it():
    stage = JournalStage()
    stage.append()
    stage.append()
    stage.begin_truncation(size=1)
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.a_truncation_does_not_release_the_segment: RETURNED}, QUICK)
def test_truncated_bytes_do_not_return():
    stage = JournalStage()
    stage.append()
    stage.truncate()
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.a_removal_does_not_release_the_segment: RETURNED}, QUICK)
def test_the_bytes_of_a_deleted_segment_do_not_return():
    stage = JournalStage()
    stage.append()
    stage.delete()
    stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.the_newest_file_is_removed_first: RETURNED}, QUICK)
def test_truncated_bytes_do_not_return_wherever_the_replay_is_interrupted():
    for changes in itertools.count():
        stage = JournalStage()
        stage.fill_a_file()
        stage.truncate()
        if not stage.interrupt_replay(changes):
            break
        stage.cut_power()


@pytest.mark.needs("extension")
@catches({mutations.corruption_is_taken_for_a_torn_write: "corruption is not found"}, QUICK)
def test_a_corrupt_block_before_an_intact_one_is_found():
    stage = JournalStage()
    stage.append()
    stage.append()
    assert stage.check_corruption()


@pytest.mark.parametrize("seeds", [30, pytest.param(100, marks=pytest.mark.full)])
def test_seeds_of_a_raft_group_with_the_journal_find_nothing(seeds):
    JOURNAL.check(range(seeds), replayed=5)
