"""One operator is active at a time, and a standby takes over after a crash; in virtual time."""

from __future__ import annotations

import asyncio
import random

import pytest

from quorate_operator.clients.kube import KubeError
from quorate_operator.runtime.leadership.lease import Lease, LeaseLost
from quorate_testkit.operator.simulation.api import Api, Life
from quorate_testkit.operator.simulation.cluster import Cluster
from quorate_testkit.operator.simulation.loop import VirtualClock, pass_time, run
from quorate_testkit.operator.simulation.options import Trouble

PLACE = ("quorate-system", "quorate-operator")
TAKE_OVER_S = 20


class Two:
    """Two operator processes that compete for one lease."""

    def __init__(self) -> None:
        source = random.Random(1)
        self.cluster = Cluster(source, nodes=0, local_volumes=False)
        self.trouble = Trouble()
        self.lives = [Life(self.trouble, source) for _ in range(2)]
        self.apis = [Api(self.cluster, life, lambda _: None) for life in self.lives]
        self.first, self.second = (
            Lease(api, PLACE, name, VirtualClock())
            for api, name in zip(self.apis, ("first", "second"), strict=True)
        )

    @property
    def spec(self):
        return self.cluster.store.objects["leases", *PLACE]["spec"]


def now() -> float:
    return asyncio.get_running_loop().time()


def test_the_second_operator_waits_as_long_as_the_first_renews_the_lease():
    async def story():
        two = Two()
        await two.first.acquire()
        assert two.first.may_write()
        assert two.spec["holderIdentity"] == "first"
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(two.first.keep())
            waiting = group.create_task(two.second.acquire())
            await pass_time(600)
            assert two.first.may_write()
            assert not two.second.may_write()
            assert not waiting.done()
            keeping.cancel()
            waiting.cancel()
        assert two.spec["leaseTransitions"] == 0

    run(story())


def test_after_a_crash_the_standby_takes_over_within_20_s_and_never_before_expiry():
    async def story():
        two = Two()
        await two.first.acquire()
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(two.first.keep())
            waiting = group.create_task(two.second.acquire())
            await pass_time(60)
            keeping.cancel()
            died_s = now()
            while not waiting.done():
                await pass_time(0.1)
                assert not (two.first.may_write() and two.second.may_write())
        assert now() - died_s <= TAKE_OVER_S
        assert (two.spec["holderIdentity"], two.spec["leaseTransitions"]) == ("second", 1)

    run(story())


def test_an_operator_that_starts_a_minute_after_a_crash_takes_the_lease_at_once():
    async def story():
        two = Two()
        await two.first.acquire()
        await pass_time(50)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(two.second.acquire(), 5)
        await pass_time(5)
        late = now()
        await Lease(two.apis[1], PLACE, "third", VirtualClock()).acquire()
        assert now() - late < 1

    run(story())


def test_an_operator_that_is_stopped_releases_the_lease_at_once():
    async def story():
        two = Two()
        await two.first.acquire()
        async with asyncio.TaskGroup() as group:
            waiting = group.create_task(two.second.acquire())
            await pass_time(5)
            await two.first.release()
            assert not two.first.may_write()
            left_s = now()
            await waiting
        assert now() - left_s < 3

    run(story())


def test_an_operator_that_cannot_renew_stops_writing_before_the_lease_expires():
    async def story():
        two = Two()
        await two.first.acquire()
        began_s = now()
        two.cluster.down = True
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(two.first.keep())
            while two.first.may_write():
                await pass_time(0.1)
            assert 9 <= now() - began_s <= 10
            keeping.cancel()

    run(story())


def test_an_operator_survives_an_hour_without_an_api_server():
    async def story():
        two = Two()
        await two.first.acquire()
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(two.first.keep())
            two.cluster.down = True
            await pass_time(3600)
            assert not two.first.may_write()
            two.cluster.down = False
            await pass_time(30)
            assert two.first.may_write()
            assert not keeping.done()
            keeping.cancel()

    run(story())


def test_an_operator_exits_if_another_was_active_while_it_was_cut_off():
    async def story():
        two = Two()
        await two.first.acquire()
        async with asyncio.TaskGroup() as group:
            two.lives[0].paused_until_s = now() + 100
            await two.second.acquire()
            await two.second.release()
            assert two.spec["holderIdentity"] == ""
            group.create_task(ends(two.first))

    run(story())


async def ends(lease: Lease) -> None:
    with pytest.raises(LeaseLost, match="active meanwhile"):
        await lease.keep()
    assert not lease.may_write() or lease.holder == "first"


def test_an_operator_that_was_paused_exits_if_another_holds_the_lease():
    async def story():
        two = Two()
        await two.first.acquire()
        async with asyncio.TaskGroup() as group:
            group.create_task(two.second.acquire())
            await pass_time(3)
            two.lives[0].paused_until_s = now() + 60
            with pytest.raises(LeaseLost):
                await two.first.keep()
        assert two.spec["holderIdentity"] == "second"

    run(story())


def test_when_two_operators_start_at_once_only_one_becomes_active():
    async def story():
        two = Two()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one.acquire()) for one in (two.first, two.second)]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            await pass_time(1)
            assert [task.done() for task in tasks].count(True) == 1
            for task in tasks:
                task.cancel()

    run(story())


def test_occasional_errors_of_the_api_server_do_not_lose_the_lease():
    async def story():
        two = Two()
        await two.first.acquire()
        two.trouble.refused = two.trouble.lost = 0.02
        async with asyncio.TaskGroup() as group:
            keeping = group.create_task(two.first.keep())
            await pass_time(120)
            assert two.first.may_write()
            keeping.cancel()

    run(story())


def test_an_operator_that_cannot_create_the_lease_does_not_become_active():
    async def story():
        two = Two()
        two.trouble.refused = 1.0
        with pytest.raises(KubeError):
            await two.first._try(now())
        assert not two.first.may_write()

    run(story())
