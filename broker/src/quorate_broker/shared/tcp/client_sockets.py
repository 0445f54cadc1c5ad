"""An event loop that serves only some of its clients' sockets in each pass.

asyncio serves every ready socket in one pass. When ten thousand clients send or leave together,
Raft would wait for all of them. This loop serves the sockets of other brokers and of the broker's
own threads in every pass. The ready sockets of clients wait in a queue, in which their addresses
take turns. Read next: `descriptors`, which registers the sockets; `net.clients.request_scheduler`.
"""

from __future__ import annotations

import asyncio
import selectors
import socket
from asyncio import selector_events
from collections.abc import Callable
from typing import Any

from quorate_broker.shared.fair_queue import FairQueue

SOCKETS_S = 0.004
"""The CPU time of a pass after which no further socket of a client is served."""
SOCKETS_PER_PASS = 128
"""Reading is cheap, but causes work in the next pass, such as closing the connection."""

Events = list[tuple[selectors.SelectorKey, int]]


class _Transport(selector_events._SelectorSocketTransport):  # type: ignore[name-defined, misc]
    """Leaves no reference cycle. asyncio's own transport does if it is aborted or reset."""

    def _call_connection_lost(self, error: Exception | None) -> None:
        self._read_ready_cb = None
        super()._call_connection_lost(error)


class ClientLoop(asyncio.SelectorEventLoop):
    """Overrides two private methods of asyncio, which has no public way to order its sockets."""

    def __init__(self, selector: selectors.BaseSelector, cpu_s: Callable[[], float]) -> None:
        self._cpu_s = cpu_s
        self._clients: dict[int, tuple[socket.socket, str]] = {}
        """The last accepted socket with each descriptor, and its address. It may be closed."""
        self._turns: FairQueue[asyncio.Handle] = FairQueue()
        self._queued: set[asyncio.Handle] = set()
        super().__init__(selector)

    def add_client(self, connection: socket.socket, host: str) -> None:
        self._clients[connection.fileno()] = connection, host

    def _make_socket_transport(self, *arguments: Any, **named: Any) -> Any:
        return _Transport(self, *arguments, **named)

    def _process_events(self, events: Events) -> None:
        if len(events) > 1 or self._queued:
            events = [event for event in events if not self._enqueue(*event)]
        super()._process_events(events)  # type: ignore[misc]
        if self._queued:
            self.call_soon(self._serve_clients)

    def _enqueue(self, key: selectors.SelectorKey, mask: int) -> bool:
        """Queues the callbacks of a ready socket. Returns False unless it is a client's."""
        client = self._clients.get(key.fd)
        if client is None or client[0].fileno() < 0:
            return False
        reader, writer = key.data
        if mask & selectors.EVENT_READ and reader not in self._queued:
            self._queued.add(reader)
            self._turns.add(client[1], reader)
        if mask & selectors.EVENT_WRITE and writer not in self._queued:
            self._queued.add(writer)
            self._turns.add(client[1], writer)
        return True

    def _serve_clients(self) -> None:
        until_s = self._cpu_s() + SOCKETS_S
        for _ in range(SOCKETS_PER_PASS):
            callback = self._turns.take()
            self._queued.remove(callback)
            if not callback.cancelled():
                callback._run()
            if not self._queued or self._cpu_s() >= until_s:
                return


def add(connection: socket.socket, host: str) -> None:
    """Registers the socket of a client, if the running loop tells clients apart."""
    if isinstance(loop := asyncio.get_running_loop(), ClientLoop):
        loop.add_client(connection, host)
