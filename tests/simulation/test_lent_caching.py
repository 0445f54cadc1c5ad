"""Write caching on lent logs under all faults of the core layer, and that each rule is needed."""

import pytest

from quorate_testkit.broker.simulation import lending_mutations
from quorate_testkit.broker.simulation.batch import LENT_CACHING
from quorate_testkit.broker.simulation.host import Host
from quorate_testkit.broker.simulation.partition_stage import PartitionStage
from quorate_testkit.scenarios import catches

SEEDS = 30
QUICK = pytest.mark.quick


def test_seeds_with_write_caching_on_lent_logs_find_nothing():
    LENT_CACHING.check(range(SEEDS))


def report_a_cached_batch(stage: PartitionStage, leader: Host) -> None:
    """Lets Python learn of a batch that the borrower has acknowledged, but has not synced."""
    stage.write(leader)
    stage.until(lambda: stage.seen["acknowledged natively from memory"], "the borrower's response")
    stage.read(leader)


@pytest.mark.needs("extension")
@catches({lending_mutations.reported_entries_count_as_synced: "lost what it had synced"}, QUICK)
def test_a_reported_batch_does_not_count_as_synced():
    with PartitionStage(lends=True, flush_ms=100) as stage:
        leader = stage.find_leader()
        stage.slow_down(leader)
        report_a_cached_batch(stage, leader)
        stage.restart(leader)


@pytest.mark.needs("extension")
@catches({lending_mutations.python_writes_the_reported_entries_too: "must not decrease"}, QUICK)
def test_no_job_of_python_competes_with_the_writes_of_the_borrower():
    with PartitionStage(lends=True, flush_ms=100) as stage:
        leader = stage.find_leader()
        stage.slow_down(leader)
        report_a_cached_batch(stage, leader)
        stage.heal()  # the borrower's next writes overtake any job that Python has begun
        for _ in range(5):
            stage.store()


@pytest.mark.needs("extension")
@catches({lending_mutations.early_replies_count_as_synced: "on too few disks"}, QUICK)
def test_a_cached_batch_is_not_committed_while_only_one_disk_has_it():
    with PartitionStage(lends=True, flush_ms=100) as stage:
        leader, slow, _ = stage.list_roles()
        stage.slow_down(leader, slow)
        stage.store()


@pytest.mark.needs("extension")
@catches({lending_mutations.loans_cache_without_the_setting: "on too few disks"}, QUICK)
def test_a_loan_caches_nothing_without_the_setting():
    with PartitionStage(lends=True) as stage:
        stage.store()
