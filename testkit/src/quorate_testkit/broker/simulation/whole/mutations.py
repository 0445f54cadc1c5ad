"""Each function removes one rule of whole brokers that the layer `whole` checks."""

from __future__ import annotations

from typing import Any

import msgspec

from quorate_broker.core.log.recovery import distrust, recovery
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.partition.transaction_table import TransactionTable
from quorate_broker.core.raft import leading
from quorate_broker.core.raft.core import Role
from quorate_broker.interfaces.kafka.fetch import offset_for_leader_epoch
from quorate_broker.node.broker import Broker
from quorate_broker.runtime.data_path.data_path import DataPath
from quorate_broker.runtime.maintenance import read_offsets
from quorate_testkit.broker.simulation.mutations import Patch


def copied_logs_are_trusted(patch: Patch) -> None:
    original = distrust.add_suspicion
    patch.setattr(
        distrust,
        "add_suspicion",
        lambda known, suspicion: known if suspicion.has_lost_votes else original(known, suspicion),
    )


def zeros_in_a_record_prove_a_torn_write(patch: Patch) -> None:
    patch.setattr(recovery._Recovery, "_may_cut", lambda _, rest: rest.may_be_hole)


def followers_never_lose_entries(patch: Patch) -> None:
    patch.setattr(leading, "_has_shrunk", lambda *_: False)


def a_consumed_epoch_has_no_end(patch: Patch) -> None:
    patch.setattr(offset_for_leader_epoch, "_end_of", lambda view, epoch: (-1, -1))


def consumers_do_not_learn_of_aborts(patch: Patch) -> None:
    patch.setattr(TransactionTable, "aborted", lambda table, begin, end: [])


def a_full_disk_ignores_what_groups_have_read(patch: Patch) -> None:
    async def find_nothing(*_: object) -> dict[tuple[str, int], int]:
        return {}

    patch.setattr(read_offsets.ReadOffsets, "find", find_nothing)


def no_log_is_lent(patch: Patch) -> None:
    patch.setattr(DataPath, "lend", lambda *_: None)


def open_replicas_of_a_restored_topic_announce_no_leader(patch: Patch) -> None:
    def restore_silently(broker: Broker, groups: list[str]) -> None:
        broker._replicas.leaders.restore(groups)

    patch.setattr(Broker, "_restore_leaders", restore_silently)


def a_renamed_topic_keeps_its_sequence_numbers(patch: Patch) -> None:
    patch.setattr(Image, "_reset_sequences", lambda image, topic: topic)


def each_leader_repeats_a_sequence_reset(patch: Patch) -> None:
    append_due_reset = Replica._append_due_reset
    terms: set[tuple[str, int]] = set()

    def append_in_each_term(replica: Replica) -> None:
        resets = replica._derived.resets
        term = replica.member.group, replica.state.term
        if replica.sequence_resets and replica.state.role is Role.LEADER and term not in terms:
            terms.add(term)
            resets.last = resets.last._replace(number=0)
        append_due_reset(replica)

    patch.setattr(Replica, "_append_due_reset", append_in_each_term)


def the_producers_of_a_range_are_ignored(patch: Patch) -> None:
    record_run = DerivedState.record_run

    def ignore_producers(derived: DerivedState, run: Any, first_index: int) -> None:
        record_run(derived, msgspec.structs.replace(run, notable=run.notable[:1]), first_index)

    patch.setattr(DerivedState, "record_run", ignore_producers)
