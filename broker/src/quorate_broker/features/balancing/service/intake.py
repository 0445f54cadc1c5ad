"""Stops the copies to this broker before they can cause a deletion, whoever has started them.

The planner sees a disk only once in each round, and a fast copy can fill it sooner. So a broker
that nears its reserve pauses its incoming replicas at once, and cancels their moves. The rebuild of
a replaced disk cannot be cancelled, and stays paused until there is room.

With `storage.full.policy=drop-oldest`, a copy that ends a little too late would cost records. There
a copy begins only after the broker has asked the leader for the size, and has set that space aside.
`core.log.reserve` has the limits. Read next: `runtime.maintenance.space_reclaimer`.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.core.log import reserve
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.topics.topics import moving_partitions
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DROP_OLDEST, DiskSpaceMonitor
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.balancing.intake")


RequestSizes = Callable[[Mapping[int, Sequence[str]]], Awaitable[Mapping[tuple[int, str], int]]]
"""Asks each broker for the sizes of some Raft groups, and returns them by broker and group."""


class _Copy(NamedTuple):
    """An incoming replica. `cancel` is None for the rebuild of a replaced disk."""

    group: str
    cancel: commands.Reassignment | None

    @property
    def reserves(self) -> float:
        return reserve.TO_REBUILD if self.cancel is None else reserve.TO_COPY


@dataclass(eq=False, kw_only=True)
class Intake:
    """Admits, pauses and cancels the incoming replicas. `run` is the background task."""

    dynamic_config: DynamicConfig
    peers: Peers
    controller: Controller
    leaders: Leaders
    replica_manager: ReplicaManager
    disk: DiskSpaceMonitor
    request_sizes: RequestSizes

    def __post_init__(self) -> None:
        self._me = Member(self.peers.me.node_id, self.peers.me.incarnation)
        self._copies: dict[str, _Copy] = {}
        self._listed_version = -1
        self._admitted: dict[str, int] = {}
        """The groups whose copy may run under `drop-oldest`, with the size on their leader."""
        self._is_due = asyncio.Event()
        self.disk.review_copies = self._review
        self.disk.has_copies = lambda: bool(self._list_copies())

    @property
    def _drops_oldest(self) -> bool:
        return self.dynamic_config.current.storage_full_policy == DROP_OLDEST

    def _list_copies(self) -> Collection[_Copy]:
        image = self.controller.image
        if image.version != self._listed_version:
            self._listed_version = image.version
            self._copies = {}
            for topic, info in moving_partitions(image):
                if self._me in info.incoming:
                    cancel = commands.Reassignment(topic.name, info.index, None, False, info.moves)
                    is_move = self._me.node_id in info.adding
                    group = group_name(topic.id, info.index)
                    self._copies[group] = _Copy(group, cancel if is_move else None)
            kept = self._admitted.keys() & self._copies.keys()
            self._admitted = {group: self._admitted[group] for group in kept}
        return self._copies.values()

    def _review(self, only: Partition | None = None) -> None:
        """Pause or resume one incoming replica, or all of them."""
        disk = self.disk
        copies = self._list_copies() if self._drops_oldest or disk.has_less(reserve.TO_COPY) else ()
        if only is not None and copies:
            copies = [self._copies[only.group]] if only.group in self._copies else []
        held = set[Partition]()
        for copy in copies:
            is_new = self._drops_oldest and copy.group not in self._admitted
            if is_new or disk.has_less(copy.reserves):
                self._is_due.set()
                partition = self.replica_manager.by_group(copy.group)
                # Once the replica votes, its partition may need it to commit anything.
                if partition is not None and self.peers.me not in partition.state.members.voters:
                    held.add(partition)
        disk.hold_back(held, releases_others=only is None)

    async def run(self) -> None:
        while True:
            await self._is_due.wait()
            refused = await self._admit() if self._drops_oldest else []
            self._review()
            refused += (one for one in self._list_copies() if self.disk.has_less(one.reserves))
            try:
                await self._cancel(
                    tuple(dict.fromkeys(one.cancel for one in refused if one.cancel))
                )
            except KafkaError as error:
                log.info("The moves to this broker cannot be cancelled yet: %s", error)
            self._is_due.clear()  # the next measurement finds what is left

    async def _admit(self) -> list[_Copy]:
        """Set space aside for the new copies, and return those that do not fit."""
        disk = self.disk
        wanted = defaultdict[int, list[str]](list)
        for copy in self._list_copies():
            if copy.group not in self._admitted:
                wanted[self.leaders.get(copy.group).leader_id].append(copy.group)
        sizes = {group: size for (_, group), size in (await self.request_sizes(wanted)).items()}
        copies = self._list_copies()
        arriving = sum(self._count_missing(group, size) for group, size in self._admitted.items())
        if not (sizes and await disk.measure()):
            return []
        refused = []
        margin = reserve.count_margin(self.dynamic_config.current, disk.reserve_bytes)
        for copy in (one for one in copies if one.group in sizes):
            missing = self._count_missing(copy.group, sizes[copy.group])
            if disk.has_less(copy.reserves, arriving + missing + margin):
                refused.append(copy)
            else:
                self._admitted[copy.group] = sizes[copy.group]
                arriving += missing
        return refused

    def _count_missing(self, group: str, size: int) -> int:
        partition = self.replica_manager.by_group(group)
        return max(0, size - (0 if partition is None else partition.state.size_bytes))

    async def _cancel(self, moves: tuple[commands.Reassignment, ...]) -> None:
        if not moves:
            return
        reply = await self.controller.command(commands.ReassignPartitions(moves))
        for move, result in zip(moves, reply.results, strict=True):
            if not result.code:
                log.warning(
                    "%s-%d no longer moves to this broker, because the %d MiB that are free on "
                    "its disk are not enough. Enlarge the disk, or choose another broker",
                    move.topic,
                    move.index,
                    self.disk.free_bytes >> 20,
                )
