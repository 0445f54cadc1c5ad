"""Producers that write in transactions, and a consumer in `read_committed` (invariant K).

A value begins with the name of its transaction. `Ledger` records how each transaction ended, as far
as its producer knows, and checks what consumers read:

- isolation: no value is read before its commit was requested, and no aborted value is read;
- atomicity: at the end all values of a transaction can be read, in the order in which they were
  written, or none of them;
- each transaction commits its number as the offset of a group, and that offset always names the
  last transaction that can be read;
- no producer writes after another one has taken over its transactional id;
- no transaction stays open: at the end, consumers in `read_committed` reach the end of the log.

Half of the producers use transaction version 1, the others version 2 (KIP-890). Next: `clients`.
"""

from __future__ import annotations

import asyncio
import enum
from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.batch import Record
from quorate_broker.core.wire.messages import (
    add_offsets_to_txn,
    add_partitions_to_txn,
    end_txn,
    find_coordinator,
    init_producer_id,
    offset_fetch,
    txn_offset_commit,
)
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.kafka_client import (
    committed_records,
    fetch_request,
    produce_request,
)
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.clock import EPOCH_MS
from quorate_testkit.broker.simulation.whole.clients import TROUBLE, Client, Refused

TRANSACTIONAL = "x"
"""The topic of the transactions."""
PARTITIONS = 2
_TIMEOUT_MS = 5_000
_GROUP, _TRANSACTION = 0, 1
"""The key types of a FindCoordinator request."""


class Fate(enum.Enum):
    """How a transaction ended."""

    OPEN = "its commit was not requested"
    ENDING = "its commit was requested"
    COMMITTED = "it was committed"
    ABORTED = "it was aborted"


class Ledger:
    """The transactions of all producers."""

    def __init__(self) -> None:
        self._fates: dict[bytes, Fate] = {}
        self._values: dict[bytes, list[tuple[int, bytes]]] = defaultdict(list)
        """The partition and value of each acknowledged record, by transaction."""

    def was_written(self, partition: int, value: bytes) -> None:
        self._values[_transaction(value)].append((partition, value))

    def has_become(self, transaction: bytes, fate: Fate) -> None:
        self._fates[transaction] = fate

    def was_read(self, value: bytes) -> None:
        fate = self._fates[_transaction(value)]
        must(fate in (Fate.ENDING, Fate.COMMITTED), f"K: {value!r} is read, but {fate.value}")

    def committed(self) -> frozenset[bytes]:
        return frozenset(name for name, fate in self._fates.items() if fate is Fate.COMMITTED)

    def as_of(self, committed: frozenset[bytes]) -> Ledger:
        """The ledger of a backup that began when only these transactions were committed."""
        earlier = Ledger()
        earlier._values = self._values
        earlier._fates = self._fates | dict.fromkeys(self.committed() - committed, Fate.ENDING)
        return earlier

    def goes_on(self, producer: str, offset: int) -> None:
        """Checks the offset that a restarted producer gets, which names its last transaction."""
        fates = {
            _split(transaction)[1]: fate
            for transaction, fate in self._fates.items()
            if _split(transaction)[0] == producer
        }
        committed = [number for number, fate in fates.items() if fate is Fate.COMMITTED]
        must(offset >= max(committed, default=-1), f"K: {producer} is at {offset}: {fates}")
        is_fine = offset < 0 or fates[offset] in (Fate.ENDING, Fate.COMMITTED)
        must(is_fine, f"K: {producer} is at {offset}: {fates}")

    def judge(self, found: dict[int, list[bytes]], offsets: dict[str, int]) -> None:
        """Runs the final check. `found` has the values of each partition in order, and `offsets`
        has the committed offset of each producer."""
        last = dict.fromkeys(offsets, -1)
        for values in found.values():
            for value in values:
                name, number = _split(_transaction(value))
                last[name] = max(last[name], number)
        must(last == offsets, f"K: the last transactions are {last}, and the offsets {offsets}")
        self.judge_values(found)

    def judge_values(self, found: dict[int, list[bytes]]) -> None:
        for transaction, fate in self._fates.items():
            read = [
                (partition, value)
                for partition, values in found.items()
                for value in values
                if _transaction(value) == transaction
            ]
            is_whole = sorted(read) == sorted(self._values[transaction])
            must(
                is_whole if fate is Fate.COMMITTED else not read or is_whole,
                f"K: {transaction!r}: {fate.value}, {read} is read of {self._values[transaction]}",
            )
        for values in found.values():
            _must_be_in_order(values)


def _transaction(value: bytes) -> bytes:
    return value.partition(b":")[0]


def _split(transaction: bytes) -> tuple[str, int]:
    """Splits a transaction's name into its producer's name and its number."""
    name, _, number = transaction.decode().rpartition("-")
    return name, int(number)


def _must_be_in_order(values: Iterable[bytes]) -> None:
    last: dict[str, tuple[int, int]] = defaultdict(lambda: (-1, -1))
    for value in values:
        transaction, _, place = value.partition(b":")
        name, number = _split(transaction)
        now = number, int(place)
        must(now > last[name], f"K: {value!r} is read behind {last[name]}")
        last[name] = now


