"""Several operators watch the same clusters: one manages each, the others report which one."""

from __future__ import annotations

import asyncio
import contextlib
import random
import types

import pytest

from quorate_operator.clients.kube import KubeError
from quorate_operator.runtime.budget import Budget
from quorate_operator.runtime.cluster.reconcile import Result
from quorate_operator.runtime.leadership.claims import Claims
from quorate_operator.runtime.passes import ClusterPasses
from quorate_testkit.operator.scene import KEY, Scene
from quorate_testkit.operator.simulation.api import Api, Life
from quorate_testkit.operator.simulation.cluster import Cluster
from quorate_testkit.operator.simulation.loop import VirtualClock, pass_time, run
from quorate_testkit.operator.simulation.options import Trouble

BC = ("brokerclusters", KEY.namespace, KEY.name)
MINUTE = 60


class Passes:
    """A fake reconciler that counts reconciliations; one may take long."""

    def __init__(self) -> None:
        self.takes_s = 0.0
        self.running = False
        self.count = 0

    async def pods(self, _):
        return ()

    async def reconcile(self, key, views):
        self.running, self.count = True, self.count + 1
        try:
            await pass_time(self.takes_s)
        finally:
            self.running = False
        return Result(exists=True)


class Operators:
    """Operators that each reconcile the cluster when it changes, and periodically."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        source = random.Random(1)
        self.group = group
        self.cluster = Cluster(source, nodes=0, local_volumes=False)
        self.cluster.store.put("brokerclusters", Scene().cluster())
        self.trouble, self.random = Trouble(), source
        self.passes: dict[str, Passes] = {}
        self.claims: dict[str, Claims] = {}
        self.tasks: dict[str, asyncio.Task[None]] = {}

    def start(self, name: str) -> None:
        api = Api(self.cluster, Life(self.trouble, self.random), lambda _: None)
        self.passes[name] = passes = Passes()
        self.claims[name] = Claims(api, name, VirtualClock(), Budget())
        self.tasks[name] = self.group.create_task(
            self._run(ClusterPasses(self.claims[name], passes, ()))
        )

    async def _run(self, passes: ClusterPasses) -> None:
        changed = asyncio.Event()
        self.cluster.store.watchers.append(lambda *_: changed.set())
        while True:
            changed.clear()
            wait_s = 5.0
            with contextlib.suppress(KubeError):  # another operator wrote first
                result = await passes.reconcile(KEY, {})
                wait_s = result.poll_s or result.due_in_s or 1800
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await changed.wait()

    @property
    def status(self):
        return self.cluster.store.objects[BC]["status"]

    async def pass_time(self, seconds: float) -> None:
        for _ in range(int(seconds)):
            await pass_time(1)
            assert sum(passes.running for passes in self.passes.values()) <= 1

    def stop(self) -> None:
        for task in self.tasks.values():
            task.cancel()


def test_the_first_of_two_operators_manages_a_cluster_and_the_second_reports_that():
    async def story():
        async with asyncio.TaskGroup() as group:
            both = Operators(group)
            both.start("team/one")
            await both.pass_time(2)
            both.start("team/two")
            await both.pass_time(60 * MINUTE)
            assert both.status == {"operator": "team/one"}
            assert both.passes["team/one"].count > 0
            assert both.passes["team/two"].count == 0
            assert both.claims["team/one"].describe() == []
            assert both.claims["team/two"].describe() == [
                "shop/orders is managed by the operator team/one"
            ]
            both.stop()

    run(story())


def test_when_two_operators_start_at_once_only_one_manages_the_cluster():
    async def story():
        async with asyncio.TaskGroup() as group:
            both = Operators(group)
            both.start("team/one")
            both.start("team/two")
            await both.pass_time(10 * MINUTE)
            assert sorted(bool(passes.count) for passes in both.passes.values()) == [False, True]
            both.stop()

    run(story())


def test_a_removed_operator_is_replaced_by_another_one():
    async def story():
        async with asyncio.TaskGroup() as group:
            both = Operators(group)
            both.start("team/one")
            await both.pass_time(2)
            both.start("team/two")
            await both.pass_time(60)
            both.tasks["team/one"].cancel()
            await both.pass_time(7 * MINUTE)
            assert both.status == {"operator": "team/two"}
            both.start("else/three")
            both.tasks["team/two"].cancel()
            await both.pass_time(2 * MINUTE)
            assert both.status == {"operator": "else/three"}, "installed after the removal"
            both.stop()

    run(story())


def test_an_operator_keeps_its_cluster_during_a_long_reconciliation():
    async def story():
        async with asyncio.TaskGroup() as group:
            both = Operators(group)
            both.start("team/one")
            both.passes["team/one"].takes_s = 20 * MINUTE
            await both.pass_time(2)
            both.start("team/two")
            await both.pass_time(15 * MINUTE)
            assert both.passes["team/one"].running
            assert both.passes["team/two"].count == 0
            both.stop()

    run(story())


def test_a_long_reconciliation_ends_when_another_operator_has_taken_over():
    statuses = iter([{"operator": "team/one"}])

    async def get(*_):
        return {"status": next(statuses, {"operator": "team/two", "operatorCandidate": "third"})}

    async def story():
        passes = Passes()
        passes.takes_s = 20 * MINUTE
        claims = Claims(types.SimpleNamespace(get=get), "team/one", VirtualClock(), None)
        with pytest.RaisesGroup(pytest.RaisesExc(KubeError, match="team/two manages")):
            await ClusterPasses(claims, passes, ()).reconcile(KEY, {})
        assert not passes.running

    run(story())


def test_a_single_operator_writes_its_name_once():
    async def story():
        async with asyncio.TaskGroup() as group:
            alone = Operators(group)
            alone.start("team/one")
            await alone.pass_time(5)
            changes = alone.cluster.store.changes
            await alone.pass_time(120 * MINUTE)
            assert alone.cluster.store.changes == changes
            assert alone.passes["team/one"].count > 1
            alone.stop()

    run(story())


def test_a_remark_after_the_operators_name_is_not_part_of_the_name():
    async def story():
        async with asyncio.TaskGroup() as group:
            both = Operators(group)

            both.cluster.store.own(BC, ("status", "operator"), "team/one (pools)")
            both.start("team/one")
            await both.pass_time(2)
            assert both.passes["team/one"].count > 0
            both.start("team/two")
            await both.pass_time(10 * MINUTE)
            assert both.passes["team/two"].count == 0
            both.tasks["team/one"].cancel()
            await both.pass_time(7 * MINUTE)
            assert both.status["operator"] == "team/two"
            both.stop()

    run(story())
