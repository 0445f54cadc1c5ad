"""Whole brokers that expect a producer's usual partitions in its next transaction.

The producer then writes to fewer or to other partitions, and coordinators and leaders move. Each of
`MUTATIONS` removes one rule that saves a coordinator's record or a leader's question.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from quorate_broker.core.partition import shared_appends
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions import commands, rules
from quorate_broker.core.transactions.coordinator import Coordinator
from quorate_broker.core.transactions.states import State
from quorate_broker.core.transactions.transaction import Transaction
from quorate_broker.runtime.coordinators import transaction_markers
from quorate_broker.runtime.coordinators.begun_partitions import BegunPartitions
from quorate_broker.runtime.coordinators.marker_requests import MarkerGroup
from quorate_broker.runtime.coordinators.transaction_lending import TransactionLending
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.mutations import Mutation, Patch
from quorate_testkit.broker.simulation.whole.lent_transactions import (
    PARTITIONS,
    SLOW_DISK_US,
    ScriptedTransactions,
)
from quorate_testkit.broker.simulation.whole.transactional import TRANSACTIONAL

_DISTURBED_TRANSACTIONS = 20


class ScriptedUsualPartitions(ScriptedTransactions):
    """Three brokers without faults, on which a producer depends on each rule once."""

    async def _play(self) -> None:
        await self._admin.make(TRANSACTIONAL, PARTITIONS, 3)
        await self._begin("usual", version=2)
        for step in (
            self._use_a_permitted_partition,
            self._leave_a_permitted_partition_unused,
            self._fail_over_after_a_usual_partition,
            self._fail_over_after_a_new_partition,
            self._fail_over_after_a_former_partition,
            self._fail_over_after_a_pause,
            self._add_concurrently,
            self._move_an_unused_partition,
        ):
            await self._become_lent()
            await step()
        await self._begin("verified", version=1)
        await self._become_lent()
        await self._fail_over_before_a_late_batch()

    # -- what the brokers hold

    def _find(self, index: int) -> Partition:
        contexts = self._list_contexts().values()
        found = (it.partition(it.image.topics[TRANSACTIONAL].id, index) for it in contexts)
        return next(one for one in found if one is not None and one.is_leader)

    def _find_coordinator(self) -> Partition:
        contexts, name = self._list_contexts().values(), self._producer.name
        found = (it.partition(*it.transactions._key(name), refresh=False) for it in contexts)
        return next(one for one in found if one is not None and one.is_leader)

    async def _ask_leader(self, index: int, read: Callable[[ReplicaState], Any]) -> Any:
        """Reads the state of a partition on its leader's event loop."""
        found: list[Any] = []
        leader = await self._producer.leader(TRANSACTIONAL, index)
        await self._on(leader, lambda: found.append(read(self._find(index).state)))
        return found[0]

    async def _find_end(self, index: int) -> int:
        return int(await self._ask_leader(index, lambda state: state.next_offset))

    async def _move(self, partition: Partition) -> None:
        me = partition.member.me.node_id
        await self._on(me, functools.partial(partition.transfer_leadership, me % 3 + 1))
        must(not partition.is_leader, "G: a healthy cluster does not move a leader")

    async def _write(self, *partitions: int) -> None:
        for partition in partitions:
            must(await self._producer.write(partition), "G: a healthy cluster refuses a batch")

    async def _must_end_on(self, index: int, what: str) -> None:
        producer = self._producer.current
        await self._end()
        is_open = await self._ask_leader(index, lambda it: it.has_begun_transaction(producer))
        must(not is_open, f"K: a transaction stays open on {what}")

    async def _must_describe(self, *indexes: int) -> None:
        found = await self._producer.describe()
        must(found == list(indexes), f"K: {indexes} are written, but {found} are described")

    # -- the steps

    async def _use_a_permitted_partition(self) -> None:
        before = self.seen["transaction permitted"]
        await self._write(self._first, self._second)
        must(self.seen["transaction permitted"] == before + 1, "G: each partition needs a permit")
        await self._must_end_on(self._second, "a permitted partition")
        await self._write(self._first, self._second)
        await self._must_describe(self._first, self._second)
        await self._end()

    async def _leave_a_permitted_partition_unused(self) -> None:
        producer, before = self._producer.current, await self._find_end(self._second)
        await self._write(self._first)
        await self._must_describe(self._first)
        await self._end()
        must(await self._find_end(self._second) == before, "K: an unused partition gets a marker")
        is_accepted = await self._producer.write(self._second, producer, sequence=0)
        must(not is_accepted, "K: a batch is accepted with the permit of an ended transaction")

    async def _fail_over_after_a_usual_partition(self) -> None:
        await self._write(self._first, self._second)
        await self._move(self._find_coordinator())
        await self._must_end_on(self._second, "a usual partition")

    async def _fail_over_after_a_new_partition(self) -> None:
        await self._write(self._first, self._elsewhere)
        await self._move(self._find_coordinator())
        await self._must_end_on(self._elsewhere, "a new partition")

    async def _fail_over_after_a_former_partition(self) -> None:
        """The leader still expects two partitions, which the coordinator no longer does."""
        await self._producer.transact(self._elsewhere)
        await self._write(self._first, self._second)
        await self._move(self._find_coordinator())
        await self._must_end_on(self._second, "a formerly usual partition")

    async def _fail_over_after_a_pause(self) -> None:
        await self._producer.transact(self._first)
        await asyncio.sleep(2 * rules.FREQUENT_MS / 1_000)
        before = await self._find_end(self._first)
        await self._move(self._find_coordinator())
        must(await self._find_end(self._first) == before, "K: an idle producer gets a marker")

    async def _fail_over_before_a_late_batch(self) -> None:
        """In protocol version 1, only the coordinator can tell a late batch from a first one."""
        await self._producer.add(self._first, self._elsewhere)
        await self._move(self._find_coordinator())
        await self._must_refuse(self._second, "on a partition of the previous transaction")
        self._producer.reconnect()
        await self._must_refuse(self._second, "by Python on a partition that was not added")
        await self._write(self._first, self._elsewhere)
        await self._end()

    async def _add_concurrently(self) -> None:
        """The second command needs no record, because that of the first one lists its partition."""
        node_id, answered = self._find_coordinator().member.me.node_id, list[object]()
        name, producer = self._producer.name, self._producer.current
        host = self._list_contexts()[node_id].transactions._find_host(name)

        def add(producer: ProducerIdAndEpoch) -> None:
            for index in self._first, self._second:
                partitions = frozenset({(TRANSACTIONAL, index)})
                command = commands.PermitPartitions(name, producer, partitions, adds=True)
                host.submit_shared(command).add_done_callback(answered.append)

        with self._slow_disks():
            await self._on(node_id, functools.partial(add, producer), SLOW_DISK_US / 2e6)
            must(not answered, "K: a partition is confirmed before its record is committed")
        await self._end()

    async def _move_an_unused_partition(self) -> None:
        await self._write(self._first)
        leader = self._list_contexts()[self._leader]
        assert leader.transaction_lending is not None
        topic_id = leader.image.topics[TRANSACTIONAL].id
        partition = leader.transaction_lending._find_plain_leader(topic_id, self._second)
        assert partition is not None
        await self._move(partition)
        self._producer.invalidate_leader(TRANSACTIONAL, self._second)
        before = await self._find_end(self._second)
        await self._end()
        is_marked = await self._find_end(self._second) > before
        must(is_marked, "K: a leader that has had no permit leaves out a marker")


