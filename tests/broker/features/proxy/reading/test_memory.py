"""The memory that readers hold is bounded."""

from __future__ import annotations

import asyncio

import pytest

from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import fetch
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.reading import pages
from quorate_broker.features.proxy.reading.service import MAX_READERS
from quorate_broker.features.registry.decoding import UnavailableError
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.runtime.storage.memory import MemoryBudget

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


def test_a_batch_above_the_limit_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "MAX_BATCH_BYTES", 100)
    with pytest.raises(Refusal, match="continue at offset 1000"):
        asyncio.run(hold(pages.Budget(), 1, 1))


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
