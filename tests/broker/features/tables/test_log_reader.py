"""No batch and no record is so large that it stops a table."""

import asyncio
import contextlib
import itertools
import tracemalloc
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest import mock

import cramjam
import pytest
from msgspec.structs import replace

from quorate_broker.core.wire import batch, compression, records
from quorate_broker.core.wire.compression import Codec
from quorate_broker.core.wire.messages.fetch import PartitionData
from quorate_broker.core.wire.records import KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER, Record
from quorate_broker.features.erasure.rules.matching import Matcher
from quorate_broker.features.erasure.rules.scope import UNKNOWN_TOPIC
from quorate_broker.features.erasure.rules.wanted_keys import WantedKeys
from quorate_broker.features.tables import log_reader
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.columns.converter import Converter
from quorate_broker.features.tables.log_reader import LogReader
from quorate_broker.features.tables.stand_ins import KeptHeaders, Unread, WithoutValue
from quorate_broker.features.tables.upkeep.rules import contents
from quorate_broker.features.tables.verification.tally import PartitionTally, Verdict
from quorate_broker.interfaces.client import reader
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.interfaces.client.reader import Fetched, Reader
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.kept_table import KeptTable

MIB = 1 << 20
REAL_LIMIT = reader.MAX_BATCH_BYTES
MANY = (("", None),) * 140_000
"""Like each record that is too large, one with these headers fills a step of the decoder."""
KEY_SCHEMA = KEY_SCHEMA_HEADER, b"\0\0\0\0\7"
VALUE_SCHEMA = VALUE_SCHEMA_HEADER, b"long" * 20
LONG = b"x" * 100_000
HUGE = bytes(MIB + 1)
RECORDS = [
    Record(b"before", b"1", (("a", b"b"),)),
    Record(LONG, LONG, ((KEY_SCHEMA_HEADER, b"replaced"), *MANY, VALUE_SCHEMA, KEY_SCHEMA)),
    Record(b"jane", None, MANY),
    Record(b"after", b"2"),
]
OVERSIZED = [
    Record(b"jane", b"old"),
    Record(b"jane", HUGE, (VALUE_SCHEMA, KEY_SCHEMA)),
    Record(HUGE, b"secret"),
    Record(b"joe", b"old"),
    Record(b"joe", None, (("a", HUGE),)),
    Record(None, b"no key"),
    Record(b"after", b"2"),
]
FIRST = Partition("t", 0)


@pytest.fixture(autouse=True)
def lower_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reader, "MAX_BATCH_BYTES", MIB)
    monkeypatch.setattr(log_reader, "LONG_BYTES", MIB)


class Log:
    """Each partition has some batches, and a fetch returns one of them."""

    def __init__(self, *partitions: list[bytes], kind: type[Reader] = LogReader) -> None:
        self._stored = {Partition("t", number): some for number, some in enumerate(partitions)}
        self.positions = dict.fromkeys(self._stored, 0)
        self.fetches = 0
        topics = {"t": mock.Mock(leaders=[1] * len(partitions))}
        tracker = mock.Mock(positions=self.positions, pending=(), topics=topics, ids={"t": 1})
        self.reader = kind(mock.Mock(), tracker, asyncio.create_task)
        self.reader._fetch = self._fetch

    def _list_unread(self) -> Iterator[tuple[Partition, bytes]]:
        for partition, some in self._stored.items():
            at = self.positions[partition]
            if unread := [data for data in some if at < batch.parse_header(data).next_offset]:
                yield partition, unread[0]

    async def _fetch(self, *_: object) -> list[tuple[Partition, PartitionData]]:
        self.fetches += 1
        return [(one, PartitionData(records=memoryview(data))) for one, data in self._list_unread()]

    async def poll(self) -> AsyncIterator[list[Fetched]]:
        with contextlib.closing(self.reader):
            while any(self._list_unread()):
                yield await self.reader.poll(60_000)

    async def read(self) -> list[Fetched]:
        return [one async for some in self.poll() for one in some]


def build(listed: list[Record], **fields: Any) -> bytes:
    return bytes(batch.build(listed, timestamp_ms=5, **fields))


def assemble(count: int, codec: Codec, payload: bytes) -> bytes:
    header = batch.parse_header(build([Record(None, None)] * count, attributes=codec))
    return bytes(batch.assemble(replace(header, length=batch.MIN_LENGTH + len(payload)), payload))


