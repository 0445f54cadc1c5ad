"""A whole node in a simulated environment: no thread, no socket, no file."""

from __future__ import annotations

import random

from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import consume, produce, running_node


def test_a_node_runs_and_restarts_in_a_simulated_environment() -> None:
    disk = SimDisk(random.Random(1))

    async def first_life() -> None:
        async with running_node(disk) as single:
            _, partition = await single.topic("t")
            await produce(partition, (b"k", b"v"))

    async def second_life() -> None:
        async with running_node(disk) as single:
            topic = single.node.context.image.topics["t"]
            await single.until(lambda: single.parts.replica_manager.get(topic.id, 0))
            partition = single.parts.replica_manager.get(topic.id, 0)
            assert partition is not None
            await single.until(lambda: partition.is_leader)
            assert consume(partition) == [b"v"]

    virtual_time.run(first_life())
    virtual_time.run(second_life())
