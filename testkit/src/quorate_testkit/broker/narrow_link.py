"""A TCP relay on 127.0.0.1 that carries few bytes per second, and can stop carrying any.

The relay has small buffers, so a sender's bytes wait in the sender's own socket, as they do before
a narrow link. In the loop of `virtual_time`, its pace does not depend on the machine's load.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import math
import socket
import threading
from collections.abc import AsyncIterator, Iterator

HOST = "127.0.0.1"
STEP_BYTES = 4 << 10


class NarrowLink:
    """Each direction of each connection has the whole rate."""

    def __init__(self, bytes_per_s: float, port: int = 0) -> None:
        self.bytes_per_s = bytes_per_s
        self.carried = 0
        self.stops_at = math.inf
        """The link goes silent when it has carried this many bytes."""
        self._listener = _small_socket()
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.bind((HOST, port))
        self._listener.listen()
        self.port: int = self._listener.getsockname()[1]

    @contextlib.asynccontextmanager
    async def leading_to(self, port: int) -> AsyncIterator[NarrowLink]:
        relaying = asyncio.create_task(self._accept(port))  # noqa: TID251 - awaited below
        try:
            yield self
        finally:
            relaying.cancel()
            await asyncio.wait([relaying])
            self._listener.close()

    @contextlib.contextmanager
    def in_thread(self, port: int) -> Iterator[NarrowLink]:
        """Like `leading_to`, for a test without an event loop."""
        ended: concurrent.futures.Future[None] = concurrent.futures.Future()

        async def relay() -> None:
            async with self.leading_to(port):
                await asyncio.wrap_future(ended)

        thread = threading.Thread(target=asyncio.run, args=[relay()])
        thread.start()
        try:
            yield self
        finally:
            ended.set_result(None)
            thread.join()

    async def _accept(self, port: int) -> None:
        async with asyncio.TaskGroup() as tasks:
            while True:
                client, _ = await asyncio.get_running_loop().sock_accept(self._listener)
                tasks.create_task(self._relay(client, port))

    async def _relay(self, client: socket.socket, port: int) -> None:
        with client, _small_socket() as server, contextlib.suppress(OSError):
            await asyncio.get_running_loop().sock_connect(server, (HOST, port))
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._copy(client, server))
                tasks.create_task(self._copy(server, client))

    async def _copy(self, source: socket.socket, target: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while data := await loop.sock_recv(source, STEP_BYTES):
                if self.carried >= self.stops_at:
                    await asyncio.Event().wait()
                self.carried += len(data)
                await asyncio.sleep(len(data) / self.bytes_per_s)
                await loop.sock_sendall(target, data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


def _small_socket() -> socket.socket:
    made = socket.socket()
    made.setblocking(False)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * STEP_BYTES)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_400)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return made