def build_snappy_block(listed: list[Record]) -> bytes:
    """librdkafka compresses a whole batch as one block."""
    plain = build(listed)[batch.HEADER_SIZE :]
    return assemble(len(listed), Codec.SNAPPY, bytes(cramjam.snappy.compress_raw(plain)))


def encode_zeros(offset_delta: int, mebibytes: int) -> Iterator[bytes]:
    """Yield a record with the key `k` in chunks."""
    size = mebibytes * MIB
    fields = b"\2k" + records._encode_varint(size)
    yield records.encode_start(0, offset_delta, len(fields) + size + 1) + fields
    yield from itertools.repeat(bytes(MIB), mebibytes)
    yield b"\0"


@pytest.mark.parametrize("poll_bytes", [1, reader.POLL_BYTES])
async def test_each_record_is_read_once_with_the_headers_that_name_its_schemas(
    monkeypatch: pytest.MonkeyPatch, poll_bytes: int
) -> None:
    monkeypatch.setattr(reader, "POLL_BYTES", poll_bytes)
    with pytest.raises(KafkaError, match="too many headers"):
        await Log([build(RECORDS)], kind=Reader).read()
    found = await Log([build(RECORDS)]).read()
    assert [(one.offset, one.key, one.value, one.headers) for one in found] == [
        (0, b"before", b"1", (("a", b"b"),)),
        (1, LONG, LONG, (KEY_SCHEMA, VALUE_SCHEMA)),
        (2, b"jane", None, ()),
        (3, b"after", b"2", ()),
    ]


async def test_the_records_of_another_partition_do_not_delay_it() -> None:
    first = await anext(Log([build(RECORDS[:1])], [build(RECORDS[2:])]).poll())
    assert [one.key for one in first] == [b"before", b"jane", b"after"]


async def test_a_damaged_batch_is_still_refused() -> None:
    with pytest.raises(KafkaError, match="checksum"):
        await Log([build(RECORDS)[:-2] + b"3\0"]).read()


async def test_a_long_batch_that_is_malformed_fails_each_poll() -> None:
    log = Log([assemble(3, Codec.NONE, build([Record(b"k", HUGE)] * 2)[batch.HEADER_SIZE :])])
    assert await log.reader.poll(60_000) == []
    for _ in range(2):
        with pytest.raises(KafkaError, match="cannot decode the batch at offset 0"):
            await log.reader.poll(60_000)


async def test_its_row_has_the_reason_equals_the_record_and_is_found_by_its_key() -> None:
    found = await Log([build(RECORDS)]).read()
    converter = Converter(None)
    rows = (await converter.convert("t", found, layout.BASE)).rows
    assert rows[layout.ERROR].to_pylist() == [None, *[KeptHeaders.reason] * 2, None]
    assert rows[layout.RAW].to_pylist() == [None, LONG, None, None]
    assert layout.find_tombstones(rows).to_pylist() == [False, False, True, False]
    assert await converter.compare("t", found, rows, layout.BASE) == {}
    matcher = Matcher(WantedKeys((), ("jane",)), UNKNOWN_TOPIC, bool)
    undecoded, tombstone = contents.judge(rows, matcher)[0]
    assert (undecoded.key.headers, tombstone.offset) == ((KEY_SCHEMA,), 2)


