"""Measures this broker's data disk, and asks the other brokers for theirs.

A broker that does not answer in time is left out. Read next: `admin.brokers.brokers`.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable

from quorate_broker.interfaces.admin.view import DiskSpace
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import Peers

DISK_USAGE = Method[None, DiskSpace]("disk-usage", timeout_ms=2_000)


def measure(path: str) -> DiskSpace:
    try:
        usage = shutil.disk_usage(path)
    except OSError:  # a simulated broker has no real directory
        return DiskSpace(path, 0, 0)
    return DiskSpace(path, usage.free, usage.used + usage.free)


def handle(calls: Calls, path: str) -> None:
    """Tell other brokers the usage of the disk that holds `path`."""
    calls.handle(DISK_USAGE, lambda _: measure(path))


async def of_others(calls: Calls, peers: Peers, node_ids: Iterable[int]) -> dict[int, DiskSpace]:
    """Return the disks of those brokers that run and respond, without this broker's disk."""
    others = [one for one in node_ids if one != peers.me.node_id and peers.alive(one)]
    return (await calls.ask_all(others, DISK_USAGE, None)).received
