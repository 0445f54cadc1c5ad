"""Removes the rules that protect the store one by one: the layer `mistakes` must detect each."""

from __future__ import annotations

from typing import TYPE_CHECKING
from unittest import mock

from msgspec.structs import replace

from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.remote_log import UNUSED
from quorate_broker.core.metadata.topics import store_claim
from quorate_broker.core.partition.replicated_log import ReplicatedLog
from quorate_broker.features.tiering import feature
from quorate_broker.features.tiering.service import cleaner, copier, recovery, relocation
from quorate_broker.features.tiering.service.leadership import Leadership
from quorate_broker.features.tiering.service.ownership import StoreOwner
from quorate_broker.features.tiering.service.service import TieredStorage
from quorate_broker.features.tiering.store import garbage, rebuilding, unknown_objects
from quorate_broker.runtime.maintenance import deleted_topics, dropped_records
from quorate_broker.runtime.recovery.recovery_steps import RecoverySteps
from quorate_broker.shared.cluster_clock import ClusterClock

if TYPE_CHECKING:
    from quorate_testkit.broker.simulation.mutations import Patch


def copied_files_keep_the_ownership(patch: Patch) -> None:
    patch.setattr(store_claim, "disowned", lambda claim: claim)


def the_marker_is_not_renewed(patch: Patch) -> None:
    patch.setattr(StoreOwner, "_renewal_ms", 1 << 40)
    patch.setattr(relocation, "WATCHED_RENEWALS", 0)  # or else a copy would wait forever


def a_moved_broker_does_not_wait(patch: Patch) -> None:
    patch.setattr(relocation, "WATCHED_RENEWALS", 0)


def a_copy_deletes(patch: Patch) -> None:
    patch.setattr(cleaner.StoreCleaner, "_is_owner", mock.AsyncMock(return_value=True))
    patch.setattr(StoreOwner, "require_owner", lambda _: None)


def a_copy_uploads(patch: Patch) -> None:
    patch.setattr(StoreOwner, "may_upload", lambda *_: True)


def unknown_objects_count_as_released(patch: Patch) -> None:
    patch.setattr(garbage, "is_released", lambda *_: True)


def unknown_topics_count_as_purged(patch: Patch) -> None:
    patch.setattr(cleaner, "_is_purged", lambda *_: True)


def unknown_objects_are_not_kept(patch: Patch) -> None:
    patch.setattr(unknown_objects, "is_expired", lambda *_: True)


def a_missing_store_is_not_reported(patch: Patch) -> None:
    patch.setattr(feature, "NO_STORE", "")


def an_empty_store_is_always_claimed(patch: Patch) -> None:
    judge = store_claim.judge
    patch.setattr(store_claim, "judge", lambda claim, it: judge(replace(claim, is_bound=False), it))


def the_newest_object_is_not_looked_for(patch: Patch) -> None:
    async def trust(self: TieredStorage, leader: Leadership, folder: str) -> None:
        self.owner.continued.add(leader.partition)

    patch.setattr(TieredStorage, "_prove_history", trust)


def followers_need_not_see_the_store(patch: Patch) -> None:
    patch.setattr(StoreOwner, "_sees_store", lambda *_: True)


def uploads_are_not_confirmed(patch: Patch) -> None:
    patch.setattr(TieredStorage, "_confirm_store", mock.AsyncMock())


def a_recovery_ignores_the_store(patch: Patch) -> None:
    patch.setattr(RecoverySteps, "_find_remote_log", lambda *_: UNUSED)


def a_rebuild_trusts_one_listing(patch: Patch) -> None:
    patch.setattr(rebuilding, "LISTINGS", 1)


def a_rebuild_trusts_one_answer(patch: Patch) -> None:
    patch.setattr(recovery, "ATTEMPTS", 1)


def a_full_disk_drops_remote_records(patch: Patch) -> None:
    patch.setattr(dropped_records, "would_release_objects", lambda _: False)


def a_full_disk_purges_tiered_topics(patch: Patch) -> None:
    patch.setattr(deleted_topics, "list_local", list)


def only_a_new_address_counts_as_a_move(patch: Patch) -> None:
    patch.setattr(DataDir, "mount_identity", lambda _: "")


def a_follower_needs_no_proof_of_its_own(patch: Patch) -> None:
    patch.setattr(ReplicatedLog, "may_delete_before", lambda *_: True)


def uploads_are_not_read_back(patch: Patch) -> None:
    patch.setattr(copier, "put_confirmed", lambda store, *written: store.put(*written))


def a_leader_trusts_its_clock(patch: Patch) -> None:
    patch.setattr(ClusterClock, "expiry_ms", lambda clock: clock.own.wall_ms())
