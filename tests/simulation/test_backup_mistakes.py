"""No single mistake destroys a backup or a restored record, and every rule for that is needed."""

import pytest

from quorate_broker.core.wire import batch
from quorate_broker.features.backups.rules import extents
from quorate_testkit.broker.harnesses.lying_store import ALWAYS
from quorate_testkit.broker.simulation.administration import backup_tasks as mistakes
from quorate_testkit.broker.simulation.administration.administrator import Task
from quorate_testkit.broker.simulation.administration.run import (
    QUICK_STORE,
    AdministrationSimulation,
    Options,
)
from quorate_testkit.broker.simulation.administration.site import LARGE
from quorate_testkit.broker.simulation.backups import mutations
from quorate_testkit.broker.simulation.backups.checks import StoredLog
from quorate_testkit.broker.simulation.layers import BACKUP_MISTAKES
from quorate_testkit.scenarios import SEED, catches, play

MANY = 300


@pytest.mark.parametrize("seed", range(max(len(mistakes.WHILE_RUNNING), len(mistakes.AFTERWARDS))))
def test_backups_survive_each_kind_of_mistake(seed: int) -> None:
    assert BACKUP_MISTAKES.run(seed, None).error == ""


def test_a_backup_has_no_record_before_a_start_within_a_batch() -> None:
    data = batch.build(
        [batch.Record(None, b"trimmed"), batch.Record(None, b"kept")], timestamp_ms=0
    )
    assert StoredLog(start=1, end=2, data=data).values() == {1: b"kept"}


@pytest.mark.full
@pytest.mark.timeout(1_800)
def test_backups_survive_the_mistakes_of_many_seeds() -> None:
    BACKUP_MISTAKES.check(range(MANY))


def make(mistake: Task, **prescribed: object) -> None:
    """Makes one mistake on a broker with a full and an incremental backup."""
    sizes = (extents, "OBJECT_BYTES", 1), (extents, "SMALL_BYTES", 0)
    prescribed["is_full"] = False
    options = Options(
        (LARGE,), False, (mistake,), settings=QUICK_STORE, constants=sizes, prescribed=prescribed
    )
    play(AdministrationSimulation(SEED, None, options))


@pytest.mark.full
@catches({mutations.a_404_means_no_backup: "ignored an unreadable"})
def test_an_unreadable_manifest_stops_a_deletion() -> None:
    make(mistakes.false_404, hides_manifest=True, wrong_answers=ALWAYS)


@pytest.mark.full
@catches(
    {
        mutations.only_listed_manifests_protect_objects: "has lost an object",
        mutations.unknown_objects_are_deleted_at_once: "has lost an object",
    }
)
def test_a_backup_outlives_the_absence_of_its_manifest() -> None:
    make(mistakes.mislaid_manifest)


@pytest.mark.full
@catches(
    {
        mutations.manifests_are_listed_once: "has guessed",
        mutations.the_newest_backup_always_wins: "although ambiguous",
    }
)
def test_a_restore_does_not_guess_between_two_clusters() -> None:
    make(mistakes.empty_successor)


@pytest.mark.full
@catches({mutations.leases_are_listed_once: "ignored a restore"})
def test_a_deletion_sees_a_lease_that_one_listing_omits() -> None:
    make(mistakes.unlisted_lease)


@pytest.mark.full
@catches({mutations.a_lease_is_always_required: "frees no space"})
def test_a_deletion_frees_space_in_a_full_store() -> None:
    make(mistakes.full_store)


@pytest.mark.full
@catches({mutations.a_name_is_checked_only_at_the_start: "has other records"})
def test_a_false_404_lets_no_backup_replace_another() -> None:
    make(mistakes.reused_name, wrong_answers=ALWAYS)


@pytest.mark.full
@catches({mutations.purges_ignore_backups: "has other records"})
def test_a_purge_takes_no_record_from_a_running_backup() -> None:
    make(mistakes.purge)


@pytest.mark.full
@catches({mutations.uploads_are_not_verified: "is damaged"})
def test_a_damaged_object_is_uploaded_again() -> None:
    make(mistakes.damaged_backup)


@pytest.mark.full
@catches({mutations.the_owner_is_not_checked: "has changed the store"})
def test_a_copy_of_the_cluster_rotates_no_backup() -> None:
    make(mistakes.rotating_clone)


@pytest.mark.full
@catches({mutations.the_store_is_assumed_to_be_shared: "only one broker sees"})
def test_a_backup_needs_a_store_that_all_brokers_see() -> None:
    make(mistakes.unshared_backup)


@pytest.mark.full
@catches({mutations.cluster_names_are_ignored: "staging has"})
def test_a_cluster_restores_no_backup_of_another_name() -> None:
    make(mistakes.other_namespace)


@pytest.mark.full
@catches({mutations.stale_choices_are_accepted: "although stale"})
def test_a_leftover_setting_restores_no_stale_backup() -> None:
    make(mistakes.leftover_setting)


@pytest.mark.full
@catches({mutations.retention_is_not_held: "restored records differ"})
def test_retention_waits_after_the_restore_of_an_old_backup() -> None:
    make(mistakes.old_backup)


@pytest.mark.full
@catches({mutations.the_file_overrides_the_retention: "restored records differ"})
def test_the_retention_of_a_backup_overrides_that_of_the_file() -> None:
    make(mistakes.outdated_file)
