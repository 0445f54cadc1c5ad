"""uvicorn's HTTP connection, with a timeout for clients that stall.

uvicorn closes idle connections only between two requests. A client that sends nothing, stops in the
middle of a request or does not read its response would keep its connection forever, and a port
accepts only a limited number of connections. In this module, a connection that waits for its client
is closed after `STALLED_SECONDS` without traffic.

The `state` of each request's ASGI scope has the `principal` of the client's certificate, and the
function `has_hung_up`, which returns whether the client has closed its side of the connection.

A client may close its sending side after the request (`nc` does) and still read the response. The
server cannot distinguish such a client from a client that has disconnected, so the response must be
ready within `HALF_CLOSED_SECONDS`. Read next: `serve`, which calls `close_if_stalled`.
"""

from __future__ import annotations

import asyncio
from typing import Any, cast

from quorate_broker.core.security.principal import ANONYMOUS
from quorate_broker.interfaces.web.request_framing import RequestFraming
from quorate_broker.shared.tcp import tls, traffic, writing
from quorate_broker.shared.tcp.admission import STALLED_S, Places

STALLED_SECONDS = 60.0
HEADER_SECONDS = 10.0
"""The time within which a client must send a request's header. The client is not authenticated yet
during this time. For the first request, the time starts when the connection opens. For later
requests, it starts at the request's first byte."""
MAX_CONNECTIONS = 2_000
"""The maximum number of connections on one port. Further connections are closed, unless `Places`
has a reserve for their address."""
MAX_SERVED = 1_000
"""From this number of connections on, requests get the status 503. That spares the addresses with
few connections, such as those of probes, of the operator and of other brokers."""
_SPARE_PARTS = 16
"""Idle connections are closed early to keep this part of `MAX_SERVED` free."""
HALF_CLOSED_SECONDS = 3.0
FIRST_REQUEST_SECONDS = 2.0
NEXT_REQUEST_SECONDS = 0.25
"""A server that stops expects a request for so long after a connection has opened, or has got a
response. Clients know that a server may close a connection that has been idle for longer."""


class HttpConnection(RequestFraming):
    """A connection that is closed when its client stalls."""

    def __init__(self, places: Places[HttpConnection], **arguments: Any) -> None:
        super().__init__(**arguments)
        self._places = places

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self._had_traffic = True
        self._last_traffic_s = 0.0
        self._unsent = 0
        self._half_closed_at: float | None = None
        principal = transport.get_extra_info("principal", ANONYMOUS)
        self.app_state = {
            **self.app_state,
            "principal": principal,
            "has_hung_up": lambda: self._half_closed_at is not None or transport.is_closing(),
        }
        self._header_since: float | None = None
        self._idle_from = self.loop.time() + FIRST_REQUEST_SECONDS
        super().connection_made(cast(asyncio.Transport, writing.FilledWrites(transport)))
        self._host = tls.host_of(transport)
        self._places.add(self, self._host)
        if self._places.is_overfull(self._host, MAX_CONNECTIONS):
            transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._places.discard(self)
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        self._had_traffic = True
        most = self._places.find_limit(self._host, MAX_CONNECTIONS)
        self.limit_concurrency = most if most > MAX_CONNECTIONS else MAX_SERVED
        super().data_received(data)

    def on_response_complete(self) -> None:
        self._idle_from = self.loop.time() + NEXT_REQUEST_SECONDS
        super().on_response_complete()

    def expects_request(self, now: float) -> bool:
        """Whether a request has begun to arrive, or is likely to be on its way."""
        is_busy = self.cycle is not None and not self.cycle.response_complete
        if is_busy or self.transport.is_closing():
            return False
        is_recent = now < self._idle_from
        return is_recent or self.has_unparsed_bytes or traffic.has_unread(self.transport)

    def eof_received(self) -> bool:  # type: ignore[override]
        """Return True to keep a half-closed connection open for the response."""
        if self.cycle is None or self.cycle.response_complete or self.cycle.more_body:
            return False
        self._half_closed_at = self.loop.time()
        self.cycle.keep_alive = False
        return True

    def close_if_stalled(self, now: float) -> None:
        """Abort the connection if it has stalled. Called regularly with the time in seconds."""
        since = self._half_closed_at
        unsent = traffic.count_backlog(self.transport)
        if since is not None and now - since >= HALF_CLOSED_SECONDS and not unsent:
            self.transport.abort()
            return
        if not self._is_within_header:
            self._header_since = None
        elif self._header_since is None:
            self._header_since = now
        elif now - self._header_since >= HEADER_SECONDS:
            self.transport.abort()
            return
        if self._had_traffic or unsent != self._unsent or not self._waits_for_client(unsent):
            self._had_traffic = False
            self._last_traffic_s = now
            self._unsent = unsent
        elif now - self._last_traffic_s >= STALLED_SECONDS:
            self.transport.abort()
        elif now - self._last_traffic_s >= STALLED_S and not unsent and self._is_in_the_way:
            self._places.discard(self)
            self.transport.abort()

    @property
    def _is_in_the_way(self) -> bool:
        """Whether the connection has no request, the port is nearly full, and the client's address
        has many connections."""
        is_idle = self.cycle is None or self.cycle.response_complete
        is_crowded = len(self._places) > MAX_SERVED - MAX_SERVED // _SPARE_PARTS
        has_many = self._places.find_limit(self._host, MAX_CONNECTIONS) == MAX_CONNECTIONS
        return is_idle and is_crowded and has_many

    @property
    def _is_within_header(self) -> bool:
        """Whether the connection is waiting for the client to complete a request's header."""
        if self.cycle is None:
            return True
        return self.cycle.response_complete and self.has_unparsed_bytes

    def _waits_for_client(self, unsent: int) -> bool:
        """Whether the connection is waiting for the client to read a response, to finish a request,
        or to send a new request."""
        if unsent or self.cycle is None or self.cycle.response_complete:
            return True
        return self.cycle.more_body and not self.flow.read_paused
