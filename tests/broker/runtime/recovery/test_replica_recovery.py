"""Which failed replicas are opened again, when, and how."""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_broker.runtime.events.event_log import EventLog
from quorate_broker.runtime.recovery.replica_recovery import (
    MAX_PAUSE_MS,
    MIN_REFILL_INTERVAL_MS,
    ReplicaRecovery,
)
from quorate_testkit.broker.harnesses.partition_harness import ManualClock
from quorate_testkit.waiting import until

pytestmark = pytest.mark.virtual_time

FULL = OSError(errno.ENOSPC, "no room")
ROTTEN = CorruptReplica("rot")


class Part:
    group = name = "g"


class FakeReplicaManager:
    """Records what is reopened; raises `errors` first."""

    def __init__(self) -> None:
        self.opened: asyncio.Queue[bool] = asyncio.Queue()
        self.errors: list[OSError] = []
        self.event_log = EventLog(ManualClock(), str)

    def is_internal(self, partition: object) -> bool:
        return False

    async def reopen(self, partition: object, *, set_aside: bool) -> bool:
        if self.errors:
            raise self.errors.pop(0)
        self.opened.put_nowait(set_aside)
        return True


class FakeDiskSpace:
    """Space is free again when the test releases `back`."""

    def __init__(self) -> None:
        self.back = asyncio.Semaphore(0)
        self.waiting = 0

    async def wait_for_space(self, internal: bool) -> None:
        self.waiting += 1
        await self.back.acquire()
        self.waiting -= 1


class Ward:
    def __init__(self) -> None:
        self.replica_manager, self.disk_space, self.clock = (
            FakeReplicaManager(),
            FakeDiskSpace(),
            ManualClock(),
        )
        self.others = True
        self.replica_recovery = ReplicaRecovery(
            cast(Any, self.replica_manager),
            cast(Any, self.disk_space),
            self.clock,
            lambda _: self.others,
            lambda _: self.others,
            cast(Any, None),
        )
        self.part = cast(Partition, Part())


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[Ward]:
    ward = Ward()
    async with asyncio.timeout(10), asyncio.TaskGroup() as tasks:
        replica_recovery = tasks.create_task(ward.replica_recovery.run())
        yield ward
        replica_recovery.cancel()


async def test_a_log_that_failed_on_a_full_disk_is_reopened_at_once_for_reads() -> None:
    async with running() as ward:
        assert ward.replica_recovery.schedule(ward.part, FULL)
        assert await ward.replica_manager.opened.get() is False
        assert not ward.disk_space.waiting


async def test_a_log_that_fails_again_soon_is_reopened_when_there_is_space() -> None:
    async with running() as ward:
        assert ward.replica_recovery.schedule(ward.part, FULL)
        assert await ward.replica_manager.opened.get() is False
        assert ward.replica_recovery.schedule(ward.part, FULL)
        await until(lambda: ward.disk_space.waiting)
        assert ward.replica_manager.opened.empty()
        ward.disk_space.back.release()
        assert await ward.replica_manager.opened.get() is False


async def test_a_disk_that_is_full_during_the_reopening_is_waited_for() -> None:
    async with running() as ward:
        ward.replica_manager.errors = [FULL]
        assert ward.replica_recovery.schedule(ward.part, FULL)
        await until(lambda: not ward.replica_manager.errors and ward.disk_space.waiting)
        ward.disk_space.back.release()
        assert await ward.replica_manager.opened.get() is False


async def test_a_corrupt_replica_with_live_copies_is_quarantined_at_once_but_not_repeatedly():
    async with running() as ward:
        assert ward.replica_recovery.schedule(ward.part, ROTTEN)
        assert await ward.replica_manager.opened.get() is True
        assert not ward.replica_recovery.schedule(ward.part, ROTTEN)
        ward.clock.now_ms += MIN_REFILL_INTERVAL_MS
        assert ward.replica_recovery.schedule(ward.part, ROTTEN)
        assert await ward.replica_manager.opened.get() is True


async def test_the_only_copy_is_never_quarantined() -> None:
    async with running() as ward:
        ward.others = False
        assert not ward.replica_recovery.schedule(ward.part, ROTTEN)


async def test_a_bug_is_not_repaired() -> None:
    async with running() as ward:
        assert not ward.replica_recovery.schedule(ward.part, RuntimeError("a bug"))


async def test_a_log_is_reopened_after_any_io_error_with_pauses_that_grow() -> None:
    async with running() as ward:
        error, now_s = OSError(errno.EIO, "bad sector"), asyncio.get_running_loop().time
        ward.replica_manager.errors, began_s = [error, error], now_s()
        assert ward.replica_recovery.schedule(ward.part, error)
        assert await ward.replica_manager.opened.get() is False
        assert round(now_s() - began_s) == 1 + 2 + 4
        ward.clock.now_ms += 3 * MAX_PAUSE_MS
        assert ward.replica_recovery.schedule(ward.part, error)
        assert await ward.replica_manager.opened.get() is False
        assert round(now_s() - began_s) == 7 + 1


async def test_a_log_that_found_no_file_descriptor_is_reopened_until_that_succeeds() -> None:
    async with running() as ward:
        error = OSError(errno.EMFILE, "too many open files")
        ward.replica_manager.errors = [error, error]
        assert ward.replica_recovery.schedule(ward.part, error)
        assert await ward.replica_manager.opened.get() is False
