"""On a whole broker, producers and large batches stay within their shares of the memory."""

import asyncio

import pytest

from quorate_broker.core.partition import loan_spec
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.wire import batch, transaction_marker
from quorate_broker.interfaces.kafka.context import Call, Pending
from quorate_broker.interfaces.kafka.fetch import fetch
from quorate_broker.runtime import producer_memory
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.kafka_client import fetch_request
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic
from quorate_testkit.broker.harnesses.single_node import produce

MIB = 1 << 20


@pytest.mark.parametrize(
    ("counts", "cap"),
    [([500, 500], None), ([10, 200, 900], 790), ([900, 900, 200], 400), ([101] * 50, 100)],
)
def test_only_the_replicas_with_the_most_producers_are_capped(counts, cap):
    assert producer_memory.choose_cap(counts, 1_000) == cap


def first_batch(producer_id, **more):
    own = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
    return batch.build([batch.Record(None, b"")], timestamp_ms=0, **own, **more)


async def begin_producers(partition, producer_ids):
    for raw in map(first_batch, producer_ids):
        appended = partition.append(memoryview(raw), batch.parse_header(raw), -1, 9_000)
    await appended


@pytest.mark.virtual_time
async def test_the_topic_with_the_most_producers_forgets_its_oldest(caplog):
    async with cluster_with_topic(1, f"memory.limit.bytes={256 * MIB}") as cluster:
        assert cluster.nodes[1].context.memory_uses.producers.most == 69_905
        quiet, busy = [await cluster.create_topic(name, 1) for name in ("quiet", "busy")]
        memory = producer_memory.ProducerMemory([quiet, busy], 400)
        await begin_producers(quiet, range(150))
        await begin_producers(busy, range(450))
        await memory.review(0)
        assert not memory.refusing, "the producers that were there at the start keep nobody out"
        await memory.review(producer_memory.RETRY_S)
        assert quiet.state.estimate_producers() == 150
        assert busy._replica._derived.sequences.list_ids() == list(range(200, 450))
    assert "forgets idle ones beyond 250" in caplog.text


@pytest.mark.virtual_time
async def test_producers_that_may_still_retry_are_kept_and_new_ones_wait():
    async with cluster_with_topic(1) as cluster:
        quiet, busy = [await cluster.create_topic(name, 1) for name in ("quiet", "busy")]
        memory = producer_memory.ProducerMemory([quiet, busy], 200)
        await begin_producers(busy, range(150))
        await memory.review(0)
        await begin_producers(busy, range(150, 400))
        await memory.review(100)
        assert memory.refusing == "busy-0"
        assert busy.propose(first_batch(0)).duplicate
        with pytest.raises(KafkaError, match="too many recent producers") as refusal:
            busy.propose(first_batch(400))
        assert refusal.value.code == ErrorCode.NOT_ENOUGH_REPLICAS
        assert loan_spec.describe_producers(busy._replica._derived, True).withheld_id > 400
        await begin_producers(quiet, [400])
        await memory.review(producer_memory.RETRY_S)
        assert busy._replica._derived.sequences.list_ids() == list(range(150, 400))
        assert not busy.propose(first_batch(400)).duplicate


def test_transactional_producers_fit_the_cap_and_an_open_transaction_stays():
    derived = DerivedState()
    entries = [first_batch(number, attributes=batch.TRANSACTIONAL) for number in range(10)]
    for number in range(1, 10):
        marker = transaction_marker.TransactionMarker(number, 0, True, 0)
        entries.append(transaction_marker.build(marker, 0))
    for index, raw in enumerate(entries):
        derived.record(batch.parse_header(raw), raw, index, index)
    derived.settle(len(entries))
    derived.shed_producers(len(entries), 6)
    assert derived.sequences.list_ids() == [0, 8, 9]
    assert list(derived.transactions.producers) == [0, 8, 9]
    assert derived.check(batch.parse_header(entries[0])) is not None


@pytest.mark.virtual_time
async def test_a_large_batch_is_read_from_the_disk_only_when_its_memory_is_reserved():
    async with cluster_with_topic(1, f"log.cache.bytes={MIB}") as cluster:
        context = cluster.nodes[1].context
        partition = await cluster.create_topic("large", 1)
        for _ in range(3):
            await produce(partition, (b"", bytes(3 * MIB)))
        context.response_memory.limit_bytes = 8 * MIB
        reading = [
            fetch.handle(context, Call(11, "app", "plain"), fetch_request("large"))
            for _ in range(10)
        ]
        while pending := [one for one in reading if type(one) is Pending]:
            await asyncio.gather(*(future for one in pending for future in one.futures))
            reading = [one.finish() if type(one) is Pending else one for one in reading]
        records = [one.responses[0].partitions[0].records for one in reading]
        assert sorted(sum(map(len, each)) // MIB for each in records) == [0] * 8 + [3] * 2
