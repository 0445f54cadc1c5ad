"""No acknowledged record is lost while one disk has it, whichever file of a broker is harmed."""

import dataclasses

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
)
from quorate_testkit.scenarios import SEED, catches, play

LOST_FOLDER = Options(
    brokers=3,
    is_native=False,
    harm=harms.lose,
    has_lagging=True,
    pause_s=None,
    holder_end="kill",
    victim_end="stays",
    kind="/data/groups/N",
    topic="orders",
)
LOST_SEGMENT = dataclasses.replace(LOST_FOLDER, kind="/data/groups/N/N.log", segment_bytes=1 << 20)
IDLE_WITHOUT_SEGMENT = dataclasses.replace(LOST_SEGMENT, pause_s=NOTICE_S, victim_end="kill")
UNNOTICED = dataclasses.replace(LOST_SEGMENT, pause_s=0, victim_end="kill")
UNNOTICED_AND_COMMITTED = dataclasses.replace(UNNOTICED, holder_end="stop")
LOST_DIRECTORY = dataclasses.replace(LOST_FOLDER, brokers=1, kind="/data", topic="")
BAD_SECTOR = dataclasses.replace(UNNOTICED, harm=harms.refuse_reads, victim_end="stays")
BAD_SNAPSHOT = dataclasses.replace(
    UNNOTICED, harm=harms.truncate, kind="/data/groups/metadata/state", topic=""
)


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


def play_harm(options: Options) -> None:
    """The broker that keeps all records leads, and the lagging one has stopped cleanly."""
    prescribed: dict[str, object] = {}
    if options.brokers > 1:
        prescribed |= {"first_leader": 1, "lagging_end": "stop"}
    if options.pause_s is not None:
        prescribed["writes_after_harm"] = False
    play(LostFilesSimulation(SEED, None, options, prescribed))


@catches({mutations.a_reopened_log_is_founded_again: "K1: "})
def test_a_replica_whose_folder_is_lost_elects_no_lagging_leader() -> None:
    play_harm(LOST_FOLDER)


@catches({mutations.a_broker_runs_without_its_directory: "K2: "})
def test_a_broker_stops_when_its_directory_is_lost() -> None:
    play_harm(LOST_DIRECTORY)


@catches({mutations.a_failed_read_only_reopens_the_log: "K3: a healthy cluster relies on"})
def test_an_unreadable_segment_is_replaced() -> None:
    play_harm(BAD_SECTOR)


@catches({mutations.a_damaged_snapshot_leaves_the_log_without_its_layout: "dies of a bug"})
def test_a_broker_starts_with_a_truncated_snapshot_of_the_metadata() -> None:
    play_harm(BAD_SNAPSHOT)


@catches({mutations.no_segment_is_watched: "K1: "})
def test_an_idle_replica_notices_its_lost_segment() -> None:
    play_harm(IDLE_WITHOUT_SEGMENT)


@catches({mutations.committed_entries_match_any_leader: "K3: the cluster does not become healthy"})
def test_a_follower_keeps_committed_records_that_its_leader_lacks() -> None:
    play_harm(UNNOTICED_AND_COMMITTED)


@catches(
    {
        mutations.a_long_cut_is_not_kept: "K1: lost records are on no disk",
        mutations.kept_records_are_not_reported: "K1: no finding",
    }
)
def test_a_finding_leads_to_the_records_of_a_long_cut() -> None:
    play_harm(UNNOTICED)
