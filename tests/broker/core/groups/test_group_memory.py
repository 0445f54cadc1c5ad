"""An application that abandons groups stops only itself, and no offset is deleted for room."""

import pytest

from quorate_broker.core.groups import commands
from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeat
from quorate_broker.core.groups.group_memory import GROUP_BYTES, OFFSET_BYTES, PARTITION_BYTES
from quorate_broker.core.groups.share.commands import ShareHeartbeat
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.group_bench import Bench, join, sync

EACH_BYTES = GROUP_BYTES + OFFSET_BYTES
REFUSED = ErrorCode.GROUP_MAX_SIZE_REACHED
WAIT = ErrorCode.COORDINATOR_NOT_AVAILABLE


def commit(group_id: str, offset: int = 5) -> commands.OffsetCommit:
    return commands.OffsetCommit(group_id, (commands.CommittedOffset("t", 0, offset),))


def abandon_groups(bench: Bench, count: int) -> Bench:
    for number in range(count):
        bench.call(commit(f"console-consumer-{number}"))
    return bench


def fill_memory(count: int) -> Bench:
    bench = Bench()
    bench.coordinator._memory.limit_bytes = count * EACH_BYTES
    return abandon_groups(bench, count)


def test_only_the_new_groups_of_the_large_family_are_refused():
    bench = fill_memory(40)
    with pytest.raises(KafkaError, match=r"'console-consumer-40' is refused.*Delete unused groups"):
        bench.call(commit("console-consumer-40"))
    assert bench.refusal(join(group_id="console-consumer-41")) == REFUSED
    for group_id in ("console-consumer-0", "billing"):
        assert bench.call(commit(group_id, 6)) == (ErrorCode.NONE,)
    for number in range(2):
        bench.call(commands.DeleteGroup(f"console-consumer-{number}"))
    assert bench.call(commit("console-consumer-40")) == (ErrorCode.NONE,)


def test_groups_of_many_families_are_refused_at_one_and_a_half_times_the_limit():
    bench = fill_memory(40)
    for length in range(1, 21):
        bench.call(commit("g" * length))
    assert bench.refusal(commit("billing")) == REFUSED


def test_the_last_places_of_a_coordinator_are_for_other_families():
    bench = abandon_groups(Bench(max_groups=20), 18)
    assert bench.refusal(commit("console-consumer-18")) == REFUSED
    assert bench.call(commit("billing")) == (ErrorCode.NONE,)


def test_the_use_follows_the_log():
    bench = abandon_groups(Bench(), 1)
    bench.stable()
    assert bench.coordinator._memory.used_bytes == EACH_BYTES + GROUP_BYTES
    bench.fail_over()
    assert bench.coordinator._memory.used_bytes == EACH_BYTES + GROUP_BYTES
    bench.pass_time(2 * bench.settings.offsets_retention_ms)
    assert bench.coordinator._memory.used_bytes == 0


def join_with(size: int, group_id: str, **more: str) -> commands.JoinGroup:
    protocols = (commands.Protocol("range", bytes(size)),)
    return join(group_id=group_id, protocols=protocols, needs_member_id=False, **more)


def test_long_subscriptions_keep_out_only_their_own_family_until_they_leave():
    bench = Bench()
    bench.coordinator._memory.member_limit_bytes = 10_000
    first = bench.call(join_with(6_000, "streams-1")).member_id
    bench.call(join_with(6_000, "streams-2"))
    for group_id in ("streams-1", "streams-3"):
        assert bench.refusal(join_with(6_000, group_id)) == WAIT
    assert bench.refusal(join_with(7_000, "streams-1", member_id=first)) == WAIT
    assert bench.call(join_with(5_000, "streams-1", member_id=first)).code == ErrorCode.NONE
    assert bench.call(join_with(100, "billing")).code == ErrorCode.NONE
    bench.pass_time(bench.settings.max_session_timeout_ms)
    assert bench.coordinator._account.member_bytes == 0
    assert bench.call(join_with(6_000, "streams-3")).code == ErrorCode.NONE


def test_abandoned_offsets_keep_no_member_out_of_an_existing_group():
    bench = fill_memory(40)
    assert bench.call(join_with(10, "console-consumer-0")).code == ErrorCode.NONE


def test_a_new_coordinator_counts_the_stored_subscriptions():
    bench = Bench()
    bench.stable()
    bench.fail_over()
    assert bench.coordinator._account.member_bytes > 0


def join_consumer(group_id: str, member_id: str, topics: frozenset[str]) -> ConsumerHeartbeat:
    return ConsumerHeartbeat(
        group_id, member_id, 0, rebalance_timeout_ms=1_000, topics=topics, owned=frozenset()
    )


def join_share(group_id: str, member_id: str, topics: frozenset[str]) -> ShareHeartbeat:
    return ShareHeartbeat(group_id, member_id, 0, topics=topics)


@pytest.mark.parametrize("enter", [join_consumer, join_share])
def test_members_of_the_newer_protocols_draw_from_the_same_limit(enter):
    bench = Bench()
    bench.topics.create("t", 100)
    wide = frozenset({"t"})
    bench.call(enter("app-1", "a", wide))
    used_bytes = bench.coordinator._account.member_bytes
    assert used_bytes > 100 * PARTITION_BYTES
    bench.coordinator._memory.member_limit_bytes = used_bytes
    assert bench.refusal(enter("app-1", "b", wide)) == WAIT
    assert bench.refusal(enter("app-1", "a", wide | {"u"})) == WAIT
    bench.call(enter("app-1", "a", wide))
    bench.call(enter("billing", "c", frozenset({"u"})))
    bench.fail_over()
    assert bench.coordinator._account.member_bytes > 0
    bench.pass_time(bench.settings.max_session_timeout_ms)
    assert bench.coordinator._account.member_bytes == 0


def test_classic_assignments_count_and_have_room_after_the_members_have_filled_the_limit():
    bench = Bench()
    joined = [bench.call(join_with(1_000, f"app-{number}")) for number in range(2)]
    bench.coordinator._memory.member_limit_bytes = bench.coordinator._account.member_bytes
    first, second = (
        sync(it.member_id, it.generation, ((it.member_id, bytes(5_000)),), group_id=f"app-{number}")
        for number, it in enumerate(joined)
    )
    assert len(bench.call(first).assignment) == 5_000
    assert bench.refusal(second) == WAIT
    bench.pass_time(bench.settings.max_session_timeout_ms)
    assert bench.coordinator._account.member_bytes == 0
