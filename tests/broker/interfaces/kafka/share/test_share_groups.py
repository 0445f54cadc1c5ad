"""The APIs of share groups, from bytes to bytes, with a real coordinator."""

from __future__ import annotations

import asyncio
import dataclasses
import uuid
from typing import Any

import pytest

from quorate_broker.core.groups.commands import DeleteGroup
from quorate_broker.core.groups.share.commands import FetchShareOffsets, MoveShareOffsets
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import (
    incremental_alter_configs,
    join_group,
    list_groups,
    share_fetch,
    share_group_describe,
    share_group_heartbeat,
    share_group_offsets,
)
from quorate_broker.interfaces.kafka.share import (
    idle_partitions,
    sessions,
    state_keeper,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.group_node import GroupNode
from quorate_testkit.waiting import until

ACCEPT, RELEASE, REJECT = (1,), (2,), (3,)


class Node(GroupNode):
    async def heartbeat(self, member_id: str = "a", epoch: int = 0, **fields: Any) -> Any:
        fields = {"group_id": "g", "subscribed_topic_names": ["t"]} | fields
        request = share_group_heartbeat.ShareGroupHeartbeatRequest(
            member_id=member_id, member_epoch=epoch, **fields
        )
        return await self.ask(request)

    def write(self, *values: bytes) -> None:
        raw = batch.build([batch.Record(None, value) for value in values], timestamp_ms=1)
        self.partitions[self.image.topics["t"].id, 0].append(
            memoryview(raw), batch.parse_header(raw), 1, 0
        )


class Member:
    """A member with one partition of topic `t`."""

    def __init__(self, node: Node, member_id: str) -> None:
        self._node = node
        self.member_id = member_id
        self.epoch = 0

    def _topics(self, given: tuple[tuple[int, int, tuple[int, ...]], ...]) -> list[Any]:
        batches = [
            share_fetch.AcknowledgementBatch(
                first_offset=first, last_offset=last, acknowledge_types=types
            )
            for first, last, types in given
        ]
        partition = share_fetch.FetchPartition(partition_index=0, acknowledgement_batches=batches)
        topic_id = self._node.image.topics["t"].id
        return [share_fetch.FetchTopic(topic_id=topic_id, partitions=[partition])]

    async def fetch(self, *given: tuple[int, int, tuple[int, ...]], **fields: Any) -> Any:
        """The response for the partition; None if it has none."""
        fields = {"max_wait_ms": 0, "max_records": 500, "batch_size": 500} | fields
        request = share_fetch.ShareFetchRequest(
            group_id="g",
            member_id=self.member_id,
            share_session_epoch=self.epoch,
            topics=self._topics(given) if given or self.epoch == 0 else [],
            **fields,
        )
        response = await self._node.ask(request)
        assert response.error_code == 0, ErrorCode(response.error_code)
        self.epoch += 1
        return response.responses[0].partitions[0] if response.responses else None

    async def acquire(self, *given: tuple[int, int, tuple[int, ...]], **fields: Any) -> list[Any]:
        """(first, last, deliveries) of what the member gets."""
        found = await self.fetch(*given, **fields)
        if found is None:
            return []
        assert (found.error_code, found.acknowledge_error_code) == (0, 0)
        return [
            (one.first_offset, one.last_offset, one.delivery_count)
            for one in found.acquired_records
        ]

    async def acknowledge(
        self, *given: tuple[int, int, tuple[int, ...]], ends: bool = False
    ) -> int:
        request = share_fetch.ShareAcknowledgeRequest(
            group_id="g",
            member_id=self.member_id,
            share_session_epoch=-1 if ends else self.epoch,
            topics=self._topics(given),
        )
        response = await self._node.ask(request)
        self.epoch += 1
        return response.error_code or response.responses[0].partitions[0].error_code


@pytest.fixture
def node() -> Node:
    return Node(partitions=1, group_share_delivery_adaptive_enable=False)


async def begin(node: Node, *values: bytes) -> tuple[Member, Member]:
    """Two members, and records that were written after both had come."""
    members = Member(node, "a"), Member(node, "b")
    for member in members:
        await node.heartbeat(member.member_id)
        assert await member.acquire() == []
    node.write(*values)
    return members


async def test_members_join_are_shown_and_leave(node: Node) -> None:
    joined = await node.heartbeat()
    assert (joined.error_code, joined.member_epoch, joined.heartbeat_interval_ms) == (
        0,
        2,
        5_000,
    )
    (topic,) = joined.assignment.topic_partitions
    assert list(topic.partitions) == [0]
    assert (await node.heartbeat("b")).assignment is not None, "both have the partition"
    same = await node.heartbeat(epoch=2, subscribed_topic_names=None)
    assert (same.member_epoch, same.assignment) == (3, None)

    request = share_group_describe.ShareGroupDescribeRequest(
        group_ids=["g", "other"], include_authorized_operations=True
    )
    found, missing = (await node.ask(request)).groups
    assert (found.group_state, found.assignor_name, len(found.members)) == (
        "Stable",
        "simple",
        2,
    )
    assert found.members[0].assignment.topic_partitions[0].topic_name == "t"
    assert missing.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    (listed,) = (await node.ask(list_groups.ListGroupsRequest())).groups
    assert (listed.group_type, listed.group_state) == ("share", "Stable")
    left = await node.heartbeat(epoch=-1)
    assert (left.error_code, left.member_epoch) == (0, -1)
    assert (await node.heartbeat(epoch=2)).error_code == ErrorCode.UNKNOWN_MEMBER_ID


async def test_another_coordinator_has_the_same_members(node: Node) -> None:
    await node.heartbeat()
    await node.heartbeat("b")
    node.bench.fail_over()
    stayed = await node.heartbeat(epoch=1, subscribed_topic_names=None)
    assert stayed.error_code == 0
    assert stayed.assignment is not None
    node.bench.pass_time(45_001)
    assert (await node.heartbeat(epoch=2)).error_code == ErrorCode.UNKNOWN_MEMBER_ID


async def test_group_ids_belong_to_one_protocol(node: Node) -> None:
    await node.heartbeat()
    joining = join_group.JoinGroupRequest(
        group_id="g",
        session_timeout_ms=10_000,
        rebalance_timeout_ms=10_000,
        protocol_type="consumer",
        protocols=[join_group.JoinGroupRequestProtocol(name="range")],
    )
    refused = await node.ask(joining, 3)
    assert refused.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


INVALID: dict[str, dict[str, Any]] = {
    "MemberId can't be empty.": {"member_id": " "},
    "GroupId can't be empty.": {"group_id": ""},
    "RackId can't be empty.": {"rack_id": ""},
    "SubscribedTopicNames must be": {"subscribed_topic_names": None},
    "MemberEpoch -2 is invalid.": {"epoch": -2},
}


@pytest.mark.parametrize("message", INVALID)
def test_an_invalid_heartbeat_is_refused(node: Node, message: str) -> None:
    response = asyncio.run(node.heartbeat(**INVALID[message]))
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert response.error_message.startswith(message)


async def test_members_share_a_partition_record_by_record(node: Node) -> None:
    one, other = await begin(node, b"0", b"1", b"2")
    node.write(b"3")
    assert await one.acquire(max_records=1) == [(0, 2, 1)], "a whole batch"
    assert await other.acquire(max_records=1) == [(3, 3, 1)]
    assert await one.acquire() == []
    assert await other.acknowledge((0, 0, ACCEPT)) == ErrorCode.INVALID_RECORD_STATE
    assert await one.acknowledge((0, 0, ACCEPT), (1, 2, (2, 3))) == 0
    assert await other.acquire((3, 3, ACCEPT)) == [(1, 1, 2)]


async def test_a_backlog_is_read_and_sent_once(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    one, _ = await begin(node, *[bytes(1000)] * 10)
    for _ in range(299):
        node.write(*[bytes(1000)] * 10)
    (partition,) = node.partitions.values()
    read, read_bytes, sent = type(partition).read, [], []

    def count(*arguments: Any, **named: Any) -> Any:
        found = read(*arguments, **named)
        read_bytes.append(sum(map(len, found)))
        return found

    monkeypatch.setattr(type(partition), "read", count)
    given: list[tuple[int, int, tuple[int, ...]]] = []
    while (found := await one.fetch(*given)).acquired_records:
        sent += [header.base_offset for _, header in batch.headers(bytes(found.records))]
        given = [(each.first_offset, each.last_offset, ACCEPT) for each in found.acquired_records]
    assert sent == list(range(0, 3000, 10))
    assert sum(read_bytes) < 2 * 3000 * 1000


async def test_deliveries_count_although_no_session_outlasts_them(node: Node) -> None:
    await node.heartbeat()
    for times in range(6):
        worker = Member(node, f"worker-{times}")
        assert await worker.acquire() == [(0, 0, times)] * bool(times)
        assert await worker.acknowledge(ends=True) == 0
        if not times:
            node.write(b"poison")
    assert await Member(node, "last").acquire() == []


async def test_the_records_of_a_closed_connection_come_again_and_their_count_is_written(
    node: Node,
) -> None:
    one, _ = await begin(node, b"0")
    assert await one.acquire() == [(0, 0, 1)]
    saving = asyncio.create_task(node.share_sessions.run())
    node.share_sessions.disconnected(0)
    assert len(node.share_sessions) == 0
    await until(lambda: not node.share_sessions._shared)
    saving.cancel()
    assert await Member(node, "c").acquire() == [(0, 0, 2)]


@pytest.mark.parametrize("is_deleted", [False, True], ids=["reset", "deleted"])
@pytest.mark.parametrize("is_new", [False, True], ids=["the same worker", "a new worker"])
async def test_a_group_begins_again_although_a_lost_worker_has_kept_its_session(
    node: Node, is_deleted: bool, is_new: bool
) -> None:
    await begin_with_the_oldest_record(node)
    node.write(b"0", b"1")
    await node.heartbeat()
    lost = Member(node, "a")
    assert await lost.acquire() == [(0, 1, 1)]
    assert await lost.acknowledge((0, 1, ACCEPT)) == 0
    node.bench.pass_time(45_001)
    if is_deleted:
        node.bench.call(DeleteGroup("g"))
    else:
        node.bench.call(MoveShareOffsets("g", (("t", 0, node.image.topics["t"].id, 0),)))
    worker = Member(node, "b") if is_new else lost
    node.clock.now_ms += 45_001
    await node.heartbeat(worker.member_id)
    assert await worker.acquire() == [(0, 1, 1)]


async def test_the_largest_state_is_written_and_read_again(node: Node) -> None:
    one, _ = await begin(node, *[b""] * 10_000)
    assert await one.acquire() == [(0, 9_999, 1)]
    assert await one.acknowledge((0, 9_999, (*RELEASE, *ACCEPT) * 5_000)) == 0
    node.bench.fail_over()
    (partition,) = node.partitions.values()
    partition.pretend(term=2)
    assert await Member(node, "c").acquire(max_records=2) == [(0, 0, 2), (2, 2, 2)]


async def test_a_limit_on_records_may_be_exact(node: Node) -> None:
    one, other = await begin(node, b"0", b"1", b"2")
    assert await one.acquire(max_records=1, share_acquire_mode=1) == [(0, 0, 1)]
    assert await other.acquire(max_records=5, share_acquire_mode=1) == [(1, 2, 1)]


async def test_what_a_member_had_comes_again_when_it_leaves_or_takes_too_long(node: Node) -> None:
    one, other = await begin(node, b"0", b"1")
    assert await one.acquire(max_records=1, share_acquire_mode=1) == [(0, 0, 1)]
    assert await one.acknowledge(ends=True) == 0
    assert await other.acquire(max_records=1, share_acquire_mode=1) == [(0, 0, 2)]
    node.clock.now_ms += 30_000
    again = Member(node, "c")
    assert await again.acquire() == [(0, 0, 3), (1, 1, 1)]


async def test_a_fetch_waits_for_records_and_for_those_that_are_given_back(node: Node) -> None:
    one, other = await begin(node, b"0")
    assert await one.acquire() == [(0, 0, 1)]
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(other.acquire(max_wait_ms=60_000))
        await asyncio.sleep(0)
        assert await one.acknowledge((0, 0, RELEASE)) == 0
    assert waiting.result() == [(0, 0, 2)]


async def test_a_fetch_with_acknowledgements_waits_for_records_unless_one_fails(node: Node) -> None:
    one, other = await begin(node, b"0")
    assert await one.acquire() == [(0, 0, 1)]
    refused = await other.fetch((0, 0, ACCEPT), max_wait_ms=600_000)
    assert refused.acknowledge_error_code == ErrorCode.INVALID_RECORD_STATE
    async with asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(one.acquire((0, 0, ACCEPT), max_wait_ms=600_000))
        await until(lambda: node.bench.call(FetchShareOffsets("g", None))[0].offset == 1)
        node.write(b"1")
    assert waiting.result() == [(1, 1, 1)]
    assert await one.acquire((1, 1, ACCEPT), max_wait_ms=600_000, max_records=0) == []


async def test_only_the_first_response_of_a_session_lists_empty_partitions(node: Node) -> None:
    await node.heartbeat()
    one = Member(node, "a")
    first = await one.fetch()
    assert (first.error_code, list(first.acquired_records)) == (0, [])
    assert await one.fetch() is None


async def test_a_fetch_examines_idle_partitions_only_once_a_second(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.topic("wide", partitions=100)
    one, _ = await begin(node, b"0")
    session = node.share_sessions.find("g", "a", sessions.FINAL, node.clock.now_ms)
    idle = [(node.image.topics["wide"].id, index) for index in range(100)]
    node.share_sessions.change(session, idle, ())
    assert await one.acquire() == [(0, 0, 1)]
    assert await one.acquire() == []
    examined, find = [], node.partition
    monkeypatch.setattr(node, "partition", lambda *at: examined.append(at) or find(*at))
    for offset, count in (1, 1), (2, 101):
        node.write(b"more")
        assert await one.acquire(max_wait_ms=600_000) == [(offset, offset, 1)]
        assert len(set(examined)) == count
        node.clock.now_ms += idle_partitions.EXAMINE_MS
    assert await one.acknowledge(ends=True) == 0
    assert not any(partition in session.idle for partition in idle)


async def test_only_a_member_without_a_backlog_waits_on_a_busy_broker(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.clock.now_ms += -node.clock.now_ms % 1_000 + 10
    one, _ = await begin(node, *[b""] * sessions.BUSY_RECORDS)
    assert await one.acquire()
    delays_s, sleep = [], asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda delay_s: delays_s.append(delay_s) or sleep(0))

    async def delay_s(max_wait_ms: int = 500, **fields: int) -> float:
        delays_s.clear()
        node.write(b"0")
        node.write(b"1")
        assert await one.acquire(max_wait_ms=max_wait_ms, **fields)
        return sum(delays_s)

    assert await delay_s() == 0
    node.clock.now_ms += 1_000
    assert await delay_s(max_wait_ms=5) == 0.005
    for limit in {"max_records": 1}, {"max_records": 2}, {"max_bytes": 100}:
        assert await delay_s(**limit) == 0.03
        assert await delay_s() == 0
    assert node.share_sessions.linger.choose_delay_ms(0, node.clock.now_ms) == 0
    node.clock.now_ms += 1_000
    assert await delay_s() == 0


async def test_another_leader_goes_on_with_what_was_acknowledged(node: Node) -> None:
    one, _ = await begin(node, b"0", b"1", b"2")
    assert await one.acquire() == [(0, 2, 1)]
    assert await one.acknowledge((1, 1, ACCEPT)) == 0
    (partition,) = node.partitions.values()
    partition.pretend(term=2)
    again = Member(node, "c")
    assert await again.acquire() == [(0, 0, 2), (2, 2, 2)]
    (partition,) = node.partitions.values()
    partition.pretend(term=1)  # a leader that does not know of the other one
    late = Member(node, "d")
    refused = await late.fetch()
    assert refused.error_code == ErrorCode.FENCED_LEADER_EPOCH


async def test_an_acknowledgement_that_was_not_written_is_an_error_and_the_record_comes_again(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(state_keeper, "COORDINATOR_TIMEOUT_MS", 0)
    one, _ = await begin(node, b"0")
    assert await one.acquire() == [(0, 0, 1)]
    call = node.bench.call

    def fail(_command: object) -> None:
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    node.bench.call = fail  # type: ignore[method-assign]
    assert await one.acknowledge((0, 0, ACCEPT)) == ErrorCode.COORDINATOR_NOT_AVAILABLE
    node.bench.call = call  # type: ignore[method-assign]
    assert await one.acquire() == [(0, 0, 1)]


async def test_an_acknowledgement_waits_for_another_coordinator(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(state_keeper, "RETRY_MS", 0)
    one, other = await begin(node, b"0")
    assert await one.acquire() == [(0, 0, 1)]
    call, refusals = node.bench.call, iter([KafkaError(ErrorCode.NOT_COORDINATOR)] * 3)

    def refuse(command: object) -> Any:
        if refusal := next(refusals, None):
            raise refusal
        return call(command)

    node.bench.call = refuse  # type: ignore[method-assign]
    assert await one.acknowledge((0, 0, ACCEPT)) == 0
    assert next(refusals, None) is None
    assert await other.acquire() == []


async def test_a_session_that_nobody_uses_goes_for_a_new_one(node: Node) -> None:
    node.settings = dataclasses.replace(node.settings, group_share_max_share_sessions=2)
    one, other = await begin(node, b"0")
    with pytest.raises(AssertionError, match="SHARE_SESSION_LIMIT_REACHED"):
        await Member(node, "c").acquire()
    node.clock.now_ms += sessions.IDLE_MS
    await other.acquire()
    assert await Member(node, "c").acquire() == []
    with pytest.raises(AssertionError, match="SHARE_SESSION_NOT_FOUND"):
        await one.acquire()


async def test_sessions_have_so_many_partitions_together(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "MAX_PARTITIONS", 2)
    one, _ = await begin(node, b"0")
    with pytest.raises(AssertionError, match="SHARE_SESSION_LIMIT_REACHED"):
        await Member(node, "c").acquire()
    assert await one.acquire() == [(0, 0, 1)], "those that are there go on"


@pytest.mark.parametrize("most_sessions", [6, 100])
def test_only_an_idle_session_gives_way_whatever_its_group(
    most_sessions: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "MAX_PARTITIONS", 6)
    table = sessions.ShareSessions()

    def join(group_id: str, now_ms: int) -> sessions.Session:
        session = table.begin(group_id, "member", now_ms, now_ms, most_sessions)
        table.change(session, [(uuid.UUID(int=1), 0)], [])
        return session

    leaked = [join(f"job-{number}", number) for number in range(6)]
    with pytest.raises(KafkaError):
        join("billing", 6)
    billing = join("job-7", sessions.IDLE_MS)
    assert [one.has_ended for one in (*leaked, billing)] == [True] + [False] * 6


async def begin_with_the_oldest_record(node: Node) -> None:
    setting = incremental_alter_configs.IncrementalAlterableConfig(
        name="share.auto.offset.reset", value="earliest", config_operation=0
    )
    resource = incremental_alter_configs.IncrementalAlterConfigsResource(
        resource_type=32, resource_name="g", configs=[setting]
    )
    request = incremental_alter_configs.IncrementalAlterConfigsRequest(resources=[resource])
    (result,) = (await node.ask(request, 1)).responses
    assert result.error_code == 0


async def test_a_group_may_begin_with_the_oldest_record(node: Node) -> None:
    await begin_with_the_oldest_record(node)
    node.write(b"0")
    await node.heartbeat()
    assert await Member(node, "a").acquire() == [(0, 0, 1)]


async def test_an_unknown_group_has_no_offsets(node: Node) -> None:
    await begin(node, b"0")
    named = [share_group_offsets.DescribedTopic(topic_name="t", partitions=[0])]
    groups = [share_group_offsets.DescribedGroup(group_id="x", topics=t) for t in (named, None)]
    request = share_group_offsets.DescribeShareGroupOffsetsRequest(groups=groups)
    one, every = (await node.ask(request)).groups
    (partition,) = one.topics[0].partitions
    assert (one.error_code, partition.start_offset, partition.lag) == (0, -1, -1)
    assert (every.error_code, list(every.topics)) == (0, [])


async def test_offsets_are_shown_moved_and_deleted_while_nobody_is_there(node: Node) -> None:
    one, _ = await begin(node, b"0", b"1", b"2")
    assert await one.acquire() == [(0, 2, 1)]
    assert await one.acknowledge((0, 1, ACCEPT)) == 0

    async def start() -> tuple[int, int]:
        asked = share_group_offsets.DescribedGroup(group_id="g", topics=None)
        request = share_group_offsets.DescribeShareGroupOffsetsRequest(groups=[asked])
        (group,) = (await node.ask(request)).groups
        if not group.topics:
            return -1, -1
        (partition,) = group.topics[0].partitions
        return partition.start_offset, partition.lag

    assert await start() == (2, 1)
    partition = share_group_offsets.AlteredPartition(partition_index=0, start_offset=1)
    topic = share_group_offsets.AlteredTopic(topic_name="t", partitions=[partition])
    moving = share_group_offsets.AlterShareGroupOffsetsRequest(group_id="g", topics=[topic])
    refused = await node.ask(moving)
    assert refused.error_code == ErrorCode.NON_EMPTY_GROUP
    for member_id in "ab":
        await node.heartbeat(member_id, -1)
    moved = await node.ask(moving)
    assert (moved.error_code, moved.responses[0].partitions[0].error_code) == (0, 0)
    assert await start() == (1, 2)
    assert await one.acknowledge((2, 2, ACCEPT)) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert await one.acquire() == [(1, 2, 1)], "the leader has read the new offset"

    names = [share_group_offsets.DeletedTopic(topic_name=name) for name in ("t", "u")]
    deleting = share_group_offsets.DeleteShareGroupOffsetsRequest(group_id="g", topics=names)
    known, unknown = (await node.ask(deleting)).responses
    assert (known.error_code, unknown.error_code) == (0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    assert await start() == (-1, -1)


@pytest.mark.parametrize(
    ("epoch", "code"),
    [(5, ErrorCode.INVALID_SHARE_SESSION_EPOCH), (0, ErrorCode.INVALID_SHARE_SESSION_EPOCH)],
)
async def test_a_session_counts_its_requests(node: Node, epoch: int, code: ErrorCode) -> None:
    one, _ = await begin(node, b"0")
    one.epoch = epoch
    assert await one.acknowledge((0, 0, ACCEPT)) == code
    stranger = Member(node, "x")
    stranger.epoch = 1
    assert await stranger.acknowledge((0, 0, ACCEPT)) == ErrorCode.SHARE_SESSION_NOT_FOUND
