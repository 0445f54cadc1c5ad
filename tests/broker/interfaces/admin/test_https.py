"""HTTPS: requests are answered, and clients are known by their certificates."""

from __future__ import annotations

import asyncio
import pathlib
import ssl

import httpx
import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from quorate_broker.__main__ import main
from quorate_broker.interfaces.admin.http import access
from quorate_broker.interfaces.net.tls_ports import make_https
from quorate_broker.interfaces.web import serve
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_testkit.broker.certificates import PLAIN_EXTENSIONS, Authority


async def answer(request: Request) -> Response:
    client = access.client_of(request.scope)
    body = await request.body()
    return JSONResponse([request.url.scheme, str(client.principal), client.host, len(body)])


async def test_clients_are_known_by_their_certificates(tmp_path: pathlib.Path) -> None:
    authority = Authority(tmp_path)
    server, user = authority.issue("server"), authority.issue("user", "/O=shop/CN=orders")
    files = TlsFiles(
        str(server.certificate),
        str(server.key),
        str(authority.certificate),
        "requested",
        mapping_rules="RULE:CN=(.*),O=.*/$1/",
    )
    app = Starlette(routes=[Route("/", answer, methods=["POST"])])
    https = make_https("Test", files, SystemClock())
    async with serve.serving(app, "127.0.0.1", 0, https) as opened:
        for identity, name in ((None, "ANONYMOUS"), (user, "orders")):
            context = ssl.create_default_context(cafile=authority.certificate)
            if identity is not None:
                context.load_cert_chain(identity.certificate, identity.key)
            async with httpx.AsyncClient(verify=context, timeout=60) as client:
                for size in (0, 3_000_000):
                    url = f"https://localhost:{opened.port}/"
                    found = (await client.post(url, content=b"x" * size)).json()
                    assert found == ["https", f"User:{name}", "127.0.0.1", size]
        async with httpx.AsyncClient(timeout=60) as client:
            with pytest.raises(httpx.TransportError):
                await client.post(f"http://localhost:{opened.port}/")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_a_port_has_tls_1_2_and_1_3(tmp_path: pathlib.Path, version: ssl.TLSVersion) -> None:
    authority = Authority(tmp_path)
    server = authority.issue("server")
    https = make_https("Test", TlsFiles(str(server.certificate), str(server.key)), SystemClock())
    context = ssl.create_default_context(cafile=authority.certificate)
    context.minimum_version = context.maximum_version = version
    app = Starlette(routes=[Route("/", answer, methods=["POST"])])
    async with (
        serve.serving(app, "127.0.0.1", 0, https) as opened,
        httpx.AsyncClient(verify=context) as client,
    ):
        found = await client.post(f"https://localhost:{opened.port}/", content=b"x")
        assert found.json() == ["https", "User:ANONYMOUS", "127.0.0.1", 1]


async def test_a_port_can_accept_http_and_https(tmp_path: pathlib.Path) -> None:
    authority = Authority(tmp_path)
    server = authority.issue("server")
    files = TlsFiles(str(server.certificate), str(server.key), is_optional=True)
    app = Starlette(routes=[Route("/", answer, methods=["POST"])])
    context = ssl.create_default_context(cafile=authority.certificate)
    https = make_https("Test", files, SystemClock())
    async with (
        serve.serving(app, "127.0.0.1", 0, https) as opened,
        httpx.AsyncClient(verify=context) as client,
    ):
        for scheme in ("http", "https"):
            url = f"{scheme}://localhost:{opened.port}/"
            for size in (0, 3_000_000):
                found = (await client.post(url, content=b"x" * size)).json()
                assert found == [scheme, "User:ANONYMOUS", "127.0.0.1", size]


def test_the_recover_command_signs_in_by_a_certificate(
    tmp_path: pathlib.Path, capsys: pytest.CaptureFixture[str]
) -> None:
    authority = Authority(tmp_path, extensions=PLAIN_EXTENSIONS)
    server, user = authority.issue("server"), authority.issue("user", "/CN=admin")
    trusted = str(authority.certificate)
    files = TlsFiles(str(server.certificate), str(server.key), trusted, "required")

    async def list_losses(request: Request) -> Response:
        principal = str(access.client_of(request.scope).principal)
        return JSONResponse({"brokers": [], "needed": False, "asked_by": principal})

    async def run() -> None:
        app = Starlette(routes=[Route("/v1/recovery", list_losses)])
        https = make_https("Test", files, SystemClock())
        async with serve.serving(app, "127.0.0.1", 0, https) as opened:
            options = [f"--admin=https://localhost:{opened.port}", f"--cacert={trusted}"]
            options += [f"--cert={user.certificate}", f"--cert-key={user.key}"]
            with pytest.raises(SystemExit) as ended:
                await asyncio.to_thread(main, ["recover", "--json", *options])
            assert ended.value.code == 0

    asyncio.run(run())
    assert '"asked_by": "User:CN=admin"' in capsys.readouterr().out
