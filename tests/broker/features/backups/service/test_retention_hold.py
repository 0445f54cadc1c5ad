"""The hold on retention after a restore gives way before a disk is full, unless it is strict."""

from __future__ import annotations

from quorate_broker.runtime.maintenance import dropped_records
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_testkit.broker.fakes.virtual_time import advance
from quorate_testkit.broker.harnesses.single_node import consume
from quorate_testkit.broker.harnesses.store_site import RESTORE, Site, on_site, until

VALUES = [bytes([number]) * 2_000 for number in range(6)]


async def back_up_expiring_records(site: Site) -> None:
    async with site.serving(3):
        for name, retention_ms in (("t", "200000"), ("kept", "-1")):
            partition = await site.create(name, 3, retention_ms=retention_ms, segment_bytes="1024")
            for value in VALUES:
                await site.write(partition, value)
        await site.back_up("b")
    await advance(300)


async def make_follower_short(site: Site, until_offset: int) -> None:
    """One follower wants space until the log of the topic t starts at this offset."""
    leader = await site.leader("t")
    node_id = next(one for one in site.cluster.nodes if one != leader.state.leader_id)
    short = site.cluster.nodes[node_id].broker.disk_space

    def count_wanted(monitor: DiskSpaceMonitor) -> int:
        return 1 if monitor is short and leader.state.start_offset < until_offset else 0

    site.patch.setattr(DiskSpaceMonitor, "wanted_bytes", property(count_wanted))


@on_site
async def test_a_short_disk_takes_only_as_many_held_records_as_it_needs(site: Site) -> None:
    lines: list[str] = []
    site.patch.setattr(dropped_records.log, "warning", lambda text, *of: lines.append(text % of))
    await back_up_expiring_records(site)
    async with site.serving(3, RESTORE):
        await advance(40)
        leader = await site.leader("t")
        assert consume(leader) == VALUES
        await make_follower_short(site, until_offset=2)
        await until(lambda: leader.state.start_offset >= 2)
        await advance(40)
        assert consume(leader) == VALUES[2:]
        assert "retention deletes the records before offset 2 despite the hold" in lines[-1]
        await make_follower_short(site, until_offset=100)
        await site.write(leader, b"new")
        await advance(40)
        assert consume(leader) == [b"new"]
        assert consume(await site.leader("kept")) == VALUES


@on_site
async def test_a_strict_hold_applies_on_a_nearly_full_disk(site: Site) -> None:
    await back_up_expiring_records(site)
    async with site.serving(3, RESTORE, "restore.retention.hold.strict=true"):
        await make_follower_short(site, until_offset=100)
        await advance(40)
        assert consume(await site.leader("t")) == VALUES
        assert "even if a disk fills up" in site.restore_plan()["records"]
