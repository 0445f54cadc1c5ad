"""No acknowledged record is lost while one disk has it, whichever file of a broker is harmed."""

import dataclasses
from collections.abc import Callable

import pytest

from quorate_broker.core.partition.replica import Replica
from quorate_broker.runtime.coordinators.transactions import TransactionCoordinators
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_testkit.broker.simulation.batch import Outcome, attempt, run_twice
from quorate_testkit.broker.simulation.layers import LOST_FILES
from quorate_testkit.broker.simulation.lost_files import harms, mutations
from quorate_testkit.broker.simulation.lost_files.run import (
    NOTICE_S,
    LostFilesSimulation,
    Options,
    draw,
)

LOST_FOLDER = Options(
    brokers=3,
    is_native=False,
    harm=harms.lose,
    has_lagging=True,
    pause_s=None,
    holder_end="kill",
    victim_end="stays",
    kind="/data/groups/N",
)
LOST_SEGMENT = dataclasses.replace(LOST_FOLDER, kind="/data/groups/N/N.log", segment_bytes=1 << 20)
IDLE_WITHOUT_SEGMENT = dataclasses.replace(LOST_SEGMENT, pause_s=NOTICE_S, victim_end="kill")
UNNOTICED = dataclasses.replace(LOST_SEGMENT, pause_s=0, victim_end="kill")
UNNOTICED_AND_COMMITTED = dataclasses.replace(UNNOTICED, holder_end="stop")
LOST_DIRECTORY = dataclasses.replace(LOST_FOLDER, brokers=1, kind="/data")
BAD_SECTOR = dataclasses.replace(UNNOTICED, harm=harms.refuse_reads, victim_end="stays")
BAD_SNAPSHOT = dataclasses.replace(
    UNNOTICED, harm=harms.truncate, kind="/data/groups/metadata/state"
)
MUTATIONS = {
    mutations.a_reopened_log_is_founded_again: (LOST_FOLDER, "K1: "),
    mutations.a_broker_runs_without_its_directory: (LOST_DIRECTORY, "K2: "),
    mutations.a_failed_read_only_reopens_the_log: (BAD_SECTOR, "K3: a healthy cluster relies on"),
    mutations.a_damaged_snapshot_leaves_the_log_without_its_layout: (BAD_SNAPSHOT, "dies of a bug"),
    mutations.no_segment_is_watched: (IDLE_WITHOUT_SEGMENT, "K1: "),
    mutations.committed_entries_match_any_leader: (UNNOTICED_AND_COMMITTED, "Error: K"),
    mutations.a_long_cut_is_not_kept: (UNNOTICED, "K1: lost records are on no disk"),
    mutations.kept_records_are_not_reported: (UNNOTICED, "K1: no finding"),
}
"""For each mutation, the fault that exposes it, and words from the error."""
TRIES = 40


def run(seed: int, options: Options) -> Outcome:
    return attempt(seed, LostFilesSimulation(seed, None, options))


def test_some_seeds_keep_the_laws_and_replay_exactly() -> None:
    assert run_twice(LOST_FILES, 3).error == ""
    LOST_FILES.check(range(4, 10))


@pytest.mark.full
@pytest.mark.timeout(1_800)
def test_many_seeds_keep_the_laws() -> None:
    LOST_FILES.check(range(200))


@pytest.mark.parametrize("owner", [Replica, ReplicaManager, TransactionCoordinators])
def test_the_simulator_calls_the_invariants(owner: type, monkeypatch: pytest.MonkeyPatch) -> None:
    def violate(*_: object) -> None:
        raise AssertionError(f"an invariant of {owner.__name__}")

    monkeypatch.setattr(owner, "invariants", violate)
    assert f"an invariant of {owner.__name__}" in run(0, LOST_DIRECTORY).error


@pytest.mark.parametrize("is_native", [False, True], ids=["python", "native"])
@pytest.mark.parametrize("harm", [harms.lose, harms.truncate, harms.exchange])
def test_a_single_broker_stops_without_its_directory(harm: harms.Harm, is_native: bool) -> None:
    outcome = run(0, dataclasses.replace(LOST_DIRECTORY, harm=harm, is_native=is_native))
    assert outcome.error == ""
    assert outcome.seen["stopped by itself"]


@pytest.mark.full
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize(
    ("mutate", "harm"),
    [
        (mutations.a_reopened_log_is_founded_again, harms.lose),
        (mutations.a_failed_read_only_reopens_the_log, harms.refuse_reads),
        (mutations.a_damaged_snapshot_leaves_the_log_without_its_layout, harms.truncate),
    ],
)
def test_the_layer_finds_a_missing_rule_without_being_told_the_file(
    mutate: Callable[[pytest.MonkeyPatch], None], harm: harms.Harm, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The seeds with another harm are left out only to save time."""
    mutate(monkeypatch)
    words = MUTATIONS[mutate][1]
    seeds = (seed for seed in range(200) if draw(seed).harm is harm)
    assert any(words in run(seed, draw(seed)).error for seed in seeds)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutate", MUTATIONS, ids=lambda mutate: mutate.__name__)
def test_a_missing_rule_is_caught_by_a_seed_that_passes_with_the_rule(
    mutate: Callable[[pytest.MonkeyPatch], None],
) -> None:
    options, words = MUTATIONS[mutate]
    with pytest.MonkeyPatch.context() as patch:
        mutate(patch)
        seeds = range(TRIES)
        caught = next((seed for seed in seeds if words in run(seed, options).error), None)
    assert caught is not None
    assert run(caught, options).error == ""
