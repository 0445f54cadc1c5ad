"""A partition leader saves the share states of many partitions together."""

import asyncio
import contextlib

import pytest
from msgspec.structs import replace

from quorate_broker.core.groups import placement
from quorate_broker.core.groups.share import commands
from quorate_broker.runtime.coordinators.share_states import MAX_SAVES
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic

pytestmark = pytest.mark.virtual_time

PARTITIONS = MAX_SAVES + 2


@contextlib.asynccontextmanager
async def running():
    """Yields another broker's `send`, a save for each partition, and the coordinator."""
    async with cluster_with_topic(3, "offsets.topic.num.partitions=1") as cluster:
        await cluster.nodes[1].context.ensure_internal_topic()
        leader = await cluster.leader(placement.TOPIC, (1, 2, 3))
        await asyncio.sleep(0)
        coordinator = cluster.nodes[leader].context
        join = commands.ShareHeartbeat("g", "a", 0, topics=frozenset("t"))
        await coordinator.coordinate("g", join)
        send, saves = cluster.nodes[leader % 3 + 1].context.share_states.send, []
        for index in range(PARTITIONS):
            place = ("g", "t", coordinator.image.topics["t"].id, index, 1)
            opened = await send(commands.OpenShareState(*place, 0))
            saves.append(commands.SaveShareState(*place, opened.version, 7, ""))
        yield send, saves, coordinator


async def read_starts(coordinator):
    found = await coordinator.coordinate("g", commands.FetchShareOffsets("g", None))
    return [one.offset for one in sorted(found, key=lambda one: one.partition)]


async def test_saves_share_batches_and_fail_one_by_one():
    async with running() as (send, saves, coordinator):
        log = coordinator.partition(coordinator.image.topics[placement.TOPIC].id, 0)
        before = log.state.next_offset
        saves[1] = replace(saves[1], leader_epoch=0)
        replies = await asyncio.gather(*map(send, saves), return_exceptions=True)
        assert replies.pop(1).code == ErrorCode.FENCED_LEADER_EPOCH
        assert {reply.start for reply in replies} == {7}
        assert await read_starts(coordinator) == [7, 0, *[7] * (PARTITIONS - 2)]
        assert len(log.read(before, 1 << 20)) == 2


async def test_the_other_saves_can_be_retried_if_the_first_one_is_cancelled():
    async with running() as (send, saves, coordinator):
        first, second = (asyncio.ensure_future(send(save)) for save in saves[:2])
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.wait([first, second])
        assert second.exception().code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        await send(saves[1])
        assert (await read_starts(coordinator))[:3] == [0, 7, 0]


async def test_an_error_of_the_whole_group_reaches_every_save():
    async with running() as (send, saves, _):
        sent = (send(replace(save, group_id="unknown")) for save in saves)
        errors = await asyncio.gather(*sent, return_exceptions=True)
        assert {error.code for error in errors} == {ErrorCode.GROUP_ID_NOT_FOUND}
