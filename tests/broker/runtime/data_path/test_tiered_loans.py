"""Uploads of a log that is lent to the real extension."""

import asyncio
import pathlib

from quorate_broker.core.wire import batch
from quorate_testkit.broker.clients.busy_clients import VERSION
from quorate_testkit.broker.clients.kafka_client import produce_request, some_batch, until
from quorate_testkit.broker.harnesses import real_node

SETTINGS = ("remote.log.manager.task.interval.ms=20",)


def test_a_lent_log_is_uploaded_and_lent_again(tmp_path: pathlib.Path) -> None:
    store = tmp_path / "store"
    store.mkdir()

    async def main() -> tuple[bytes, int]:
        async with real_node.running(tmp_path, f"object.store.url={store}", *SETTINGS) as broker:
            topic = await broker.create_topic(
                "t", remote_storage_enable="true", local_retention_bytes="1", retention_ms="-1"
            )
            client, partition = await broker.connect(), broker.partition(topic)

            async def write_natively() -> None:
                before = broker.traffic.native_produced_bytes
                while broker.traffic.native_produced_bytes == before:
                    reply = await client.ask(produce_request("t", some_batch(b"v")), VERSION)
                    (one,) = reply.responses[0].partition_responses
                    assert (one.error_code, one.log_start_offset) == (0, 0)

            await write_natively()
            partition.roll()
            end = partition.state.next_offset
            await write_natively()
            await until(lambda: partition.state.local_start_offset == end)
            await write_natively()
            (span,) = partition.state.remote.spans
        return next(store.rglob(span.name)).read_bytes()[: span.size], end

    data, end = asyncio.run(main())
    assert [header.base_offset for _, header in batch.headers(data)] == list(range(end))
