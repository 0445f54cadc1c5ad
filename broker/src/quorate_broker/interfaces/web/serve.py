"""An HTTP server that runs in the node's event loop, based on uvicorn.

uvicorn's own `Server` handles SIGTERM itself, polls ten times a second whether it should stop, and
exits the process when a port is in use. This module instead binds the port first, and raises
OSError if that fails. `serve` runs as a task of the node's TaskGroup. `close` answers long polls
immediately, lets other requests finish, and ends `serve`.

A client can repeat a request whose connection was refused, but it cannot know the outcome of one
whose connection was reset. uvicorn closes every connection that has no complete request header yet,
and the kernel resets those that wait to be accepted. This module therefore first accepts those, and
waits briefly for the requests that are on their way.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, cast

import uvicorn
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.types import Message, Receive, Scope, Send

from quorate_broker.interfaces.web import BACKLOG
from quorate_broker.interfaces.web.http_connection import HttpConnection
from quorate_broker.shared import waiting
from quorate_broker.shared.tcp import listening
from quorate_broker.shared.tcp.admission import Places
from quorate_broker.shared.tcp.optional_tls import OptionalTls
from quorate_broker.shared.tcp.tls import HANDSHAKE_TIMEOUT_S, TlsServer

KEEP_ALIVE_SECONDS = 60
FINISH_SECONDS = 5
"""The time for all requests after `close`, including `ARRIVAL_SECONDS`."""
ARRIVAL_SECONDS = 2
"""After `close`, the server waits at most this long for the requests that it still expects."""
ARRIVAL_CHECK_SECONDS = 0.01
CHECK_SECONDS = 1.0


class HttpServer:
    """The HTTP server of one port. Call `bind`, then run `serve` in a TaskGroup, then call `close`.

    With `tls`, the server speaks HTTPS. If TLS is optional, the server also accepts plain HTTP. If
    the app has an asyncio.Event at `app.state.closing`, `close` sets that event.
    """

    def __init__(self, app: Starlette, host: str, port: int, tls: TlsServer | None = None) -> None:
        self._app = app
        self._tls = tls
        self._host = host
        self._port = port
        self._sockets: list[socket.socket] = []
        self._places: Places[HttpConnection] = Places()
        self._server = _Server(
            uvicorn.Config(
                self._handle,
                interface="asgi3",
                http=cast(type[asyncio.Protocol], self._accept),
                ws="none",
                lifespan="off",
                log_config=None,
                access_log=False,
                server_header=False,
                proxy_headers=False,
                backlog=BACKLOG,
                timeout_keep_alive=KEEP_ALIVE_SECONDS,
            ),
            tls,
        )
        logging.getLogger("uvicorn.error").setLevel(logging.WARNING)

    async def _handle(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer 503 if the shutdown cancels a request. uvicorn would report a bug with 500."""
        has_answered = False

        def answer(message: Message) -> Awaitable[None]:
            nonlocal has_answered
            has_answered = True
            return send(message)

        try:
            await self._app(scope, receive, answer)
        except asyncio.CancelledError:
            if not self._server.should_exit:
                raise
            if has_answered:
                return  # uvicorn closes the connection, so the client sees an incomplete response
            text = "this node is stopping, and the request's outcome is unknown: ask another node"
            await PlainTextResponse(text, 503)(scope, receive, send)

    def _accept(self, **arguments: Any) -> asyncio.BaseProtocol:
        connection = HttpConnection(self._places, **arguments)
        if self._tls is None:
            return connection
        secured = self._tls.accept(connection)
        if not self._tls.is_optional:
            return secured
        return OptionalTls(connection, secured, HANDSHAKE_TIMEOUT_S)

    @property
    def port(self) -> int:
        """The bound port. If the configured port is 0, this is the port that the system chose."""
        return int(self._sockets[0].getsockname()[1]) if self._sockets else self._port

    def bind(self) -> None:
        """Bind the port. Raises OSError."""
        self._sockets = listening.bind(self._host, self._port, BACKLOG)

    def adopt(self, sockets: list[socket.socket]) -> None:
        """Use sockets that are already bound, instead of calling `bind`."""
        self._sockets = sockets

    async def serve(self) -> None:
        """Handle requests until `close`."""
        assert self._sockets, "bind() must be called before serve()"
        if self._tls is not None:
            self._tls.open()
        try:
            await self._server.serve(sockets=self._sockets)
        finally:
            self._server.abandon()
            self.release()

    def release(self) -> None:
        """Release the port, even if `serve` never ran."""
        if self._tls is not None:
            self._tls.close()
        for bound in self._sockets:
            bound.close()

    def close(self) -> None:
        """Stop accepting connections, and answer long polls. Other requests may still arrive on
        the open connections, and may finish."""
        closing = getattr(self._app.state, "closing", None)
        if isinstance(closing, asyncio.Event):
            closing.set()
        self._server.stop()


@contextlib.asynccontextmanager
async def serving(
    app: Starlette, host: str, port: int, tls: TlsServer | None = None
) -> AsyncIterator[HttpServer]:
    """Run an `HttpServer` during the block. Raises OSError if the port cannot be bound."""
    server = HttpServer(app, host, port, tls)
    server.bind()
    try:
        async with waiting.task_group() as group:
            group.create_task(server.serve(), name=f"http {server.port}")
            try:
                yield server
            finally:
                server.close()
    finally:
        server.release()


class _Server(uvicorn.Server):
    def __init__(self, config: uvicorn.Config, tls: TlsServer | None) -> None:
        super().__init__(config)
        self._tls = tls
        self.servers: list[asyncio.base_events.Server] = []
        self._stopping = asyncio.Event()

    def stop(self) -> None:
        self.should_exit = True
        self._stopping.set()

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        await self.on_tick(0)  # `main_loop` may never have run
        self.server_state.lame_duck = True  # each response now announces the end of its connection
        for connection in self._list_connections():
            connection.retire(within=0)
        await listening.close_after_queued(self.servers, self._make_protocol, BACKLOG)
        until_s = began_s + ARRIVAL_SECONDS
        while loop.time() < until_s and self._expects_request(loop.time()):  # noqa: ASYNC110 - brief
            await asyncio.sleep(ARRIVAL_CHECK_SECONDS)
        if self._tls is not None:
            self._tls.close()
        self.config.timeout_graceful_shutdown = max(0, FINISH_SECONDS - int(loop.time() - began_s))
        await super().shutdown(sockets)

    def _make_protocol(self) -> asyncio.Protocol:
        make: Callable[..., asyncio.Protocol] = self.config.http_protocol_class
        return make(
            config=self.config, server_state=self.server_state, app_state=self.lifespan.state
        )

    def _list_connections(self) -> list[HttpConnection]:
        return cast(list[HttpConnection], list(self.server_state.connections))

    def _expects_request(self, now: float) -> bool:
        has_handshakes = self._tls is not None and self._tls.has_handshakes
        return has_handshakes or any(one.expects_request(now) for one in self._list_connections())

    def abandon(self) -> None:
        """Close what is still open after a cancelled `serve`."""
        for server in self.servers:
            server.close()
        for connection in list(self.server_state.connections):
            connection.shutdown()

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers, because the node handles signals itself."""
        yield

    async def main_loop(self) -> None:
        """Once a second, update the Date header and close stalled connections."""
        loop = asyncio.get_running_loop()
        while not self.should_exit:
            await self.on_tick(0)
            for connection in self._list_connections():
                connection.close_if_stalled(loop.time())
            await waiting.at_most(CHECK_SECONDS, self._stopping.wait())