class DisturbedUsualPartitions(ScriptedUsualPartitions):
    """A producer with changing partitions and late batches, while leaders move and loans end."""

    async def _play(self) -> None:
        await self._admin.make(TRANSACTIONAL, PARTITIONS, 3)
        await self._begin("usual", version=2)
        dice = self._producer._dice
        usual = dice.sample(range(PARTITIONS), 7)
        for _ in range(_DISTURBED_TRANSACTIONS):
            producer = self._producer.current
            for index in [one for one in dice.sample(usual, len(usual)) if dice.random() < 0.8]:
                self._disturb(dice, usual)
                while not await self._producer.write(index):
                    self._producer.invalidate_leader(TRANSACTIONAL, index)
                    await self._producer.pause(0.01, 0.05)
            await self._producer.end(committed=False)
            self._disturb(dice, usual)
            for index in dice.sample(usual, 2):
                await asyncio.sleep(dice.choice((0, 0.001, 0.005)))
                await self._producer.write(index, producer, sequence=0)
        await asyncio.sleep(2)
        for index in usual:
            self._producer.invalidate_leader(TRANSACTIONAL, index)
            state = await self._ask_leader(index, lambda it: it.describe_producers())
            must(all(one.first_offset < 0 for one in state), "K: a transaction stays open")

    def _disturb(self, dice: random.Random, usual: Sequence[int]) -> None:
        """Sometimes moves the coordinator or a leader soon, or ends a loan."""
        if dice.random() > 0.15:
            return
        machine, index = dice.choice(self.machines), dice.choice(usual)
        context, kind = self._list_contexts()[machine.node_id], dice.randrange(3)
        coordinator = context.transactions._key(self._producer.name)
        place = (context.image.topics[TRANSACTIONAL].id, index) if kind else coordinator

        def disturb() -> None:
            partition = context.partition(*place, refresh=False)
            if partition is None or not partition.is_leader:
                return
            self.seen["disturbed"] += 1
            with contextlib.suppress(KafkaError):
                if kind == 1:
                    partition.withdraw_offer()
                else:
                    partition.transfer_leadership(None)

        assert machine.loop is not None
        machine.loop.call_later(dice.uniform(0, 0.005), disturb)


