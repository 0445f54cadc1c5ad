"""Removes the rules of a backup one by one: the layer `backups` must detect each mutation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.backups.rules import choice, cut, restored_settings
from quorate_broker.features.backups.rules.cut import Action, Step, Subject
from quorate_broker.features.backups.service import participant, uploader
from quorate_broker.features.backups.service.participant import Participant
from quorate_broker.features.backups.service.run import BackupRun
from quorate_broker.features.backups.store import catalog, leases, reading
from quorate_broker.features.tiering.service.ownership import StoreOwner
from quorate_broker.runtime.maintenance.log_maintenance.retention import LogRetention
from quorate_broker.runtime.maintenance.log_maintenance.task import LocalLogs
from quorate_broker.shared.config import dynamic_config

if TYPE_CHECKING:
    from quorate_testkit.broker.simulation.mutations import Patch


async def _do_nothing(*_: object) -> None:
    pass


def _omit(patch: Patch, *actions: Action) -> None:
    patch.setattr(cut, "STEPS", [step for step in cut.STEPS if step.action not in actions])


def _swap(patch: Patch, one: Subject, other: Subject) -> None:
    swapped = {one: other, other: one}
    steps = [Step(action, swapped.get(subject, subject)) for action, subject in cut.STEPS]
    patch.setattr(cut, "STEPS", steps)


def commits_are_not_held_back(patch: Patch) -> None:
    _omit(patch, Action.HOLD, Action.RELEASE)


def markers_are_not_awaited(patch: Patch) -> None:
    _omit(patch, Action.DRAIN)


def an_expired_hold_counts(patch: Patch) -> None:
    release = Participant._release_hold
    patch.setattr(Participant, "_release_hold", lambda self: [release(self)])


def a_new_coordinator_is_ignored(patch: Patch) -> None:
    release = Participant._release
    patch.setattr(Participant, "_release", lambda self, pins: release(self, {}))


def records_are_cut_before_groups(patch: Patch) -> None:
    _swap(patch, Subject.GROUPS, Subject.RECORDS)


def schemas_are_cut_before_records(patch: Patch) -> None:
    _swap(patch, Subject.RECORDS, Subject.SCHEMAS)


def leadership_is_not_confirmed(patch: Patch) -> None:
    async def trust(pins: Any) -> None:
        for pin in pins.values():
            pin.check_leads()

    patch.setattr(participant, "_confirm_leadership", trust)


def lent_logs_are_not_recalled(patch: Patch) -> None:
    patch.setattr(Partition, "find_visible_end", lambda it: it.state.high_watermark)


def cached_records_are_left_out(patch: Patch) -> None:
    def end(partition: Partition) -> int:
        partition.find_log_end()
        return partition.log.high_watermark(partition.state.commit_index)

    patch.setattr(Partition, "find_visible_end", end)


def cached_records_are_not_awaited(patch: Patch) -> None:
    patch.setattr(participant, "_wait_for_commit", _do_nothing)


def the_log_start_is_read_at_the_mark(patch: Patch) -> None:
    current = property(lambda pin: pin.source.partition.state.start_offset)
    patch.setattr(participant._Pin, "start_offset", current)


def compaction_continues(patch: Patch) -> None:
    patch.setattr(LocalLogs, "is_pinned", lambda *_: False)


def new_partitions_are_ignored(patch: Patch) -> None:
    patch.setattr(cut, "check_partitions", lambda *_: None)


def leases_are_ignored(patch: Patch) -> None:
    """With `keep_unknown_ms=0`, only its lease protects the objects of a running backup."""
    patch.setattr(leases, "_check_others", _do_nothing)
    unknown_objects_are_deleted_at_once(patch)


# -- the layer `backup-mistakes` must detect these


def a_404_means_no_backup(patch: Patch) -> None:
    list_manifests = reading.list_manifests

    async def trust(*arguments: Any) -> reading.Listing:
        return (await list_manifests(*arguments))._replace(unreadable={})

    patch.setattr(reading, "list_manifests", trust)


def only_listed_manifests_protect_objects(patch: Patch) -> None:
    patch.setattr(catalog._Sweep, "_read_doubtful", _do_nothing)


def unknown_objects_are_deleted_at_once(patch: Patch) -> None:
    patch.setattr(catalog._Sweep, "_has_expired", lambda *_: True)


def manifests_are_listed_once(patch: Patch) -> None:
    patch.setattr(reading, "LISTINGS", 1)


def leases_are_listed_once(patch: Patch) -> None:
    patch.setattr(leases, "LISTINGS", 1)


def a_lease_is_always_required(patch: Patch) -> None:
    hold = leases.hold
    patch.setattr(leases, "hold", lambda *arguments: hold(*arguments[:3]))


def a_name_is_checked_only_at_the_start(patch: Patch) -> None:
    patch.setattr(BackupRun, "_check_name_is_free", _do_nothing)


def purges_ignore_backups(patch: Patch) -> None:
    patch.setattr(Participant, "_before_purge", _do_nothing)


def uploads_are_not_verified(patch: Patch) -> None:
    patch.setattr(uploader, "put_confirmed", lambda store, *written: store.put(*written))


def the_owner_is_not_checked(patch: Patch) -> None:
    patch.setattr(StoreOwner, "check", _do_nothing)


def the_store_is_assumed_to_be_shared(patch: Patch) -> None:
    patch.setattr(BackupRun, "_check_shared", _do_nothing)


def the_newest_backup_always_wins(patch: Patch) -> None:
    patch.setattr(choice, "_check_unambiguous", lambda *_: None)


def cluster_names_are_ignored(patch: Patch) -> None:
    patch.setattr(choice, "_find_matching", lambda manifests, *_: manifests)


def stale_choices_are_accepted(patch: Patch) -> None:
    patch.setattr(choice, "_check_not_stale", lambda *_: None)


def retention_is_not_held(patch: Patch) -> None:
    patch.setattr(LogRetention, "_is_held", lambda *_: False)


def the_file_overrides_the_retention(patch: Patch) -> None:
    patch.setattr(restored_settings, "overrides", lambda file, _: dynamic_config.seeds(file))
