"""One broker's wrong clock expires nothing: neither at once, nor through its timestamps."""

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import offset_commit
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_testkit.broker.fakes import stub_node, virtual_time
from quorate_testkit.broker.harnesses.changing_disks import Site, on_disks
from quorate_testkit.broker.harnesses.tiered_cluster import until

DAY_MS = 86_400_000


class Fixed:
    def __init__(self, day):
        self.day = day

    def wall_ms(self):
        return self.day * DAY_MS

    def monotonic_ms(self):
        return 5


def clock_of(own, *others):
    clock = ClusterClock(Fixed(own))
    clock.set_others(range(len(others)))
    for node_id, day in enumerate(others):
        clock.hear(node_id, day and day * DAY_MS)
    return clock


@pytest.mark.parametrize(
    ("days", "expiry", "wall", "latest"),
    [
        ((9,), 9, 9, 9),
        ((9, None), 9, 9, 9),
        ((9, 5), 5, 9, 9),
        ((5, 9), 5, 5, 9),
        ((1, 5, 5), 5, 5, 5),
        ((9, 5, 5), 5, 5, 5),
        ((5, 5, 9), 5, 5, 5),
        ((5, 1, 5), 5, 5, 5),
        ((9, 5, 5, 5), 5, 5, 5),
        ((5, 1, 5, 5), 5, 5, 5),
        ((9, 9, 5, 5), 5, 9, 9),
        ((9, 9, 5, 5, 5), 5, 5, 5),
    ],
)
def test_the_majority_decides_and_a_tie_expires_nothing_early(days, expiry, wall, latest):
    clock = clock_of(*days)
    found = clock.expiry_ms(), clock.wall_ms(), clock.latest_ms()
    assert found == (expiry * DAY_MS, wall * DAY_MS, latest * DAY_MS)
    assert (clock.may_stamp_alone, clock.doubt_ms()) == (
        latest == days[0],
        (latest - expiry) * DAY_MS,
    )


@pytest.mark.parametrize(
    ("days", "wrong"),
    [((5, 5), []), ((5, None), []), ((5, 9), [0, 7]), ((9, 5, 5), [7]), ((5, 5, 1, 5), [1])],
)
def test_a_clock_is_wrong_if_half_of_the_clocks_disagree_with_it(days, wrong):
    assert clock_of(*days).find_wrong(7, range(len(days) - 1)) == wrong


def test_nothing_expires_before_another_member_has_been_heard():
    clock = ClusterClock(Fixed(9))
    clock.set_others({2, 3})
    clock.hear(7, 9 * DAY_MS)
    assert clock.expiry_ms() == 0


@pytest.mark.parametrize("count", [2, 3])
def test_a_clock_that_is_behind_does_not_purge_a_deleted_topic(count):
    async def story(site: Site) -> None:
        await site.create()
        slow = next(i for i in site.nodes if not site.broker(i).parts.controller.leads)
        site.clocks[slow].ahead_ms = -2 * DAY_MS
        await site.broker(slow).context.controller(commands.DeleteTopics(("t",)))
        await virtual_time.advance(3)
        site.clocks[slow].ahead_ms = 0
        await virtual_time.advance(3)
        assert site.broker().context.image.deleted_topics
        for clock in site.clocks.values():
            clock.ahead_ms = 2 * DAY_MS
        await until(lambda: not site.broker().context.image.deleted_topics)

    on_disks(count)(story)()


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize("days", [-30, 30])
def test_a_coordinator_with_a_wrong_clock_expires_no_offset(count, days):
    async def story(site: Site) -> None:
        await site.change("offsets.topic.num.partitions", 1)
        await site.change("offsets.retention.check.interval.ms", 1000)
        await site.create()
        await site.broker().context.ensure_internal_topic()
        node_id = await site.leader("__consumer_offsets", list(site.nodes))
        context = site.broker(node_id).context
        await until(lambda: context.groups.find_host("g").machine)
        site.clocks[node_id].ahead_ms = min(0, days) * DAY_MS
        await commit(context)
        site.clocks[node_id].ahead_ms = max(0, days) * DAY_MS
        await virtual_time.advance(4)
        assert context.groups.find_host("g").machine.offsets.of("g")

    on_disks(count)(story)()


def test_a_clock_that_is_behind_on_one_of_two_brokers_gives_no_record_an_old_append_time():
    async def story(site: Site) -> None:
        config = {"message.timestamp.type": "LogAppendTime"}
        context = site.broker(1).context
        new = commands.NewTopic("t", assignments={0: (1,)}, config=config)
        await context.controller(commands.CreateTopics((new,)))
        site.clocks[1].ahead_ms = -2 * DAY_MS
        await virtual_time.advance(3)
        records = batch.build([batch.Record(None, b"a")], timestamp_ms=1)
        topic = context.image.topics["t"]
        await context.batch_appender.append(context, topic, 0, records, 1, 1000, None)
        ((_, header),) = batch.headers(site.contents("t")[0])
        assert abs(header.max_timestamp - site.clock.wall_ms()) < 1000

    on_disks(2)(story)()


async def commit(context):
    partitions = [offset_commit.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)]
    topics = [offset_commit.OffsetCommitRequestTopic(name="t", partitions=partitions)]
    request = offset_commit.OffsetCommitRequest(group_id="g", topics=topics)
    answer = await stub_node.ask(context, request, 8, listener="plain")
    assert not answer.topics[0].partitions[0].error_code
