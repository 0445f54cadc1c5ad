"""No single mistake destroys a backup or a restored record, and every rule for that is needed."""

import pytest

from quorate_broker.core.wire import batch
from quorate_testkit.broker.simulation.administration import backup_tasks as mistakes
from quorate_testkit.broker.simulation.administration.run import draw_backup_mistakes
from quorate_testkit.broker.simulation.backups import mutations
from quorate_testkit.broker.simulation.backups.checks import StoredLog
from quorate_testkit.broker.simulation.layers import BACKUP_MISTAKES

MANY = 300
MUTATIONS = [
    (mutations.a_404_means_no_backup, mistakes.false_404, "ignored an unreadable"),
    (
        mutations.only_listed_manifests_protect_objects,
        mistakes.mislaid_manifest,
        "has lost an object",
    ),
    (
        mutations.unknown_objects_are_deleted_at_once,
        mistakes.mislaid_manifest,
        "has lost an object",
    ),
    (mutations.manifests_are_listed_once, mistakes.empty_successor, "has guessed"),
    (mutations.leases_are_listed_once, mistakes.unlisted_lease, "ignored a restore"),
    (mutations.a_lease_is_always_required, mistakes.full_store, "frees no space"),
    (mutations.a_name_is_checked_only_at_the_start, mistakes.reused_name, "has other records"),
    (mutations.purges_ignore_backups, mistakes.purge, "has other records"),
    (mutations.uploads_are_not_verified, mistakes.damaged_backup, "is damaged"),
    (mutations.the_owner_is_not_checked, mistakes.rotating_clone, "has changed the store"),
    (mutations.the_store_is_assumed_to_be_shared, mistakes.unshared_backup, "only one broker sees"),
    (mutations.the_newest_backup_always_wins, mistakes.empty_successor, "although ambiguous"),
    (mutations.cluster_names_are_ignored, mistakes.other_namespace, "staging has"),
    (mutations.stale_choices_are_accepted, mistakes.leftover_setting, "although stale"),
    (mutations.retention_is_not_held, mistakes.old_backup, "restored records differ"),
    (mutations.the_file_overrides_the_retention, mistakes.outdated_file, "restored records differ"),
]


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


@pytest.mark.full
@pytest.mark.parametrize(("mutate", "mistake", "words"), MUTATIONS)
def test_a_missing_rule_is_caught(mutate, mistake, words, monkeypatch: pytest.MonkeyPatch) -> None:
    mutate(monkeypatch)
    seeds = (seed for seed in range(100) if mistake in draw_backup_mistakes(seed).tasks)
    assert any(words in BACKUP_MISTAKES.run(seed, None).error for seed in seeds)
