"""Removes the rules for lost files, one at a time. The simulator must detect that."""

from __future__ import annotations

from quorate_broker.core.log import statefile
from quorate_broker.core.log.disk_layers.own_directory import OwnDirectory
from quorate_broker.core.log.recovery import recovery
from quorate_broker.core.log.segments.layout import Layout
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.raft import following
from quorate_broker.runtime.maintenance import file_watch
from quorate_broker.runtime.recovery.replica_recovery import ReplicaRecovery
from quorate_broker.runtime.recovery.retired_logs import RetiredLogs
from quorate_broker.runtime.replicas import opening
from quorate_testkit.broker.simulation.mutations import Patch


def no_segment_is_watched(patch: Patch) -> None:
    patch.setattr(file_watch, "_find_end", lambda _: None)


def a_reopened_log_is_founded_again(patch: Patch) -> None:
    no_segment_is_watched(patch)
    patch.setattr(opening.Past, "may_found", True)
    patch.setattr(opening, "_has_shrunk", lambda *_: False)


def a_broker_runs_without_its_directory(patch: Patch) -> None:
    a_reopened_log_is_founded_again(patch)
    patch.setattr(OwnDirectory, "_give_up", lambda *_: None)
    patch.setattr(file_watch, "INTERVAL_S", 3_600)


def a_failed_read_only_reopens_the_log(patch: Patch) -> None:
    patch.setattr(ReplicaRecovery, "_read_again", lambda self, it, _: self._recover(it, False))


def a_damaged_snapshot_leaves_the_log_without_its_layout(patch: Patch) -> None:
    load_state = recovery._Recovery._load_state

    def load(self: recovery._Recovery) -> None:
        layout = self.layout
        self.layout = Layout(layout.index_interval)
        statefile.load(self.disk, self.path)
        self.layout = layout
        load_state(self)

    patch.setattr(recovery._Recovery, "_load_state", load)


def committed_entries_match_any_leader(patch: Patch) -> None:
    patch.setattr(following, "check_committed", lambda *_: None)


def a_long_cut_is_not_kept(patch: Patch) -> None:
    patch.setattr(Replica, "keep_long_cuts", lambda *_: None)


def kept_records_are_not_reported(patch: Patch) -> None:
    patch.setattr(RetiredLogs, "_report_kept", lambda _: None)
