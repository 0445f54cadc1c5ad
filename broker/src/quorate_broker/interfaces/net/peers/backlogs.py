"""Watches the queues to all other brokers, and lets producers wait for room in them.

Each bulk connection has one queue (`send_queue`). The queue is Python's until the connection is
lent to the native data path. From then on, Python's appends join the extension's own in its queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from quorate_broker.core.raft.window import Pressure
from quorate_broker.interfaces.net.peers.pace import MAX_LIMIT_BYTES
from quorate_broker.interfaces.net.peers.peer_connections import PeerState
from quorate_broker.interfaces.net.peers.rpc import RpcProtocol


class Backlogs:
    """The queues of a broker's bulk connections."""

    def __init__(self, remotes: Mapping[int, PeerState]) -> None:
        self._remotes = remotes
        self.queue_bytes = MAX_LIMIT_BYTES
        """The memory that one queue may take."""
        self._over_budget: set[RpcProtocol] = set()
        self._waiting: dict[Callable[[], bool], asyncio.Future[None]] = {}

    @property
    def exist(self) -> bool:
        """Whether any of Python's queues is over its budget."""
        return bool(self._over_budget)

    def find_pressure(self, node_id: int, group: str) -> Pressure:
        remote = self._remotes.get(node_id)
        if remote is None or remote.bulk is None or remote.bulk.protocol is None:
            return Pressure.NONE
        return remote.bulk.protocol.find_pressure(group)

    def adjust(self, now_ms: int) -> None:
        """Adapts the queues to the speeds of their links. Call it several times a second."""
        for remote in self._remotes.values():
            if (bulk := remote.bulk) is not None and bulk.protocol is not None:
                bulk.protocol.on_backlog = self._record
                bulk.protocol.adjust_pace(self.queue_bytes, now_ms)
        self.announce_room()  # a producer's partition may also have lost its leader

    async def wait_while(self, must_wait: Callable[[], bool]) -> None:
        """Callers continue one by one, so that each sees what the previous one has queued."""
        loop = asyncio.get_running_loop()
        try:
            while must_wait():
                self._waiting[must_wait] = room = loop.create_future()
                await room
                loop.call_soon(self.announce_room)
        finally:
            self._waiting.pop(must_wait, None)

    def announce_room(self) -> None:
        """Wakes the first caller of `wait_while` that can continue."""
        for must_wait, room in self._waiting.items():
            if room.done():
                return
            if not must_wait():
                room.set_result(None)
                return

    def _record(self, protocol: RpcProtocol, is_over_budget: bool) -> None:
        if is_over_budget:
            self._over_budget.add(protocol)
        elif protocol in self._over_budget:
            self._over_budget.remove(protocol)
            self.announce_room()
