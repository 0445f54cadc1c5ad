"""Simulates thousands of producers with plain sockets. The commands are those of `librdkafka`.

Real clients would need threads for each connection, and more CPU than the broker. Each request is a
Produce with one record and acks=all. Latency ends at the acknowledgement, since nothing is read.
"""

from __future__ import annotations

import collections
import itertools
import os
import select
import socket
import struct
import time
from typing import Any

import crc32c

from comparison.everyday.librdkafka import PATIENCE_S, SHORTEST_SLEEP_S, Window, read_settings

PRODUCE, VERSION = 0, 8
SIZE = struct.Struct(">i")
CONNECTING = 50
"""The number of connections that are opened before their first responses are awaited."""


def request(topic: str, partition: int, record_bytes: int) -> bytes:
    """Builds a Produce request, including its length prefix."""
    fields = bytes(3) + _sized(os.urandom(8)) + _sized(os.urandom(record_bytes)) + bytes(1)
    now_ms = int(time.time() * 1e3)
    checked = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + _sized(fields)
    batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c.crc32c(checked)) + checked
    body = struct.pack(">hhihhhii", PRODUCE, VERSION, 0, -1, -1, -1, PATIENCE_S * 1_000, 1)
    body += struct.pack(">h", len(topic)) + topic.encode()
    body += struct.pack(">iii", 1, partition, len(batch)) + batch
    return SIZE.pack(len(body)) + body


def _sized(data: bytes) -> bytes:
    """Prefixes the data with its length as a zigzag varint."""
    number, prefix = len(data) << 1, bytearray()
    while number > 0x7F:
        prefix.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*prefix, number]) + data


def error_code(response: bytes) -> int:
    """Returns the error code of the only partition in a response with its length prefix."""
    name_bytes = int.from_bytes(response[12:14])
    return int.from_bytes(response[22 + name_bytes : 24 + name_bytes], signed=True)


class Connection:
    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, PATIENCE_S)
        self.socket.settimeout(None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unanswered: collections.deque[int] = collections.deque()
        self._received = b""

    def read(self) -> list[int]:
        """Returns the indexes of the records that are now acknowledged."""
        if not (data := self.socket.recv(4096)):
            raise OSError("the broker has closed a connection")
        data, indexes = self._received + data, []
        while len(data) >= SIZE.size and len(data) >= (end := SIZE.size + int.from_bytes(data[:4])):
            if code := error_code(data):
                raise OSError(f"the broker answered a Produce request with error code {code}")
            indexes.append(self.unanswered.popleft())
            data = data[end:]
        self._received = data
        return indexes


class Clients:
    """The simulated producers. Connections and partitions are both used round-robin."""

    def __init__(self) -> None:
        self._connections: dict[int, Connection] = {}
        self._poll = select.epoll()
        self._unanswered = 0

    def open(self, order: dict[str, str]) -> dict[str, Any]:
        host, _, port = read_settings(order)["bootstrap.servers"].rpartition(":")
        partitions = itertools.product(order["topics"].split(","), range(int(order["partitions"])))
        size = int(order["record_bytes"])
        self._requests = itertools.cycle([request(*partition, size) for partition in partitions])
        for number in range(1, int(order["producers"]) + 1):
            connection = Connection((host, int(port)))
            self._connections[connection.socket.fileno()] = connection
            self._poll.register(connection.socket, select.EPOLLIN)
            self._send(connection, 0)
            if number % CONNECTING == 0:
                self._drain(None)
        self._drain(None)
        self._turns = itertools.cycle(self._connections.values())
        return {}

    def offer(self, order: dict[str, str]) -> dict[str, Any]:
        window = Window.of(1, order)
        for index in range(len(window.latencies_s)):
            if (left_s := window.left_s(index)) > 0:
                time.sleep(max(left_s, SHORTEST_SLEEP_S))
                self._read(window, 0)
            self._send(next(self._turns), index)
        self._drain(window)
        return window.result()

    def close(self) -> dict[str, Any]:
        for connection in self._connections.values():
            connection.socket.close()
        self._poll.close()
        return {}

    def _send(self, connection: Connection, index: int) -> None:
        connection.socket.sendall(next(self._requests))
        connection.unanswered.append(index)
        self._unanswered += 1

    def _read(self, window: Window | None, timeout_s: float) -> bool:
        """Returns whether any connection had data."""
        events = self._poll.poll(timeout_s)
        for handle, _ in events:
            for index in self._connections[handle].read():
                self._unanswered -= 1
                if window is not None:
                    window.receive(index)
        return bool(events)

    def _drain(self, window: Window | None) -> None:
        while self._unanswered:
            if not self._read(window, PATIENCE_S):
                raise OSError(f"{self._unanswered} requests got no response in {PATIENCE_S} s")
