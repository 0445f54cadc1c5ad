"""Removes the rules of the append journal one by one: `journal_model` must detect each mutation."""

from __future__ import annotations

import contextlib
import dataclasses
from typing import TYPE_CHECKING

from quorate_broker.core.log.append_journal import replay
from quorate_broker.core.log.append_journal.journal import AppendJournal
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.disk_layers.layer import DiskLayer
from quorate_testkit.broker.simulation.journal_writer import SimulatedWriter

if TYPE_CHECKING:
    from quorate_testkit.broker.simulation.mutations import Patch


def _do_nothing(*_: object, **__: object) -> None:
    pass


def a_block_is_acknowledged_before_its_sync(patch: Patch) -> None:
    patch.setattr(SimulatedWriter, "sync_block", _do_nothing)


def the_journal_is_not_replayed(patch: Patch) -> None:
    patch.setattr(replay, "restore_segments", _do_nothing)


def a_file_is_reused_before_the_segments_are_synced(patch: Patch) -> None:
    patch.setattr(AppendJournal, "_sync_segments", _do_nothing)


def a_segment_is_released_before_it_is_synced(patch: Patch) -> None:
    patch.setattr(AppendJournal, "_sync_segment", _do_nothing)


def a_truncation_does_not_release_the_segment(patch: Patch) -> None:
    patch.setattr(AppendJournal, "truncate", DiskLayer.truncate)


def a_removal_does_not_release_the_segment(patch: Patch) -> None:
    for method in ("unlink", "rename", "rmtree"):
        patch.setattr(AppendJournal, method, getattr(DiskLayer, method))


def corruption_is_taken_for_a_torn_write(patch: Patch) -> None:
    def read_journal(disk: Disk, root: str) -> replay.Contents:
        return dataclasses.replace(original(disk, root), damage=None)

    original = replay.read_journal
    patch.setattr(replay, "read_journal", read_journal)


def a_failed_sync_is_ignored(patch: Patch) -> None:
    def sync_segments(journal: AppendJournal) -> None:
        with contextlib.suppress(OSError):
            original(journal)

    original = AppendJournal._sync_segments
    patch.setattr(AppendJournal, "_sync_segments", sync_segments)
    patch.setattr(AppendJournal, "fail", _do_nothing)


def the_newest_file_is_removed_first(patch: Patch) -> None:
    original = replay.remove_files
    patch.setattr(replay, "remove_files", lambda disk, paths: original(disk, paths[::-1]))
