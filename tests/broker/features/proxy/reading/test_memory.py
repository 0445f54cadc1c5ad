"""The memory that readers hold is bounded."""

from __future__ import annotations

import asyncio
import base64
import functools
import json
import random
import tempfile
from unittest import mock

import pytest

from quorate_broker.core.wire import batch, record_stream
from quorate_broker.core.wire.messages import fetch
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.reading import entry, large_records, pages, rendering
from quorate_broker.features.proxy.reading.service import MAX_READERS
from quorate_broker.features.registry.decoding import NO_SCHEMAS, UnavailableError
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_testkit.broker.harnesses import large_batches

PARTITION = Partition("t", 0)
RECORDS = memoryview(batch.build([batch.Record(None, b"x")] * 1000, timestamp_ms=1))


async def hold(budget: pages.Budget, readers: int, record_bytes: int) -> list[pages.Page]:
    wanted = pages.Wanted(render=lambda *_: bytes(record_bytes))
    held = [pages.Page(budget, {PARTITION: 0}, wanted) for _ in range(readers)]
    for page in held:
        await page.add(PARTITION, fetch.PartitionData(records=RECORDS))
    return held


@pytest.mark.parametrize("memory_bytes", [256 << 20, 0])
def test_every_reader_gets_records_while_all_others_are_stalled(memory_bytes: int) -> None:
    limit_bytes = min(pages.MAX_HELD_BYTES, MemoryBudget(memory_bytes).proxy_response_bytes())
    budget = pages.Budget(limit_bytes)
    held = asyncio.run(hold(budget, MAX_READERS, 8_000))
    assert all(page.positions[PARTITION] == page.count > 0 for page in held)
    assert max(len(page.body) for page in held) <= pages.MAX_PAGE_BYTES
    assert sum(len(page.body) for page in held) == budget.held_bytes < limit_bytes
    for page in held:
        page.release()
    assert budget.held_bytes == 0


def test_large_records_exceed_the_budget_by_at_most_one_record() -> None:
    budget = pages.Budget()
    with pytest.raises(Refusal, match="slow readers"):
        asyncio.run(hold(budget, MAX_READERS, 1 << 20))
    assert budget.held_bytes <= pages.MAX_HELD_BYTES + (1 << 20)


async def read_page(data: bytes, offset: int, budget: pages.Budget) -> pages.Page:
    wanted = pages.Wanted(render=rendering.plain("text"), render_large=large_records.plain("text"))
    page = pages.Page(budget, {PARTITION: offset}, wanted)
    await page.add(PARTITION, fetch.PartitionData(records=memoryview(data)))
    return page


@pytest.mark.parametrize("shape", [large_batches.one_record, large_batches.one_key])
async def test_a_record_that_is_too_large_for_memory_is_sent_in_pieces(shape) -> None:
    data = shape()
    budget = pages.Budget(20 << 20)
    with tempfile.TemporaryFile() as sent:
        with large_batches.bounded_memory():
            with await read_page(data, 0, budget) as page:
                assert page.positions == {PARTITION: 1}
            with await read_page(data, 1, budget) as page:
                assert page.positions == {PARTITION: 2}
                async for part in page.read_parts():
                    sent.write(part)
        sent.seek(0)
        shown = json.load(sent)
    name = "value" if shape is large_batches.one_record else "key"
    assert base64.b64decode(shown[name]) == b"x" * (60 << 20)
    assert [key for key in shown if key.endswith("encoding")] == [f"{name}_encoding"]
    assert (shown["offset"], shown["timestamp"]) == (1, large_batches.BASE_MS + 1)
    assert (budget.held_bytes, budget.sending_large.locked()) == (0, False)


@pytest.mark.parametrize("encoding", ["json", "text", "base64"])
def test_a_record_in_pieces_looks_like_a_whole_one(encoding: rendering.Encoding) -> None:
    noise = random.Random(0).randbytes(700_001)
    headers = ("", None), ('é"' * 100_000, noise), ("\udcff", b"text")
    made = [batch.Record(b"a", None), batch.Record(b'{"a": 1}', noise, headers)]
    data = memoryview(batch.build(made, timestamp_ms=1, attributes=batch.Codec.ZSTD))
    render = functools.partial(rendering.plain(encoding), PARTITION, 0, 0, parts=NO_SCHEMAS)
    before, after = large_records.split(render(large_records.EMPTY))
    for index, record in enumerate(made):
        chunks = batch.unpack(batch.parse_header(data), data[batch.HEADER_SIZE :])
        texts = large_records.plain(encoding)(record_stream.pieces(chunks, index))
        assert json.loads(before + b"".join(texts) + after) == json.loads(render(record))


async def test_many_readers_get_pages_from_a_large_batch_in_bounded_memory() -> None:
    data = large_batches.many_records()
    budget = pages.Budget(20 << 20)
    with large_batches.bounded_memory():
        read = await asyncio.gather(*(read_page(data, 100, budget) for _ in range(5)))
    assert all(page.positions[PARTITION] == 100 + page.count > 100 for page in read)
    assert not budget.turn.locked()


async def test_large_data_of_control_characters_is_not_rendered_at_six_times_its_size() -> None:
    data = batch.build([batch.Record(None, bytes(3 << 20))], timestamp_ms=1)
    page = await read_page(bytes(data), 0, pages.Budget())
    assert page.body.endswith(b'"value_encoding":"base64"}')
    assert len(page.body) < 5 << 20


async def test_the_budget_follows_the_memory_limit() -> None:
    memory = MemoryBudget(256 << 20)
    backend = mock.MagicMock(settings=mock.MagicMock(node_id=1))
    loader = entry.Loader(lambda: backend, mock.Mock(), memory.proxy_response_bytes)
    assert loader.get().fetcher.budget.limit_bytes == 20 << 20
    memory.limit_bytes = 1 << 30
    assert loader.get().fetcher.budget.limit_bytes == pages.MAX_HELD_BYTES


def test_batches_that_wait_for_the_registry_count_against_the_budget() -> None:
    budget, held = pages.Budget(), []

    class Unavailable:
        async def decode(self, chunk: object, topic: str) -> None:
            held.append(budget.held_bytes)
            raise UnavailableError("no leader")

    page = pages.Page(budget, {PARTITION: 0}, pages.Wanted(render=None, decoder=Unavailable()))
    with pytest.raises(Refusal, match="no leader"):
        asyncio.run(page.add(PARTITION, fetch.PartitionData(records=RECORDS)))
    assert held == [len(RECORDS) - batch.HEADER_SIZE]
    assert (budget.held_bytes, page.positions) == (0, {PARTITION: 0})


async def test_many_headers_are_rendered_in_steps_of_many_headers() -> None:
    headers = (("a", b"b"), ("\udcff", b"\xff"), ("", None)) * 4_000
    record = batch.Record(b"k", b"v", (*headers, ("long", b"x" * 64), ("last", b"")))
    data = bytes(batch.build([record], timestamp_ms=1))
    with await read_page(data, 0, pages.Budget()) as page:
        assert page.large is not None
        texts = list(page.large.texts)
    assert 20 < len(texts) < 100
    whole = rendering.plain("text")(PARTITION, 0, 1, record, NO_SCHEMAS)
    assert json.loads(b"".join(texts)) == json.loads(whole)
