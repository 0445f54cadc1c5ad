"""Fetch leaves out the empty batches that stand for gaps, on the disk and in the object store."""

import asyncio

import pytest

from quorate_broker.core.wire import batch, compacted
from quorate_testkit.broker.clients.kafka_client import fetch_request
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.store_site import Site, on_site
from quorate_testkit.broker.harnesses.tiered_topic import TieredTopic


async def write(topic, pattern):
    """Writes a record for each "r" and a gap of three offsets for each "-". A "|" rolls."""
    for sign in pattern:
        if sign == "r":
            await topic.write_old(b"value")
        elif sign == "-":
            gap = compacted.gap(0, 2, -1)
            await topic.leader.append(memoryview(gap), batch.parse_header(gap), -1, 10_000)
        else:
            await topic.upload()


async def fetch(topic, offset, max_bytes=1 << 20):
    """Returns the number of records and the next offset of each batch."""
    request = fetch_request(topic.name, offset, max_bytes=max_bytes)
    request.max_wait_ms, request.min_bytes = 3_000, 1
    (answer,) = (await topic.ask(request, 10)).responses[0].partitions
    assert answer.error_code == 0
    return [(header.count, header.next_offset) for _, header in batch.headers(answer.records)]


@on_site
async def test_a_consumer_gets_no_empty_batch_while_records_follow(site: Site) -> None:
    async with site.serving(1):
        for number, pattern in enumerate(("--r--r-r", "--r--r-r|", "r--|--r--|--r", "r-|r|-r")):
            topic = await TieredTopic.create(site, f"t{number}")
            await write(topic, pattern)
            for max_bytes in (1, 150, 1 << 20):
                found = [(1, 0)]
                while found[-1][1] < topic.leader.state.high_watermark:
                    batches = await fetch(topic, found[-1][1], max_bytes)
                    assert batches, pattern
                    found += batches
                assert [count for count, _ in found[1:]] == [1] * pattern.count("r"), pattern


@on_site
async def test_one_empty_batch_leads_to_the_end_of_the_log_after_the_wait(site: Site) -> None:
    async with site.serving(1):
        for number, pattern in enumerate(("r---", "r---|", "r-|--")):
            topic = await TieredTopic.create(site, f"t{number}")
            await write(topic, pattern)
            assert await fetch(topic, 0) == [(1, 1)]
            began_ms = site.clock.monotonic_ms()
            assert await fetch(topic, 1, max_bytes=1) == [(0, 10)], pattern
            assert site.clock.monotonic_ms() - began_ms == pytest.approx(3_005, abs=4), pattern


@on_site
async def test_a_new_record_ends_the_wait_behind_empty_batches(site: Site) -> None:
    async with site.serving(1):
        topic = await TieredTopic.create(site)
        await write(topic, "r--")
        began_ms, waiting = site.clock.monotonic_ms(), asyncio.create_task(fetch(topic, 1))
        await virtual_time.advance(0.1)
        await write(topic, "-r")
        assert await waiting == [(1, 11)]
        assert site.clock.monotonic_ms() - began_ms < 1_000
