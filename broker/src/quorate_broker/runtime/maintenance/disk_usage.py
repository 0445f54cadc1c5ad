"""Measures this broker's data disk, and asks the other brokers for theirs.

A broker that does not answer in time is left out. Read next: `admin.brokers.brokers`.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil

import msgspec

from quorate_broker.interfaces.admin.view import DiskSpace
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.shared.errors import KafkaError

METHOD = "disk-usage"
TIMEOUT_MS = 2_000


def measure(path: str) -> DiskSpace:
    try:
        usage = shutil.disk_usage(path)
    except OSError:  # a simulated broker has no real directory
        return DiskSpace(path, 0, 0)
    return DiskSpace(path, usage.free, usage.used + usage.free)


def serve(parts: BrokerComponents, body: bytes) -> bytes:
    return msgspec.msgpack.encode(measure(parts.settings.data_dir))


async def of_others(parts: BrokerComponents) -> dict[int, DiskSpace]:
    found = {}

    async def ask(node_id: int) -> None:
        with contextlib.suppress(PeerLost, TimeoutError, KafkaError):
            answer = await parts.peers.request(node_id, METHOD, b"", timeout_ms=TIMEOUT_MS)
            found[node_id] = msgspec.msgpack.decode(answer, type=DiskSpace)

    async with asyncio.TaskGroup() as tasks:
        for node_id in parts.controller.image.brokers:
            if node_id != parts.settings.node_id and parts.peers.alive(node_id):
                tasks.create_task(ask(node_id))
    return found
