"""A server that stops answers the connections that it has, and does not wait long for any."""

from __future__ import annotations

import asyncio
import contextlib
import pathlib
import socket
import ssl
from collections.abc import AsyncIterator

import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from quorate_broker.interfaces.net.tls_ports import make_https
from quorate_broker.interfaces.web import http_connection, serve
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.tcp import descriptors
from quorate_broker.shared.tcp.tls import TlsServer
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.waiting import until

HOST = "127.0.0.1"
REQUEST = b"POST / HTTP/1.1\r\nHost: here\r\nContent-Length: 2\r\n\r\n{}"
LONG_S = 600
"""Longer than any test."""


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """No result depends on the machine's load."""
    monkeypatch.setattr(serve, "FINISH_SECONDS", 2 * LONG_S)
    monkeypatch.setattr(serve, "ARRIVAL_SECONDS", LONG_S)
    monkeypatch.setattr(http_connection, "FIRST_REQUEST_SECONDS", LONG_S)
    monkeypatch.setattr(http_connection, "NEXT_REQUEST_SECONDS", LONG_S)


def make() -> Starlette:
    return Starlette(routes=[Route("/", PlainTextResponse("here"), methods=["POST"])])


@contextlib.asynccontextmanager
async def connected(
    tls: TlsServer | None = None,
) -> AsyncIterator[tuple[serve.HttpServer, asyncio.StreamReader, asyncio.StreamWriter]]:
    """Yields a server, and a connection that the server has accepted."""
    async with serve.serving(make(), HOST, 0, tls) as server:
        reader, writer = await asyncio.open_connection(HOST, server.port)
        with contextlib.closing(writer):
            await until(lambda: tls._endpoint.handshakes if tls else len(server._places))
            yield server, reader, writer


async def close_port(server: serve.HttpServer) -> None:
    server.close()
    await until(lambda: server._sockets[0].fileno() < 0)


def assert_is_last_response(received: bytes) -> None:
    assert received.startswith(b"HTTP/1.1 200 ")
    assert b"\r\nconnection: close\r\n" in received
    assert received.endswith(b"here")


@pytest.mark.parametrize("sent", [0, 10, len(REQUEST) - 1])
async def test_a_new_connection_may_send_its_request_after_the_port_has_closed(sent: int) -> None:
    async with connected() as (server, reader, writer):
        writer.write(REQUEST[:sent])
        await close_port(server)
        writer.write(REQUEST[sent:])
        assert_is_last_response(await reader.read())


async def test_a_busy_connection_is_told_with_its_next_response_that_it_ends() -> None:
    async with connected() as (server, reader, writer):
        writer.write(REQUEST)
        await reader.readuntil(b"here")
        await close_port(server)
        writer.write(REQUEST)
        assert_is_last_response(await reader.read())


@pytest.mark.parametrize("is_optional", [False, True])
async def test_a_tls_handshake_may_begin_after_the_port_has_closed(
    tmp_path: pathlib.Path, is_optional: bool
) -> None:
    authority = Authority(tmp_path)
    own = authority.issue("server")
    files = TlsFiles(str(own.certificate), str(own.key), is_optional=is_optional)
    context = ssl.create_default_context(cafile=authority.certificate)
    async with connected(make_https("Test", files, SystemClock())) as (server, reader, writer):
        await close_port(server)
        await writer.start_tls(context, server_hostname="localhost")
        writer.write(REQUEST)
        assert_is_last_response(await reader.read())


async def test_the_connections_that_wait_to_be_accepted_are_answered(monkeypatch) -> None:
    monkeypatch.setattr(descriptors, "ACCEPTS_PER_PASS", 2)
    with contextlib.ExitStack() as opened:
        async with serve.serving(make(), HOST, 0) as server:
            await until(lambda: server._server.started)
            address = HOST, server.port
            queued = [opened.enter_context(socket.create_connection(address)) for _ in range(40)]
            for each in queued:
                each.sendall(REQUEST)
        for each in queued:
            assert each.recv(1 << 10).startswith(b"HTTP/1.1 200 ")


async def test_a_request_that_has_arrived_on_an_idle_connection_is_answered(monkeypatch) -> None:
    monkeypatch.setattr(http_connection, "FIRST_REQUEST_SECONDS", 0)
    async with connected() as (server, reader, writer):
        (connection,) = server._server.server_state.connections
        connection.transport.pause_reading()  # as during a long pass of the event loop
        writer.write(REQUEST)
        await close_port(server)
        connection.transport.resume_reading()
        assert_is_last_response(await reader.read())


async def test_an_idle_connection_is_closed_at_once(monkeypatch) -> None:
    monkeypatch.setattr(http_connection, "NEXT_REQUEST_SECONDS", 0)
    async with connected() as (server, reader, writer):
        writer.write(REQUEST)
        await reader.readuntil(b"here")
        server.close()
        assert await reader.read() == b""


@pytest.mark.parametrize("has_tls", [False, True])
async def test_a_silent_client_delays_the_stop_only_for_a_limited_time(
    monkeypatch, tmp_path: pathlib.Path, has_tls: bool
) -> None:
    monkeypatch.setattr(serve, "ARRIVAL_SECONDS", 0.05)
    monkeypatch.setattr(http_connection, "HEADER_SECONDS", LONG_S)
    monkeypatch.setattr("quorate_broker.shared.tcp.tls.HANDSHAKE_TIMEOUT_S", LONG_S)
    own = Authority(tmp_path).issue("server")
    tls = make_https("Test", TlsFiles(str(own.certificate), str(own.key)), SystemClock())
    async with connected(tls if has_tls else None) as (server, reader, _):
        server.close()
        assert await reader.read() == b""
