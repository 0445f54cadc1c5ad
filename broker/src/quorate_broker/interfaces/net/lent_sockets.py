"""Tracks the sockets that the native data path (the Rust extension) serves instead of Python.

These sockets are *lent* to the data path. They belong to client connections, and to connections
between brokers (*links*).

While a socket is lent, its asyncio transport stays open but does not read. The data path uses the
transport's file descriptor and, with TLS, its TLS session (`tcp.record_layers`). If the transport
is closed, the descriptor stays open until the data path has returned the socket. Next:
`clients.connection_loan` for clients, `peers.rpc.RpcProtocol` for links.
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, Protocol

from quorate_broker.shared.tcp.tls import TlsConnection

if TYPE_CHECKING:
    from quorate_native import DataPath, Received, Returned, TlsSession

RETURNS_PER_PASS = 32
"""The client connections that Python takes back in one pass of the event loop. Each costs up to
0.2 ms, and thousands return together when their clients leave or a leader changes."""


class Stream(NamedTuple):
    """The parts of a connection that the data path takes over."""

    handle: int
    tls: TlsSession | None
    unread: bytes
    """The plaintext that Python has received but not handled."""


class Owner(Protocol):
    """The Python connection object that gets a lent socket back."""

    def returned(self, returned: Returned) -> None: ...


def _pin(transport: asyncio.Transport) -> socket.SocketIO:
    """Keep the transport's file descriptor open until the returned object is closed.

    A socket closes its descriptor only after all objects from its `makefile` are closed. asyncio's
    wrapper of the socket has no `makefile`, so this function uses the wrapped socket.
    """
    wrapped: socket.socket = transport.get_extra_info("socket")._sock
    return wrapped.makefile("rb", buffering=0)


class LentSocket:
    """A socket that is lent to the native data path."""

    def __init__(
        self, sockets: LentSockets, socket_id: int, owner: Owner, transport: asyncio.Transport
    ) -> None:
        self.sockets = sockets
        self.id = socket_id
        self.owner = owner
        self.transport = transport
        self.path = sockets.path
        self.pin = _pin(transport)
        self.is_client = False
        self.on_frame: Callable[[bytes], None] | None = None
        """The callback for frames that the data path does not handle, but for which it does not
        return the socket: those of another broker, and the transaction requests of a producer."""

    def take_back(self, returned: Returned) -> None:
        """Record that the data path no longer uses the socket."""
        self.pin.close()
        if isinstance(self.transport, TlsConnection):
            self.transport.take_back(returned)


class LentSockets:
    """All lent sockets of a broker. When Python closes a socket, `closed` is called with the
    socket's id."""

    def __init__(self, path: DataPath, closed: Callable[[int], None]) -> None:
        self.path = path
        self._closed = closed
        self._sockets: dict[int, LentSocket] = {}
        self._closing: dict[int, LentSocket] = {}
        """The sockets whose transport is closed, and that the data path has not returned yet."""
        self._returned: deque[Returned] = deque()
        """The returned sockets of clients that wait for their turn. They count as lent."""

    def lend(
        self,
        owner: Owner,
        transport: asyncio.Transport,
        unread: bytes,
        adopt: Callable[[Stream], int],
    ) -> LentSocket | None:
        """Lend the socket of `transport`. Returns None if it cannot be lent now.

        `unread` holds the bytes that `owner` has received but not handled. `adopt` passes the
        socket to the data path and returns the socket's id.
        """
        if transport.is_closing():
            return None
        if transport.get_write_buffer_size():  # the data path's writes would overtake these bytes
            return None
        offer = transport.offer() if isinstance(transport, TlsConnection) else (None, b"")
        if offer is None:
            return None
        session, decrypted = offer
        stream = Stream(transport.get_extra_info("socket").fileno(), session, unread + decrypted)
        try:
            lent = LentSocket(self, adopt(stream), owner, transport)
        except OSError:  # no file descriptor or thread is available
            return None
        if isinstance(transport, TlsConnection):
            transport.lend(lambda: self.path.close_socket(lent.id))
        transport.pause_reading()
        self._sockets[lent.id] = lent
        return lent

    def find_owner(self, socket_id: int) -> Owner | None:
        lent = self._sockets.get(socket_id)
        return None if lent is None else lent.owner

    def close(self, lent: LentSocket) -> None:
        """Releases a socket whose transport was closed."""
        self.path.close_socket(lent.id)
        if self._sockets.pop(lent.id, None):
            self._closing[lent.id] = lent
        self._closed(lent.id)

    def release_all(self) -> None:
        """Let all file descriptors close. Call this only after the data path has been closed."""
        for lent in (*self._sockets.values(), *self._closing.values()):
            lent.pin.close()
        self._returned.clear()

    def deliver(self, received: Received) -> None:
        """Pass the results of `DataPath.take_received` to the owners of the sockets."""
        for frame in received.frames:
            if (lent := self._sockets.get(frame.socket)) is not None and lent.on_frame:
                lent.on_frame(frame.data)
        is_scheduled = bool(self._returned)
        for back in received.returned:
            lent = self._sockets.get(back.socket) or self._closing.get(back.socket)
            if lent is not None and lent.is_client:
                self._returned.append(back)
            else:
                self._take_back(back)
        if self._returned and not is_scheduled:
            self._take_back_clients()

    def _take_back_clients(self) -> None:
        try:
            for _ in range(min(len(self._returned), RETURNS_PER_PASS)):
                self._take_back(self._returned.popleft())
        finally:
            if self._returned:
                asyncio.get_running_loop().call_soon(self._take_back_clients)

    def _take_back(self, back: Returned) -> None:
        if (lent := self._sockets.pop(back.socket, None)) is not None:
            lent.take_back(back)
            lent.owner.returned(back)
        elif (lent := self._closing.pop(back.socket, None)) is not None:
            lent.take_back(back)
