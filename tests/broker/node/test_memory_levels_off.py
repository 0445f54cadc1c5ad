"""What a deleted topic or a closed connection needed is freed, without a garbage collection."""

import asyncio
import gc
import os
from collections import Counter

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import offset_commit
from quorate_broker.core.wire.messages.find_coordinator import FindCoordinatorRequest
from quorate_broker.core.wire.messages.metadata import MetadataRequest
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.kafka_client import (
    KafkaClient,
    fetch_request,
    produce_request,
    some_batch,
)
from quorate_testkit.broker.harnesses import real_node
from quorate_testkit.waiting import until

KINDS = {"Partition", "Replica", "Log", "Connection", "PartitionInfo", "MetadataResponsePartition"}


@pytest.fixture(autouse=True)
def _no_collections():
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def count_objects():
    kinds = (type(one).__name__ for one in gc.get_objects())
    return Counter(filter(KINDS.__contains__, kinds))


def count_files(folder):
    paths = (os.path.realpath(f"/proc/self/fd/{one}") for one in os.listdir("/proc/self/fd"))
    return sum(path.startswith(str(folder)) and "/groups/" in path for path in paths)


def test_refused_requests_leave_no_cycles(tmp_path):
    """A request that waits for long is frozen, so even a young collection would not free it."""

    def count_errors():
        return sum(isinstance(found, KafkaError) for found in gc.get_objects())

    async def main():
        async with real_node.running(tmp_path) as broker:
            topic = await broker.create_topic("t")
            client = await broker.connect()
            unknown = batch.build(
                [batch.Record(None, b"")],
                timestamp_ms=0,
                producer_id=7,
                producer_epoch=0,
                base_sequence=0,
            )
            partitions = [offset_commit.OffsetCommitRequestPartition(committed_offset=0)]
            topics = [offset_commit.OffsetCommitRequestTopic(name="t", partitions=partitions)]
            commit = offset_commit.OffsetCommitRequest(
                group_id="g", generation_id_or_member_epoch=3, member_id="stranger", topics=topics
            )

            async def is_commit_refused():
                await client.ask(FindCoordinatorRequest(key="g"), 1)
                (answer,) = (await client.ask(commit, 7)).topics[0].partitions
                return answer.error_code == ErrorCode.ILLEGAL_GENERATION

            while not await is_commit_refused():
                pass
            before = count_errors()
            for _ in range(20):
                broker.partition(topic).refuse_new_producers(True)
                response = await client.ask(produce_request("t", unknown), 9)
                assert response.responses[0].partition_responses[0].error_code
                assert await is_commit_refused()
            assert count_errors() - before < 5

    asyncio.run(main())


@pytest.mark.needs("linux")
def test_rounds_of_new_topics_and_connections_leave_nothing_behind(tmp_path):
    async def one_round(broker, name):
        await broker.create_topic(name, 20)
        client = await KafkaClient.connect(broker.port)
        await client.ask(MetadataRequest(topics=None), 12)
        for _ in range(3):
            await client.ask(produce_request(name, *[some_batch()] * 20), 9)
            await client.ask(fetch_request(name), 12)
        await client.close()
        await broker.node.context.controller(commands.DeleteTopics((name,)))

    async def main():
        async with real_node.running(tmp_path, "topic.delete.retention.ms=0") as broker:
            objects, files = count_objects(), count_files(tmp_path)
            for number in range(3):
                await one_round(broker, f"t{number}")
            # The broker's periodic tasks may hold their last partition or topic until they run.
            await until(lambda: max((count_objects() - objects).values(), default=0) < 5, every_s=1)
            assert not (count_objects() - objects)["Connection"]
            assert count_files(tmp_path) <= files

    asyncio.run(main())
