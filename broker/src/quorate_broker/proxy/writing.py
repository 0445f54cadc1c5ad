"""Writes the records of one HTTP request to the partitions of a topic.

Partitions are written concurrently. The batches for one partition are written in order, and after
an error the later batches are not written. While a partition has no leader, the batch is retried
until the timeout. As with a Kafka client without idempotence, a retry may write records twice.
Read next: `local` and `remote`, which append the batches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass

from quorate_broker.clock import Clock
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.port import ProxyRecord, RecordResult
from quorate_broker.wire import batch

Append = Callable[[int, bytearray], Awaitable[int]]
"""A function that appends one batch to a partition. It returns the base offset once a majority of
the replicas has the batch, or raises KafkaError."""

RETRY_SECONDS = 0.05
RETRIED = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_CONTROLLER,  # the batch was forwarded to a broker that is still starting
        ErrorCode.NETWORK_EXCEPTION,
        # the leader stopped responding, and a new leader may be elected
        ErrorCode.REQUEST_TIMED_OUT,
    }
)
"""Errors that are retried until the timeout."""
RETRIED_BRIEFLY = frozenset({ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_ENOUGH_REPLICAS})
"""Errors that are retried only for `BRIEF_RETRY_MS`. These errors often end quickly, because
another broker becomes the leader or a replica catches up. If an error lasts longer, the client
receives it."""
BRIEF_RETRY_MS = 1_000
RECORD_OVERHEAD_BYTES = 32
"""Upper limit of the encoding overhead of a record without headers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicWriter:
    """Writes the records of one request to a topic."""

    topic: str
    partitions: int
    max_batch_bytes: int
    """A record that does not fit into a batch of this size is refused."""
    target_batch_bytes: int
    """A batch does not exceed this size unless a single record does."""
    timeout_ms: int
    clock: Clock
    append: Append

    async def write(
        self, records: Sequence[ProxyRecord], places: Sequence[int]
    ) -> list[RecordResult]:
        """Append each record to its partition in `places`; return the results in record order."""
        placed: list[RecordResult | None] = [None] * len(records)
        async with asyncio.TaskGroup() as group:
            for partition in sorted(set(places)):
                mine = [i for i, place in enumerate(places) if place == partition]
                group.create_task(self._fill(partition, mine, records, placed))
        assert None not in placed, "every record must have a result"
        return [one for one in placed if one is not None]

    async def _fill(
        self,
        partition: int,
        mine: list[int],
        records: Sequence[ProxyRecord],
        placed: list[RecordResult | None],
    ) -> None:
        """Append the records with the indexes in `mine` to one partition, and store each record's
        result in `placed`."""
        error, reason = ErrorCode.NONE, None
        if partition >= self.partitions:
            error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            reason = f"{self.topic} has {self.partitions} partitions, numbered from 0"
        for chunk in _chunks(mine, records, self.target_batch_bytes):
            base = -1
            if error is ErrorCode.NONE:
                try:
                    base = await self._write(partition, [records[i] for i in chunk])
                except KafkaError as failed:
                    error, reason = failed.code, failed.message
            for position, i in enumerate(chunk):
                offset = base + position if error is ErrorCode.NONE else -1
                placed[i] = RecordResult(partition, offset, error, reason)

    async def _write(self, partition: int, records: Sequence[ProxyRecord]) -> int:
        built = batch.build(
            [
                batch.Record(record.key, record.value, offset_delta=i)
                for i, record in enumerate(records)
            ],
            timestamp_ms=self.clock.wall_ms(),
        )
        if len(built) > self.max_batch_bytes:
            raise KafkaError(
                ErrorCode.MESSAGE_TOO_LARGE,
                f"a batch of {len(built)} bytes exceeds the limit of {self.max_batch_bytes}: send "
                "smaller records, or raise max.message.bytes (flanking nodes: message.max.bytes)",
            )
        brief_until_ms, reason = self.clock.monotonic_ms() + BRIEF_RETRY_MS, ""
        try:
            async with asyncio.timeout(self.timeout_ms / 1000):
                while True:
                    try:
                        return await self.append(partition, built)
                    except KafkaError as error:
                        is_soon = self.clock.monotonic_ms() <= brief_until_ms
                        if error.code not in (RETRIED | RETRIED_BRIEFLY if is_soon else RETRIED):
                            raise
                        reason = f": {error.message}" if error.message else ""
                    await asyncio.sleep(RETRY_SECONDS)
        except TimeoutError:
            message = f"no leader acknowledged the records{reason}"
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message) from None


def _chunks(
    mine: Sequence[int], records: Sequence[ProxyRecord], max_bytes: int
) -> Iterator[list[int]]:
    """Split records into batches; a record that exceeds the limit gets a batch of its own."""
    chunk: list[int] = []
    size = batch.HEADER_SIZE
    for i in mine:
        needed = records[i].size + RECORD_OVERHEAD_BYTES
        if chunk and size + needed > max_bytes:
            yield chunk
            chunk, size = [], batch.HEADER_SIZE
        chunk.append(i)
        size += needed
    if chunk:
        yield chunk
