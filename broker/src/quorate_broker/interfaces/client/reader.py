"""Fetches and decodes the records at a tracker's positions.

Each leader has at most one fetch in flight, in a background task, so a slow or idle leader does
not delay the others. The partition that has waited longest comes first in each fetch.
"""

from __future__ import annotations

import asyncio
import bisect
import functools
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple, cast

import msgspec

from quorate_broker.core.wire import batch, compression, record_stream, records
from quorate_broker.core.wire.messages import fetch
from quorate_broker.core.wire.record_stream import LargeRecords, Outline
from quorate_broker.core.wire.records import Content, Headers, Record
from quorate_broker.core.wire.transaction_outcomes import mark_transactions
from quorate_broker.interfaces.client import fetches, offsets
from quorate_broker.interfaces.client.gateway import (
    BACKOFF_S,
    Gateway,
    Partition,
    Positions,
    TopicIds,
    check,
    is_temporary,
)
from quorate_broker.interfaces.client.group import Spawn
from quorate_broker.interfaces.client.tracker import Tracker
from quorate_broker.shared.errors import ErrorCode, KafkaError

FETCH_BYTES = 1 << 20
PARTITION_FETCH_BYTES = 256 << 10
"""A partition gets this much of a fetch, or more if the fetch has only a few partitions."""
POLL_BYTES = 8 << 20
"""A poll decodes no further records after this much memory. The rest is fetched again."""
MAX_BATCH_BYTES = 256 << 20
"""The maximum size of a batch after decompression."""
RECORD_OVERHEAD_BYTES = 200
RESPONSE_MS = 50
"""How much longer than its fetches a poll waits. A later response goes to the next poll."""


class SetAside(Exception):
    """`Reader.split` will deliver the rest of its batch in another way, so the poll ends there."""


class Fetched(msgspec.Struct, frozen=True, gc=False):
    topic: str
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Headers

    @property
    def size(self) -> int:
        return measure([self])


class Run(NamedTuple):
    """Records that follow each other in one batch. A run is never empty."""

    partition: Partition
    records: list[Record]
    base_offset: int = 0
    base_ms: int = 0
    append_ms: int = -1
    """The time of all records, if the batch has LogAppendTime."""

    def count_before(self, offset: int) -> int:
        delta = offset - self.base_offset
        return bisect.bisect_left(self.records, delta, key=lambda record: record.offset_delta)

    def offset_at(self, index: int) -> int:
        return self.base_offset + self.records[index].offset_delta

    def cut(self, start: int, end: int) -> Run | None:
        """Return the records between two indexes, if there are any."""
        if end - start == len(self.records):
            return self
        return self._replace(records=self.records[start:end]) if start < end else None

    def place(self) -> list[Fetched]:
        (topic, number), listed, base_offset, base_ms, append_ms = self
        return [
            Fetched(
                topic,
                number,
                base_offset + record.offset_delta,
                append_ms if append_ms >= 0 else base_ms + record.timestamp_delta,
                record.key,
                record.value,
                record.headers,
            )
            for record in listed
        ]


def flatten(runs: Iterable[Run]) -> list[Fetched]:
    return [*itertools.chain.from_iterable(map(Run.place, runs))]


def measure(found: Sequence[Content]) -> int:
    """Return the approximate memory of records."""
    size = RECORD_OVERHEAD_BYTES * len(found)
    for record in found:
        size += len(record.key or b"") + len(record.value or b"")
        if record.headers:
            for name, value in record.headers:
                size += RECORD_OVERHEAD_BYTES + len(name) + len(value or b"")
    return size


class _InFlight(NamedTuple):
    positions: Positions
    ids: TopicIds
    task: asyncio.Task[fetches.Answers | Exception]


