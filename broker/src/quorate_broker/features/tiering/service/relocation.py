"""Keeps a cluster that may have started from snapshots away from the store of a running original.

A block-level snapshot equals its volume, but it cannot be mounted as the same device of the same
running machine. Each broker therefore records its *location*: the machine's boot ID, the device and
its own address. A broker whose location has changed is *relocated*. Any of these facts shows that
no original runs beside this cluster:

- At least half of the metadata voters are not relocated, so an original would have no majority.
- Another broker of this cluster already acts as the store's owner.
- No other cluster has renewed the marker for two renewal intervals, although the store has accepted
  writes throughout.

Read next: `ownership`.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.log.datadir import DataDir
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig

WATCHED_RENEWALS = 2


@dataclass(eq=False, kw_only=True)
class Relocation:
    """Finds out once, after a broker's start, that its cluster has no running original."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    controller: Controller
    leaders: Leaders
    disks: Disks
    datadir: DataDir

    def __post_init__(self) -> None:
        self._watched_since_ms: int | None = None
        self.is_cleared = False
        """Whether the cluster is known to have no running original."""
        address = self.dynamic_config.current.rpc_advertised
        try:
            self._location = f"{self.datadir.mount_identity()} {address.host}:{address.port}"
            self._saved = self.datadir.read_location()
        except OSError:  # count as relocated, and leave the file alone
            self._location = self._saved = ""
        if not self._location or self._saved not in ("", self._location):
            self.leaders.relocated.add(self.dynamic_config.current.node_id)

    def marker_is_own(self, renewal_ms: int) -> None:
        """Notes that the store's marker has a token of this cluster."""
        leaders = self.leaders
        now_ms = self.clock.monotonic_ms()
        if self._watched_since_ms is None:
            self._watched_since_ms = now_ms
        voters = {one.node_id for one in self.controller.partition.state.members.voters}
        heard = {self.dynamic_config.current.node_id, *leaders.store_ids}
        if (
            2 * len(voters & (heard - leaders.relocated)) >= len(voters) > 0
            or any(leaders.store_ids.values())
            or now_ms - self._watched_since_ms >= WATCHED_RENEWALS * renewal_ms
        ):
            self.clear()

    def store_has_failed(self) -> None:
        """Begins the wait again, because an original could not have renewed the marker."""
        self._watched_since_ms = None

    def clear(self) -> None:
        self.is_cleared = True
        self.leaders.relocated.discard(self.dynamic_config.current.node_id)

    async def save(self) -> None:
        """Records the location, unless a restart would then skip the wait. Raises OSError."""
        if self._saved != self._location and (self.is_cleared or not self._saved):
            await self.disks.call(lambda: self.datadir.save_location(self._location))
            self._saved = self._location
