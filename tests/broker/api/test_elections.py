"""Metadata and Fetch responses during elections, on virtual time."""

import asyncio

from quorate_broker.api import elections
from quorate_broker.api.context import Leadership
from quorate_broker.wire.messages import fetch, metadata
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.stub_node import StubNode, ask
from quorate_testkit.broker.harnesses.tiered_cluster import on_tiered_cluster

LIBRDKAFKA, JAVA = "confluent-kafka-python 2.16.0", "apache-kafka-java 4.3.0"


async def find_leader(context, software):
    listener = context.image.brokers[1].listeners[0].name
    request = metadata.MetadataRequest(topics=[metadata.MetadataRequestTopic(name="t")])
    response = await ask(context, request, 12, software=software, listener=listener)
    return response.topics[0].partitions[0].leader_id


@on_tiered_cluster(3)
async def test_every_client_sees_a_leader_throughout_a_transfer(cluster):
    old = (await cluster.create()).state.leader_id
    new, context = old % 3 + 1, cluster.broker(old).context
    await virtual_time.advance(1)
    asked = {LIBRDKAFKA: [], JAVA: []}
    moving = asyncio.create_task(context.transfer_leadership(context.image.topics["t"].id, 0, new))
    while not moving.done() or await find_leader(context, JAVA) != new:
        for software, tasks in asked.items():
            for node_id in cluster.nodes:
                asking = find_leader(cluster.broker(node_id).context, software)
                tasks.append(asyncio.create_task(asking))
        await asyncio.sleep(0 if len(asked[JAVA]) % 30 else 0.001)
    for tasks in asked.values():
        assert set(await asyncio.gather(*tasks)) == {old, new}


def test_a_fetch_waits_for_the_election_and_names_the_new_leader():
    async def main():
        node = StubNode(brokers=3)
        node.topic("t", replicas=3)
        node.clock, node.partition = virtual_time.LoopClock(), lambda *_: None
        topic_id = node.image.topics["t"].id
        node.leaders[topic_id, 0] = Leadership(-1, 7, (), node.clock.monotonic_ms())
        one = fetch.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1)
        topics = [fetch.FetchTopic(topic_id=topic_id, partitions=[one])]
        request = fetch.FetchRequest(max_wait_ms=500, min_bytes=1, topics=topics)
        fetching = asyncio.create_task(ask(node, request, 16))
        await virtual_time.advance(0.1)
        node.leaders[topic_id, 0] = Leadership(2, 7, (2,))
        assert (await fetching).responses[0].partitions[0].current_leader.leader_id == 2

    virtual_time.run(main())


def test_a_metadata_request_does_not_wait_for_the_next_wave_of_transfers():
    async def main():
        node = StubNode(brokers=3)
        node.topic("t", partitions=2, replicas=3)
        node.clock, topic_id = virtual_time.LoopClock(), node.image.topics["t"].id
        node.leaders[topic_id, 0] = Leadership(-1, 7, (), node.clock.monotonic_ms())
        node.leaders[topic_id, 1] = Leadership(1, 6, (1,))
        asking = asyncio.create_task(ask(node, metadata.MetadataRequest(topics=None), 12))
        await virtual_time.advance(0.1)
        node.leaders[topic_id, 0] = Leadership(2, 7, (2,))
        node.leaders[topic_id, 1] = Leadership(-1, 7, (), node.clock.monotonic_ms())
        await virtual_time.advance(0.02)
        found = asking.result().topics[0].partitions
        assert [(one.leader_id, one.leader_epoch) for one in found] == [(2, 7), (1, 6)]

    virtual_time.run(main())


def test_an_election_without_a_winner_delays_only_the_first_responses():
    async def main():
        node = StubNode(brokers=3)
        node.topic("t", replicas=3)
        node.clock = virtual_time.LoopClock()
        began_ms = node.clock.monotonic_ms()
        node.leaders[node.image.topics["t"].id, 0] = Leadership(-1, 7, (), began_ms)
        for _ in range(3):
            assert await find_leader(node, LIBRDKAFKA) == -1
            assert 0 <= node.clock.monotonic_ms() - began_ms - elections.MAX_DELAY_MS < 10

    virtual_time.run(main())
