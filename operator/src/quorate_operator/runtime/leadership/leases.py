"""Holds the Helm release's own lease, and a second lease that locks out earlier operator versions.

In earlier operator versions, all Helm releases in a namespace use one lease, `quorate-operator`.
This module calls that lease the shared lease. In the current version, each Helm release has its own
lease, which elects the active pod among the pods of that Helm release.

An operator of the current version also renews the shared lease, with the placeholder `SHARED` as
the holder. Operators of earlier versions then stay on standby. This matters during an upgrade or a
rollback, and while another Helm release in the namespace has not been upgraded yet.

A Helm release's own lease may also be called `quorate-operator`. The operator of that Helm release
then holds only this one lease. It adds the annotation `MARK` to the lease, so that other operators
do not mistake the holder for an earlier version.

    holder of the shared lease        earlier-version operator    current-version operator
    nobody                            becomes active              sets the holder to `SHARED`
    the placeholder `SHARED`          stays on standby            renews the lease, and may run
    an operator that wrote `MARK`     stays on standby            may run
    an earlier-version operator       is active                   stays on standby, or exits

Read next: `lease.py`, for a single lease; `__main__.py`.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from quorate_operator.clients.kube import CONFLICT, KubeClient, KubeError
from quorate_operator.clock import Clock
from quorate_operator.runtime.leadership.lease import SHARED, Lease
from quorate_operator.settings import LEASE_NAME

LOGGER: Final = logging.getLogger(__name__)
TRIES: Final = 3
"""The number of attempts per renewal. Several Helm releases renew the shared lease, so their writes
may conflict."""


class SharedLease(Lease):
    """The lease `quorate-operator`, which all Helm releases of the current version renew
    together."""

    def __init__(self, kube: KubeClient, namespace: str, clock: Clock) -> None:
        super().__init__(kube, (namespace, LEASE_NAME), SHARED, clock)

    def _is_same_term(self, term: int) -> bool:
        """Always returns True. A change of the holder is harmless, because all Helm releases of the
        current version share this lease."""
        return True

    async def _try(self, now_s: float) -> bool:
        for _ in range(TRIES):
            record = await self._read(now_s)
            is_alive = record is not None and not self._has_expired(record, now_s)
            if record and is_alive and record.is_marked and record.holder != SHARED:
                self._renewed_s = record.since_s
                return True
            if await super()._try(now_s):
                return True
            if record and is_alive and record.holder not in ("", SHARED):
                return False
        raise KubeError(CONFLICT, f"other operators changed the lease during all {TRIES} attempts")


class Leases:
    """All leases that a process must hold before it may act."""

    def __init__(self, kube: KubeClient, place: tuple[str, str], me: str, clock: Clock) -> None:
        namespace, name = place
        self.name = "/".join(place)
        """The `namespace/name` of this Helm release's own lease, which identifies the operator."""
        self._own = Lease(kube, place, me, clock)
        self._every = [self._own]
        if name != LEASE_NAME:
            self._every.append(SharedLease(kube, namespace, clock))
        self._awaited: Lease | None = None

    def describe(self) -> list[str]:
        """Describes the active operator while this process is on standby."""
        lease = self._awaited
        if lease is None or not lease.holder:
            return []
        return [f"standby: {lease.holder} is active (lease {lease.where})"]

    def may_write(self) -> bool:
        return all(lease.may_write() for lease in self._every)

    async def acquire(self) -> None:
        """Returns once this process holds all leases."""
        async with asyncio.TaskGroup() as group:
            keepers = []
            for lease in self._every:
                self._awaited = lease
                await lease.acquire()
                keepers.append(group.create_task(lease.keep()))
            self._awaited = None
            for keeper in keepers:
                keeper.cancel()
        LOGGER.info("active")

    async def keep(self) -> None:
        """Renews the leases, and raises LeaseLost when a lease is lost."""
        async with asyncio.TaskGroup() as group:
            for lease in self._every:
                group.create_task(lease.keep())

    async def release(self) -> None:
        """Gives up the Helm release's own lease, but not the shared lease. An operator of an
        earlier version must not become active before the shared lease has expired."""
        await self._own.release()
