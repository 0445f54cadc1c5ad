"""Reports the progress of partition moves in bytes.

The metadata holds a partition's target assignment, but only the brokers know how much data they
have copied. The broker that serves the request therefore queries each partition's leader, and the
brokers that are getting a new replica. If a broker does not answer in time, its replicas count
as empty. Read next: `decommission_status`.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.interfaces.admin.view import PartitionMove
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse, Peers
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared.errors import KafkaError

Sizes = Mapping[tuple[int, str], int]
"""Replica sizes in bytes, by node id and group."""


class SizesRequest(msgspec.Struct, frozen=True):
    """A request for the size in bytes of the receiver's replicas of these groups."""

    groups: tuple[str, ...]


REPLICA_SIZES = Method[SizesRequest, list[int]]("replica-sizes", timeout_ms=400)
"""The timeout is short because Admin API clients allow only two seconds for a series of
requests."""


class ReassignmentProgress:
    """Measures the moves of the cluster, and reports the sizes of this broker's replicas."""

    def __init__(
        self,
        image: Image,
        replica_manager: ReplicaManager,
        leaders: Leaders,
        peers: Peers,
        calls: Calls,
    ) -> None:
        self._image = image
        self._replica_manager = replica_manager
        self._leaders = leaders
        self._peers = peers
        self._calls = calls
        calls.handle(REPLICA_SIZES, self._measure_here)

    async def list_moves(self, node_id: int | None) -> list[PartitionMove]:
        """See `admin.context.AdminView.moving`."""
        chosen = list(self._select_partitions(node_id))
        wanted: dict[int, list[str]] = collections.defaultdict(list)
        for topic, info in chosen:
            group = group_name(topic.id, info.index)
            for each in {
                _find_source(self._leaders, group, info),
                *(one.node_id for one in info.incoming),
            }:
                wanted[each].append(group)
        sizes = await request_sizes(self._peers, self._calls, wanted)
        return [measure_progress(self._leaders, topic, info, sizes) for topic, info in chosen]

    def _select_partitions(self, node_id: int | None) -> Iterator[tuple[Topic, PartitionInfo]]:
        for topic in self._image.topics.values():
            for info in topic.partitions:
                if info.target is not None or any(one.node_id == node_id for one in info.holders):
                    yield topic, info

    def _measure_here(self, asked: SizesRequest) -> list[int]:
        """Return the size of each group's local replica in request order, or 0 if there is none."""
        found = (self._replica_manager.by_group(group) for group in asked.groups)
        return [one.state.size_bytes if one is not None else 0 for one in found]


async def request_sizes(peers: Peers, calls: Calls, wanted: Mapping[int, Sequence[str]]) -> Sizes:
    """Ask each broker for the sizes of its groups. A silent broker is left out."""
    sizes: dict[tuple[int, str], int] = {}

    async def ask(node_id: int, groups: Sequence[str]) -> None:
        with contextlib.suppress(NoResponse, KafkaError):
            found = await calls.ask(node_id, REPLICA_SIZES, SizesRequest(tuple(groups)))
            sizes.update(zip(((node_id, group) for group in groups), found, strict=True))

    async with asyncio.TaskGroup() as tasks:
        for node_id in filter(peers.alive, wanted):
            tasks.create_task(ask(node_id, wanted[node_id]))
    return sizes


def _find_source(leaders: Leaders, group: str, info: PartitionInfo) -> int:
    """Return a broker with a complete replica: the leader, or else the preferred leader."""
    leader = leaders.get(group).leader_id
    return leader if leader != -1 else info.voters[0].node_id


def measure_progress(
    leaders: Leaders, topic: Topic, info: PartitionInfo, sizes: Sizes
) -> PartitionMove:
    """Return the progress of one partition. The partition's size is the size of the leader's
    replica."""
    group = group_name(topic.id, info.index)
    size = sizes.get((_find_source(leaders, group, info), group), 0)
    there = [sizes.get((one.node_id, group), 0) for one in info.incoming]
    moved = 0 if info.target is None else min([size, *there])
    return PartitionMove(
        topic=topic.name,
        partition=info.index,
        before=tuple(one.node_id for one in info.voters),
        after=tuple(one.node_id for one in info.wanted),
        size_bytes=size,
        moved_bytes=moved,
    )
