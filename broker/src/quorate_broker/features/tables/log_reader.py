"""Reads a topic for its table, also past the batches and records at which other readers stop.

A mirror copies batches that decompress to any size. Another reader begins a batch anew with each
poll, so it needs a limit. This one sets a *long* batch aside, and decodes it once, in portions and
in a thread. Read next: `stand_ins`, `writer.source`.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import functools
import itertools
import sys
import weakref
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple, override

from quorate_broker.core.wire import compression, record_stream
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.core.wire.record_stream import LargeRecords, Outline
from quorate_broker.core.wire.records import Record, RecordError
from quorate_broker.features.tables import stand_ins
from quorate_broker.interfaces.client import reader
from quorate_broker.interfaces.client.gateway import Gateway, Partition
from quorate_broker.interfaces.client.group import Spawn
from quorate_broker.interfaces.client.reader import Reader, Run
from quorate_broker.interfaces.client.tracker import Tracker

LONG_BYTES = reader.POLL_BYTES
"""A batch that decompresses to more than this would take several polls."""
_NO_TIMESTAMP = -1
_THREAD = concurrent.futures.ThreadPoolExecutor(1, "long-batches")
"""All tables share one thread, so that only one large record is being decoded at a time."""
_HOLDERS: weakref.WeakSet[_LongBatch] = weakref.WeakSet()
"""The one batch whose decompressor keeps more than `LONG_BYTES` between two portions. Another such
batch makes it begin anew, and so never waits for a table that has stalled. `_THREAD` owns this."""


class LogReader(Reader):
    """Its owner must stop if the topic gets another id, or loses records."""

    def __init__(self, gateway: Gateway, tracker: Tracker, spawn: Spawn) -> None:
        super().__init__(gateway, tracker, spawn)
        self._long: _LongBatch | None = None

    @override
    def close(self) -> None:
        super().close()
        self._replace_long(None)

    @override
    async def poll_runs(self, wait_ms: int, paused: Collection[Partition] = ()) -> list[Run]:
        """A long batch comes first, and its portion may take longer than `wait_ms`. A poll that is
        cancelled meanwhile loses none of that work."""
        positions = self._tracker.positions
        if self._long and not self._long.has(positions.get(self._long.partition, -1)):
            self._replace_long(None)
        if (long := self._long) is None or long.partition in paused:
            return await super().poll_runs(wait_ms, paused)
        runs, positions[long.partition] = await long.read(positions[long.partition])
        self.epochs[long.partition] = long.header.leader_epoch
        self.polled_bytes += sum(reader.measure(run.records) for run in runs)
        return runs

    @override
    def split(
        self, partition: Partition, header: BatchHeader, payload: memoryview
    ) -> Iterator[Run]:
        unpack = functools.partial(compression.decompressed, header.codec, payload, LONG_BYTES)
        try:
            yield from reader.split_batch(partition, header, unpack, _shorten)
        except compression.TooLongError:
            first = self._tracker.positions[partition]
            self._replace_long(_LongBatch(partition, header, payload, first))
            raise reader.SetAside from None

    def _replace_long(self, long: _LongBatch | None) -> None:
        if self._long is not None:
            self._long.close()
        self._long = long


class _Portion(NamedTuple):
    runs: list[Run]
    next_offset: int


class _LongBatch:
    """It keeps its last portion, because `tables verify` returns to the records in there."""

    def __init__(
        self, partition: Partition, header: BatchHeader, payload: memoryview, first: int
    ) -> None:
        self.partition = partition
        self.header = header
        self._payload = payload
        self._runs = _split_long(partition, header, payload)
        self._first = first
        self._portion = _Portion([], first)
        self._decoding: asyncio.Future[_Portion] | None = None

    def has(self, offset: int) -> bool:
        return self._first <= offset < self.header.next_offset

    def close(self) -> None:
        if self._decoding is not None:
            self._decoding.cancel()

    async def read(self, first: int) -> _Portion:
        """Return the next records from an offset that the batch `has`. Raises KafkaError."""
        while first >= self._portion.next_offset:
            if self._decoding is None:
                self._first = first
                self._portion = _Portion([], first)
                self._decoding = asyncio.wrap_future(_THREAD.submit(self._decode, first))
            self._portion = await asyncio.shield(self._decoding)
            self._decoding = None  # after an error, each further call raises it too
        return _Portion(list(_cut(self._portion.runs, first)), self._portion.next_offset)

    @functools.cached_property
    def _keeps_much(self) -> bool:
        return compression.measure_kept(self.header.codec, self._payload) > LONG_BYTES

    def rewind(self) -> None:
        """Free the decompressor's memory. The next portion passes over the earlier records."""
        self._runs = _split_long(self.partition, self.header, self._payload)

    def _decode(self, first: int) -> _Portion:
        if self._keeps_much and self not in _HOLDERS:
            for holder in _HOLDERS:
                holder.rewind()
            _HOLDERS.clear()
            _HOLDERS.add(self)
        runs = []
        size = 0
        try:
            for run in _cut(self._runs, first):
                runs.append(run)
                size += reader.measure(run.records)
                if size >= reader.POLL_BYTES:
                    return _Portion(runs, run.offset_at(-1) + 1)
        except (compression.CompressionError, RecordError) as error:
            raise reader.explain(self.partition, self.header, error) from None
        return _Portion(runs, self.header.next_offset)


def _cut(runs: Iterable[Run], first: int) -> Iterator[Run]:
    return filter(None, (run.cut(run.count_before(first), len(run.records)) for run in runs))


def _shorten(outline: Outline, large: LargeRecords) -> Record:
    return stand_ins.shorten(outline, large, reader.MAX_BATCH_BYTES)


def _split_long(partition: Partition, header: BatchHeader, payload: memoryview) -> Iterator[Run]:
    """Only a Snappy block must be in memory as a whole. Kafka's compaction writes small blocks, so
    a batch with a block that is too large has a record at each of its offsets."""
    unpack = functools.partial(
        compression.decompressed, header.codec, payload, sys.maxsize, reader.MAX_BATCH_BYTES
    )
    first = 0
    try:
        for run in reader.split_batch(partition, header, unpack, _shorten):
            first = run.records[-1].offset_delta + 1
            yield run
    except compression.TooLongError:
        unread = map(stand_ins.make_unread, range(first, header.next_offset - header.base_offset))
        for some in itertools.batched(unread, record_stream.STEP_RECORDS, strict=False):
            times = _NO_TIMESTAMP, header.append_time_ms
            yield Run(partition, list(some), header.base_offset, *times)
