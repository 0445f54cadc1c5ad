"""Lets accepted sockets wait while a port has enough TLS handshakes to work on.

A bare socket costs the process almost no memory, so a crowd need not be refused. The kernel's
backlog would do the same, but there a crowd on other machines would delay every client. Here,
addresses take turns. Read next: `admission`, which has the order; `tls`, which has the places.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

from quorate_broker.shared.tcp import listening
from quorate_broker.shared.tcp.admission import OVERDUE_S, Newcomers, Places

MAX_WAITING = listening.CLIENT_BACKLOG
"""A port keeps as many waiting sockets as its backlog holds. Each takes a few kB in the kernel."""
CALL_S = 0.02
"""The interval at which the port checks whether it can begin further handshakes. It polls, because
no callback reports that a handshake has ended or stalled."""
CALLED_AT_ONCE = 32
"""The most sockets per interval. 1,600 handshakes a second are more than one core completes."""


class WaitingRoom:
    """The waiting sockets of one port. `serve` takes over a socket whose turn has come."""

    def __init__(
        self,
        has_place: Callable[[str], bool],
        serve: Callable[[socket.socket], None],
        report_refusal: Callable[[str, str], None],
    ) -> None:
        self._has_place = has_place
        self._serve = serve
        self._report_refusal = report_refusal
        self._arrivals: dict[socket.socket, tuple[str, float]] = {}
        self._places: Places[socket.socket] = Places()
        self._order: Newcomers[socket.socket] = Newcomers()
        self._timer: asyncio.TimerHandle | None = None

    def hold(self, connection: socket.socket, host: str) -> bool:
        """Takes over the socket and returns True, unless it can be served at once."""
        if self._has_place(host) and not self._places.count(host):
            return False
        now_s = asyncio.get_running_loop().time()
        self._arrivals[connection] = host, now_s
        self._places.add(connection, host)
        self._order.add(connection, host, now_s)
        if len(self._places) > MAX_WAITING:
            self._refuse(self._places.choose_victim(host, self._is_overdue) or connection)
        self._schedule()
        return True

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        for connection in list(self._arrivals):
            self._remove(connection)
            connection.close()

    def _is_overdue(self, connection: socket.socket) -> bool:
        _, arrived_s = self._arrivals[connection]
        return asyncio.get_running_loop().time() - arrived_s > OVERDUE_S

    def _refuse(self, connection: socket.socket) -> None:
        host, _ = self._arrivals[connection]
        self._report_refusal(host, f"{MAX_WAITING} connections wait for their TLS handshake")
        self._remove(connection)
        connection.close()

    def _remove(self, connection: socket.socket) -> None:
        del self._arrivals[connection]
        self._places.discard(connection)
        self._order.discard(connection)

    def _schedule(self) -> None:
        if self._arrivals and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(CALL_S, self._call_next)

    def _call_next(self) -> None:
        self._timer = None
        now_s = asyncio.get_running_loop().time()
        for _ in range(CALLED_AT_ONCE):
            if (host := self._order.find_next_host(self._has_place)) is None:
                break
            connection = self._order.take(host, now_s)
            self._remove(connection)
            self._serve(connection)
        self._schedule()