class TransactionalProducer(Client):
    """A producer that restarts with the same transactional id after each non-retriable error."""

    def __init__(self, *arguments: Any, ledger: Ledger, version: int) -> None:
        super().__init__(*arguments)
        self.acked_us = -1
        """When the latest committed transaction began."""
        self._ledger = ledger
        self._version = version
        self._producer: ProducerIdAndEpoch | None = None
        self._sequences = [0] * PARTITIONS
        self._coordinators: dict[int, int] = {}
        self._made = 0

    async def run(self) -> None:
        while not self.is_stopped:
            try:
                if self._producer is None:
                    await self._init()
                await self._transact()
            except Refused as refused:
                self.cluster.seen[f"transaction refused: {refused}"] += 1
                self._producer = None
            await self.pause()

    async def _init(self) -> None:
        request = init_producer_id.InitProducerIdRequest(
            transactional_id=self.name, transaction_timeout_ms=_TIMEOUT_MS
        )
        found = await self._coordinate(request, 4)
        self._producer = ProducerIdAndEpoch(found.producer_id, found.producer_epoch)
        self._sequences = [0] * PARTITIONS
        self._ledger.goes_on(self.name, await self.position())

    async def position(self) -> int:
        """Returns the committed offset, which is the number of the last transaction."""
        topic = offset_fetch.OffsetFetchRequestTopic(name=TRANSACTIONAL, partition_indexes=[0])
        request = offset_fetch.OffsetFetchRequest(
            group_id=self.name, topics=[topic], require_stable=True
        )
        found = await self._coordinate(request, 7, _GROUP)
        offset: int = found.topics[0].partitions[0].committed_offset
        return offset

    async def _commit_offset(self, offset: int) -> None:
        """Commits the offset within the current transaction."""
        assert self._producer is not None
        if self._version == 1:
            adding = add_offsets_to_txn.AddOffsetsToTxnRequest(
                transactional_id=self.name,
                producer_id=self._producer.producer_id,
                producer_epoch=self._producer.epoch,
                group_id=self.name,
            )
            await self._coordinate(adding, 3)
        partition = txn_offset_commit.TxnOffsetCommitRequestPartition(committed_offset=offset)
        topic = txn_offset_commit.TxnOffsetCommitRequestTopic(
            name=TRANSACTIONAL, partitions=[partition]
        )
        request = txn_offset_commit.TxnOffsetCommitRequest(
            transactional_id=self.name,
            group_id=self.name,
            producer_id=self._producer.producer_id,
            producer_epoch=self._producer.epoch,
            topics=[topic],
        )
        await self._coordinate(request, 5 if self._version == 2 else 3, _GROUP)

    async def begin(self, partitions: Iterable[int]) -> None:
        """Begins a transaction with a record for each of these partitions, and with an offset."""
        if self._producer is None:
            await self._init()
        made = self._made
        name = f"{self.name}-{made}".encode()
        self._made += 1
        self._ledger.has_become(name, Fate.OPEN)
        for number, partition in enumerate(partitions):
            await self._write(partition, name + b":%d" % number)
        await self._commit_offset(made)

    async def end(self, committed: bool) -> None:
        name = f"{self.name}-{self._made - 1}".encode()
        if committed:
            self._ledger.has_become(name, Fate.ENDING)
        await self._end(committed)
        self._ledger.has_become(name, Fate.COMMITTED if committed else Fate.ABORTED)
        self.cluster.seen[f"transaction {'committed' if committed else 'aborted'}"] += 1

    async def _transact(self) -> None:
        began_us = self.cluster.scheduler.now_us
        count = self._dice.randint(1, 3)
        await self.begin(self._dice.randrange(PARTITIONS) for _ in range(count))
        committed = self._dice.random() < 0.7
        await self.end(committed)
        if committed:
            self.acked_us = max(self.acked_us, began_us)
        if self._dice.random() < 0.1:
            await self._take_over()

    async def _write(self, partition: int, value: bytes) -> None:
        """Sends the batch until it is acknowledged."""
        assert self._producer is not None
        if self._version == 1:
            await self._add(partition)
        while True:
            sequence = self._sequences[partition]
            code = await self._produce(self._producer, partition, sequence, value)
            if code == 0:
                break
            if code is not None and not ErrorCode(code).retriable:
                raise Refused(f"Produce: {ErrorCode(code).name}")
            self.invalidate_leader(TRANSACTIONAL, partition)
            await self.pause()
        self._sequences[partition] += 1
        self._ledger.was_written(partition, value)

    async def _add(self, partition: int) -> None:
        assert self._producer is not None
        topic = add_partitions_to_txn.AddPartitionsToTxnTopic(
            name=TRANSACTIONAL, partitions=[partition]
        )
        request = add_partitions_to_txn.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self._producer.producer_id,
            v3_and_below_producer_epoch=self._producer.epoch,
            v3_and_below_topics=[topic],
        )
        await self._coordinate(request, 3)

    async def _produce(
        self, producer: ProducerIdAndEpoch, partition: int, sequence: int, value: bytes
    ) -> int | None:
        """Returns the error code, or None if the record may or may not be in the log."""
        content = batch.build(
            [Record(None, value)],
            timestamp_ms=EPOCH_MS + self.cluster.scheduler.now_us // 1_000,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            base_sequence=sequence,
            attributes=batch.TRANSACTIONAL,
        )
        request = produce_request(TRANSACTIONAL, content, partition=partition)
        request.transactional_id = self.name
        try:
            leader = await self.leader(TRANSACTIONAL, partition)
            response = await self.ask(leader, request, 12 if self._version == 2 else 11)
        except (*TROUBLE, Refused):
            return None
        code: int = response.responses[0].partition_responses[0].error_code
        return code

    async def _end(self, committed: bool) -> None:
        assert self._producer is not None
        request = end_txn.EndTxnRequest(
            transactional_id=self.name,
            producer_id=self._producer.producer_id,
            producer_epoch=self._producer.epoch,
            committed=committed,
        )
        found = await self._coordinate(request, 5 if self._version == 2 else 3)
        if self._version == 2:
            self._producer = ProducerIdAndEpoch(found.producer_id, found.producer_epoch)
            self._sequences = [0] * PARTITIONS

    async def _take_over(self) -> None:
        """Starts a new instance of the producer, and checks that the old one is fenced."""
        before, partition = self._producer, self._dice.randrange(PARTITIONS)
        sequence = self._sequences[partition]
        assert before is not None
        await self._init()
        name = f"{self.name}-{self._made}".encode()
        self._made += 1
        self._ledger.has_become(name, Fate.OPEN)
        code = await self._produce(before, partition, sequence, name + b":0")
        must(code != 0, f"K: {before} writes {name!r}, but {self._producer} has taken over")
        self.cluster.seen["producer taken over"] += 1

    async def _coordinate(self, request: object, version: int, kind: int = _TRANSACTION) -> Any:
        """Returns the coordinator's response, retrying as often as needed. Raises Refused."""
        while True:
            try:
                if kind not in self._coordinators:
                    await self._find_coordinator(kind)
                response = await self.ask(self._coordinators[kind], request, version)
            except TROUBLE:
                self._coordinators.pop(kind, None)
                await self.pause()
                continue
            code = ErrorCode(_code_of(response))
            if code is ErrorCode.NONE:
                return response
            if not code.retriable:
                raise Refused(f"{type(request).__name__}: {code.name}")
            if code is not ErrorCode.CONCURRENT_TRANSACTIONS:
                self._coordinators.pop(kind, None)
            await self.pause(0.01, 0.1)

    async def _find_coordinator(self, kind: int) -> None:
        request = find_coordinator.FindCoordinatorRequest(key=self.name, key_type=kind)
        found = await self.ask(self.anybody(), request, 2)
        if found.error_code:
            await self.pause()
            raise TimeoutError
        self._coordinators[kind] = found.node_id


