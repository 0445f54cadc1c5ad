"""Lets the native extension begin and end transactions on lent logs, after one decision of Python.

    begin:  the extension holds a first batch, and asks a *question*
            -> Python asks the transaction's coordinator
            -> the connection gets a *permit* for all partitions of the transaction
    end:    Python builds the marker -> the extension appends it to all logs of this broker
            -> one wake-up when all of them are committed

In protocol version 2, the coordinator learns of each partition from its leader. The question
therefore also names the partitions to which the producer's previous transaction wrote on this
broker, including that of the group's offsets. The answer covers them too, so a broker asks once,
whether a batch or the offsets come first. The partitions that stay unused get no marker.

The extension chooses no error. If the coordinator refuses, the request returns to Python, which
asks again. A marker that is fenced or a duplicate is also left to Python. The references are
`kafka.produce.transactional_produce` and `Partition.end_transaction`. Next:
`first_batch_questions`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import uuid
from collections.abc import Awaitable, Callable, Sequence, Set
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate_broker.core.partition.hosted import Host
from quorate_broker.core.partition.partition import MARKER_MS, Partition
from quorate_broker.core.partition.transaction_table import RAISES_EPOCH
from quorate_broker.core.partition.verifications import Verification
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions.transaction import Place
from quorate_broker.core.wire import transaction_marker
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.interfaces.kafka.produce.transactional_produce import ADDS_SINCE_VERSION
from quorate_broker.runtime.coordinators.groups import GroupCoordinators
from quorate_broker.runtime.coordinators.transaction_messages import (
    Confirmation,
    EndTransaction,
    Results,
    VerifyTransaction,
    Write,
)
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_native import Borrower, Question

MAX_PRODUCERS = 2_000
"""The number of producers whose last partitions are remembered."""

Confirm = Callable[[VerifyTransaction], Awaitable[Confirmation]]
Name = tuple[str, int]
Expected = dict[Name, Verification | None]
"""A producer's usual partitions. Python appends offsets, so their partition has a verification."""


class Permit(NamedTuple):
    """Allows one connection to begin a producer's transaction on these partitions.

    A log ignores the permit if its loan began after `asked_at`, or if it has ended a transaction of
    the producer since then. It also ignores the permit if the producer's last marker came from a
    coordinator with a higher epoch.
    """

    asked_at: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    partitions: Sequence[Name]


@dataclass(slots=True)
class _Led:
    """A partition that this broker leads, with its group coordinator if it stores offsets."""

    place: Place
    partition: Partition
    host: Host | None


@dataclass(slots=True)
class _Usual:
    """The partitions of this broker that got a producer's last markers."""

    next_epoch: int
    places: Sequence[Place]
    answer: tuple[str, Permit] | None = None
    """The transactional id, and the permit that came with the last answer since those markers.
    The logs judge whether it still holds, as they do for the permit of a connection."""


