"""Whole brokers on which one answer of the coordinator covers a producer's batches and offsets.

The producer's group has its coordinator on the leader of the producer's partitions. Each of
`MUTATIONS` removes one rule by which the two share a question, a marker or a commit.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Any

from quorate_broker.core.groups import placement
from quorate_broker.core.partition.hosted import Host
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.core.wire.messages import offset_fetch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.runtime.coordinators import transaction_lending
from quorate_broker.runtime.coordinators.transaction_lending import Permit, TransactionLending
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.mutations import Mutation, Patch
from quorate_testkit.broker.simulation.whole.clients import Refused
from quorate_testkit.broker.simulation.whole.lent_transactions import PARTITIONS, SLOW_DISK_US
from quorate_testkit.broker.simulation.whole.transactional import TRANSACTIONAL
from quorate_testkit.broker.simulation.whole.usual_partitions import ScriptedUsualPartitions


class ScriptedUsualOffsets(ScriptedUsualPartitions):
    """Three brokers without faults, on which a producer depends on each rule once."""

    async def _play(self) -> None:
        await self._set_up()
        for step in (
            self._commit_after_a_batch,
            self._read_during_a_marker,
            self._leave_the_offsets_unused,
            self._write_late_on_a_new_loan,
            self._commit_after_a_failover,
            self._begin_during_the_markers,
        ):
            await self._repeat_usual()
            await step()

    async def _set_up(self) -> None:
        await self._admin.make(TRANSACTIONAL, PARTITIONS, 3)
        await self._begin("offsets", version=2)
        self._offset, self._leader = 0, self._find_offsets().member.me.node_id
        leaders = [await self._producer.leader(TRANSACTIONAL, one) for one in range(PARTITIONS)]
        self._first, self._second, *_ = (at for at, it in enumerate(leaders) if it == self._leader)

    def _find_offsets(self) -> Partition:
        for context in self._list_contexts().values():
            topic = context.image.topics[placement.TOPIC]
            index = placement.partition_for(self._producer.name, len(topic.partitions))
            if (found := context.partition(topic.id, index, refresh=False)) and found.is_leader:
                return found
        raise AssertionError("a healthy cluster has a coordinator")

    async def _commit_offset(self) -> None:
        self._offset += 1
        await self._producer._commit_offset(self._offset)

    async def _read_offset(self) -> int:
        topics = [offset_fetch.OffsetFetchRequestTopic(name=TRANSACTIONAL, partition_indexes=[0])]
        request = offset_fetch.OffsetFetchRequest(group_id=self._producer.name, topics=topics)
        response = await self._producer.ask(self._leader, request, 7)
        return int(response.topics[0].partitions[0].committed_offset)

    async def _commit(self) -> None:
        await self._producer.end()
        await self._producer.pause(0.3, 0.4)

    async def _repeat_usual(self) -> None:
        """Repeats a transaction until the extension has written all three markers."""
        while True:
            before = self.seen["marker written natively"]
            await self._write(self._first, self._second)
            await self._commit_offset()
            await self._commit()
            if self.seen["marker written natively"] == before + 3:
                return

    # -- the steps

    async def _commit_after_a_batch(self) -> None:
        await self._write(self._first)
        await self._commit_offset()
        await self._commit()
        must(await self._read_offset() == self._offset, "K: a committed offset is not read")

    async def _read_during_a_marker(self) -> None:
        await self._commit_offset()
        await self._end_until_the_marker_is_appended()
        synced_us = self.scheduler.now_us + SLOW_DISK_US // 2
        is_new = await self._read_offset() == self._offset
        is_early = is_new and self.scheduler.now_us < synced_us
        must(not is_early, "K: an offset is read before its marker is committed")
        for machine in self.machines:
            del vars(machine)["draw_work_us"]

    async def _leave_the_offsets_unused(self) -> None:
        ended = self._producer.current
        await self._write(self._first)
        await self._commit()
        following, self._producer._producer = self._producer.current, ended
        with contextlib.suppress(Refused):
            await self._commit_offset()
            must(False, "K: an offset is accepted with the permit of an ended transaction")
        self._producer._producer = following

    async def _write_late_on_a_new_loan(self) -> None:
        """The broker keeps an answer that arrives after the end of its transaction."""
        ended, context = self._producer.current, self._list_contexts()[self._leader]
        lending = context.transaction_lending
        assert isinstance(lending, TransactionLending)
        await self._commit_offset()
        answer = lending._usual[ended.producer_id].answer
        await self._commit()
        lending._usual[ended.producer_id].answer = answer
        await self._on_leader(Partition.withdraw_offer)
        is_accepted = await self._producer.write(self._first, ended, sequence=0)
        must(not is_accepted, "K: a batch is accepted with an answer from before its loan")

    async def _commit_after_a_failover(self) -> None:
        """The leader still expects the offsets, which the new coordinator does not."""
        await self._producer.describe()  # writes the record that completes the transaction
        await self._move(self._find_coordinator())
        producer = self._producer.current
        await self._write(self._first)
        await self._commit_offset()
        await self._commit()
        found: list[bool] = []
        state = self._find_offsets().state
        await self._on(self._leader, lambda: found.append(state.has_begun_transaction(producer)))
        must(found == [False], "K: a transaction stays open on the partition of its offsets")

    async def _begin_during_the_markers(self) -> None:
        """The end of an unused permit spares the permit that the next transaction has asked for."""
        await self._write(self._first)
        self._pause_markers()
        await self._producer.end()
        before = self.seen["request taken natively"]
        await self._write(self._second)
        must(self.seen["request taken natively"] > before, "G: an early batch is left to Python")
        await self._commit()

    def _pause_markers(self) -> None:
        """Delays this transaction's markers on the leader, so that the next batch comes first."""
        requests = self._list_contexts()[self._leader].transactions.marker_requests

        async def write_later(asked: Any) -> Any:
            del vars(requests)["_write_here"]
            await asyncio.sleep(0.02)
            return await requests._write_here(asked)

        vars(requests)["_write_here"] = write_later


