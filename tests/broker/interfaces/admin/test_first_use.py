"""An HTTP port is bound at once, and loads its app for its first client."""

import asyncio
import errno
import socket

import httpx
import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from quorate_broker.cli.dev import free_ports
from quorate_broker.interfaces.web import first_use
from quorate_broker.shared import lazy_imports
from quorate_broker.shared.tcp import listening

HOST = "127.0.0.1"


class Loader:
    def __init__(self, *errors: OSError) -> None:
        self.errors = list(errors)
        self.calls = 0

    async def load(self) -> Starlette:
        self.calls += 1
        if self.errors:
            raise self.errors.pop()
        return Starlette(routes=[Route("/", PlainTextResponse("here"))])


@pytest.fixture
def port():
    with free_ports.reserved_range(1, set()) as first:
        yield first


async def get(port: int) -> str:
    async with httpx.AsyncClient(trust_env=False, timeout=None) as client:
        return (await client.get(f"http://{HOST}:{port}/")).text


def is_free(port: int) -> bool:
    try:
        listening.bind(HOST, port, 1)[0].close()
    except OSError:
        return False
    return True


async def test_a_port_without_clients_is_bound_but_loads_nothing(port):
    loader = Loader()
    async with first_use.serving(loader.load, HOST, port):
        with pytest.raises(OSError, match=f"in use: {HOST}:{port}"):
            async with first_use.serving(loader.load, HOST, port):
                pass
    assert loader.calls == 0
    assert is_free(port)


async def test_the_first_clients_share_one_app(port):
    loader = Loader()
    async with first_use.serving(loader.load, HOST, port):
        assert await asyncio.gather(get(port), get(port)) == ["here", "here"]
    assert loader.calls == 1
    assert is_free(port)


async def test_a_failed_import_is_repeated_while_the_client_waits(port, monkeypatch, caplog):
    monkeypatch.setattr(lazy_imports, "RETRY_S", 0)
    loader = Loader(OSError(errno.EMFILE, "Too many open files"))
    async with first_use.serving(loader.load, HOST, port):
        assert await get(port) == "here"
    assert "Too many open files" in caplog.text


async def test_a_first_client_that_connects_just_before_the_stop_is_answered(port, monkeypatch):
    monkeypatch.setattr(first_use, "LOAD_SECONDS", 600)
    with socket.socket() as client:
        async with first_use.serving(Loader().load, HOST, port):
            client.connect((HOST, port))
            client.sendall(b"GET / HTTP/1.1\r\nHost: here\r\n\r\n")
        assert client.recv(1 << 10).startswith(b"HTTP/1.1 200 ")


async def test_a_stop_waits_for_the_app_only_for_a_limited_time(port, monkeypatch):
    monkeypatch.setattr(first_use, "LOAD_SECONDS", 0.05)
    has_begun = asyncio.Event()

    async def hang() -> Starlette:
        has_begun.set()
        return await asyncio.Future()

    async with first_use.serving(hang, HOST, port):
        _, writer = await asyncio.open_connection(HOST, port)
        await has_begun.wait()
        writer.close()
        await writer.wait_closed()
    assert is_free(port)
