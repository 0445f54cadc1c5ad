"""Keeps the ledger while this broker leads `_tables`. Read next: `service`.

The leader serves one request at a time, and applies a record only after its commit. So the ledger
equals the committed log. After an append with an unknown outcome, it is loaded again.
"""

from __future__ import annotations

import asyncio
import uuid
from typing import NamedTuple

from quorate_broker.core.metadata.topics.topic_names import TABLES_TOPIC
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.records import Record
from quorate_broker.features.tables import calls
from quorate_broker.features.tables.rules.ledger import Ledger
from quorate_broker.interfaces.kafka.context import Context
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import Pacer

COMMIT_TIMEOUT_MS = 3_000
_CHUNK_BYTES = 64 << 10
"""The log is loaded in steps of this size, and other work runs between them."""
_NO_LOAN_MS = 60_000
"""After each request, the log is not lent to the native extension for this long."""

Term = tuple[uuid.UUID, int]
"""The topic's id and the Raft term."""


class _Loaded(NamedTuple):
    term: Term
    ledger: Ledger


class LedgerLeader:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._loaded: _Loaded | None = None
        self._turn = asyncio.Lock()

    async def serve(self, request: calls.Request) -> object:
        """Answer a request after its records are committed. Raises KafkaError."""
        partition, term = self._find()
        await partition.confirm_leadership()
        async with self._turn:
            if self._loaded is None or self._loaded.term != term:
                self._loaded = _Loaded(term, await self._load(term))
            loaded = self._loaded
            now_ms = self._context.clock.wall_ms()
            match request:
                case calls.Summarize():
                    return loaded.ledger.summarize(now_ms)
                case calls.Load():
                    return loaded.ledger.pointers.get(request.topic_id)
                case calls.Move():
                    records = loaded.ledger.decide_move(request)
                case calls.Note():
                    records = loaded.ledger.decide_note(request, now_ms)
            if records:
                await self._append(loaded, records, now_ms)
            return records is not None

    def forget(self) -> None:
        self._loaded = None

    async def _append(self, loaded: _Loaded, records: list[Record], now_ms: int) -> None:
        built = batch.build(records, timestamp_ms=now_ms)
        partition, _ = self._find(loaded.term)
        self._loaded = None
        await partition.append(memoryview(built), batch.parse_header(built), -1, COMMIT_TIMEOUT_MS)
        for record in records:
            loaded.ledger.apply(record)
        self._loaded = loaded

    def _find(self, expected: Term | None = None) -> tuple[Partition, Term]:
        """Return the partition and its term. Raises KafkaError unless this broker leads it.

        The log is taken back from the native extension, because its end would otherwise be unknown.
        """
        topic = self._context.image.topics.get(TABLES_TOPIC)
        partition = self._context.partition(topic.id, 0) if topic else None
        if partition is not None and partition.is_leader:
            partition.pause_loans(_NO_LOAN_MS)
        if topic is not None and partition is not None and partition.is_leader:
            term = topic.id, partition.state.term
            if expected in (None, term):
                return partition, term
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{TABLES_TOPIC} is changing its leader")

    async def _load(self, term: Term) -> Ledger:
        partition, _ = self._find(term)
        end = partition.state.next_offset
        await _wait_for_commit(partition, end)
        ledger = Ledger()
        offset = partition.state.start_offset
        pacer = Pacer()
        while offset < end:
            if (loading := partition.prefetch(offset, _CHUNK_BYTES)) is not None:
                await loading
            partition, _ = self._find(term)
            buffers = partition.scan(max(offset, partition.state.start_offset), _CHUNK_BYTES, end)
            if not buffers:
                break
            offset = batch.parse_header(buffers[-1]).next_offset
            _replay(b"".join(buffers), ledger)
            await pacer.pause()
            partition, _ = self._find(term)
        return ledger


async def _wait_for_commit(partition: Partition, offset: int) -> None:
    changes = waiting.Changes()
    partition.add_waiter(changes.notify)
    try:
        timeout_s = COMMIT_TIMEOUT_MS / 1000
        if not await changes.until(lambda: partition.state.high_watermark >= offset, timeout_s):
            message = f"most replicas of {TABLES_TOPIC} are behind: see `quorate status`"
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message)
    finally:
        partition.remove_waiter(changes.notify)


def _replay(batches: bytes, ledger: Ledger) -> None:
    for at, header in batch.headers(batches):
        if not (header.is_control or header.is_internal):
            for record in batch.records(batches, at):
                ledger.apply(record)