async def test_a_batch_beyond_the_real_limit_is_read_once_in_little_memory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.undo()
    sizes = [*[1] * 100, REAL_LIMIT // MIB + 1, 1]
    chunks = itertools.chain.from_iterable(itertools.starmap(encode_zeros, enumerate(sizes)))
    payload = b"".join(compression.compressed(Codec.ZSTD, chunks))
    after = build(RECORDS[3:], base_offset=len(sizes), leader_epoch=7)
    log = Log([assemble(len(sizes), Codec.ZSTD, payload), after])
    tracemalloc.start()
    try:
        found = [(one.offset, len(one.value)) async for some in log.poll() for one in some]
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert found == list(enumerate([*[MIB] * 100, 0, MIB, 1]))
    assert (log.fetches, log.reader.epochs) == (2, {FIRST: 7})
    assert peak_bytes < 5 * reader.POLL_BYTES


async def test_a_long_batch_is_read_from_any_offset_and_outlasts_a_cancelled_poll(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reader, "POLL_BYTES", MIB)
    log = Log([build([Record(b"k", bytes(MIB // 2))] * 9, attributes=Codec.GZIP, leader_epoch=3)])

    async def poll_at(offset: int) -> list[int]:
        log.positions[FIRST] = offset
        return [one.offset for one in await log.reader.poll(60_000)]

    assert await poll_at(3) == []
    polling = asyncio.create_task(poll_at(3))
    await asyncio.sleep(0)
    assert polling.cancel()
    assert [await poll_at(offset) for offset in (3, 4, 6, 8)] == [[3, 4], [4], [6, 7], [8]]
    assert (log.fetches, log.positions, log.reader.epochs) == (1, {FIRST: 9}, {FIRST: 3})
    log.positions[FIRST] = 0
    assert [one.offset for one in await log.read()] == list(range(9))


async def test_partitions_with_long_batches_take_turns() -> None:
    long = [build([Record(b"k", HUGE)], base_offset=offset) for offset in range(2)]
    short = [build(RECORDS[3:], base_offset=offset) for offset in range(2)]
    found = await Log(short, long, long).read()
    assert [one.partition for one in found] == [0, 1, 2, 0, 1, 2]


async def test_the_snappy_blocks_of_many_tables_are_not_in_memory_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reader, "MAX_BATCH_BYTES", REAL_LIMIT)
    monkeypatch.setattr(reader, "POLL_BYTES", MIB)
    stored = build_snappy_block([Record(None, LONG)] * 160)
    decompress = cramjam.snappy.decompress_raw  # tracemalloc does not see cramjam's memory
    monkeypatch.setattr(compression, "cramjam", fake := mock.Mock())
    fake.snappy.decompress_raw = lambda block: bytes(decompress(block))
    logs = [Log([stored]) for _ in range(8)]
    offsets = [[] for _ in logs]
    tracemalloc.start()
    try:
        while len(offsets[-1]) < 160:
            for log, found in zip(logs, offsets, strict=True):
                found += [one.offset for one in await log.reader.poll(60_000)]
        assert tracemalloc.get_traced_memory()[1] < 64 * MIB, "each block has 16 MB"
    finally:
        tracemalloc.stop()
    assert offsets == [list(range(160))] * len(logs)


async def test_a_row_has_no_content_without_its_key() -> None:
    found = await Log([build(OVERSIZED, attributes=Codec.LZ4)]).read()
    converter = Converter(None)
    rows = (await converter.convert("t", found, layout.BASE)).rows
    columns = rows.select([layout.KEY, layout.RAW, layout.ERROR]).take([1, 2, 4]).to_pylist()
    assert [tuple(row.values()) for row in columns] == [
        (b"jane", b"", WithoutValue.reason),
        (None, b"", Unread.reason),
        (b"joe", None, WithoutValue.reason),
    ]
    assert (found[1].headers, found[6].value) == ((KEY_SCHEMA,), b"2")
    assert await converter.compare("t", found, rows, layout.BASE) == {}


async def test_only_a_snappy_block_beyond_the_limit_is_left_unread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(log_reader, "LONG_BYTES", len(LONG))
    found = await Log([build_snappy_block([Record(b"k", LONG)] * 10)]).read()
    assert [one.value for one in found] == [LONG] * 10
    after = build(RECORDS[3:], base_offset=11)
    *unread, last = await Log([build_snappy_block([Record(b"k", LONG)] * 11), after]).read()
    rows = (await Converter(None).convert("t", unread, layout.BASE)).rows
    assert (rows[layout.OFFSET].to_pylist(), last.key) == (list(range(11)), b"after")
    stored = "the record's key or Snappy block is too large, so its row has neither key nor value"
    assert set(rows[layout.ERROR].to_pylist()) == {stored}, "compaction finds old rows by this text"
    assert rows[layout.TIMESTAMP].null_count == rows[layout.KEY].null_count == 11


async def test_a_compacted_table_keeps_an_unread_row_and_verify_expects_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kept = await KeptTable(monkeypatch, cleanup_policy="compact").open()
    kept.log = await Log([build(OVERSIZED)]).read()
    kept.ends[0] = len(OVERSIZED)
    await kept.commit()
    kept.produce(None, b"no key either")
    await kept.commit()
    offsets = [offset for (offset,) in await kept.read(layout.OFFSET)]
    assert offsets == [1, 2, 6]
    verdict = Verdict()
    tally = PartitionTally(0, kept.ends[0], True, verdict)
    assert all(map(tally.add_row, offsets))
    tally.add_records(kept.log)
    tally.finish()
    assert not verdict.differences
