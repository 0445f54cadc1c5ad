"""A TCP relay on 127.0.0.1 with the latency and the bandwidth of a network to an object store."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterator

HOST = "127.0.0.1"
STEP_BYTES = 256 << 10
BURST_S = 0.01


class Link:
    """Delays each GET request, and shares one bandwidth between all responses."""

    def __init__(self, latency_s: float, bytes_per_s: float) -> None:
        self.latency_s, self.bytes_per_s = latency_s, bytes_per_s
        self._free_at_s = 0.0
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def relaying(self, port: int) -> Iterator[int]:
        """Yields a port that leads to `port`."""
        with socket.create_server((HOST, 0)) as server:
            threading.Thread(target=self._accept, args=(server, port), daemon=True).start()
            yield server.getsockname()[1]

    def _accept(self, server: socket.socket, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, store = server.accept()[0], socket.create_connection((HOST, port))
                for way in ((client, store, self._delay), (store, client, self._pace)):
                    way[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=_copy, args=way, daemon=True).start()

    def _delay(self, data: memoryview) -> None:
        time.sleep(self.latency_s if bytes(data[:4]) == b"GET " else 0)

    def _pace(self, data: memoryview) -> None:
        with self._lock:
            now_s = time.perf_counter()
            self._free_at_s = max(self._free_at_s, now_s - BURST_S) + len(data) / self.bytes_per_s
            wait_s = self._free_at_s - now_s
        time.sleep(max(0, wait_s))


def _copy(source: socket.socket, target: socket.socket, wait: Callable[[memoryview], None]) -> None:
    buffer = memoryview(bytearray(STEP_BYTES))
    with contextlib.suppress(OSError):
        while size := source.recv_into(buffer):
            wait(buffer[:size])
            target.sendall(buffer[:size])
        target.shutdown(socket.SHUT_WR)
