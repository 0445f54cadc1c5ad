"""Commands whose first response was lost: the retry is recognised and succeeds."""

from __future__ import annotations

import asyncio
import random
from typing import Any, cast

import msgspec
import pytest

from quorate_broker.core.metadata import commands, producer_ids
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.membership.genesis import Genesis
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.state_machine import ClusterStateMachine, Defaults
from quorate_broker.core.raft.messages import Heartbeat, Peer
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import PeerLost, Peers
from quorate_broker.runtime.metadata import controller as controllers
from quorate_broker.runtime.metadata.controller import Controller, MetadataGroup
from quorate_broker.shared import config
from quorate_broker.shared.clock import new_uuid
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.partition_harness import ME, OTHER, PartitionHarness
from quorate_testkit.broker.harnesses.replaying import HEADER

VOTERS = (Member(1, "a"), Member(2, "b"), Member(3, "c"))


class FarLeader:
    """Broker 2 leads; it executes every command, and the first `lost` responses are lost."""

    me = ME

    def __init__(self, lost: int) -> None:
        source = random.Random(2)
        self.me = Peer(1, "a")
        self.machine = ClusterStateMachine(Defaults(1, -1), lambda: new_uuid(source))
        self._lost = 0
        self.do(commands.FormCluster("c1", VOTERS))
        self._lost = lost

    def do(self, command: commands.AnyCommand) -> commands.Reply:
        outcome = self.machine.handle(1, command, 0)
        for record in outcome.records:
            self.machine.replay(HEADER, record, 0)
        return cast(commands.Reply, outcome.replies[0][1])

    async def request(
        self, node_id: int, method: str, body: bytes, bulk: object, timeout_ms: int
    ) -> bytes:
        assert node_id == OTHER.node_id
        reply = self.do(msgspec.msgpack.decode(body, type=commands.AnyCommand))
        if self._lost:
            self._lost -= 1
            raise PeerLost("it went away before it answered")
        return msgspec.msgpack.encode(reply)


def settings() -> config.Settings:
    listener = 'listeners=[{name="plain", host="127.0.0.1", port=1, authentication="none"}]'
    return config.load(
        None, {}, ["node.id=1", "data.dir=/nowhere", "seeds=1@127.0.0.1:1", listener]
    )


def asked(command: commands.AnyCommand, far: FarLeader, topic: Topic | None = None) -> Any:
    async def main() -> Any:
        harness = PartitionHarness()
        partition = harness.partition()
        controller = Controller(
            MetadataGroup(partition, Image()),
            config.DynamicConfig(settings()),
            ClusterClock(harness.clock),
            random.Random(1),
            peers=cast(Peers, far),
            calls=Calls(cast(Peers, far)),
            applied=lambda: None,
        )
        if topic is not None:
            controller.image.topics[topic.name] = topic
        partition.receive(OTHER, Heartbeat(1, -1))
        await harness.flush()
        assert controller.leader_id == OTHER.node_id != ME.node_id
        return await controller.command(command)

    return asyncio.run(main())


def test_a_creation_whose_answer_was_lost_succeeds() -> None:
    far = FarLeader(lost=2)
    reply = asked(commands.CreateTopics((commands.NewTopic("t"),)), far)
    assert [result.code for result in reply.results] == [0]
    assert reply.results[0].topic_id == str(far.machine.image.topics["t"].id)


def test_two_creations_of_one_name_are_two_and_the_second_fails() -> None:
    far = FarLeader(lost=1)
    asked(commands.CreateTopics((commands.NewTopic("t"),)), far)
    reply = asked_again(far)
    assert [result.code for result in reply.results] == [ErrorCode.TOPIC_ALREADY_EXISTS]


def asked_again(far: FarLeader) -> Any:
    """By another broker, with other random numbers."""
    return far.do(commands.CreateTopics((commands.NewTopic("t"),), request="another"))


def test_a_deletion_whose_answer_was_lost_succeeds_and_one_of_nothing_fails() -> None:
    far = FarLeader(lost=0)
    far.do(commands.CreateTopics((commands.NewTopic("t"),)))
    topic = far.machine.image.topics["t"]
    far._lost = 1
    reply = asked(commands.DeleteTopics(("t", "never")), far, topic)
    codes = [result.code for result in reply.results]
    assert codes == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]


def test_a_block_of_producer_ids_whose_answer_was_lost_is_skipped() -> None:
    far = FarLeader(lost=1)
    first = producer_ids.next_block(far.machine.image)
    reply = asked(commands.AllocateProducerIds(), far)
    assert reply.first == first + reply.count


def test_the_formation_waits_for_a_leader_without_a_time_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A broker that starts alone, and was killed before its first checkpoint, waits."""
    tries: list[commands.AnyCommand] = []

    async def refused_twice(self: Controller, command: commands.AnyCommand) -> commands.Reply:
        tries.append(command)
        if len(tries) < 3:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "no leader")
        return commands.Done()

    monkeypatch.setattr(controllers, "FORMATION_RETRY_S", 0)
    monkeypatch.setattr(Controller, "command", refused_twice)

    async def main() -> None:
        harness = PartitionHarness()
        partition, source = harness.partition(), random.Random(1)
        controller = Controller(
            MetadataGroup(partition, Image()),
            config.DynamicConfig(settings()),
            ClusterClock(harness.clock),
            source,
            peers=cast(Peers, None),
            calls=Calls(cast(Peers, None)),
            applied=lambda: None,
        )
        await controller.form(Genesis("c1", VOTERS))

    asyncio.run(main())
    assert tries == [commands.FormCluster("c1", VOTERS)] * 3
