"""Fills a page, which is the rendered records that one reader holds in memory.

A reader gets its next page only after the previous page has been sent. A page may use a fraction of
the node's free `Budget`, so slow readers make the pages of other readers smaller but do not stop
them. Read next: `fetching`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Self, cast

from quorate_broker.core.wire import batch, compression, records
from quorate_broker.core.wire.messages import fetch
from quorate_broker.core.wire.transaction_outcomes import mark_transactions
from quorate_broker.features.proxy.payload import OTHER, Refusal
from quorate_broker.features.proxy.reading.rendering import Render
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
MAX_BATCH_BYTES = 32 << 20
"""The maximum size of a batch after decompression."""
MAX_RECORDS = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """What a reader asks for. A page exceeds `max_bytes` only if it has a single record."""

    render: Render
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
    decompressing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """A reader that decodes by schema holds this lock until its batch counts in `held_bytes`."""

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


class Page:
    """Rendered records, and the positions after them. Leaving the `with` block frees the page."""

    def __init__(self, budget: Budget, positions: Positions, wanted: Wanted) -> None:
        self.body = bytearray()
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
        self._budget.held_bytes -= len(self.body)
        self.body = bytearray()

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
        if self.wanted.decoder is None:
            await self._add_records(partition, header, await _decompress(header, payload))
            return
        async with self._budget.decompressing:
            self._budget.check()
            raw = await _decompress(header, payload)
        with self._budget.holding(len(raw)):
            await self._add_records(partition, header, raw)

    async def _add_records(
        self, partition: Partition, header: batch.BatchHeader, raw: bytes
    ) -> None:
        first = self.positions[partition] - header.base_offset
        for chunk in decoding.in_chunks(records.iterate(raw, header.count)):
            new = [one for one in chunk if one.offset_delta >= first]
            del new[self.wanted.max_records - self.count :]
            decoded = await self._decode(new, partition.topic)
            self._render(partition, header, zip(new, decoded, strict=True))
            if self.is_full:
                return
            if self._pacer.is_due(len(chunk)):
                await self._pacer.pause()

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
        max_bytes = self.max_bytes
        append_ms = header.append_time_ms
        for record, parts in decoded:
            offset = header.base_offset + record.offset_delta
            at_ms = append_ms if append_ms >= 0 else header.base_timestamp + record.timestamp_delta
            text = wanted.render(partition, offset, at_ms, record, parts)
            if self.count:
                text = wanted.separator + text
                if len(self.body) + len(text) > max_bytes:
                    self.is_full = True
                    return
            self.body += text
            self._budget.held_bytes += len(text)
            self.count += 1
            self.positions[partition] = offset + 1
            if self.count == wanted.max_records:
                self.is_full = True
                return


async def _decompress(header: batch.BatchHeader, payload: memoryview) -> bytes:
    chunks = compression.decompressed(header.codec, payload, MAX_BATCH_BYTES)
    return b"".join([chunk async for chunk in pacing.paced(chunks)])
