"""An HTTP port whose server and app are loaded when its first client connects.

uvicorn, Starlette and the routes would take a fifth of a broker's start, and many brokers never get
an HTTP request. The port is bound at once, so a port in use still stops the start. The first
connections wait in the kernel's backlog during the imports. Read next: `serve`.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TYPE_CHECKING

from quorate_broker.interfaces.web import BACKLOG
from quorate_broker.shared import lazy_imports, waiting
from quorate_broker.shared.tcp import listening, traffic
from quorate_broker.shared.tcp.tls import TlsServer

if TYPE_CHECKING:
    from starlette.applications import Starlette

    from quorate_broker.interfaces.web.serve import HttpServer

LoadApp = Callable[[], Awaitable["Starlette"]]
LOAD_SECONDS = 2.0
"""A node that stops waits at most this long for an app whose first clients have connected."""


@contextlib.asynccontextmanager
async def serving(
    load_app: LoadApp, host: str, port: int, tls: TlsServer | None = None
) -> AsyncIterator[None]:
    """Like `serve.serving`. Raises OSError if the port cannot be bound."""
    server: HttpServer | None = None
    is_loaded = asyncio.Event()

    async def load() -> HttpServer:
        await lazy_imports.prepare("interfaces.web.serve")
        from quorate_broker.interfaces.web.serve import HttpServer

        return HttpServer(await load_app(), host, port, tls)

    async def serve() -> None:
        nonlocal server
        await _wait_for_client(sockets)
        server = await lazy_imports.retry(f"the HTTP server of port {port}", load)
        server.adopt(sockets)
        is_loaded.set()
        await server.serve()

    with contextlib.ExitStack() as opened:
        sockets = [opened.enter_context(each) for each in listening.bind(host, port, BACKLOG)]
        if tls is not None:
            tls.open()  # the broker reports the current certificate, even without clients
            opened.callback(tls.close)
        async with waiting.task_group() as group:
            task = group.create_task(serve(), name=f"http {port}")
            try:
                yield
                if server is None and any(traffic.is_readable(one.fileno()) for one in sockets):
                    await waiting.at_most(LOAD_SECONDS, is_loaded.wait())
            finally:
                if server is None:
                    task.cancel()
                else:
                    server.close()


async def _wait_for_client(sockets: list[socket.socket]) -> None:
    loop = asyncio.get_running_loop()
    has_client = asyncio.Event()
    for each in sockets:
        loop.add_reader(each, has_client.set)
    try:
        await has_client.wait()
    finally:
        for each in sockets:
            loop.remove_reader(each)
