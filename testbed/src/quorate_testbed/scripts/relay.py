"""Forwards TCP connections: relay.py LISTEN_HOST:PORT TARGET_HOST:PORT."""

import contextlib
import socket
import socketserver
import sys
import threading


def address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host, int(port)


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Handler(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with contextlib.suppress(OSError), socket.create_connection(address(sys.argv[2])) as target:
            threading.Thread(target=copy, args=(target, self.request), daemon=True).start()
            copy(self.request, target)


if __name__ == "__main__":
    socketserver.ThreadingTCPServer(address(sys.argv[1]), Handler).serve_forever()
