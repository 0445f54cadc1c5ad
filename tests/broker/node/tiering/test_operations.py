"""Routine operations keep the store's ownership, and a store's false success loses no record."""

from unittest import mock

import pytest

from quorate_broker.object_store.store import Piece
from quorate_broker.tiering import tree
from quorate_testkit.broker.harnesses.tiered_cluster import until
from quorate_testkit.broker.simulation.mistakes.run import on_site
from quorate_testkit.broker.simulation.mistakes.site import Site


def all_vote(site: Site) -> bool:
    replicas = site.replicas("t").values()
    current = {one.replica.member.me for one in replicas}
    return all(set(one.state.members.voters) == current for one in replicas)


@on_site(3)
async def test_a_restart_and_a_new_or_copied_volume_delay_no_backup(site: Site) -> None:
    await site.create()
    await site.archive()
    for node_id in (1, 2, 3):
        await site.halt(node_id)
        if node_id == 2:
            site.wipe(node_id)
        elif node_id == 3:
            site.disks[node_id] = site.disks[node_id].copy()
        await site.start()
        for one in site.nodes:
            await site.broker(one).parts.store_owner.check()
        await site.check_law()
        await until(lambda: all_vote(site))
    await site.archive()


@on_site(3)
async def test_a_broker_that_returns_with_the_wrong_store_loses_no_record(site: Site) -> None:
    await site.create()
    await site.archive()
    await site.halt(3)
    await site.archive()
    site.mount(None, 3)
    await site.start()
    await until(lambda: "is mounted" in site.errors)
    await site.append()
    await until(lambda: site.replicas("t")[3].state.high_watermark == site.kept.stop)
    assert not site.clients[3].objects
    await site.halt(1)
    site.wipe(1)
    site.mount(site.store)
    await site.start()
    await site.check_law()


@pytest.mark.parametrize("suffix", [".batches", ".list"])
@pytest.mark.parametrize("fault", ["lost", "truncated"])
def test_an_acknowledged_but_incomplete_upload_is_repeated(suffix: str, fault: str) -> None:
    async def run(site: Site) -> None:
        put, faults = site.clients[1].put, [fault]

        async def put_badly(key: str, *pieces: Piece) -> None:
            if not (faults and key.endswith(suffix)):
                await put(key, *pieces)
            elif faults.pop() == "truncated":
                await put(key, b"".join(pieces)[:-1])

        with mock.patch.object(site.clients[1], "put", put_badly):
            await site.create()
            await site.archive(11)
        assert not faults
        await site.check_law()

    with mock.patch.object(tree, "FANOUT", 2):
        on_site(1)(run)()
