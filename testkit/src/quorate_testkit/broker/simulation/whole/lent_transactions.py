"""Whole brokers whose native extension begins and ends the transactions of a misbehaving producer.

The producer sends batches that no transaction covers. Each of them would stay open forever if it
were accepted. Each of `MUTATIONS` removes one rule of `runtime.coordinators.transaction_lending`,
which the producer must notice.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

from quorate_broker.core.partition import loan_spec
from quorate_broker.core.partition.lending import Lender
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.verifications import ANY_COORDINATOR, Verification
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire.messages import describe_transactions, produce
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.coordinators.transaction_lending import Permit, TransactionLending
from quorate_broker.runtime.coordinators.transaction_messages import Confirmation
from quorate_broker.runtime.data_path import first_batch_questions
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.mutations import Mutation, Patch
from quorate_testkit.broker.simulation.whole.clients import Client
from quorate_testkit.broker.simulation.whole.lent_offsets import ScriptedCommits
from quorate_testkit.broker.simulation.whole.transactional import (
    TRANSACTIONAL,
    Ledger,
    TransactionalProducer,
)

PARTITIONS = 12
SLOW_DISK_US = 60_000
_SUCCESSOR = 1_000
"""The epoch of a coordinator that has replaced the one that the brokers ask."""


class WideProducer(TransactionalProducer):
    """Writes to any partitions. Like librdkafka, it has other connections for its coordinators."""

    def __init__(self, *arguments: Any, version: int) -> None:
        super().__init__(*arguments, ledger=Ledger(), version=version)
        self._side = Client(*arguments)

    @property
    def current(self) -> ProducerIdAndEpoch:
        assert self._producer is not None
        return self._producer

    async def ask(self, node_id: int, message: object, version: int) -> Any:
        if isinstance(message, produce.ProduceRequest):
            return await super().ask(node_id, message, version)
        return await self._side.ask(node_id, message, version)

    async def start(self) -> None:
        await self._init()
        self._sequences = [0] * PARTITIONS

    async def add(self, *partitions: int) -> None:
        for partition in partitions if self._version == 1 else ():
            await self._add(partition)

    async def write(
        self, partition: int, producer: ProducerIdAndEpoch | None = None, sequence: int = 1
    ) -> bool:
        """Sends one batch once, and returns whether it was accepted. `sequence` belongs to
        `producer`."""
        sequence = self._sequences[partition] if producer is None else sequence
        code = await self._produce(producer or self.current, partition, sequence, b"value")
        self._sequences[partition] += code == 0 and producer is None
        return code == 0

    async def end(self, committed: bool = True) -> None:
        sequences = self._sequences
        await self._end(committed)
        self._sequences = sequences if self._version == 1 else [0] * PARTITIONS

    async def transact(self, *partitions: int) -> None:
        await self.add(*partitions)
        for partition in partitions:
            while not await self.write(partition):
                await self.pause()
        await self.end()

    async def describe(self) -> list[int]:
        """Returns the partitions of the open transaction, according to its coordinator."""
        request = describe_transactions.DescribeTransactionsRequest(transactional_ids=[self.name])
        (found,) = (await self._coordinate(request, 0)).transaction_states
        return [index for topic in found.topics for index in topic.partitions]

    def reconnect(self) -> None:
        """Makes Python serve the next batch, as it does the first one of each connection."""
        for node_id in list(self._connections):
            self._hang_up(node_id)


class ScriptedTransactions(ScriptedCommits):
    """Three brokers without faults, on which a `WideProducer` depends on each rule once."""

    async def _play(self) -> None:
        await self._admin.make(TRANSACTIONAL, PARTITIONS, 3)
        await self._begin("old", version=1)
        for step in (
            self._write_after_the_marker,
            self._write_outside_the_transaction,
            self._write_after_the_marker_of_an_earlier_loan,
            self._write_in_python_after_the_marker,
            self._write_in_python_during_the_marker,
            self._end_on_slow_disks,
            self._write_after_the_marker_of_a_successor,
        ):
            await self._become_lent()
            await step()
        await self._begin("new", version=2)
        await self._write_with_an_old_epoch()

    async def _begin(self, name: str, version: int) -> None:
        self._producer = WideProducer(self.cluster, self.history, 3, name, version=version)
        self._transactional.append(self._producer)
        await self._producer.start()
        await self._producer.transact(*range(PARTITIONS))
        leaders = [await self._producer.leader(TRANSACTIONAL, one) for one in range(PARTITIONS)]
        self._leader = max(leaders, key=leaders.count)
        self._first, self._second, *_ = (at for at, it in enumerate(leaders) if it == self._leader)
        self._elsewhere = next(at for at, it in enumerate(leaders) if it != self._leader)

    async def _become_lent(self) -> None:
        """Repeats a transaction until the extension has taken its batches and its markers."""
        names = "request taken natively", "marker written natively"
        while True:
            before = [self.seen[name] for name in names]
            await self._producer.transact(self._first, self._second)
            await self._producer.pause(0.3, 0.4)
            if all(self.seen[name] >= count + 2 for name, count in zip(names, before, strict=True)):
                return

    async def _open(self) -> None:
        await self._producer.add(self._first)
        must(await self._producer.write(self._first), "G: a healthy cluster refuses a batch")

    async def _end(self) -> None:
        await self._producer.end(committed=False)
        await self._producer.pause(0.3, 0.4)

    async def _must_refuse(self, partition: int, what: str) -> None:
        must(not await self._producer.write(partition), f"K: a batch is accepted {what}")

    def _list_contexts(self) -> dict[int, NodeContext]:
        brokers = {one.node_id: one.node and one.node.broker for one in self.machines}
        return {node_id: broker.context for node_id, broker in brokers.items() if broker}

    async def _on_leader(self, action: Callable[[Partition], object]) -> None:
        context = self._list_contexts()[self._leader]
        topic = context.image.topics[TRANSACTIONAL]
        partition = context.partition(topic.id, self._first, refresh=False)
        assert partition is not None
        await self._on(self._leader, functools.partial(action, partition))

    async def _on(self, node_id: int, action: Callable[[], object], pause_s: float = 0.3) -> None:
        loop = next(one.loop for one in self.machines if one.node_id == node_id)
        assert loop is not None
        loop.call_soon(action)
        await asyncio.sleep(pause_s)

    @contextlib.contextmanager
    def _slow_disks(self) -> Iterator[None]:
        for machine in self.machines:
            vars(machine)["draw_work_us"] = lambda: SLOW_DISK_US
        yield
        for machine in self.machines:
            del vars(machine)["draw_work_us"]

    async def _end_until_the_marker_is_appended(self) -> None:
        for machine in self.machines:
            machine.draw_work_us = lambda: SLOW_DISK_US  # type: ignore[method-assign]
        before = self.seen["marker written natively"]
        await self._producer.end()
        while self.seen["marker written natively"] == before:  # noqa: ASYNC110 - virtual time
            await asyncio.sleep(0.001)

    # -- the steps

    async def _write_with_an_old_epoch(self) -> None:
        await self._become_lent()
        old = self._producer.current
        await self._open()
        await self._end()
        is_accepted = await self._producer.write(self._first, old)
        must(not is_accepted, "K: a batch is accepted with the epoch of an ended transaction")

    async def _write_outside_the_transaction(self) -> None:
        await self._open()
        await self._must_refuse(self._second, "outside its transaction")
        await self._end()

    async def _write_after_the_marker(self) -> None:
        await self._open()
        await self._end()
        await self._must_refuse(self._first, "after its marker")

    async def _write_after_the_marker_of_an_earlier_loan(self) -> None:
        await self._open()
        await self._end()
        await self._on_leader(Partition.withdraw_offer)
        await self._must_refuse(self._first, "after the marker of an earlier loan")

    async def _write_in_python_after_the_marker(self) -> None:
        self._producer.reconnect()
        await self._open()
        await self._end()
        self._producer.reconnect()
        await self._must_refuse(self._first, "by Python after its marker")

    async def _write_in_python_during_the_marker(self) -> None:
        await self._open()
        await self._end_until_the_marker_is_appended()
        self._producer.reconnect()
        await self._must_refuse(self._first, "by Python behind an uncommitted marker")

    async def _end_on_slow_disks(self) -> None:
        await self._open()
        await self._end_until_the_marker_is_appended()
        await asyncio.sleep(SLOW_DISK_US / 2e6)
        is_open = any(one.transactions.report().open for one in self._list_contexts().values())
        must(is_open, "K: a transaction is complete before its marker is committed")

    async def _write_after_the_marker_of_a_successor(self) -> None:
        await self._open()
        marker = TransactionMarker(*self._producer.current, False, _SUCCESSOR)
        await self._on_leader(lambda partition: partition.end_transaction(marker, 0))
        await self._on_leader(Partition.withdraw_offer)
        await self._must_refuse(self._first, "on the word of a replaced coordinator")


def _change_permits(patch: Patch, **changes: Any) -> None:
    make = first_batch_questions.make_permit

    def make_changed(*arguments: Any) -> Permit:
        return make(*arguments)._replace(**changes)

    patch.setattr(first_batch_questions, "make_permit", make_changed)


def nobody_asks_the_coordinator(patch: Patch) -> None:
    async def confirm(*_: object) -> Confirmation:
        return Confirmation(ANY_COORDINATOR)

    patch.setattr(first_batch_questions.FirstBatchQuestions, "_confirm", confirm)


def a_permit_covers_all_partitions(patch: Patch) -> None:
    _change_permits(patch, partitions=[(TRANSACTIONAL, one) for one in range(PARTITIONS)])


def a_permit_outlives_markers_and_loans(patch: Patch) -> None:
    _change_permits(patch, asked_at=1 << 62)


def the_extension_believes_a_replaced_coordinator(patch: Patch) -> None:
    _change_permits(patch, coordinator_epoch=ANY_COORDINATOR)


def python_believes_a_replaced_coordinator(patch: Patch) -> None:
    confirm = Verification.confirm
    patch.setattr(Verification, "confirm", lambda verification, *_: confirm(verification))


def a_loan_begins_without_the_last_markers(patch: Patch) -> None:
    vouch = loan_spec.vouch
    patch.setattr(loan_spec, "vouch", lambda *known: vouch(*known)._replace(transaction=None))


def pythons_verifications_outlive_markers(patch: Patch) -> None:
    patch.setattr(Partition, "discard_verification", lambda *_: None)


def python_ignores_unreported_markers(patch: Patch) -> None:
    def find(lender: Lender, producer_id: int) -> object:
        return lender._derived.transactions.find(producer_id)

    patch.setattr(Lender, "find_transaction", find)


def the_commit_of_markers_is_not_awaited(patch: Patch) -> None:
    def expect(*_: object) -> Any:
        return asyncio.sleep(0, [])

    patch.setattr(TransactionLending, "_expect", expect)


MUTATIONS: dict[Mutation, str] = {
    nobody_asks_the_coordinator: "accepted after its marker",
    a_permit_covers_all_partitions: "outside its transaction",
    a_permit_outlives_markers_and_loans: "accepted after its marker",
    the_extension_believes_a_replaced_coordinator: "replaced coordinator",
    python_believes_a_replaced_coordinator: "replaced coordinator",
    a_loan_begins_without_the_last_markers: "replaced coordinator",
    pythons_verifications_outlive_markers: "after its marker",
    python_ignores_unreported_markers: "behind an uncommitted marker",
    the_commit_of_markers_is_not_awaited: "before its marker is committed",
}
"""Each mutation, with words of the violation that `ScriptedTransactions` must find."""
