"""A port on 127.0.0.1 that stands for a DNS name or a firewall between clients and a broker."""

from __future__ import annotations

import contextlib
import socket
import threading

from quorate_testkit.broker.processes import free_port

HOST = "127.0.0.1"


class ForwardedPort:
    """The port refuses connections until `lead_to` is called, and again after `close`."""

    def __init__(self) -> None:
        self._port = free_port()
        self.address = f"{HOST}:{self._port}"
        self._server: tuple[socket.socket, threading.Thread] | None = None
        self._sockets: list[socket.socket] = []

    def lead_to(self, port: int) -> None:
        self.close()
        server = socket.create_server((HOST, self._port))
        self._server = server, threading.Thread(target=self._accept, args=(server, port))
        self._server[1].start()

    def close(self) -> None:
        """Also ends the open connections, with whatever they have in flight."""
        if self._server is not None:
            (server, thread), self._server = self._server, None
            _shut_down(server)
            thread.join()
            server.close()
        while self._sockets:
            with self._sockets.pop() as one:
                _shut_down(one)

    def _accept(self, server: socket.socket, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._forward(server.accept()[0], port)

    def _forward(self, client: socket.socket, port: int) -> None:
        try:
            broker = socket.create_connection((HOST, port))
        except OSError:
            client.close()
            return
        self._sockets += (client, broker)
        for way in ((client, broker), (broker, client)):
            way[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=_copy, args=way, daemon=True).start()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    _shut_down(target)


def _shut_down(one: socket.socket) -> None:
    with contextlib.suppress(OSError):
        one.shutdown(socket.SHUT_RDWR)