@dataclass(eq=False, kw_only=True)
class TransactionLending:
    """Writes markers to lent logs, and remembers the usual partitions of each producer."""

    node_id: int
    clock: ClusterClock
    controller: Controller
    replica_manager: ReplicaManager
    groups: GroupCoordinators
    borrower: Borrower

    def __post_init__(self) -> None:
        self._numbers = itertools.count()
        self._writing: dict[int, asyncio.Future[list[tuple[int, int]]]] = {}
        self._usual: BoundedMap[int, _Usual] = BoundedMap(MAX_PRODUCERS)

    def take_ended_markers(self) -> None:
        for number, failures in self.borrower.take_ended_markers():
            if (written := self._writing.pop(number, None)) is not None and not written.done():
                written.set_result(failures)

    # -- first batches

    def find_permit(self, question: Question) -> Permit | None:
        """Returns the permit of an earlier answer, if it covers the question."""
        usual = self._usual.get(question.producer_id)
        if usual is None or usual.answer is None or question.version < ADDS_SINCE_VERSION:
            return None
        transactional_id, permit = usual.answer
        asked = question.transactional_id, question.producer_epoch
        is_same = asked == (transactional_id, permit.producer_epoch)
        return permit if is_same and set(question.partitions).issubset(permit.partitions) else None

    async def add_with_usual(self, asked: VerifyTransaction, confirm: Confirm) -> Confirmation:
        """Adds the producer's usual partitions to the request, and passes it to `confirm`.

        That is `TransactionCoordinators.confirm`. It is an argument, because the dependency is a
        real cycle: the coordinators write their markers through this class.
        """
        producer = ProducerIdAndEpoch(asked.producer_id, asked.producer_epoch)
        asked_at = self.borrower.take_moment()
        usual = self._usual.get(asked.producer_id)
        expected = self._list_expected(usual, producer, asked.partitions) if usual else {}
        if usual is None or not expected:
            return await confirm(asked)
        asked = msgspec.structs.replace(asked, expected=tuple(expected), node_id=self.node_id)
        answer = await confirm(asked)
        permit = Permit(asked_at, *producer, answer.coordinator_epoch, answer.partitions)
        # The question may have waited for the previous transaction's markers.
        self._usual.get(asked.producer_id, usual).answer = asked.transactional_id, permit
        confirm_listed(expected, answer)
        return answer

    def _list_expected(
        self, usual: _Usual, producer: ProducerIdAndEpoch, named: Sequence[Name]
    ) -> Expected:
        if producer.epoch < usual.next_epoch:  # a late request must not replace a verification
            return {}
        topics = self.controller.image.topics_by_id
        known = set(named)
        expected = Expected()
        for topic_id, index in usual.places:
            topic = topics.get(topic_id)
            if topic is None or (topic.name, index) in known:
                continue
            expected[topic.name, index] = None
            if topic.internal and (led := self._find_led((topic_id, index))) is not None:
                with contextlib.suppress(KafkaError):  # TxnOffsetCommit will get the same error
                    expected[topic.name, index] = led.partition.begin_verification(producer)
        return expected

    def _find_led(self, place: Place) -> _Led | None:
        if (partition := self._find_plain_leader(*place)) is not None:
            return _Led(place, partition, None)
        host = self.groups.find_host_on(*place)
        partition = None if host is None else host.active_partition
        return None if partition is None else _Led(place, partition, host)

    def _find_plain_leader(self, topic_id: uuid.UUID, index: int) -> Partition | None:
        """Return a partition that this broker leads, unless a coordinator or a mirror has a say in
        its markers. The partition's state may lack the native extension's appends."""
        topic = self.controller.image.topics_by_id.get(topic_id)
        if topic is None or topic.internal or not topic.is_writable:
            return None
        partition = self.replica_manager.peek(topic_id, index)
        is_plain = partition is not None and partition.is_leader and not partition.state.is_fenced
        return partition if is_plain else None

    # -- markers

    def _list_needed(self, asked: EndTransaction) -> list[tuple[Place, _Led | None]]:
        """Returns the partitions that need the marker."""
        found = [(place, self._find_led(place)) for place in asked.partitions]
        if not asked.optional:
            return found
        optional = {(it.int, index) for it, index in asked.optional}  # hashing a UUID is slow
        permitted = [led for (it, index), led in found if led and (it.int, index) in optional]
        unused = self.list_unused(permitted, asked.marker, asked.version)
        return [(place, led) for place, led in found if not (led and led.partition in unused)]

    def list_unused(
        self, led: Sequence[_Led], marker: TransactionMarker, version: int
    ) -> Set[Partition]:
        """Returns the partitions on which the producer has begun nothing. No batch can follow,
        because the permits end first."""
        self._end_permits(led, marker, version)
        partitions = [one.partition for one in led]
        producer_id = marker.producer_id
        return {one for one in partitions if not one.state.has_open_transaction(producer_id)}

    def _end_permits(self, led: Sequence[_Led], marker: TransactionMarker, version: int) -> None:
        loans = [loan.id for one in led if (loan := one.partition.state.loan) is not None]
        next_epoch = marker.producer_epoch if version >= RAISES_EPOCH else None
        self.borrower.end_permits(loans, marker.producer_id, next_epoch)
        for leader in led:
            if leader.host is not None:
                leader.partition.discard_verification(marker, version)

    async def write_markers(self, asked: EndTransaction, write_other: Write) -> Results:
        """Writes the marker to all lent logs at once, and calls `write_other` for the rest. Leaves
        out the optional partitions on which the producer has begun nothing."""
        needed = self._list_needed(asked)
        marker = asked.marker
        version = asked.version
        places = [place for place, _ in needed]
        lent = [(led, it.id) for _, led in needed if led and (it := led.partition.state.loan)]
        raises_epoch = version >= RAISES_EPOCH
        if raises_epoch:
            usual = _Usual(marker.producer_epoch, [led.place for led, _ in lent])
            self._usual.put_last(marker.producer_id, usual)
        if not lent:
            return await write_other(places)
        number = next(self._numbers)
        loans = [loan for _, loan in lent]
        raw = transaction_marker.build(marker, self.clock.wall_ms())
        refused = set(self.borrower.append_markers(number, loans, raw, raises_epoch, MARKER_MS))
        if len(refused) == len(lent):
            return await write_other(places)
        written = self._expect(number)
        errors = Results()
        taken = [one for at, one in enumerate(lent) if at not in refused] if refused else lent
        for led, loan_id in taken:
            led.partition.discard_verification(marker, version)
            if led.host is not None:
                led.host.apply_marker(marker, self.borrower.find_last_index(loan_id))
        if len(taken) < len(places):
            done = {led.place for led, _ in taken}
            errors = await write_other([place for place in places if place not in done])
        return errors | {lent[at][0].place: KafkaError(ErrorCode(it)) for at, it in await written}

    def _expect(self, number: int) -> Awaitable[list[tuple[int, int]]]:
        """Returns the position and error code of each failed marker, once all have a result."""
        assert number not in self._writing, "two requests for markers have the same number"
        written = self._writing[number] = asyncio.get_running_loop().create_future()
        return written


def confirm_listed(expected: Expected, answer: Confirmation) -> None:
    """Lets the producer commit offsets on the expected partitions that the answer lists."""
    for name, verification in expected.items():
        if verification is not None and name in answer.partitions:
            with contextlib.suppress(KafkaError):  # TxnOffsetCommit then asks on its own
                verification.confirm(answer.coordinator_epoch)
