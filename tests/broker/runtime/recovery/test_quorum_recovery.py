"""Three whole nodes in one loop, of which two are lost for good: the third goes on."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.membership.genesis import Phase, SeedState
from quorate_broker.core.metadata.membership.quorum_loss import DiskState, Findings, Recoverability
from quorate_broker.core.metadata.records import FEATURE_LEVEL, Member
from quorate_broker.core.raft.messages import Peer
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.membership import formation
from quorate_broker.runtime.recovery.quorum_recovery import QuorumRecovery
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.in_process_cluster import (
    End,
    InProcessCluster,
    cluster_with_topic,
)
from quorate_testkit.broker.harnesses.single_node import produce

pytestmark = pytest.mark.virtual_time

EVERYONE = (1, 2, 3)


def parts_of(cluster: InProcessCluster, node_id: int) -> BrokerComponents:
    parts = cluster.nodes[node_id].parts
    assert parts is not None
    return parts


def recovery_of(cluster: InProcessCluster, node_id: int) -> QuorumRecovery:
    broker = cluster.nodes[node_id].broker
    assert broker is not None
    return broker.recovery.quorum


async def lose(cluster: InProcessCluster, *lost: int) -> None:
    """Cut these brokers off, and wait until the others have noticed."""
    for one in lost:
        for other in cluster.nodes:
            cluster.network.cut(one, other)
    left = [i for i in cluster.nodes if i not in lost]
    await cluster.until(
        lambda: all(parts_of(cluster, i).controller.leader_id in (-1, *left) for i in left)
    )


async def recover(cluster: InProcessCluster, node_id: int, *lost: int, empty: str = "") -> Findings:
    """Repeat the recovery step until it is complete, as the command line does."""
    begin_empty = [empty] if empty else []
    while True:
        found = await recovery_of(cluster, node_id).recover(lost, begin_empty)
        if not found.is_needed and not (empty and found.of(Recoverability.LOST)):
            return found
        await asyncio.sleep(0.05)


async def test_the_survivor_keeps_its_data_and_the_others_join_with_new_identities() -> None:
    async with cluster_with_topic(3) as cluster:
        leader = await cluster.leader("t", EVERYONE)
        await produce(cluster.replicas("t")[leader], (b"k", b"before"))
        await cluster.until(lambda: len(set(cluster.contents("t"))) == 1)
        await lose(cluster, 2, 3)

        found = await recovery_of(cluster, 1).survey_losses((2, 3))
        assert not found.refusal
        assert found.disks == {1: DiskState.ALIVE, 2: DiskState.LOST, 3: DiskState.LOST}
        assert (found.metadata.recoverability, found.metadata.survivor) == (
            Recoverability.INCOMPLETE,
            1,
        )
        (one,) = found.partitions
        assert (one.topic, one.assessment.recoverability, one.assessment.survivor) == (
            "t",
            Recoverability.INCOMPLETE,
            1,
        )

        found = await recover(cluster, 1, 2, 3)
        assert {found.disks[i] for i in (2, 3)} == {DiskState.GIVEN_UP}
        assert await cluster.leader("t", [1]) == 1
        survivor = cluster.replicas("t")[1]
        await produce(survivor, (b"k", b"after"))
        assert [cluster.contents("t")[0].count(each) for each in (b"before", b"after")] == [1, 1]

        # A new topic is placed where disks are.
        await cluster.nodes[1].context.controller(
            commands.CreateTopics((commands.NewTopic("new"),))
        )
        assert await cluster.leader("new", [1]) == 1


async def test_of_two_survivors_the_more_complete_log_is_kept_and_the_other_broker_follows():
    """Whichever is asked."""
    async with cluster_with_topic(5) as cluster:
        leader = await cluster.leader("t", [*cluster.nodes])
        await produce(cluster.replicas("t")[leader], (b"k", b"seen by all"))
        await cluster.until(lambda: len(set(cluster.contents("t"))) == 1)
        best, behind, *lost = [leader, *(i for i in cluster.nodes if i != leader)]
        for other in cluster.nodes:
            cluster.network.cut(behind, other)
        await produce(cluster.replicas("t")[best], (b"k", b"not seen by one"))
        cluster.network.heal()
        await lose(cluster, *lost)
        found = await recovery_of(cluster, behind).survey_losses(lost)
        assert found.metadata.recoverability is Recoverability.INCOMPLETE
        await recover(cluster, behind, *lost)
        replicas = cluster.replicas("t")
        await cluster.until(lambda: len(replicas[behind].state.members.voters) == 2)
        for one in (replicas[behind], replicas[best]):
            content = b"".join(bytes(part) for part in one.scan(0, 1 << 20, one.state.next_offset))
            assert content.count(b"not seen by one") == 1


@pytest.mark.parametrize("steps", range(4))
async def test_interrupted_after_any_step_the_same_command_comes_to_the_same_end(
    steps: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Steps: metadata goes on, disks are given up, partitions go on; the fourth is their end."""
    left = [steps]

    def interrupted(step: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
        async def take(*args: object) -> None:
            if not left[0]:
                raise KafkaError(ErrorCode.NOT_CONTROLLER, "interrupted")
            left[0] -= 1
            await step(*args)

        return take

    async with cluster_with_topic(3) as cluster:
        leader = await cluster.leader("t", EVERYONE)
        await produce(cluster.replicas("t")[leader], (b"k", b"before"))
        await cluster.until(lambda: len(set(cluster.contents("t"))) == 1)
        await lose(cluster, 1, 3)
        with monkeypatch.context() as patch:
            patch.setattr(QuorumRecovery, "_send_steps", interrupted(QuorumRecovery._send_steps))
            patch.setattr(
                QuorumRecovery,
                "_retire_lost_disks",
                interrupted(QuorumRecovery._retire_lost_disks),
            )
            if steps < 3:
                with pytest.raises(KafkaError, match="interrupted"):
                    await recovery_of(cluster, 2).recover((1, 3), ())
            else:
                await recovery_of(cluster, 2).recover((1, 3), ())
        found = await recover(cluster, 2, 1, 3)
        assert {found.disks[i] for i in (1, 3)} == {DiskState.GIVEN_UP}
        assert await cluster.leader("t", [2]) == 2
        assert cluster.contents("t")[1].count(b"before") == 1
        assert sorted(parts_of(cluster, 2).controller.image.retired.values()) == [1, 3]


async def test_a_broker_that_is_merely_down_has_to_be_named_and_one_that_lives_may_not() -> None:
    async with cluster_with_topic(3) as cluster:
        await cluster.leader("t", EVERYONE)
        one = parts_of(cluster, 1)
        whole = await recovery_of(cluster, 1).recover((), ())
        assert not whole.is_needed
        await lose(cluster, 2, 3)
        for lost, word in (
            ((), "--lost 2,3"),
            ((2,), "--lost 2,3"),
            ((1, 2, 3), "alive"),
            ((7,), "7"),
        ):
            with pytest.raises(KafkaError) as refused:
                await recovery_of(cluster, 1).recover(lost, ())
            assert refused.value.code is ErrorCode.INVALID_REQUEST
            assert word in str(refused.value)
        assert not one.controller.image.retired


class WaitingBroker:
    """It runs with an empty disk, and answers what such a broker does."""

    async def on_request(self, peer: Peer, method: str, body: bytes, bulk: memoryview) -> bytes:
        if method != formation.PROBE.name:
            raise KafkaError(ErrorCode.NOT_CONTROLLER, "this broker is still starting")
        return msgspec.msgpack.encode(SeedState(2, "new-disk", Phase.EMPTY, None, (1, 2, 3)))

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_: None


async def test_a_new_disk_that_the_leader_could_no_longer_admit_is_used_after_the_recovery():
    """The log of the broker that is left names it already; no majority has seen that."""
    async with cluster_with_topic(3) as cluster:
        await cluster.leader("t", EVERYONE)
        left = parts_of(cluster, 1).controller.leader_id
        new, lost = (i for i in EVERYONE if i != left)
        for one in (new, lost):
            for other in cluster.nodes:
                cluster.network.cut(one, other)
        controller = parts_of(cluster, left).controller
        join = commands.AdmitBroker(new, "new-disk", "host", 1, FEATURE_LEVEL, replace=True)
        admission = asyncio.ensure_future(controller.command(join))
        await cluster.until(
            lambda: controller.replay_uncommitted().member(new) == Member(new, "new-disk")
        )
        cluster.network.plug(End(cluster.network, Peer(new, "new-disk"), WaitingBroker()))
        cluster.network.heal()
        cluster.network.cut(lost, left)
        await cluster.until(lambda: controller.leader_id == -1)

        found = await recovery_of(cluster, left).survey_losses((lost,))
        assert found.disks[new] is DiskState.REPLACED
        assert not found.refusal
        found = await recover(cluster, left, lost)
        image = parts_of(cluster, left).controller.image
        assert image.member(new) == Member(new, "new-disk")
        assert set(image.retired.values()) == {new, lost}
        assert "new-disk" not in image.retired
        admission.cancel()


async def test_while_a_majority_lives_nothing_is_given_up() -> None:
    async with cluster_with_topic(3) as cluster:
        await cluster.leader("t", EVERYONE)
        await lose(cluster, 3)
        found = await recovery_of(cluster, 1).recover((3,), ())
        assert not found.is_needed
        assert found.disks[3] is DiskState.LOST
        assert not parts_of(cluster, 1).controller.image.retired
