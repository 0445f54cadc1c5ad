"""A partition with two replicas goes on after one disk is replaced, if nothing is lost."""

import errno

import pytest

from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.metadata.membership.quorum_loss import Recoverability
from quorate_broker.core.raft.quorum_recovery import era_of
from quorate_testkit.broker.harnesses.changing_disks import Site, on_disks, run
from quorate_testkit.broker.harnesses.virtual_site import advance
from quorate_testkit.waiting import holds


async def write_pair(site: Site) -> None:
    await site.place(1, 2)
    await site.put(b"k", b"before")
    await site.settle()


async def replace_disk(site: Site, node_id: int) -> None:
    await site.halt(node_id)
    site.wipe(node_id)
    await site.start()


async def expect_no_leader(site: Site) -> None:
    assert not await holds(lambda: any(one.is_leader for one in site.replicas("t").values()), 20)


@pytest.mark.parametrize("lost", [1, 2], ids=["leader", "follower"])
def test_the_other_replica_fills_the_new_disk_before_its_broker_is_ready(lost: int) -> None:
    async def test(site: Site) -> None:
        await write_pair(site)
        for node_id in lost, 3 - lost:
            await replace_disk(site, node_id)
            await site.expect(lambda i=node_id: site.broker(i)._view.ready, "it is not ready")
            assert site.values(node_id, b"k") == [b"before"]
        await site.put(b"k", b"after")
        await site.settle()
        assert site.values(1, b"k") == site.values(2, b"k") == [b"before", b"after"]
        assert site.led.state.term < 100, "transactions are aborted as after a recovery"

    run(3, test)


@on_disks(5)
async def test_a_survivor_that_was_down_during_the_replacement_goes_on(site: Site) -> None:
    await write_pair(site)
    await site.halt(1, 2)
    site.wipe(2)
    site.launch(2)
    await site.expect(lambda: site.broker(3).context.image.retired, "no disk is retired")
    await site.start()
    await site.settle()
    assert site.values(2, b"k") == [b"before"]


@on_disks(5)
async def test_a_survivor_from_an_old_snapshot_waits_for_recover(site: Site) -> None:
    await write_pair(site)
    snapshot = site.disks[1].snapshot()
    await site.put(b"k", b"later")
    await site.halt(1, 2)
    site.disks[1] = snapshot
    site.wipe(2)
    await site.start()
    await expect_no_leader(site)


@on_disks(5)
async def test_a_survivor_that_lacks_announced_records_waits_for_recover(site: Site) -> None:
    """Its files go back without a trace, as when a power cut takes cached writes."""
    await write_pair(site)
    path = site.led.log.path
    await site.halt(1)
    before = site.disks[1].snapshot()
    await site.start()
    await site.put(b"k", b"later")
    group = site.led.group
    extents = site.broker(3).parts.leaders.extents
    await site.expect(lambda: extents[group].end_offset == 2, "the offset is not announced")
    await site.halt(1, 2)
    disk = site.disks[1]
    for name in disk.listdir(path):
        disk.unlink(f"{path}/{name}")
    for name in before.listdir(path):
        replace_file(disk, path, name, before.content(f"{path}/{name}"))
    site.wipe(2)
    await site.start()
    await expect_no_leader(site)
    found = await site.broker(3).recovery.quorum.survey_losses(())
    (partition,) = found.of(Recoverability.INCOMPLETE)
    assert partition.lost_records == 1


async def expect_incomplete(site: Site) -> None:
    await expect_no_leader(site)
    found = await site.broker(3).recovery.quorum.survey_losses(())
    assert len(found.of(Recoverability.INCOMPLETE)) == 1


@on_disks(3)
async def test_a_survivor_that_has_missed_a_recovery_waits_for_the_next_one(site: Site) -> None:
    await write_pair(site)
    path = site.led.log.path
    await site.halt(1)
    site.disks[1].fault = lambda _, name: errno.EACCES if path in name else None
    await site.start()
    await site.recover()
    await site.put(b"k", b"later")
    term = site.led.state.term
    await site.halt()
    site.disks[1].fault = lambda _, name: None
    old = site.disks[2]
    site.wipe(2)
    await site.start()
    await expect_incomplete(site)
    await site.halt(2)
    site.disks[2] = old
    site.launch(2)
    await advance(1)
    site.nodes[2].on_retired(site.broker().parts.peers.me)  # as the handshake reports
    await site.expect(lambda: site.list_retired(2), "the old disk is not set aside")
    await site.recover()
    await site.settle()
    assert site.values(1, b"k") == [b"before", b"later"]
    assert era_of(site.led.state.term) > era_of(term)
    await replace_disk(site, 2)
    await site.settle()


@pytest.mark.parametrize("restarts", [False, True])
def test_a_survivor_with_write_caching_goes_on_only_if_it_has_heard_a_leader(restarts) -> None:
    async def test(site: Site) -> None:
        await site.place(1, 2, config={"write.caching": "true"})
        await site.put(b"k", b"before")
        await site.settle()
        if restarts:
            await site.halt()
            site.wipe(2)
            await site.start()
            await expect_no_leader(site)
            await site.recover()
        else:
            await replace_disk(site, 2)
        await site.settle()
        assert site.values(2, b"k") == [b"before"]

    run(3, test)