def _code_of(response: Any) -> int:
    """Returns the error code of a response that covers a single item."""
    code: int = getattr(response, "error_code", 0)
    for topic in getattr(response, "results_by_topic_v3_and_below", ()):
        code = code or topic.results_by_partition[0].partition_error_code
    for topic in getattr(response, "topics", ()):
        code = code or topic.partitions[0].error_code
    return code


class CommittedReader(Client):
    """A `read_committed` consumer of all partitions."""

    def __init__(self, *arguments: Any, ledger: Ledger) -> None:
        super().__init__(*arguments)
        self._ledger = ledger

    async def run(self) -> None:
        positions = [0] * PARTITIONS
        while not self.is_stopped:
            partition = self._dice.randrange(PARTITIONS)
            found = await self._fetch(partition, positions[partition])
            if found is not None:
                positions[partition] = found[1]
            await self.pause()

    async def read_all(self) -> dict[int, list[bytes]]:
        """The values of each partition, once all transactions have ended."""
        return {partition: await self._read(partition) for partition in range(PARTITIONS)}

    async def _read(self, partition: int) -> list[bytes]:
        values: list[bytes] = []
        offset, is_at_end = 0, False
        while not is_at_end:
            found = await self._fetch(partition, offset)
            if found is None:
                await asyncio.sleep(0.1)
                continue
            some, offset, is_at_end = found
            values += some
        return values

    async def _fetch(self, partition: int, offset: int) -> tuple[list[bytes], int, bool] | None:
        """Returns the values, the next offset, and whether that offset is the end of the log."""
        request = fetch_request(TRANSACTIONAL, offset, partition, max_wait_ms=200)
        request.isolation_level = 1
        try:
            leader = await self.leader(TRANSACTIONAL, partition)
            response = await self.ask(leader, request, 11)
        except (*TROUBLE, Refused):
            self.invalidate_leader(TRANSACTIONAL, partition)
            return None
        answer = response.responses[0].partitions[0]
        if answer.error_code:
            self.invalidate_leader(TRANSACTIONAL, partition)
            return None
        found, next_offset = committed_records(answer, offset)
        for value in found:
            self._ledger.was_read(value)
        self.cluster.seen["read in read_committed"] += len(found)
        return found, next_offset, next_offset == answer.high_watermark
