"""Keeps connections from using the file descriptors that the logs need.

The kernel always assigns the lowest free number, so the number of a new socket shows how many files
are open at least. Connections may use the lower three quarters of the open file limit. Each port
may have a few connections above that, so that the clients of one port cannot lock out other brokers
or the Admin API. Further connections are closed as part of `accept`, because asyncio accepts
many connections before their protocols see the first one. It would accept a whole backlog in one
pass of the event loop, so a port also limits that number.
"""

from __future__ import annotations

import asyncio
import logging
import os
import resource
import socket
from collections.abc import Callable, Iterable
from typing import Any

from quorate_broker.shared.tcp import client_sockets

log = logging.getLogger("quorate_broker.tcp.descriptors")

SHARED_PART = 3 / 4
PORT_PART = 1 / 32
FREED_PART = 1 / 4
LOG_INTERVAL_S = 60
ACCEPTS_PER_PASS = 32
"""Setting up a connection takes about 0.1 ms. The others wait in the kernel's backlog."""

Hold = Callable[[socket.socket, str], bool]
"""May take over an accepted socket from the given address, and then returns True."""


def read_limit() -> int:
    """The limit on open files of this process."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def count_wanted() -> int:
    """Returns how many idle connections to close because the shared part is used up."""
    limit = read_limit()
    try:
        os.close(lowest := os.open(os.devnull, os.O_RDONLY))
    except OSError:
        lowest = limit
    return int(limit * FREED_PART) if lowest >= limit * SHARED_PART else 0


def limit_sockets(
    sockets: Iterable[socket.socket], is_for_clients: bool = True, hold: Hold | None = None
) -> list[socket.socket]:
    """Replaces the sockets of one port with sockets that apply the limit."""
    port = _Port(is_for_clients, hold)
    return [_LimitedSocket(each, port) for each in sockets]


def limit_server(
    server: asyncio.Server, is_for_clients: bool = True, hold: Hold | None = None
) -> None:
    """Applies the limit to a server that was created with `start_serving=False`."""
    # asyncio has no public way to give a server several sockets. A simulated server has none.
    sockets = getattr(server, "_sockets", [])
    sockets[:] = limit_sockets(sockets, is_for_clients, hold)


def accept_queued(server: asyncio.Server, most: int) -> list[socket.socket]:
    """Accepts the connections that wait, without the limit on those of one pass."""
    accepted = []
    for listener in getattr(server, "_sockets", None) or ():
        for _ in range(most):
            try:
                accepted.append(listener.accept_in_any_pass()[0])
            except ConnectionAbortedError:
                continue
            except OSError:  # none is left, or no file descriptor is
                break
    return accepted


class _Port:
    def __init__(self, is_for_clients: bool, hold: Hold | None) -> None:
        self.hold = hold
        self.is_for_clients = is_for_clients
        self._above: list[socket.socket] = []
        """The connections whose numbers are above the shared part."""
        self._next_warning_s = 0.0

    def admit(self, connection: socket.socket) -> bool:
        limit = read_limit()
        if connection.fileno() < limit * SHARED_PART:
            return True
        self._above = [each for each in self._above if each.fileno() >= 0]
        if len(self._above) < limit * PORT_PART:
            self._above.append(connection)
            return True
        if (now_s := asyncio.get_running_loop().time()) >= self._next_warning_s:
            self._next_warning_s = now_s + LOG_INTERVAL_S
            log.warning(
                "Port %d refuses connections: %d of %d file descriptors are in use, and the rest "
                "is reserved for the logs. Raise the open file limit (ulimit -n), or lower "
                "connections.max.idle.ms",
                connection.getsockname()[1],
                connection.fileno(),
                limit,
            )
        return False


class _LimitedSocket(socket.socket):
    def __init__(self, original: socket.socket, port: _Port) -> None:
        timeout = original.gettimeout()
        super().__init__(original.family, original.type, original.proto, original.detach())
        self.settimeout(timeout)
        self._port = port
        self._accepted = 0

    def accept(self) -> tuple[socket.socket, Any]:
        """asyncio calls this until it raises an error, and tries again in the next pass."""
        hold = self._port.hold
        while True:
            connection, address = self._accept_next()
            if hold is None or not hold(connection, address[0]):
                return connection, address

    def accept_in_any_pass(self) -> tuple[socket.socket, Any]:
        self._accepted = 0
        return self.accept()

    def _accept_next(self) -> tuple[socket.socket, Any]:
        accepted = self._accepted
        self._accepted = 0
        if accepted == ACCEPTS_PER_PASS:
            raise BlockingIOError
        connection, address = super().accept()
        if not self._port.admit(connection):
            connection.close()
            raise ConnectionAbortedError
        self._accepted = accepted + 1
        if self._port.is_for_clients:
            client_sockets.add(connection, address[0])
        return connection, address
