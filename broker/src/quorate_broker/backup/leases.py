"""Keeps a deletion from removing objects that a running backup or restore needs.

Every backup, restore and deletion writes a lease object, and then lists all leases. If it finds a
conflicting lease, it removes its own and gives up. Stores are strongly consistent, so at least one
of two concurrent processes sees the other, and no conditional write is needed. A deletion conflicts
with backups and restores, which do not conflict with each other.

The lease of a crashed process expires. Its age is measured with the store's own timestamps, so the
clocks of the processes need not agree. The holder trusts a lease for only half of its lifetime,
which leaves time for a request that is still in flight. Read next: `cut`.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import random
import sys
from collections.abc import AsyncIterator

from quorate_broker.backup.formats import BackupError
from quorate_broker.object_store.store import ObjectStore, StoreError, walk

LEASES = "leases/"
LIFETIME_S = 600
RENEW_S = 60
RELEASE_S = 10


class Kind(enum.StrEnum):
    BACKUP = "backup"
    RESTORE = "restore"
    DELETION = "deletion"


class StoreBusyError(BackupError):
    """Another process holds a conflicting lease. Try again later."""


class Lease:
    """A lease that this process has written. Use `hold` to get one."""

    def __init__(self, store: ObjectStore, key: str) -> None:
        self._store = store
        self._key = key
        self._now_s = asyncio.get_running_loop().time
        self._valid_until_s = self._now_s() + LIFETIME_S / 2

    def check(self) -> None:
        """Raise BackupError if the lease may have expired. Call this before writing a manifest,
        and before deleting an object."""
        if self._now_s() >= self._valid_until_s:
            raise BackupError(
                f"the lease {self._key} could not be renewed for {LIFETIME_S // 2} s: check the "
                "connection to the object store, and try again"
            )

    async def renew(self) -> None:
        """Renew the lease until this task is cancelled. An expired lease never becomes valid
        again."""
        while True:
            await asyncio.sleep(RENEW_S)
            started_s = self._now_s()
            with contextlib.suppress(StoreError):
                await self._store.put(self._key, b"")
                if self._now_s() < self._valid_until_s:
                    self._valid_until_s = started_s + LIFETIME_S / 2


@contextlib.asynccontextmanager
async def hold(store: ObjectStore, kind: Kind, source: random.Random) -> AsyncIterator[Lease]:
    """Hold a lease during the block. Raises StoreBusyError and StoreError."""
    key = f"{LEASES}{kind}-{source.randbytes(12).hex()}"
    lease = Lease(store, key)
    try:
        await store.put(key, b"")
        await _check_others(store, kind, key)
        async with asyncio.TaskGroup() as tasks:
            renewal = tasks.create_task(lease.renew(), name="lease")
            yield lease
            renewal.cancel()
    except BaseExceptionGroup as wrapped:  # callers expect the error of their own block
        raise wrapped.exceptions[0] from None
    finally:
        if not isinstance(sys.exception(), GeneratorExit):  # a closed coroutine cannot wait
            with contextlib.suppress(StoreError, TimeoutError):
                async with asyncio.timeout(RELEASE_S):
                    await store.delete(key)


async def _check_others(store: ObjectStore, kind: Kind, own_key: str) -> None:
    written_ms = {one.key: one.modified_ms async for one in walk(store, LEASES)}
    if own_key not in written_ms:
        raise StoreError(f"the store does not list the object {own_key}, which was just written")
    for key, at_ms in written_ms.items():
        other = key.removeprefix(LEASES).partition("-")[0]
        if written_ms[own_key] - at_ms > LIFETIME_S * 1000:
            if kind is Kind.DELETION:
                await store.delete(key)
        elif (other == Kind.DELETION) != (kind is Kind.DELETION):
            raise StoreBusyError(
                f"a {other} is using the object store: try again when it has finished. If its "
                f"process has crashed, its lease {key} expires within {LIFETIME_S // 60} minutes"
            )
