"""A consumer on the native data path gets no value that compaction has removed."""

import os

from quorate_broker.core.wire import batch
from quorate_broker.runtime.maintenance.log_maintenance import compaction
from quorate_testkit.broker import traces
from quorate_testkit.broker.clients.busy_clients import BusyConsumer, BusyProducer
from quorate_testkit.broker.clients.kafka_client import until
from quorate_testkit.broker.harnesses import real_node

SECRET = b"the address of jane"


async def test_a_slow_consumer_gets_no_value_from_a_compacted_segment(tmp_path, monkeypatch):
    async def write(key, value):
        written = batch.build([batch.Record(key, value)], timestamp_ms=1_000)
        assert (await producer.produce(written)).error_code == 0

    monkeypatch.setattr(compaction, "CHECK_INTERVAL_S", 0.1)
    settings = "log.cleaner.backoff.ms=100", "log.preallocate.bytes=0"
    async with real_node.running(tmp_path, *settings) as broker:
        topic = await broker.create_topic("t", cleanup_policy="compact")
        partition = broker.partition(topic)
        pinned = broker.node.parts.backups.pinned_logs
        pinned[partition.group] = None  # compaction waits, as it does for a backup
        producer = BusyProducer(broker, await broker.connect(), topic)
        consumer = BusyConsumer(broker, await broker.connect(), topic)
        for number in range(30):
            await write(b"%d" % number, b"kept")
        await write(b"jane", SECRET)
        await write(b"jane", None)
        await broker.end_idle_loans()
        partition.roll()
        await until(lambda: partition.log.active_offset == 32)
        await broker.end_idle_loans()
        await consumer.become_lent()
        assert traces.in_descriptors([os.getpid()], SECRET)

        pinned.clear()
        await until(lambda: partition.log.clean_to == 32 and not partition.log.swapping)
        while consumer.offset < 32:
            assert SECRET not in bytes((await consumer.fetch()).records)
