"""Every broker knows which partitions have no leader, even if it has no replica of them."""

import pytest

from quorate_broker.runtime.replicas.partition_health import HealthScan
from quorate_testkit.broker.harnesses.changing_disks import run


@pytest.mark.parametrize("lost", [(1, 2), (2, 4)], ids=["leader", "follower"])
def test_a_partition_is_leaderless_everywhere_after_two_of_its_three_disks_are_replaced(lost):
    async def test(site):
        await site.place(1, 2, 4)
        group = site.led.group
        parts = site.broker(3).parts
        await site.expect(lambda: parts.leaders.get(group).leader_id == 1, "no leader is known")
        await site.halt(*lost)
        site.wipe(*lost)
        await site.start()
        await site.expect(lambda: parts.leaders.get(group).leader_id == -1, "a leader is named")
        health = HealthScan(
            parts.controller.image, parts.leaders, parts.peers, parts.clock, parts.dynamic_config
        ).measure()
        assert "kafka/t/0" in set(health.leaderless).difference(health.under_replicated)

    run(5, test)
