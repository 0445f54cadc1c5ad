"""Each release of this version has its own lease; those of earlier versions share one."""

from __future__ import annotations

import asyncio
import itertools
import random

import pytest

from quorate_operator.runtime.leadership.lease import Lease, LeaseLost
from quorate_operator.runtime.leadership.leases import Leases
from quorate_testkit.operator.simulation.api import Api, Life
from quorate_testkit.operator.simulation.cluster import Cluster
from quorate_testkit.operator.simulation.loop import VirtualClock, pass_time, run
from quorate_testkit.operator.simulation.options import Trouble

HOME = "tools"
SHARED = "quorate-operator"
OWN = "kafka-quorate-operator"


class EarlierLease(Lease):
    """The lease of earlier versions: it has no annotations, and cannot be shared."""

    async def _try(self, now_s):
        record = await self._read(now_s)
        if record is None:
            return await self._try_write(self._create(), now_s)
        if record.holder not in ("", self._me) and not self._has_expired(record, now_s):
            return False
        return await self._try_write(self._write(record, self._me), now_s)


class EarlierApi(Api):
    async def merge(self, kind, namespace, name, body):
        return await super().merge(kind, namespace, name, _unmarked(body))

    async def create(self, manifest):
        return await super().create(_unmarked(manifest))


def _unmarked(body):
    metadata = {key: value for key, value in body["metadata"].items() if key != "annotations"}
    return body | {"metadata": metadata}


class Pod:
    """An operator's pod: standby, then active, until it is stopped or killed."""

    def __init__(self, home: Home, name: str, lease: str | None) -> None:
        life = Life(home.trouble, home.random)
        if lease is None:
            api = EarlierApi(home.cluster, life, lambda _: None)
            self.leases = EarlierLease(api, (HOME, SHARED), name, VirtualClock())
        else:
            api = Api(home.cluster, life, lambda _: None)
            self.leases = Leases(api, (HOME, lease), name, VirtualClock())
        self.name, self.release = name, lease
        self.task = home.group.create_task(self._run())

    async def _run(self) -> None:
        while True:
            await self.leases.acquire()
            try:
                await self.leases.keep()
            except* LeaseLost:
                await asyncio.sleep(1)

    async def stop(self) -> None:
        """SIGTERM."""
        self.task.cancel()
        await asyncio.wait([self.task])
        await self.leases.release()

    @property
    def is_active(self) -> bool:
        return self.leases.may_write()


class Home:
    """One namespace with pods of operators."""

    def __init__(self, group: asyncio.TaskGroup, seed: int = 1) -> None:
        self.group = group
        self.random = random.Random(seed)
        self.cluster = Cluster(self.random, nodes=0, local_volumes=False)
        self.trouble = Trouble()
        self.pods: list[Pod] = []

    def start(self, name: str, lease: str | None) -> Pod:
        pod = Pod(self, name, lease)
        self.pods.append(pod)
        return pod

    async def passes(self, seconds: float) -> None:
        """Check all the time that no two versions and no two pods of one release are active."""
        for _ in range(int(seconds * 10)):
            await pass_time(0.1)
            active = [pod for pod in self.pods if pod.is_active]
            for one, other in itertools.combinations(active, 2):
                apart = one.release and other.release and one.release != other.release
                assert apart, f"{one.name} and {other.name} are active"

    async def ends(self) -> None:
        for pod in self.pods:
            pod.task.cancel()


def names(home: Home) -> list[str]:
    return [pod.name for pod in home.pods if pod.is_active]


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("way", ["upgrade", "rollback"])
def test_an_upgrade_or_rollback_between_shared_and_own_lease_has_one_active_operator(seed, way):
    async def story():
        async with asyncio.TaskGroup() as group:
            home = Home(group, seed)
            home.trouble.refused = home.trouble.lost = 0.02
            before, after = (None, OWN) if way == "upgrade" else (OWN, None)
            pods = [home.start("one", before), home.start("two", before)]
            await home.passes(30)
            for name in ("three", "four"):  # as a Deployment does it: first one more, then one less
                home.start(name, after)
                await home.passes(home.random.uniform(1, 40))
                await pods.pop().stop()
                await home.passes(home.random.uniform(1, 40))
            await home.passes(40)
            assert len(names(home)) == 1
            await home.ends()

    run(story())


def test_two_releases_in_one_namespace_are_both_active():
    async def story():
        async with asyncio.TaskGroup() as group:
            home = Home(group)
            for name, lease in (("a", SHARED), ("a2", SHARED), ("b", OWN), ("c", "third")):
                home.start(name, lease)
            await home.passes(40)
            assert names(home) in (["a", "b", "c"], ["a2", "b", "c"])
            first = next(pod for pod in home.pods if pod.is_active)
            first.task.cancel()  # killed: the others write nothing for some seconds at most
            await home.passes(30)
            assert len(names(home)) == 3
            await home.ends()

    run(story())


def test_an_operator_waits_for_one_of_an_earlier_version_and_reports_its_pod():
    async def story():
        async with asyncio.TaskGroup() as group:
            home = Home(group)
            home.start("old", None)
            await home.passes(5)
            new = home.start("new", OWN)
            await home.passes(60)
            assert names(home) == ["old"]
            assert new.leases.describe() == [f"standby: old is active (lease {HOME}/{SHARED})"]
            await home.pods[0].stop()
            await home.passes(5)
            assert names(home) == ["new"]
            assert new.leases.describe() == []
            await home.ends()

    run(story())
