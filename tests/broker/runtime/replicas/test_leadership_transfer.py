"""A user's request moves one leadership, or fails with the reason."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.runtime.replicas import leadership_transfer
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes import virtual_time

ME, OTHER = 1, 2


class Broker:
    """Leads one partition, whose other replica has not answered until `answers_ms`."""

    me, group = Peer(ME, "disk"), "group"

    def __init__(self, answers_ms=0, next_leader=OTHER):
        self.is_leader, self.state = True, SimpleNamespace(term=7, leader_id=ME)
        self.leaders, self.asked, self.ended_ms = Leaders(), [], 0
        self.calls = Calls(self)
        self.transfers = leadership_transfer.Transfers(ME, self, self.leaders, self.calls)
        self._answers_ms, self._next_leader = answers_ms, next_leader

    def by_group(self, group):
        return self

    def transfer_leadership(self, target):
        if virtual_time.LoopClock().monotonic_ms() < self._answers_ms:
            raise KafkaError(ErrorCode.REPLICA_NOT_AVAILABLE, "no follower can take over now")
        self.is_leader, self.state = False, SimpleNamespace(term=8, leader_id=self._next_leader)

    async def request(self, node_id, method, body, bulk, timeout_ms):
        self.asked.append((node_id, method, body))
        return b""

    async def transfer(self):
        ticks = asyncio.create_task(waiting.every(0.1, self.leaders.changes.notify))
        try:
            await self.transfers.transfer("group", ME, OTHER)
        finally:
            self.ended_ms = virtual_time.LoopClock().monotonic_ms()
            ticks.cancel()


def test_the_new_leader_is_notified_that_a_user_moved_the_leadership():
    virtual_time.run((broker := Broker()).transfer())
    ((target, method, body),) = broker.asked
    assert (target, method) == (OTHER, leadership_transfer.MANUAL_TRANSFER.name)
    asyncio.run((other := Broker()).calls.serve(method, body, memoryview(b"")))
    assert other.leaders.by_hand == {"group": 8}


def test_a_transfer_waits_for_a_broker_that_has_just_started():
    virtual_time.run((broker := Broker(answers_ms=3_000)).transfer())
    assert broker.state.leader_id == OTHER
    assert 3_000 <= broker.ended_ms < 3_200


def test_a_transfer_to_a_broker_that_stays_down_fails_with_the_reason():
    with pytest.raises(KafkaError, match=r"broker 2 could not take over .* it is down") as failed:
        virtual_time.run((broker := Broker(answers_ms=99_999)).transfer())
    assert failed.value.code is ErrorCode.REQUEST_TIMED_OUT
    assert broker.ended_ms < leadership_transfer.TIMEOUT_MS + 100


def test_a_transfer_fails_if_yet_another_broker_is_elected():
    with pytest.raises(KafkaError, match="broker 3 was elected meanwhile, not broker 2") as failed:
        virtual_time.run(Broker(next_leader=3).transfer())
    assert failed.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
