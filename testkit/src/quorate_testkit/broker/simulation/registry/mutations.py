"""Each function removes one safety rule of the schema registry."""

from __future__ import annotations

import msgspec
import pytest

from quorate_broker.features.registry import service, store
from quorate_broker.features.registry.log_calls import Append
from quorate_broker.features.registry.operations import lookups
from quorate_broker.features.registry.state import State
from quorate_broker.features.registry.topic import log_leader
from quorate_broker.features.registry.topic.log_leader import LogLeader


def appends_ignore_the_position(patch: pytest.MonkeyPatch) -> None:
    append = LogLeader._append

    async def at_the_end(leader: LogLeader, request: Append) -> bool:
        topic_id, partition = leader._find_partition()
        end = log_leader._position_at(topic_id, partition, partition.state.next_offset)
        return await append(leader, msgspec.structs.replace(request, position=end))

    patch.setattr(LogLeader, "_append", at_the_end)


def repeated_appends_are_not_recognized(patch: pytest.MonkeyPatch) -> None:
    append = LogLeader._append

    async def only_first(leader: LogLeader, request: Append) -> bool:
        is_first = leader._find_partition()[1].state.next_offset == request.position.offset
        return await append(leader, request) and is_first

    patch.setattr(LogLeader, "_append", only_first)


def leadership_is_not_confirmed(patch: pytest.MonkeyPatch) -> None:
    async def trust(leader: LogLeader) -> None:
        leader._find_partition()

    patch.setattr(LogLeader, "_confirm_leadership", trust)


def the_highest_id_is_not_stored(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(State, "_keep_highest_ids", lambda *_: ())


def compaction_is_not_noticed(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(store, "_is_compacted", lambda *_: False)


def deletions_do_not_wait_for_leases(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(service, "LEASE_EXPIRY_S", 0)


def leases_cover_unknown_ids(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(lookups, "is_settled", lambda _: True)
