"""Removes the rules of a backup one by one: the layer `backups` must detect each mutation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from quorate_broker.backup import cut, leases
from quorate_broker.backup.cut import Action, Step, Subject
from quorate_broker.node.backups import participant
from quorate_broker.node.backups.participant import Participant
from quorate_broker.node.maintenance.log_maintenance.task import MaintenanceTask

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
    def end(pin: Any) -> Any:
        return pin.source.partition.state.high_watermark

    patch.setattr(participant, "_visible_end", end)


def cached_records_are_left_out(patch: Patch) -> None:
    def end(pin: Any) -> Any:
        partition = pin.source.partition
        partition.recall_loan()
        return partition.replica.log.high_watermark(partition.state.commit_index)

    patch.setattr(participant, "_visible_end", end)


def cached_records_are_not_awaited(patch: Patch) -> None:
    patch.setattr(participant, "_wait_for_commit", _do_nothing)


def the_log_start_is_read_at_the_mark(patch: Patch) -> None:
    current = property(lambda pin: pin.source.partition.state.start_offset)
    patch.setattr(participant._Pin, "start_offset", current)


def compaction_continues(patch: Patch) -> None:
    patch.setattr(MaintenanceTask, "_is_pinned", lambda *_: False)


def new_partitions_are_ignored(patch: Patch) -> None:
    patch.setattr(cut, "check_partitions", lambda *_: None)


def leases_are_ignored(patch: Patch) -> None:
    patch.setattr(leases, "_check_others", _do_nothing)
