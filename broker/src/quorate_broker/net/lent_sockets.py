"""The sockets that the native data path has: connections of clients, and links to other brokers.

    plain TCP   asyncio keeps its transport, with reading paused; the data path has a duplicate
    TLS         the transport goes on: the data path is fed the plaintext, and returns plaintext

Next: `connection_loan` for clients, `rpc.RpcProtocol` for links.
"""

from __future__ import annotations

import asyncio
import resource
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from quorate_broker.tcp.tls import TlsConnection

if TYPE_CHECKING:
    from quorate_native import DataPath, Returned

OPEN_FILE_PARTS = 8
"""Lent connections, lent logs and the files of consumers may each take this part of the limit on
open files."""
_PLAINTEXT_BYTES = 256 << 10


def count_lendable() -> int:
    """Each lent connection, log or file needs another file descriptor."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0] // OPEN_FILE_PARTS


class Owner(Protocol):
    """Python's side of a lent socket."""

    def send_plaintext(self, frames: bytes) -> None: ...

    def returned(self, returned: Returned) -> None: ...


class LentSocket:
    """One of them."""

    def __init__(
        self, sockets: LentSockets, socket_id: int, owner: Owner, transport: asyncio.Transport
    ) -> None:
        self.sockets, self.id, self.owner, self.transport = sockets, socket_id, owner, transport
        self.path = sockets.path
        self.on_frame: Callable[[bytes], None] | None = None
        """Of a link: gets the frames that the data path does not handle."""

    def get_buffer(self) -> memoryview:
        """With TLS: where the transport puts what it has decrypted; then call `feed`."""
        return self.sockets.plaintext

    def feed(self, size: int) -> None:
        if not self.path.feed(self.id, self.sockets.plaintext[:size]):
            self.transport.pause_reading()


class LentSockets:
    """One per broker. `closed` is called with the id of each that Python closes."""

    def __init__(self, path: DataPath, closed: Callable[[int], None]) -> None:
        self.path = path
        self.plaintext = memoryview(bytes(0))
        self._closed = closed
        self._sockets: dict[int, LentSocket] = {}
        self._most = count_lendable()

    def lend(
        self, owner: Owner, transport: asyncio.Transport, adopt: Callable[[int | None], int]
    ) -> LentSocket | None:
        """`adopt` gets the handle, and returns the id. None where it cannot be lent now."""
        if transport.is_closing() or len(self._sockets) >= self._most:
            return None
        handle = None
        if isinstance(transport, TlsConnection):
            self.plaintext = self.plaintext or memoryview(bytearray(_PLAINTEXT_BYTES))
        elif transport.get_write_buffer_size():  # the data path's bytes would overtake them
            return None
        else:
            handle = transport.get_extra_info("socket").fileno()
        try:
            lent = LentSocket(self, adopt(handle), owner, transport)
        except OSError:  # no file or thread is left for it
            return None
        transport.pause_reading()
        self._sockets[lent.id] = lent
        return lent

    def close(self, lent: LentSocket) -> None:
        """Its transport is closed."""
        self.path.close_socket(lent.id)
        self._sockets.pop(lent.id, None)
        self._closed(lent.id)

    def send_plaintext(self) -> int | None:
        """Do what the data path asks of the connections with TLS; then call `deliver`.

        Returns the monotonic millisecond at which it is due again, for a Fetch that waits.
        """
        sends, resumed, due_ms = self.path.take_plaintext()
        for socket_id, frames in sends:
            if (lent := self._sockets.get(socket_id)) is not None:
                lent.owner.send_plaintext(frames)
        for socket_id in resumed:
            if (lent := self._sockets.get(socket_id)) is not None:
                lent.transport.resume_reading()
        return due_ms

    def deliver(self, frames: list[tuple[int, bytes]], returned: list[Returned]) -> None:
        """What `DataPath.take_received` has returned."""
        for socket_id, frame in frames:
            if (lent := self._sockets.get(socket_id)) is not None and lent.on_frame:
                lent.on_frame(frame)
        for back in returned:
            if (lent := self._sockets.pop(back.socket, None)) is not None:
                lent.transport.pause_reading()
                lent.owner.returned(back)
