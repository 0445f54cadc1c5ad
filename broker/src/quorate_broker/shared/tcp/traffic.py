"""Tells how far the bytes of a connection have come, for the timeouts of `silence`.

A socket's buffer takes megabytes at once, and may need minutes to send them. Only the kernel knows
whether they are moving.
"""

from __future__ import annotations

import asyncio
import asyncio.trsock
import select

from quorate_broker.shared import portability


def count_undelivered(transport: asyncio.WriteTransport) -> int:
    """Return the written bytes that the other side has not acknowledged yet."""
    return transport.get_write_buffer_size() + _read(transport).unacknowledged


def count_backlog(transport: asyncio.WriteTransport) -> int:
    """Like `count_undelivered`, but 0 without a system call if the kernel has taken all bytes."""
    return transport.get_write_buffer_size() and count_undelivered(transport)


def count_moved(transport: asyncio.BaseTransport) -> int:
    """Return the bytes that have arrived so far, in both directions."""
    found = _read(transport)
    return found.acknowledged + found.received


def has_unread(transport: asyncio.BaseTransport) -> bool:
    """Whether the kernel has received something that the event loop has not read yet."""
    connection = transport.get_extra_info("socket")
    return isinstance(connection, asyncio.trsock.TransportSocket) and is_readable(
        connection.fileno()
    )


def is_readable(handle: int) -> bool:
    """Whether a socket has bytes or an error to read, or a connection to accept."""
    poll = select.poll()
    poll.register(handle, select.POLLIN)
    return bool(poll.poll(0))


def _read(transport: asyncio.BaseTransport) -> portability.TcpTraffic:
    connection = transport.get_extra_info("socket")
    if isinstance(connection, asyncio.trsock.TransportSocket):
        return portability.read_tcp_traffic(connection.fileno())
    return portability.TcpTraffic()
