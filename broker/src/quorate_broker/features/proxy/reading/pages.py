"""Fills a page, which is the rendered records that one reader holds in memory.

A reader gets its next page only after the previous page has been sent. A page may use a fraction of
the node's free `Budget`, so slow readers make the pages of other readers smaller but do not stop
them. A record that is too large for memory gets a page of its own, and is rendered while it is
sent. Read next: `fetching`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, Self, cast

from quorate_broker.core.wire import batch, compression, record_stream, records
from quorate_broker.core.wire.messages import fetch
from quorate_broker.core.wire.record_stream import SHOWN_HEADERS
from quorate_broker.core.wire.transaction_outcomes import mark_transactions
from quorate_broker.features.proxy.payload import OTHER, Format, Refusal
from quorate_broker.features.proxy.reading import large_records
from quorate_broker.features.proxy.reading.rendering import NOT_JSON, Render
from quorate_broker.features.registry import decoding
from quorate_broker.interfaces.client.gateway import Partition, Positions, TopicIds
from quorate_broker.shared import pacing

MAX_PAGE_BYTES = 4 << 20
MIN_PAGE_BYTES = 16 << 10
MAX_HELD_BYTES = 48 << 20
"""The total size of pages at which reads are refused, unless the node has less memory."""
_RESERVE_BYTES = 16 << 20
"""Pages reach their least size this far below the limit, because each has room for one record."""
_PAGE_PARTS = 8
SHARED_BATCH_BYTES = 1 << 20
"""Only one reader of a node at a time goes further into a batch, because it may then need memory
for a large record, and for the window of a decompressor."""
MAX_RECORDS = 1_000_000
_SENT_BYTES = 64 << 10
"""The pieces of a large record are collected up to this size, because a piece may be tiny."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """What a reader asks for. A page exceeds `max_bytes` only if it has a single record."""

    render: Render
    render_large: large_records.RenderFields | None = None
    """None if the reader's format cannot hold a record that is too large for memory."""
    decoder: decoding.RecordDecoder | None = None
    separator: bytes = b","
    max_bytes: int = MAX_PAGE_BYTES
    max_records: int = MAX_RECORDS
    timeout_ms: int = 0
    """How long to wait for the first record."""
    read_committed: bool = False
    topic_ids: TopicIds | None = None
    """The read raises Recreated if one of these topics has another id."""