def the_coordinator_misses_the_extensions_markers(patch: Patch) -> None:
    apply = Host.apply_marker

    def apply_own(host: Host, marker: TransactionMarker, index: int) -> None:
        if index == host._appended_index:
            apply(host, marker, index)

    patch.setattr(Host, "apply_marker", apply_own)


def replies_do_not_wait_for_the_extensions_markers(patch: Patch) -> None:
    apply = Host.apply_marker
    patch.setattr(Host, "apply_marker", lambda host, marker, _: apply(host, marker, -1))


def a_coordinator_takes_any_entry_for_committed(patch: Patch) -> None:
    index = property(lambda state: state.commit_index if state.loan is None else 1 << 62)
    patch.setattr(ReplicaState, "announced_index", index)


def an_unused_verification_outlives_its_transaction(patch: Patch) -> None:
    end = TransactionLending._end_permits

    def end_plain(lending: TransactionLending, led: Sequence[Any], *marker: Any) -> None:
        end(lending, [one for one in led if one.host is None], *marker)

    patch.setattr(TransactionLending, "_end_permits", end_plain)


def a_kept_answer_counts_as_new(patch: Patch) -> None:
    find = TransactionLending.find_permit

    def find_renewed(lending: TransactionLending, question: Any) -> Permit | None:
        permit = find(lending, question)
        return permit and permit._replace(asked_at=question.asked_at)

    patch.setattr(TransactionLending, "find_permit", find_renewed)


def the_leader_verifies_all_that_it_expects(patch: Patch) -> None:
    def confirm_all(expected: transaction_lending.Expected, _: object) -> None:
        for verification in filter(None, expected.values()):
            verification.confirm()

    patch.setattr(transaction_lending, "confirm_listed", confirm_all)


def the_end_of_a_permit_ends_the_next_one(patch: Patch) -> None:
    end = TransactionLending._end_permits
    patch.setattr(
        TransactionLending, "_end_permits", lambda it, led, marker, _: end(it, led, marker, 1)
    )


MUTATIONS: dict[Mutation, str] = {
    the_coordinator_misses_the_extensions_markers: "committed offset is not read",
    replies_do_not_wait_for_the_extensions_markers: "before its marker is committed",
    a_coordinator_takes_any_entry_for_committed: "before its marker is committed",
    an_unused_verification_outlives_its_transaction: "permit of an ended transaction",
    a_kept_answer_counts_as_new: "from before its loan",
    the_leader_verifies_all_that_it_expects: "open on the partition of its offsets",
    the_end_of_a_permit_ends_the_next_one: "left to Python",
}
"""Each mutation, with words of the violation that `ScriptedUsualOffsets` must find."""