class Reader:
    """Its owner calls the tracker's `follow` and `find_positions` before each poll."""

    def __init__(self, gateway: Gateway, tracker: Tracker, spawn: Spawn) -> None:
        self.limit_bytes = POLL_BYTES
        """A poll begins no further batch after this much memory. It also scales the fetches."""
        self.min_bytes = 1
        """Kafka's `fetch.min.bytes`, for the fetches that the next poll begins."""
        self.polled_bytes = 0
        """The memory of all records that polls have returned."""
        self.epochs: dict[Partition, int] = {}
        """The leader epoch of the last batch that a poll has passed in each partition."""
        self._gateway = gateway
        self._tracker = tracker
        self._spawn = spawn
        self._in_flight: dict[int, _InFlight] = {}
        self._served: dict[Partition, int] = {}
        self._turns = itertools.count(1)
        self._failing_since_ms: dict[Partition, int] = {}

    def close(self) -> None:
        while self._in_flight:
            self._in_flight.popitem()[1].task.cancel()

    async def poll(self, wait_ms: int, paused: Collection[Partition] = ()) -> list[Fetched]:
        """Like `poll_runs`, for an owner that needs the place of each record."""
        return flatten(await self.poll_runs(wait_ms, paused))

    async def poll_runs(self, wait_ms: int, paused: Collection[Partition] = ()) -> list[Run]:
        """Return the next records, and move the positions past them.

        Raises a temporary error only if it lasts for the gateway's `retry_ms` without any record.
        """
        self._start_fetches(wait_ms, paused)
        if tasks := [one.task for one in self._in_flight.values()]:
            timeout_s = (wait_ms + RESPONSE_MS) / 1000
            await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.sleep(wait_ms / 1000)
        done = [leader for leader, one in self._in_flight.items() if one.task.done()]
        finished = [self._in_flight.pop(leader) for leader in done]
        for request in finished:
            await self._handle_errors(request)
        answers = [answer for one in finished for answer in self._still_valid(one)]
        found = self._take([(one, data) for one, data in answers if not data.error_code])
        if found:
            self._failing_since_ms.clear()
        return found

    def split(
        self, partition: Partition, header: batch.BatchHeader, payload: memoryview
    ) -> Iterator[Run]:
        """Yield the records of a batch. A subclass may read past those that are too large."""
        return _split_within_limit(partition, header, payload)

    def _start_fetches(self, wait_ms: int, paused: Collection[Partition]) -> None:
        tracker = self._tracker
        for partition in self._failing_since_ms.keys() - {*tracker.positions, *tracker.pending}:
            del self._failing_since_ms[partition]
        for partition in tracker.pending:
            self._fail(
                [partition],
                KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, f"{partition} has no leader"),
            )
        by_leader: dict[int, Positions] = {}
        for partition in sorted(tracker.positions, key=self._priority):
            leaders = tracker.topics[partition.topic].leaders
            if partition not in paused and partition.number < len(leaders):
                by_leader.setdefault(leaders[partition.number], {})[partition] = tracker.positions[
                    partition
                ]
        for leader in by_leader.keys() - self._in_flight.keys():
            positions = by_leader[leader]
            ids = tracker.ids
            task = self._spawn(self._fetch(leader, positions, ids, wait_ms))
            self._in_flight[leader] = _InFlight(positions, ids, task)

    def _priority(self, partition: Partition) -> tuple[int, Partition]:
        return self._served.get(partition, 0), partition

    async def _fetch(
        self, leader: int, positions: Positions, ids: TopicIds, wait_ms: int
    ) -> fetches.Answers | Exception:
        gateway = self._gateway
        is_stable = self._tracker.start.read_committed
        share_bytes = max(PARTITION_FETCH_BYTES, FETCH_BYTES // len(positions))
        request = fetches.build_request(positions, ids, share_bytes, is_stable)
        request.min_bytes = self.min_bytes
        request.max_bytes = min(FETCH_BYTES, self.limit_bytes // 4)
        request.max_wait_ms = wait_ms
        has_failed = not self._failing_since_ms.keys().isdisjoint(positions)
        backoff_s = BACKOFF_S if has_failed else 0
        await asyncio.sleep(max(gateway.throttle_ms(leader) / 1000, backoff_s))
        try:
            return fetches.split(await gateway.ask(leader, request, wait_ms=wait_ms), ids)
        except Exception as error:  # noqa: BLE001 - `poll` raises it in the owner's task
            return error

    def _still_valid(self, finished: _InFlight) -> fetches.Answers:
        """Omit the partitions whose position or topic has changed during the fetch."""
        answers = finished.task.result()
        positions = self._tracker.positions
        ids = self._tracker.ids
        return [
            (partition, data)
            for partition, data in ([] if isinstance(answers, Exception) else answers)
            if positions.get(partition) == finished.positions[partition]
            and ids[partition.topic] == finished.ids[partition.topic]
        ]

    async def _handle_errors(self, finished: _InFlight) -> None:
        if isinstance(result := finished.task.result(), Exception):
            self._fail(finished.positions, result)
        for partition, data in self._still_valid(finished):
            if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                await self._tracker.recover(self._gateway, partition, offsets.EARLIEST)
                continue
            try:
                check(data.error_code, f"topic {partition.topic}")
            except KafkaError as error:
                self._fail([partition], error)
            else:
                self._failing_since_ms.pop(partition, None)

    def _fail(self, partitions: Collection[Partition], error: Exception) -> None:
        if not isinstance(error, KafkaError) or not is_temporary(error):
            raise error
        now_ms = self._gateway.clock.monotonic_ms()
        for partition in partitions:
            self._gateway.expire_topic(partition.topic)
            if (
                now_ms - self._failing_since_ms.setdefault(partition, now_ms)
                > self._gateway.retry_ms
            ):
                raise error

    def _take(self, answers: fetches.Answers) -> list[Run]:
        found: list[Run] = []
        before_bytes = self.polled_bytes
        positions = self._tracker.positions
        for partition, data in sorted(answers, key=lambda answer: self._priority(answer[0])):
            if data.records or positions[partition] >= data.last_stable_offset:
                self._served[partition] = next(self._turns)
            try:
                steps = _decode(partition, data, positions[partition], self.split)
                for run, next_offset, epoch in steps:
                    if run is not None:
                        found.append(run)
                        self.polled_bytes += measure(run.records)
                    if next_offset > positions[partition]:
                        positions[partition] = next_offset
                        self.epochs[partition] = epoch
                    size = self.polled_bytes - before_bytes
                    if size >= POLL_BYTES or (run is None and size >= self.limit_bytes):
                        return found
            except SetAside:
                break
            except KafkaError:
                if not found:  # otherwise, a later poll raises it
                    raise
        return found


def _refuse(outline: Outline, _large: LargeRecords) -> Record:
    raise records.RecordError(f"a record is too large: {outline.explain(MAX_BATCH_BYTES)}")


def _split_within_limit(
    partition: Partition, header: batch.BatchHeader, payload: memoryview
) -> Iterator[Run]:
    unpack = functools.partial(compression.decompressed, header.codec, payload, MAX_BATCH_BYTES)
    return split_batch(partition, header, unpack, _refuse)


def _decode(
    partition: Partition,
    data: fetch.PartitionData,
    first: int,
    split: Callable[
        [Partition, batch.BatchHeader, memoryview], Iterator[Run]
    ] = _split_within_limit,
) -> Iterator[tuple[Run | None, int, int]]:
    """Yield the records from the offset `first` on in steps, each with the offset after it and
    its leader epoch."""
    if not data.records:
        return
    stored = cast(memoryview, data.records)
    at = 0
    for header, payload, outcome in mark_transactions(
        stored, data.aborted_transactions or (), True
    ):
        try:
            if not batch.verify_crc(stored, header, at):
                raise records.RecordError("its checksum is wrong")
            is_hidden = header.is_control or outcome == "aborted" or not header.count
            for run in () if is_hidden else split(partition, header, payload):
                unread = run.cut(run.count_before(first), len(run.records))
                yield unread, run.offset_at(-1) + 1, header.leader_epoch
        except (compression.CompressionError, records.RecordError) as error:
            raise explain(partition, header, error) from None
        at += header.size
        yield None, header.next_offset, header.leader_epoch


def explain(partition: Partition, header: batch.BatchHeader, error: Exception) -> KafkaError:
    return KafkaError(
        ErrorCode.INVALID_RECORD,
        f"cannot decode the batch at offset {header.base_offset} of {partition}: {error}; "
        f"continue at offset {header.next_offset}",
    )


def decode_batch(
    partition: Partition, header: batch.BatchHeader, payload: memoryview
) -> Iterator[list[Fetched]]:
    """Yield the records in steps, none of which is empty. Raises CompressionError, RecordError."""
    return map(Run.place, _split_within_limit(partition, header, payload))


def split_batch(
    partition: Partition,
    header: batch.BatchHeader,
    unpack: Callable[[], Iterator[bytes]],
    shorten: Callable[[Outline, LargeRecords], Record],
) -> Iterator[Run]:
    """`unpack` decompresses the batch from its start. `shorten` gets each record that does not fit
    into memory, and can read it in pieces."""
    large = None
    bases = header.base_offset, header.base_timestamp, header.append_time_ms
    for step in filter(None, record_stream.in_steps(unpack(), header.count, MAX_BATCH_BYTES)):
        if isinstance(last := step[-1], Outline):  # a large record ends its step
            large = large or LargeRecords(unpack())
            step[-1] = shorten(last, large)
        yield Run(partition, cast("list[Record]", step), *bases)