def _record_only_added(patch: Patch, is_chosen: Callable[[State], bool]) -> None:
    recorded = vars(Transaction)["recorded"].fget
    patch.setattr(
        Transaction,
        "recorded",
        property(lambda it: it.partitions if is_chosen(it.state) else recorded(it)),
    )


def the_first_record_lacks_the_usual_partitions(patch: Patch) -> None:
    _record_only_added(patch, lambda state: state is State.ONGOING)


def the_end_ignores_the_permitted_partitions(patch: Patch) -> None:
    _record_only_added(patch, lambda state: state is State.PREPARE_ABORT)


def a_new_partition_needs_no_record(patch: Patch) -> None:
    patch.setattr(rules, "needs_record", lambda known, _: known.state is not State.ONGOING)


def version_1_has_usual_partitions(patch: Patch) -> None:
    patch.setattr(rules, "choose_usual", lambda known, _: known.usual)


def a_leader_gets_all_that_it_expects(patch: Patch) -> None:
    def permit(known: Transaction, expected: frozenset[Any], node_id: int) -> Transaction:
        free = dict.fromkeys(expected - known.partitions, node_id)
        return known.follow(State.ONGOING, permitted=free | known.permitted)

    patch.setattr(rules, "permit", permit)


def no_permitted_partition_gets_a_marker(patch: Patch) -> None:
    patch.setattr(
        TransactionLending, "list_unused", lambda _, led, *__: {one.partition for one in led}
    )


def all_permitted_partitions_get_a_marker(patch: Patch) -> None:
    patch.setattr(TransactionLending, "list_unused", lambda *_: set())


def an_unused_permit_outlives_its_transaction(patch: Patch) -> None:
    patch.setattr(TransactionLending, "_end_permits", lambda *_: None)


def any_leader_may_leave_out_a_marker(patch: Patch) -> None:
    def leave_choice(group: MarkerGroup, permitted: Mapping[Any, int]) -> MarkerGroup:
        return group._replace(optional=frozenset(permitted))

    patch.setattr(transaction_markers, "leave_choice", leave_choice)


def the_coordinator_describes_its_own_knowledge(patch: Patch) -> None:
    patch.setattr(BegunPartitions, "_ask", lambda *_: asyncio.sleep(0, []))


def the_last_complete_record_is_never_written(patch: Patch) -> None:
    patch.setattr(Coordinator, "_write_completed", lambda it, _: it._completed.clear())


def a_reply_overtakes_a_shared_record(patch: Patch) -> None:
    patch.setattr(shared_appends, "must_wait", lambda outcome, _: bool(outcome.records))


MUTATIONS: dict[Mutation, str] = {
    the_first_record_lacks_the_usual_partitions: "open on a usual partition",
    the_end_ignores_the_permitted_partitions: "open on a permitted partition",
    a_new_partition_needs_no_record: "open on a new partition",
    version_1_has_usual_partitions: "partition of the previous transaction",
    a_leader_gets_all_that_it_expects: "open on a formerly usual partition",
    no_permitted_partition_gets_a_marker: "open on a permitted partition",
    all_permitted_partitions_get_a_marker: "unused partition gets a marker",
    an_unused_permit_outlives_its_transaction: "permit of an ended transaction",
    any_leader_may_leave_out_a_marker: "has had no permit",
    the_coordinator_describes_its_own_knowledge: "are described",
    the_last_complete_record_is_never_written: "idle producer gets a marker",
    a_reply_overtakes_a_shared_record: "before its record is committed",
}
"""Each mutation, with words of the violation that `ScriptedUsualPartitions` must find."""
