"""Binds Kafka, inter-broker and HTTP ports, and stops accepting connections at shutdown.

As in Kafka, `::` and an empty host mean all addresses of the machine, including IPv4. A host name
means all addresses that it resolves to. Each address gets its own socket, so that an IPv4 client
appears with its IPv4 address, not with an IPv4-mapped IPv6 address.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable, Sequence

from quorate_broker.shared.tcp import descriptors

ALL_ADDRESSES = ("0.0.0.0", "::")
CLIENT_BACKLOG = 4096
"""The connections that wait to be accepted on a Kafka port. Linux allows this many by default."""


def hosts(host: str) -> Sequence[str]:
    """Returns the hosts that `loop.create_server` has to bind.

    An IPv6 address may be enclosed in brackets.
    """
    bare = host.removeprefix("[").removesuffix("]")
    return ALL_ADDRESSES if bare in ("::", "") else (bare,)


def is_wildcard(host: str) -> bool:
    """Whether `host` is a wildcard such as 0.0.0.0, which cannot be advertised to clients."""
    return hosts(host)[0] in ALL_ADDRESSES


def bind(host: str, port: int, backlog: int) -> list[socket.socket]:
    """Open listening sockets like `loop.create_server`, but synchronously. Raises OSError.

    With port 0, the operating system chooses a port, which is used for all addresses.
    """
    found = [
        (family, proto, address)
        for each in hosts(host)
        for family, _, proto, _, address in socket.getaddrinfo(
            each, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    ]
    opened: list[socket.socket] = []
    missing: OSError | None = None
    try:
        for family, proto, (name, _, *scope) in dict.fromkeys(found):
            chosen = port or (opened[0].getsockname()[1] if opened else 0)
            try:
                opened.append(_open(family, proto, (name, chosen, *scope), backlog))
            except OSError as error:
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                missing = error  # no such address, or no IPv6; another address may work
        if not opened:
            raise missing or OSError(f"{host!r} has no address")
    except BaseException:
        for each in opened:
            each.close()
        raise
    return descriptors.limit_sockets(opened)


def queue_connections(server: asyncio.Server, backlog: int) -> None:
    """Let the kernel complete the connections to a server that does not accept them yet."""
    for each in getattr(server, "_sockets", ()):  # see `descriptors.limit_server`
        each.listen(backlog)


async def stop_accepting(server: asyncio.Server) -> None:
    """Stop accepting connections, and wait until `connection_made` has run for the accepted ones.

    Call this before `server.close`. asyncio sets up an accepted connection in two further
    iterations of the event loop. If the server closes before that, the connection stays open until
    the garbage collector finds it, and Python then logs a TypeError.
    """
    were_accepting = [server.get_loop().remove_reader(each.fileno()) for each in server.sockets]
    if any(were_accepting):
        await asyncio.sleep(0)  # creates the transports
        await asyncio.sleep(0)  # calls `connection_made`


async def close_after_queued(
    servers: Sequence[asyncio.Server], make_protocol: Callable[[], asyncio.Protocol], backlog: int
) -> None:
    """Close servers on the sockets of `bind`, and serve the connections that wait to be accepted.

    The kernel resets those when their socket closes, so nothing may run between the last `accept`
    and `close`. Only a connection whose TCP handshake is under way at that moment is still reset.
    """

    async def serve(connection: socket.socket) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(make_protocol, connection)
        except OSError:  # its client has left
            connection.close()

    for server in servers:
        await stop_accepting(server)
    queued = []
    for server in servers:
        queued += descriptors.accept_queued(server, 2 * backlog)  # kernels queue a few more
        server.close()
    await asyncio.gather(*map(serve, queued))


def _open(family: int, proto: int, address: tuple[str | int, ...], backlog: int) -> socket.socket:
    # asyncio sets TCP_NODELAY only if the listening socket is created with an explicit protocol
    # number. Without that option, a response that is sent in two writes waits for the client's
    # delayed acknowledgement, which takes 40 ms.
    opened = socket.socket(family, socket.SOCK_STREAM, proto)
    try:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        opened.bind(address)
        opened.listen(backlog)
    except OSError as error:
        opened.close()
        where = f"[{address[0]}]" if family == socket.AF_INET6 else address[0]
        raise OSError(error.errno, f"{error.strerror}: {where}:{address[1]}") from None
    return opened
