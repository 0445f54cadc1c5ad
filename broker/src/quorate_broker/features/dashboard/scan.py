"""Reads a range of one partition with Fetch requests, and yields the records that match a search.

Records below the last stable offset are fetched as `read_committed`, because only that response
lists the aborted transactions. Later transactional records are marked as pending.
Read next: `merging`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncGenerator, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, cast

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.wire import batch, compression, record_stream, records
from quorate_broker.core.wire.messages import fetch
from quorate_broker.core.wire.transaction_outcomes import mark_transactions
from quorate_broker.features.dashboard import excerpts
from quorate_broker.features.dashboard.user import User, check
from quorate_broker.features.registry import decoding
from quorate_broker.features.search.matcher import Candidate, Matcher
from quorate_broker.interfaces.client import fetches
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import paced

FETCH_BYTES = 256 << 10
"""The memory that one scan holds. Decoding so many bytes of 200-byte records takes longer than
the request, so larger responses would save little."""
MAX_RECORD_BYTES = 16 << 20
"""The maximum memory of a decoded record. A larger record is read in pieces."""
MAX_SIFTED_BYTES = 4 << 20
"""A batch that decompresses to more is decoded without a look at its bytes as a whole."""
RETRY_S = 0.05
MAX_STORE_WAIT_S = 5.0


class Match(NamedTuple):
    at_ms: int
    partition: int
    offset: int
    transaction: str | None
    record: records.Record
    excerpt: excerpts.Excerpt | None = None
    """If this is set, `record` is only the start of a record that is too large for memory."""

    @property
    def decodable(self) -> records.Record:
        return self.record if self.excerpt is None else _omit_cut(self.excerpt)


def _omit_cut(excerpt: excerpts.Excerpt) -> records.Record:
    """Return the record without the fields that are cut, which a schema could misread."""
    shown = excerpt.shown
    key = shown.key if excerpt.key_size <= len(shown.key or b"") else None
    value = shown.value if excerpt.has_whole_value else None
    return records.Record(key, value, shown.headers)


@dataclass(slots=True)
class Scan:
    """A pass over the offsets from `offset` to `end`. `offset` advances while it runs."""

    user: User
    topic: Topic
    partition: int
    offset: int
    end: int
    decoder: decoding.RecordDecoder | None
    """Decodes the records for the filter."""
    read_bytes: int = 0
    problem: str = ""
    floor: int | None = None
    """If this is set, the scan starts with the whole first batch, but not below this offset."""
    first: batch.BatchHeader | None = None
    last: batch.BatchHeader | None = None
    """The first and the last batch that the scan has read."""

    async def run(
        self, wanted: Matcher, max_bytes: int, in_background: bool = False
    ) -> AsyncGenerator[Match]:
        """Yield matches until `max_bytes` of decompressed data are read.

        Raises KafkaError, decoding.UnavailableError or SearchError.
        """
        while self.offset < self.end:
            before = self.offset
            fetched = await self._fetch(min(max_bytes, FETCH_BYTES))
            async for header, payload, outcome in paced(fetched, in_background=in_background):
                if header.base_offset >= self.end:
                    self.offset = self.end
                    return
                if self.first is None and self.floor is not None:
                    self.offset = max(self.floor, min(self.offset, header.base_offset))
                self.first = self.first or header
                self.last = header
                try:
                    if (chunks := await self._unpack(header, payload, wanted)) is not None:
                        searching = self._search(header, payload, chunks, outcome, wanted)
                        async with contextlib.aclosing(searching):  # it holds large buffers
                            async for match in searching:
                                yield match
                except (compression.CompressionError, records.RecordError) as error:
                    self.problem = f"the batch at offset {header.base_offset} is skipped: {error}"
                self.offset = min(self.end, max(self.offset, header.next_offset))
                if self.read_bytes >= max_bytes or self.offset == self.end:
                    return
            if self.offset == before:  # compaction has removed all remaining records
                self.offset = self.end

    async def _unpack(
        self, header: batch.BatchHeader, payload: memoryview, wanted: Matcher
    ) -> Iterator[bytes] | None:
        """Return the chunks of a batch, or None if no record in it can match.

        Most batches of a search contain no match, and need not be decoded.
        """
        if header.is_control:
            return None
        self.read_bytes += batch.HEADER_SIZE
        chunks = self._count(batch.unpack(header, payload))
        plain = bytearray()
        async for chunk in paced(chunks):
            plain += chunk
            if len(plain) > MAX_SIFTED_BYTES:
                return itertools.chain([bytes(plain)], chunks)
        whole = bytes(plain)
        may_match = whole and wanted.may_be_in(whole, self.decoder is not None)
        return iter([whole]) if may_match else None

    def _count(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            self.read_bytes += len(chunk)
            yield chunk

    async def _search(
        self,
        header: batch.BatchHeader,
        payload: memoryview,
        chunks: Iterator[bytes],
        outcome: str | None,
        wanted: Matcher,
    ) -> AsyncGenerator[Match]:
        steps = record_stream.in_steps(
            chunks, header.count, MAX_RECORD_BYTES, max_headers=record_stream.SHOWN_HEADERS
        )
        again = record_stream.LargeRecords(batch.unpack(header, payload))
        async for step in paced(steps):
            deltas = range(self.offset - header.base_offset, self.end - header.base_offset)
            new = [record for record in step if record.offset_delta in deltas]
            if not new:
                if step and step[0].offset_delta >= deltas.stop:
                    return
                continue
            large = {}
            for record in new:
                if isinstance(record, record_stream.Outline):
                    pieces = again.pieces(record.offset_delta)
                    large[record.offset_delta] = await excerpts.read(pieces, record, wanted)
            for record in itertools.compress(new, await self._judge(header, new, large, wanted)):
                offset = header.base_offset + record.offset_delta
                self.offset = offset + 1
                place = header.time_of(record.timestamp_delta), self.partition, offset, outcome
                if isinstance(record, records.Record):
                    yield Match(*place, record)
                else:
                    excerpt = large[record.offset_delta]
                    yield Match(*place, excerpt.shown, excerpt)
            self.offset = header.base_offset + new[-1].offset_delta + 1

    async def _judge(
        self,
        header: batch.BatchHeader,
        new: list[records.Record | record_stream.Outline],
        large: dict[int, excerpts.Excerpt],
        wanted: Matcher,
    ) -> list[bool]:
        """`large` has an excerpt for the offset delta of each outline."""
        decodable = cast(list[records.Record], new)
        if large:
            decodable = [
                one if isinstance(one, records.Record) else _omit_cut(large[one.offset_delta])
                for one in new
            ]
        decoded = [decoding.NO_SCHEMAS] * len(new)
        if self.decoder:
            decoded = await self.decoder.decode(decodable, self.topic.name)
        times_ms = [header.time_of(one.timestamp_delta) for one in new]
        candidates = [*map(Candidate, times_ms, decodable, decoded, strict=True)]
        for record, candidate in zip(new, candidates, strict=True) if large else ():
            if excerpt := large.get(record.offset_delta):
                candidate.record = excerpt.searched
                candidate.has_whole_value = excerpt.has_whole_value
        return await wanted.select(candidates)

    async def _fetch(
        self, max_bytes: int
    ) -> Iterable[tuple[batch.BatchHeader, memoryview, str | None]]:
        position = {Partition(self.topic.name, self.partition): self.offset}
        ids = {self.topic.name: self.topic.id}
        leader = self.user.leader(self.topic, self.partition)
        for is_committed in True, False:
            request = fetches.build_request(position, ids, max_bytes, is_committed)
            request.max_wait_ms = 0  # waits for the object store, but not for new records
            found = await self._send(request, leader)
            if found.records:
                data = cast(memoryview, found.records)
                aborted = found.aborted_transactions or ()
                return mark_transactions(data, aborted, is_committed)
        return ()

    async def _send(self, request: fetch.FetchRequest, leader: int) -> fetch.PartitionData:
        """Repeat the request until records that exist have arrived from the object store."""
        problem = self.problem
        now = asyncio.get_running_loop().time
        until_s = now() + MAX_STORE_WAIT_S
        while True:
            response = await self.user.send(request, fetch.FetchResponse, leader)
            check(response.error_code)
            found = response.responses[0].partitions[0]
            check(found.error_code)
            if found.records or self.offset >= found.last_stable_offset:
                self.problem = problem
                return found
            self.problem = f"the object store has not returned offset {self.offset} yet"
            if now() >= until_s:
                raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, self.problem)
            await asyncio.sleep(RETRY_S)
