"""`write.caching=true`: when records are acknowledged, read and synced."""

import contextlib

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.partition.write_caching import WriteCaching
from quorate_broker.core.raft.messages import Append, AppendReply, Heartbeat
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.runtime.settings.component_settings import topic_write_caching
from quorate_broker.shared import config
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic
from quorate_testkit.broker.harnesses.partition_harness import ALONE, OTHER, PartitionHarness


@contextlib.asynccontextmanager
async def leading():
    node = PartitionHarness()
    partition = node.partition()
    await node.elect(partition)
    partition.tick(0)  # the first checkpoint
    await node.flush()
    partition._replica.set_write_caching(WriteCaching(flush_ms=50, flush_bytes=10_000))
    yield node, partition


def append(partition, acks=-1, size=1, **fields):
    raw = batch.build([batch.Record(None, bytes(size))], timestamp_ms=0, **fields)
    return partition.append(memoryview(raw), batch.parse_header(raw), acks, 1_000)


async def receive_in_memory(node, partition):
    """A follower has the whole log, and has synced only the term's first entry."""
    partition.receive(OTHER, AppendReply(partition.state.term, partition.log.last_index, 0))
    await node.turn()


async def test_a_record_is_acknowledged_and_read_once_a_majority_has_it_in_memory():
    async with leading() as (node, partition):
        woken = []
        partition.add_waiter(lambda: woken.append(partition.state.high_watermark))
        appended = append(partition)
        await node.turn()
        assert not appended.done()
        assert partition.read(0, 1_000) == []
        await receive_in_memory(node, partition)
        assert appended.result().base_offset == 0
        assert woken[-1] == 1
        assert len(partition.read(0, 1_000, stable=True)) == 1
        assert (node.jobs, partition.state.commit_index) == ([], 0)
        assert append(partition, acks=1).done()


async def test_the_sync_begins_when_the_first_record_has_waited_for_flush_ms():
    async with leading() as (node, partition):
        for node.clock.now_ms in (0, 49):
            append(partition, acks=0)
            await node.turn()
        assert (node.jobs, partition.deadline_ms) == ([], 50)
        node.clock.now_ms = 50
        partition.tick(50)
        await node.flush()
        assert partition.log.synced_index == 2
        assert partition.deadline_ms > 50


@pytest.mark.parametrize(("size", "count"), [(4_000, 3), (1, 32)])
async def test_the_sync_begins_at_flush_bytes_or_half_of_what_a_leader_sends_ahead(size, count):
    async with leading() as (node, partition):
        for number in range(1, count + 1):
            append(partition, acks=0, size=size)
            await node.turn()
            assert len(node.jobs) == (number == count)


@pytest.mark.parametrize("acks", [1, -1])
async def test_a_producer_that_outruns_the_disks_gets_its_responses_at_their_pace(acks):
    async with leading() as (node, partition):
        appended = [append(partition, acks, size=4 << 20) for _ in range(4)]
        await receive_in_memory(node, partition)
        assert [future.done() for future in appended] == [True, True, False, False]
        await node.flush()
        partition.receive(OTHER, AppendReply(partition.state.term, partition.log.last_index, 1))
        await node.turn()
        assert [future.done() for future in appended] == [True, True, True, False]


async def test_a_record_of_a_transaction_is_synced_first():
    async with leading() as (node, partition):
        partition.begin_verification(ProducerIdAndEpoch(7, 0)).is_confirmed = True
        producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
        appended = append(partition, attributes=batch.TRANSACTIONAL, **producer)
        await receive_in_memory(node, partition)
        assert len(node.jobs) == 1
        await node.flush()
        assert not appended.done()
        await node.acknowledge(partition)
        assert appended.result().base_offset == 0


async def test_once_it_is_turned_off_new_records_wait_for_their_commit():
    async with leading() as (node, partition):
        earlier = append(partition)
        partition._replica.set_write_caching(None)
        later = append(partition)
        await receive_in_memory(node, partition)
        await node.flush()
        assert not later.done()
        await node.acknowledge(partition)
        assert [earlier.result().base_offset, later.result().base_offset] == [0, 1]


async def test_the_commit_of_another_leader_acknowledges_nothing():
    async with leading() as (node, partition):
        appended, term = append(partition), partition.state.term
        other = batch.build([batch.Record(None, b"other")], timestamp_ms=0, leader_epoch=term + 1)
        partition.receive(OTHER, Append(term + 1, 0, term, 1, (other,)))
        await node.flush()
        assert appended.exception().code is ErrorCode.NOT_LEADER_OR_FOLLOWER


async def test_a_follower_replies_before_its_sync_and_after_it():
    node = PartitionHarness()
    partition = node.partition()
    partition._replica.set_write_caching(WriteCaching())
    partition.receive(OTHER, Heartbeat(1, -1, 0))
    await node.flush()
    raw = batch.build([batch.Record(None, b"v")], timestamp_ms=0, leader_epoch=1)
    partition.receive(OTHER, Append(1, -1, 0, -1, (raw,)))
    await node.flush()
    assert node.sent[-1] == (OTHER, AppendReply(1, 0, -1))
    node.clock.now_ms = partition.deadline_ms
    partition.tick(node.clock.now_ms)
    await node.flush()
    assert (node.clock.now_ms, node.sent[-1]) == (100, (OTHER, AppendReply(1, 0, 0)))


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ({}, None),
        ({"flush.ms": "5000", "flush.bytes": "9", "flush.messages": "100"}, None),
        ({"write.caching": "false", "flush.ms": "50"}, None),
        ({"write.caching": "true"}, WriteCaching(100, 1 << 20)),
        ({"write.caching": "true", "flush.ms": "7", "flush.bytes": "9"}, WriteCaching(7, 9)),
        ({"write.caching": "true", "flush.ms": "999", "flush.bytes": "9" * 9}, WriteCaching()),
    ],
)
def test_only_write_caching_itself_weakens_a_topic(own, expected):
    assert topic_write_caching(config.TopicConfig.resolve(config.Settings(), own)) == expected


@pytest.mark.virtual_time
async def test_every_replica_follows_the_topics_setting_as_soon_as_its_broker_knows_it():
    async with cluster_with_topic(3) as cluster:
        for value, expected in (("true", WriteCaching()), ("false", None)):
            change = commands.ConfigChange("t", put={"write.caching": value})
            await cluster.nodes[1].context.controller(commands.ChangeTopicConfigs((change,)))
            for node_id, node in cluster.nodes.items():
                await cluster.until(
                    lambda node=node, own=change.put: node.context.image.topics["t"].config == own
                )
                assert cluster.replicas("t")[node_id]._replica.write_caching == expected


async def test_a_power_cut_loses_the_records_that_waited_and_no_others():
    node = PartitionHarness()
    partition = node.partition(ALONE)
    partition._replica.set_write_caching(WriteCaching(flush_bytes=1_000))
    partition.campaign()
    await node.flush()
    for offset, size in enumerate((1, 1_000, 1)):
        appended = append(partition, size=size)
        await node.flush()
        assert appended.result().base_offset == offset
    node.disk.crash()
    assert node.partition(ALONE).state.next_offset == 2
