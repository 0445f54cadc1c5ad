"""A copy forgets the batches that its source has forgotten after an undelete, and only those."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import records
from quorate_broker.features.mirroring.copying.throttle import Throttle
from quorate_broker.interfaces.kafka.fetch import list_offsets
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.counting_producer import CountingProducer
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.standby_pair import DRILL, FAIL_OVER, Pair
from quorate_testkit.broker.harnesses.two_clusters import World, on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until
from quorate_testkit.broker.simulation.careers.stage import WEST
from quorate_testkit.broker.simulation.careers.virtual import VirtualStage

OLD = [b"old 0", b"old 1", b"old 2"]


async def rename(site: Site) -> CountingProducer:
    """Returns a producer that wrote to the topic `new` while that had another name."""
    await site.create("old", retention_ms=-1)
    writer = await CountingProducer.start(site)
    await writer.write(site, "old", *OLD)
    await site.undelete(await site.delete_for_now("old"), "new")
    return writer


async def read(site: Site, topic: str = "new") -> list[bytes | None]:
    return [one.value for one in await site.read(topic)]


async def assert_no_loss_and_no_duplicate(site: Site, writer: CountingProducer, *values) -> None:
    if values:
        await writer.repeat(site, "new")
    await writer.write(site, "new", b"x", b"y")
    await writer.repeat(site, "new")
    assert await read(site) == [*OLD, *values, b"x", b"y"]


@pytest.mark.parametrize("values", [(), (b"new 0",)])
@on_two_clusters(target=3)
async def test_a_producer_continues_on_the_promoted_copy(source: Site, target: Site, values):
    writer = await rename(source)
    await writer.write(source, "new", *values)
    link = await Link(source, target).create()
    await link.catch_up("new")
    source.kill()
    target.kill(target.leader("new"))
    await target.start()
    await link.promote("new", force=True)
    await assert_no_loss_and_no_duplicate(target, writer, *values)


@pytest.mark.needs("extension")
@on_two_clusters(source=3, target=3, native=True)
async def test_a_running_copy_learns_of_a_reset(source: Site, target: Site):
    await source.create("new")
    writer = await CountingProducer.start(source)
    await writer.write(source, "new", *OLD)
    link = await Link(source, target).create()
    await link.catch_up("new")
    source.cut_off(target)
    topic_id = await source.delete_for_now("new")
    await source.create("new")
    await source.delete("new")
    await source.undelete(topic_id, "new")
    writer.forget("new")  # as a client does that sees another topic ID
    await writer.write(source, "new", b"new 0")
    source.reconnect(target)
    await link.catch_up("new")
    await link.promote("new", allow_writable_source=True)
    await assert_no_loss_and_no_duplicate(target, writer, b"new 0")


@on_two_clusters()
async def test_a_copy_that_ends_before_the_reset_forgets_only_copied_batches(
    source: Site, target: Site, monkeypatch
):
    await source.create("new")
    writer = await CountingProducer.start(source)
    await writer.write(source, "new", *OLD)
    link = await Link(source, target).create()
    await link.catch_up("new")
    monkeypatch.setattr(Throttle, "may_send", lambda *_: False)
    source.cut_off(target)
    await advance(1)
    await writer.write(source, "new", *[b"never copied"] * 5)
    await source.undelete(await source.delete_for_now("new"), "other")
    await source.undelete(await source.delete_for_now("other"), "new")
    writer.forget("new")
    source.reconnect(target)
    await until(lambda: target.replicas("new")[1].state.last_reset.offset == 8)
    await link.promote("new", force=True)
    await assert_no_loss_and_no_duplicate(target, writer)


@on_two_clusters()
async def test_a_promoted_copy_has_resets_of_its_own(source: Site, target: Site):
    writer = await rename(source)
    link = await Link(source, target).create()
    await link.catch_up("new")
    await link.promote("new", allow_writable_source=True)
    await writer.write(target, "new", b"x")
    await target.undelete(await target.delete_for_now("new"), "third")
    await writer.write(target, "third", b"y")
    assert await read(target, "third") == [*OLD, b"x", b"y"]


@on_two_clusters()
async def test_a_source_that_knows_no_resets_is_copied(source: Site, target: Site, monkeypatch):
    find = list_offsets._find

    async def find_as_before(search, topic, timestamp: int, stable: bool):
        if timestamp == list_offsets.list_offsets.LAST_RESET:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        return await find(search, topic, timestamp, stable)

    monkeypatch.setattr(list_offsets, "_find", find_as_before)
    await source.create("t")
    await source.write("t", b"a")
    await (await Link(source, target).create()).catch_up("t")


@on_two_clusters()
async def test_a_copy_stores_a_reset_once_all_its_brokers_can_read_it(
    source: Site, target: Site, monkeypatch
):
    writer = await rename(source)
    link = Link(source, target)
    with monkeypatch.context() as patch:
        patch.setattr(records, "SEQUENCE_RESETS", target.image.feature_level + 1)
        await link.create()
        await link.catch_up("new")
        assert target.replicas("new")[1].state.last_reset.offset == 0
    await until(lambda: target.replicas("new")[1].state.last_reset.offset == len(OLD))
    await link.promote("new", allow_writable_source=True)
    await assert_no_loss_and_no_duplicate(target, writer)


def test_a_failover_during_a_drill_keeps_the_reset() -> None:
    stage = VirtualStage(World())
    with stage.entered():
        pair = Pair(stage)
        writer = pair.wait(rename(pair.east))
        pair.wait(writer.write(pair.east, "new", b"new 0"))
        pair.wait(advance(3))
        pair.run(WEST, DRILL)
        pair.wait(pair.west.write("new", b"test"))
        pair.east.kill()
        pair.run(WEST, FAIL_OVER)
        pair.wait(assert_no_loss_and_no_duplicate(pair.west, writer, b"new 0"))
