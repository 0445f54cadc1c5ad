"""An event loop that serves only some of its clients' sockets in each pass.

asyncio serves every ready socket in one pass. When ten thousand clients send or leave together,
Raft would wait for all of them. This loop serves the sockets of other brokers and of the broker's
own threads in every pass. The ready sockets of clients wait in a queue, in which their addresses
take turns. Read next: `descriptors`, which registers the sockets; `net.clients.request_scheduler`.
"""

from __future__ import annotations

import asyncio
import itertools
import selectors
import socket
from asyncio import selector_events
from collections.abc import Callable, Iterable
from typing import Any

from quorate_broker.shared.fair_queue import FairQueue

SOCKETS_S = 0.004
"""The time in a pass after which no further socket of a client is served."""
SOCKETS_PER_PASS = 128
"""Reading is cheap, but causes work in the next pass, such as closing the connection."""

Events = list[tuple[selectors.SelectorKey, int]]
_Ready = dict[asyncio.Handle, str]
"""The callbacks of ready sockets, each with the address of its client."""


class _Transport(selector_events._SelectorSocketTransport):  # type: ignore[name-defined, misc]
    """Leaves no reference cycle. asyncio's own transport does if it is aborted or reset."""

    def _call_connection_lost(self, error: Exception | None) -> None:
        self._read_ready_cb = None
        super()._call_connection_lost(error)


class ClientLoop(asyncio.SelectorEventLoop):
    """Overrides two private methods of asyncio, which has no public way to order its sockets."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        self.before_next_pass: list[Callable[[], None]] = []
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
        while self.before_next_pass:
            self.before_next_pass.pop()()
        if len(events) <= 1 and not self._queued:
            super()._process_events(events)  # type: ignore[misc]
            return
        others = []
        ready: _Ready = {}
        queued = self._queued
        for key, mask in events:
            reader, writer = key.data
            if mask == selectors.EVENT_READ and reader in queued:
                continue  # the selector reports a waiting socket again in each pass
            client = self._clients.get(key.fd)
            if client is None or client[0].fileno() < 0:
                others.append((key, mask))
                continue
            if mask & selectors.EVENT_READ:
                ready[reader] = client[1]
            if mask & selectors.EVENT_WRITE:
                ready[writer] = client[1]
        super()._process_events(others)  # type: ignore[misc]
        if ready or self._queued:
            self.call_soon(self._serve_clients, ready)

    def _serve_clients(self, ready: _Ready) -> None:
        """The queue costs time, so it is used only for what one pass cannot serve."""
        if self._queued:
            self._enqueue(ready.items())
            self._serve(iter(self._take_next, None))
        else:
            count = self._serve(ready)
            self._enqueue(itertools.islice(ready.items(), count, None))

    def _serve(self, callbacks: Iterable[asyncio.Handle]) -> int:
        """Runs callbacks until a limit is reached, and returns their number."""
        until_s = self.time() + SOCKETS_S
        count = 0
        for callback in callbacks:
            count += 1
            if not callback.cancelled():
                callback._run()
            if count == SOCKETS_PER_PASS or self.time() >= until_s:
                break
        return count

    def _enqueue(self, ready: Iterable[tuple[asyncio.Handle, str]]) -> None:
        for callback, host in ready:
            if callback not in self._queued:
                self._queued.add(callback)
                self._turns.add(host, callback)

    def _take_next(self) -> asyncio.Handle | None:
        if not self._queued:
            return None
        callback = self._turns.take()
        self._queued.remove(callback)
        return callback


def add(connection: socket.socket, host: str) -> None:
    """Registers the socket of a client, if the running loop tells clients apart."""
    if isinstance(loop := asyncio.get_running_loop(), ClientLoop):
        loop.add_client(connection, host)


def reset_after_pass(loop: asyncio.AbstractEventLoop, reset: Callable[[], None]) -> None:
    """Like `call_soon`, but spares an idle loop a further pass. `reset` must not fail."""
    if isinstance(loop, ClientLoop):
        loop.before_next_pass.append(reset)
    else:
        loop.call_soon(reset)
