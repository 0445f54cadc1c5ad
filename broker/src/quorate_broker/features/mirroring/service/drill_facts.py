"""Reads what only the plans of drills need to know. Read next: `rules.plan.drill`."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from quorate_broker.core import inventory
from quorate_broker.core.log import reserve
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import messages
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext
from quorate_broker.shared.errors import KafkaError

SPARE_SEGMENTS = 2
"""A partition that is being rebuilt has at most this many segments in both of its logs."""

MEASURE_REBUILD = Method[messages.MeasureRebuild, int](messages.REQUESTS.name)


def take_fingerprints(image: Image) -> dict[str, str]:
    """Return a hash for each kind of state that belongs to the standby, and outlasts a drill."""
    found: dict[str, Iterable[object]] = {
        inventory.ACLS.key: image.acls,
        inventory.USERS.key: map(msgspec.msgpack.encode, image.credentials.to_records()),
        inventory.USER_GROUPS.key: ((n, sorted(g)) for n, g in image.acls.groups_by_user.items()),
        inventory.QUOTAS.key: _flatten(image.client_quotas),
        inventory.CLUSTER_SETTINGS.key: _flatten(image.settings),
        inventory.CLIENT_METRICS.key: _flatten(image.client_metrics),
    }
    return {
        key: hashlib.sha256("\n".join(sorted(map(repr, items))).encode()).hexdigest()[:16]
        for key, items in found.items()
    }


def _flatten(by_owner: Mapping[Any, Mapping[str, object]]) -> Iterable[object]:
    return ((owner, *item) for owner, own in by_owner.items() for item in own.items())


async def find_missing_room(local: LocalCluster, topics: Sequence[Topic]) -> dict[int, int]:
    """Return the bytes that each broker lacks to rebuild these topics, if it answers."""
    request = messages.MeasureRebuild({one.id: state_of(one).copied_ends for one in topics})
    missing = {}

    async def ask(node_id: int) -> None:
        with contextlib.suppress(KafkaError):
            missing[node_id] = await local.ask(node_id, MEASURE_REBUILD, request)

    brokers = {member.node_id for t in topics for one in t.partitions for member in one.wanted}
    await asyncio.gather(*map(ask, sorted(brokers)))
    return {node_id: size for node_id, size in missing.items() if size > 0}


def measure_here(context: NodeContext, request: messages.MeasureRebuild) -> int:
    """Assume that each broker gets as many of the new replicas as it has of the old ones."""
    free, total = context.disk_space()
    needed = 0
    for topic in filter(None, map(context.image.topics_by_id.get, request.ends)):
        config = topic.effective_config(context.settings)
        for index, end in enumerate(request.ends[topic.id]):
            if (partition := context.partition(topic.id, index)) is None:
                continue
            state = partition.state
            start = max(state.start_offset, state.local_start_offset)
            size = partition.log.size_between(start, min(end, state.next_offset))
            most = size if config.write_caching else SPARE_SEGMENTS * config.segment_bytes
            needed += min(size, most)
    if free < 0 or not needed:
        return 0
    return needed + reserve.choose(context.settings.storage_min_free_bytes, total) - free
