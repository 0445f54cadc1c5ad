"""A closing alert that reaches a closed connection makes the pod reset it, which ends kubectl."""

import asyncio
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate_operator.cli.dashboard_tunnel import Tunnel, TunnelTls
from quorate_testkit.broker.certificates import Authority


def test_the_brokers_closing_alert_gets_no_answer(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    identity = authority.issue("server", hosts=("DNS:broker",))
    server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server.load_cert_chain(identity.certificate, identity.key)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.load_verify_locations(authority.certificate)

    def respond() -> None:
        with server.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv()
            connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            connection.unwrap()  # returns only if the client answers with its own alert

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        listener.settimeout(60)
        responded = threads.submit(respond)
        asyncio.run(Tunnel(listener.getsockname()[1], TunnelTls(client, "broker", client)).check())
        with pytest.raises(ssl.SSLEOFError):
            responded.result()
