"""Ten known failures of other systems that copy between clusters. Each docstring describes one."""

import pytest

from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.interfaces.client.producer import Producer
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until

T0 = Partition("t", 0)
SEVERAL_ROUNDS_S = 12
SOON = (
    "mirror.trimmed.topics=t",
    "mirror.log.start.delay.ms=1000",
    "log.retention.check.interval.ms=1000",
)


async def fill(site: Site, count: int, **settings: object) -> None:
    """Creates the topic `t`, whose values are their offsets."""
    await site.create("t", **settings)
    await site.write("t", *(b"%d" % offset for offset in range(count)))


async def mirror(source: Site, target: Site) -> Link:
    link = await Link(source, target).create()
    await link.catch_up("t")
    return link


async def wait_for_commit(site: Site, offset: int) -> None:
    async def is_there() -> bool:
        return await site.committed("g", "t") == offset

    await until(is_there, f"the group at offset {offset}")


async def assert_read_only(site: Site) -> None:
    before = await site.read("t")
    with pytest.raises(KafkaError) as refusal:
        await site.write_once("t", b"refused")
    assert refusal.value.is_read_only
    assert await site.read("t") == before


@on_two_clusters()
async def test_a_sink_continues_at_the_offset_that_it_has_stored(source: Site, target: Site):
    """The standby's offsets were far lower."""
    await fill(source, 13_060)
    await source.trim("t", 12_588)
    link = await mirror(source, target)
    source.kill()
    await link.promote("t", force=True)
    records, _ = await target.fetch(T0, 13_054)
    assert [one.value for one in records] == [b"%d" % one for one in range(13_054, 13_060)]
    assert await target.write_once("t", b"next") == 13_060


@on_two_clusters()
async def test_a_stored_offset_is_never_out_of_range(source: Site, target: Site):
    """The offsets that a database had stored did not exist in the new cluster."""
    await fill(source, 500)
    await source.trim("t", 500)
    link = await mirror(source, target)
    assert await target.fetch(T0, 500) == ([], 500)
    target.cut_off(source)
    await source.write("t", b"500", b"501")
    source.cluster.scheduler.after(2_000_000, lambda: target.reconnect(source))
    assert await target.fetch(T0, 502) == ([], 502)
    await link.promote("t", allow_writable_source=True)
    assert await target.write_once("t", b"next") == 502


@on_two_clusters()
async def test_a_group_arrives_at_exactly_its_offset(source: Site, target: Site):
    """A group at offset 50 arrived at offset 1."""
    await fill(source, 100)
    await source.commit("g", "t", 1)
    link = await mirror(source, target)
    await wait_for_commit(target, 1)
    await source.commit("g", "t", 50)
    await link.promote("t", allow_writable_source=True)
    assert await target.committed("g", "t") == 50


@on_two_clusters(source=3)
async def test_group_offsets_follow_although_a_source_broker_was_down(source: Site, target: Site):
    """Group offsets were never copied again."""
    await fill(source, 100)
    await source.commit("g", "t", 10)
    await mirror(source, target)
    await wait_for_commit(target, 10)
    source.kill(source.leader("__consumer_offsets"))
    await source.commit("g", "t", 20)
    await wait_for_commit(target, 20)
    await source.start()
    await source.commit("g", "t", 30)
    await wait_for_commit(target, 30)


@on_two_clusters()
async def test_a_client_that_reaches_both_clusters_cannot_split_a_topic_unnoticed(
    source: Site, target: Site
):
    """A client wrote to both after one address had moved."""
    await fill(source, 3)
    link = await mirror(source, target)
    await assert_read_only(target)
    await link.act("promote")
    await advance(2)
    await assert_read_only(target)
    await link.promote("t", allow_writable_source=True)  # as from Kafka, which cannot be demoted
    await target.write("t", b"here")
    await source.write("t", b"there")
    await link.reach("t", "promoted", "late-writer")
    assert [one.value for one in await target.read("t")][3:] == [b"here"]


@on_two_clusters()
async def test_an_earlier_swap_neither_blocks_nor_permits_the_next(source: Site, target: Site):
    """After a leftover token, both sides were writable."""
    await fill(source, 3)
    standby, primary = await mirror(source, target), await Link(target, source).create()
    for values in ((), (), (b"a",), (b"b",)):  # without writes, all swaps have the same offsets
        await standby.act("promote", "t")
        await advance(2)
        await assert_read_only(standby.target)
        await primary.act("reverse", "t")
        await standby.reach("t", "promoted")
        await assert_read_only(primary.target)
        await standby.target.write("t", *values)
        await primary.reach("t", "mirroring")
        await primary.catch_up("t")
        standby, primary = primary, standby


@on_two_clusters()
async def test_no_producer_is_taken_for_a_copied_one(source: Site, target: Site):
    """A new producer's acknowledged writes were dropped as duplicates."""
    early = await Producer.start(target.gateway)
    await source.create("t")
    for value in (b"a", b"b"):
        await source.write("t", value)
    await (await mirror(source, target)).promote("t", allow_writable_source=True)
    await early.write({T0: target.records(b"c")})
    await target.write("t", b"d")
    assert [one.value for one in await target.read("t")] == [b"a", b"b", b"c", b"d"]


@pytest.mark.parametrize("is_promoted", [False, True])
@on_two_clusters()
async def test_a_restart_does_not_rewind_a_group_that_has_moved(
    source: Site, target: Site, is_promoted: bool
):
    """A restarted copier applied the source's old offsets again."""
    await fill(source, 100)
    await source.commit("g", "t", 10)
    link = await mirror(source, target)
    await wait_for_commit(target, 10)
    if is_promoted:
        await link.promote("t", allow_writable_source=True)
    await target.commit("g", "t", 60)
    target.kill()
    await target.start()
    await advance(SEVERAL_ROUNDS_S)
    await link.promote("t", allow_writable_source=True)
    assert await target.committed("g", "t") == 60


@on_two_clusters(target=3, settings=SOON)
async def test_a_new_leader_deletes_nothing_that_the_source_still_has(source: Site, target: Site):
    """After a leader change, a mirror moved its log start too far."""
    await fill(source, 100, segment_bytes=2_048)
    await source.trim("t", 5)
    link = await mirror(source, target)
    for _ in range(2):
        target.kill(target.leader("t"))
        await source.write("t", bytes(1_500))
        await link.catch_up("t")
        await target.start()
    await advance(3)
    assert [one.state.start_offset for one in target.replicas("t").values()] == [5, 5, 5]
    await link.catch_up("t")


@on_two_clusters(settings=SOON)
async def test_the_log_start_follows_an_idle_source_and_passes_the_end(source: Site, target: Site):
    """The log start was copied only along with records."""
    await fill(source, 10)
    link = await mirror(source, target)
    await advance(SEVERAL_ROUNDS_S)
    await source.trim("t", 4)
    await link.catch_up("t")
    await link.act("pause")
    await source.write("t", b"missed", b"missed too", b"12")
    await source.trim("t", 12)
    await link.act("resume")
    await link.catch_up("t")
    assert await target.bounds("t") == range(12, 13)
