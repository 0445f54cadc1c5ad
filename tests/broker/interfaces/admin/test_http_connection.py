"""HTTP clients that stall in a request are disconnected; those that wait for a response are not."""

from __future__ import annotations

import asyncio

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from quorate_broker.interfaces.web import http_connection, serve
from quorate_testkit.waiting import until

HOST = "127.0.0.1"
PATIENCE_SECONDS = 10
LONG = 16 << 20
"""More than the kernel buffers for a client that does not read."""


async def echo(request: Request) -> Response:
    return PlainTextResponse(await request.body())


async def page(request: Request) -> Response:
    return PlainTextResponse("x" * LONG)


@pytest.fixture(autouse=True)
def _soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_connection, "STALLED_SECONDS", 0.05)
    monkeypatch.setattr(serve, "CHECK_SECONDS", 0.01)


@pytest.mark.parametrize(
    "request_",
    [
        b"",
        b"GET / HT",
        b"GET / HTTP/1.1\r\nHost: any\r\n",
        b"POST / HTTP/1.1\r\nHost: any\r\nContent-Length: 9\r\n\r\nhalf",
        b"GET /page HTTP/1.1\r\nHost: any\r\n\r\n",
    ],
    ids=["nothing", "half a line", "half a header", "half a body", "no reading"],
)
async def test_a_client_that_stalls_in_the_middle_of_a_request_is_disconnected(
    request_: bytes,
) -> None:
    app = Starlette(routes=[Route("/", echo, methods=["GET", "POST"]), Route("/page", page)])
    async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
        _, writer = await asyncio.open_connection(HOST, server.port)
        connections = server._server.server_state.connections
        while not connections:
            await asyncio.sleep(0.001)
        writer.transport.pause_reading()  # type: ignore[attr-defined]
        writer.write(request_)
        while connections:
            await asyncio.sleep(0.001)
        writer.close()


def test_a_client_that_waits_for_a_response_is_not_disconnected() -> None:
    looks: list[float] = []

    async def run() -> None:
        enough = asyncio.Event()

        async def slow(request: Request) -> Response:
            await enough.wait()
            return PlainTextResponse("done")

        app = Starlette(routes=[Route("/", slow)])
        async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
            reader, writer = await asyncio.open_connection(HOST, server.port)
            writer.write(b"GET / HTTP/1.1\r\nHost: any\r\nConnection: close\r\n\r\n")
            loop = asyncio.get_running_loop()
            connections = server._server.server_state.connections
            while not connections:
                await asyncio.sleep(0.001)
            (connection,) = connections
            assert isinstance(connection, http_connection.HttpConnection)
            while connection.cycle is None:
                await asyncio.sleep(0.001)
            for _ in range(3):
                looks.append(loop.time() + 1_000 * len(looks))
                connection.close_if_stalled(looks[-1])
            enough.set()
            assert (await reader.read()).endswith(b"done")
            writer.close()

    asyncio.run(run())
    assert len(looks) == 3


async def test_an_address_that_leaks_connections_does_not_keep_another_one_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(http_connection, "STALLED_SECONDS", 600)
    monkeypatch.setattr(http_connection, "MAX_CONNECTIONS", 32)
    monkeypatch.setattr(http_connection, "MAX_SERVED", 16)
    hosts = iter(["leaking"] * 32 + ["probe"])
    monkeypatch.setattr(http_connection.tls, "host_of", lambda _: next(hosts))
    app = Starlette(routes=[Route("/", echo)])
    async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
        leaked = [await asyncio.open_connection(HOST, server.port) for _ in range(32)]
        probe = await asyncio.open_connection(HOST, server.port)
        for (reader, writer), status in ((probe, b"200"), (leaked[0], b"503")):
            writer.write(b"GET / HTTP/1.1\r\nHost: any\r\n\r\n")
            assert status in await reader.readline()
        for _, writer in (*leaked, probe):
            writer.close()


async def test_leaked_connections_make_room_for_a_client_at_their_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(http_connection, "STALLED_SECONDS", 600)
    monkeypatch.setattr(http_connection, "MAX_CONNECTIONS", 64)
    monkeypatch.setattr(http_connection, "MAX_SERVED", 32)
    monkeypatch.setattr(serve, "CHECK_SECONDS", 600)
    app = Starlette(routes=[Route("/", echo)])
    async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
        leaked = [await asyncio.open_connection(HOST, server.port) for _ in range(40)]
        connections = server._server.server_state.connections
        await until(lambda: len(connections) == 40)
        for now_s in (0, http_connection.STALLED_S):
            for connection in list(connections):
                connection.close_if_stalled(now_s)
        reader, writer = await asyncio.open_connection(HOST, server.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: any\r\n\r\n")
        assert b"200" in await reader.readline()
        assert len(connections) == 31
        for _, each in (*leaked, (reader, writer)):
            each.close()


async def test_a_half_closed_client_gets_its_response() -> None:
    app = Starlette(routes=[Route("/", echo)])
    async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
        reader, writer = await asyncio.open_connection(HOST, server.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: any\r\n\r\n")
        writer.write_eof()
        assert (await reader.read()).startswith(b"HTTP/1.1 200 OK")
        writer.close()


async def test_a_long_poll_ends_soon_when_its_client_has_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(http_connection, "HALF_CLOSED_SECONDS", 0.05)
    asked, ended = asyncio.Event(), asyncio.Event()

    async def poll(request: Request) -> Response:
        asked.set()
        while (await request.receive())["type"] != "http.disconnect":
            pass
        ended.set()
        return PlainTextResponse("nobody reads this")

    app = Starlette(routes=[Route("/", poll)])
    async with asyncio.timeout(PATIENCE_SECONDS), serve.serving(app, HOST, 0) as server:
        _, writer = await asyncio.open_connection(HOST, server.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: any\r\n\r\n")
        await asked.wait()
        writer.close()
        await ended.wait()
        while server._server.server_state.connections:
            await asyncio.sleep(0.001)