@dataclass(slots=True)
class Budget:
    """The memory of all pages of a node."""

    limit_bytes: int = MAX_HELD_BYTES
    held_bytes: int = 0
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Belongs to the reader that is beyond `SHARED_BATCH_BYTES` in its batch."""
    sending_large: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Belongs to the reader that is sent a large record. It keeps a decompressor for as long as its
    client takes, so it must not have the `turn`."""

    @property
    def record_bytes(self) -> int:
        """The maximum memory of a decoded record. Rendering it takes several times as much."""
        return max(record_stream.RECORD_BYTES, self.limit_bytes * 2 // 3)

    def fit(self, memory_bytes: int) -> None:
        """Apply the share of the node's memory, which changes with the node's limit."""
        self.limit_bytes = min(MAX_HELD_BYTES, memory_bytes)

    async def take_turn(self, size: int) -> None:
        """Acquire `turn` for a reader that holds `size` bytes meanwhile. Raises Refusal."""
        self.check()
        with self.holding(size):
            await self.turn.acquire()

    @property
    def page_bytes(self) -> int:
        shared_bytes = max(self.limit_bytes - _RESERVE_BYTES, self.limit_bytes // 2)
        return max(MIN_PAGE_BYTES, (shared_bytes - self.held_bytes) // _PAGE_PARTS)

    @contextlib.contextmanager
    def holding(self, size: int) -> Iterator[None]:
        """Count memory that is not in a page, such as a forwarded response."""
        self.held_bytes += size
        try:
            yield
        finally:
            self.held_bytes -= size

    def check(self) -> None:
        if self.held_bytes >= self.limit_bytes:
            raise Refusal(503, "slow readers hold all memory for reading; try again", 1)


class Large(NamedTuple):
    """A record that is rendered while it is sent."""

    partition: Partition
    offset: int
    stored_bytes: int
    texts: Iterator[bytes]


class Page:
    """Rendered records, and the positions after them. Leaving the `with` block frees the page."""

    def __init__(self, budget: Budget, positions: Positions, wanted: Wanted) -> None:
        self.body = bytearray()
        self.large: Large | None = None
        """The page's only record, if that is too large for `body`."""
        self.count = 0
        self.positions = dict(positions)
        self.wanted = wanted
        self.is_full = False
        self.awaits_store = False
        """Whether a leader has records that it must first download from the object store."""
        self._budget = budget

    @functools.cached_property
    def _pacer(self) -> pacing.Pacer:
        return pacing.Pacer()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def release(self) -> None:
        self._budget.held_bytes -= len(self.body) + (self.large.stored_bytes if self.large else 0)
        self.body = bytearray()
        self.large = None

    async def read_parts(self) -> AsyncGenerator[bytes | bytearray]:
        """Yield the rendered records. The caller must close the generator."""
        if self.large is None:
            yield self.body
            return
        async with self._budget.sending_large:
            collected = bytearray()
            async for text in self._pacer.each(self.large.texts):
                collected += text
                if len(collected) >= _SENT_BYTES:
                    yield collected
                    collected = bytearray()
            yield collected

    @property
    def max_bytes(self) -> int:
        return min(self.wanted.max_bytes, self._budget.page_bytes)

    async def add(self, partition: Partition, fetched: fetch.PartitionData) -> None:
        """Add fetched records until the page is full. Raises Refusal."""
        data = cast(memoryview, fetched.records)
        aborted = fetched.aborted_transactions or ()
        async for header, payload, outcome in self._pacer.each(
            mark_transactions(data, aborted, True)
        ):
            if not header.is_control and outcome != "aborted":
                self._budget.check()
                try:
                    await self._add_batch(partition, header, payload)
                except (compression.CompressionError, records.RecordError) as error:
                    raise Refusal(
                        OTHER,
                        f"cannot decode the batch at offset {header.base_offset} of "
                        f"{partition.topic}/{partition.number}: {error}; use a Kafka client, or "
                        f"continue at offset {header.next_offset}",
                    ) from None
            if self.is_full:
                return
            self.positions[partition] = max(self.positions[partition], header.next_offset)

    async def _add_batch(
        self, partition: Partition, header: batch.BatchHeader, payload: memoryview
    ) -> None:
        budget = self._budget
        chunks = _CountedChunks(batch.unpack(header, payload))
        has_turn = False
        skipped = _count_earlier(header, self.positions[partition])
        steps = record_stream.in_steps(
            chunks, header.count, budget.record_bytes, skipped, SHOWN_HEADERS
        )
        try:
            for step in steps:
                if chunks.size > SHARED_BATCH_BYTES and not has_turn:
                    await budget.take_turn(chunks.size)
                    has_turn = True
                held_bytes = min(chunks.size, SHARED_BATCH_BYTES)
                if outline := await self._add_step(partition, header, step, held_bytes):
                    self._add_large(partition, header, payload, outline)
                if self.is_full:
                    return
                if self._pacer.is_due(len(step)):
                    await self._pacer.pause()
        finally:
            if has_turn:
                budget.turn.release()

    async def _add_step(
        self,
        partition: Partition,
        header: batch.BatchHeader,
        step: list[records.Record | record_stream.Outline],
        held_bytes: int,
    ) -> record_stream.Outline | None:
        """Add the records up to the first that is too large, and return that one.

        `held_bytes` of the batch are in memory while the page waits for the registry.
        """
        first = self.positions[partition] - header.base_offset
        new = [one for one in step if one.offset_delta >= first]
        del new[self.wanted.max_records - self.count :]
        whole: list[records.Record] = []
        too_large = None
        for record in new:
            if isinstance(record, record_stream.Outline):
                too_large = record
                break
            whole.append(record)
        if whole:
            with self._budget.holding(held_bytes):
                decoded = await self._decode(whole, partition.topic)
            self._render(partition, header, zip(whole, decoded, strict=True))
        return too_large

    def _add_large(
        self,
        partition: Partition,
        header: batch.BatchHeader,
        payload: memoryview,
        outline: record_stream.Outline,
    ) -> None:
        """End the page before the record, or with it if the page is empty."""
        if self.count:
            self.is_full = True
            return
        offset = header.base_offset + outline.offset_delta
        if self.wanted.render_large is None:
            reason = outline.explain(self._budget.record_bytes, SHOWN_HEADERS)
            raise Refusal(
                NOT_JSON,
                f"cannot convert the record at offset {offset} of {partition.topic}/"
                f"{partition.number}: {reason}; read it as {Format.BINARY}",
            )
        at_ms = header.time_of(outline.timestamp_delta)
        around = self.wanted.render(
            partition, offset, at_ms, large_records.EMPTY, decoding.NO_SCHEMAS
        )
        before, after = large_records.split(around)
        pieces = record_stream.pieces(batch.unpack(header, payload), outline.offset_delta)
        texts = itertools.chain([before], self.wanted.render_large(pieces), [after])
        self.large = Large(partition, offset, len(payload), texts)
        self._budget.held_bytes += len(payload)
        self.count = 1
        self.positions[partition] = offset + 1
        self.is_full = True

    async def _decode(self, chunk: list[records.Record], topic: str) -> list[decoding.Parts]:
        if self.wanted.decoder is None:
            return [decoding.NO_SCHEMAS] * len(chunk)
        try:
            return await self.wanted.decoder.decode(chunk, topic)
        except decoding.UnavailableError as error:
            raise Refusal(503, str(error), 1) from None

    def _render(
        self,
        partition: Partition,
        header: batch.BatchHeader,
        decoded: Iterator[tuple[records.Record, decoding.Parts]],
    ) -> None:
        wanted = self.wanted
        room = self.max_bytes - len(self.body)
        texts: list[bytes] = []
        separator = wanted.separator if self.count else b""
        is_first = not self.count
        next_offset = self.positions[partition]
        try:
            for record, parts in decoded:
                offset = header.base_offset + record.offset_delta
                at_ms = header.time_of(record.timestamp_delta)
                text = separator + wanted.render(partition, offset, at_ms, record, parts)
                room -= len(text)
                if room < 0 and not is_first:
                    self.is_full = True
                    break
                texts.append(text)
                separator = wanted.separator
                is_first = False
                next_offset = offset + 1
        finally:  # the page keeps the records before one that is refused
            for text in texts:
                self.body += text
            self._budget.held_bytes += sum(map(len, texts))
            self.count += len(texts)
            self.positions[partition] = next_offset
        if self.count == wanted.max_records:
            self.is_full = True


def _count_earlier(header: batch.BatchHeader, offset: int) -> int:
    """Return how many records of a batch lie before the offset, however it was compacted."""
    later = max(0, header.next_offset - offset)
    return max(0, header.count - later)


class _CountedChunks:
    """The decompressed bytes of a batch. `size` counts those that were read."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self.size = 0

    def __iter__(self) -> Iterator[bytes]:
        for chunk in self._chunks:
            self.size += len(chunk)
            yield chunk
