"""A broker whose version does not support its cluster's feature level."""

import asyncio
import random

from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import SingleNode, running_node


def test_an_older_broker_on_the_disk_of_a_newer_cluster_exits_with_an_error_message() -> None:
    disk = SimDisk(random.Random(1))

    async def newer() -> None:
        async with running_node(disk) as single:
            await single.until(lambda: single.node.dynamic_config.cluster.version > 0)

    async def older() -> None:
        single = SingleNode(disk, "feature.level.known=2")
        async with asyncio.timeout(20):
            await single.node.run()
        assert "supports level 2 only" in str(single.node.failure)

    virtual_time.run(newer())
    virtual_time.run(older())
