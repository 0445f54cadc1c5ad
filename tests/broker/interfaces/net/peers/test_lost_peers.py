"""Peers that vanish without closing, return at another address, or send no HELLO.

Broker 2 is simulated, frame by frame, against the real `Peers` of broker 1.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any

import msgspec
import pytest

from quorate_broker.core.raft.messages import Message, Peer
from quorate_broker.interfaces.net.peers import dialer, mesh, rpc
from quorate_broker.interfaces.net.peers.acceptor import HANDSHAKE_TIMEOUT_MS
from quorate_broker.interfaces.net.peers.handshake import VERSION, Hello, Introduction, Welcome
from quorate_broker.interfaces.net.peers.lookup import Lookup
from quorate_broker.interfaces.net.peers.mesh import Mesh
from quorate_broker.interfaces.net.peers.peer_connections import ALIVE_TIMEOUT_MS, IDLE_TIMEOUT_MS
from quorate_broker.interfaces.net.peers.rpc import Frame, FrameReader, Kind
from quorate_testkit import waiting
from quorate_testkit.broker.harnesses.partition_harness import ManualClock
from quorate_testkit.broker.processes import free_port

TWO = Peer(2, "disk-2")


class Quiet:
    """A handler that records its calls."""

    def __init__(self) -> None:
        self.events: list[str] = []

    def on_raft(self, sender: Peer, group: str, message: Message) -> None:
        self.events.append("raft")

    async def on_request(self, sender: Peer, method: str, body: bytes, bulk: memoryview) -> bytes:
        return b"x" * int(body)

    def on_soft(self, sender: Peer, body: memoryview) -> None:
        self.events.append("soft")

    def on_connected(self, peer: Peer) -> None:
        self.events.append("connected")

    def on_lost(self, node_id: int) -> None:
        self.events.append("lost")

    def on_retired(self, reported_by: Peer) -> None:
        self.events.append("retired")


class Line:
    """One end of a connection, driven frame by frame by the test."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._frames = FrameReader()
        self.writer = writer

    def send(self, kind: Kind, body: object, correlation: int = 0) -> None:
        head = msgspec.msgpack.encode(body)
        self.writer.writelines(bytes(b) for b in rpc.encode(kind, correlation, head))

    async def frame(self) -> Frame | None:
        """The next frame; None when the connection has ended."""
        while True:
            with contextlib.suppress(ConnectionError):
                data = await self._reader.read(4096)
            if not data:
                return None
            self._frames.buffer()[: len(data)] = data
            for frame in self._frames.filled(len(data)):
                return frame

    async def ended(self) -> None:
        with contextlib.suppress(ConnectionError):
            while await self._reader.read(4096):
                pass


class MeshHarness:
    """The real `Mesh` of broker 1, and what a test needs to simulate broker 2."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.clock.now_ms = 1_000_000
        self.handler = Quiet()
        self.port = free_port()
        bind = ("127.0.0.1", self.port)
        me = Peer(1, "disk-1")
        self.peers = Mesh(me, self.handler, self.clock, random.Random(1), bind)
        self.peers.cluster_id = "c1"
        self.dialled: asyncio.Queue[tuple[str, Line]] = asyncio.Queue()
        self.boot = "first"
        self.writers: list[asyncio.StreamWriter] = []

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Broker 2 accepts a connection and completes the handshake."""
        self.writers.append(writer)
        line = Line(reader, writer)
        frame = await line.frame()
        if frame is None:
            return
        hello = msgspec.msgpack.decode(frame.head, type=Hello)
        line.send(Kind.WELCOME, Welcome(VERSION, "c1", 2, TWO.incarnation, None, self.boot))
        self.dialled.put_nowait((hello.line, line))

    async def call(self, purpose: str = "control", greet: bool = True) -> Line:
        """Broker 2 connects."""
        line = Line(*await asyncio.open_connection("127.0.0.1", self.port))
        self.writers.append(line.writer)
        if greet:
            me = "c1", 2, TWO.incarnation, purpose, self.boot
            accepted = Introduction(is_established=True)
            line.send(Kind.HELLO, Hello(VERSION, VERSION, *me, introduction=accepted))
            frame = await line.frame()
            assert frame is not None
            assert frame.kind is Kind.WELCOME
        return line

    async def lines(self) -> dict[str, Line]:
        """Both connections that broker 1 opened."""
        return dict([await self.dialled.get(), await self.dialled.get()])

    async def until(self, seen: Callable[[], object]) -> None:
        await waiting.until(seen, None, every_s=0.002)

    def watch(self, after_ms: int) -> None:
        """Let this much time pass, with broker 1 checking its connections all the while."""
        for _ in range(after_ms // 500):
            self.clock.now_ms += 500
            self.peers.close_dead_connections()


@contextlib.asynccontextmanager
async def running_harness() -> AsyncIterator[MeshHarness]:
    made = MeshHarness()
    server = await asyncio.start_server(made.accept, "127.0.0.1", 0)
    theirs = server.sockets[0].getsockname()[1]
    listening = asyncio.Event()
    addresses = {1: ("127.0.0.1", made.port), 2: ("127.0.0.1", theirs)}
    running = asyncio.ensure_future(made.peers.run(addresses, listening))
    await listening.wait()
    try:
        yield made
    finally:
        running.cancel()
        await asyncio.wait([running])
        server.close()
        for writer in made.writers:
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()


@contextlib.asynccontextmanager
async def started() -> AsyncIterator[MeshHarness]:
    async with asyncio.timeout(10), running_harness() as made:
        yield made


async def test_a_peer_that_connects_from_a_new_process_is_redialled_at_once() -> None:
    """Its old address vanished without closing the connections, which still look healthy."""
    async with started() as harness:
        old = await harness.lines()
        harness.boot = "second"
        await harness.call()
        await old["control"].ended()
        await old["bulk"].ended()
        await harness.lines()
        await harness.until(lambda: harness.handler.events.count("connected") == 2)
        assert harness.handler.events == ["connected", "lost", "connected"]
        assert harness.peers.alive(2)


@pytest.mark.parametrize("is_moving", [True, False])
async def test_a_link_closes_if_its_records_are_stuck_but_not_if_they_are_slow(
    is_moving: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Heartbeats arrive all the time, while one large frame takes 20 s or never arrives."""

    monkeypatch.setattr(mesh, "CHECK_INTERVAL_S", 3_600)  # only the test's own checks count
    async with started() as harness:
        await harness.lines()
        await harness.until(lambda: "connected" in harness.handler.events)
        control, bulk = await harness.call(), await harness.call("bulk")
        frame = b"".join(rpc.encode(Kind.SOFT, 0, bytes(1_000)))
        silent = harness.peers._registry.remotes[2].silent_checks
        for at in range(40 if is_moving else IDLE_TIMEOUT_MS // 500 + 1):
            control.send(Kind.SOFT, b"heartbeat")
            bulk.writer.write(frame[at : at + is_moving])
            await harness.until(lambda: not (silent["control"] or (is_moving and silent["bulk"])))
            harness.watch(500)
        if is_moving:
            assert "lost" not in harness.handler.events
        else:
            await control.ended()


async def test_the_late_close_of_an_old_connection_does_not_count_as_a_lost_peer() -> None:
    async with started() as harness:
        await harness.lines()
        old = await harness.call()
        new = await harness.call()
        await old.ended()
        new.send(Kind.SOFT, b"alive")
        await harness.until(lambda: "soft" in harness.handler.events)
        assert "lost" not in harness.handler.events
        assert harness.peers.alive(2)


async def test_a_peer_is_reported_lost_again_after_its_last_append() -> None:
    """A killed leader's appends may still be read when the control connection has ended."""
    async with started() as harness:
        await harness.lines()
        control, bulk = await harness.call(), await harness.call("bulk")
        control.writer.close()
        await harness.until(lambda: harness.handler.events[-1] == "lost")
        bulk.send(Kind.SOFT, b"the last one")
        await harness.until(lambda: harness.handler.events[-1] == "soft")
        bulk.writer.close()
        await harness.until(lambda: harness.handler.events[-1] == "lost")


async def test_a_lost_bulk_connection_alone_does_not_count_as_a_lost_peer() -> None:
    async with started() as harness:
        await harness.lines()
        control, bulk = await harness.call(), await harness.call("bulk")
        bulk.writer.close()
        await harness.until(lambda: len(harness.peers._registry.accepted) == 1)
        control.send(Kind.SOFT, b"alive")
        await harness.until(lambda: harness.handler.events[-1] == "soft")
        assert "lost" not in harness.handler.events


async def test_the_connections_of_an_idle_peer_are_closed_and_redialled() -> None:
    async with started() as harness:
        dialled = await harness.lines()
        called = await harness.call()
        harness.watch(IDLE_TIMEOUT_MS)
        for line in (*dialled.values(), called):
            await line.ended()
        await harness.until(lambda: "lost" in harness.handler.events)
        await harness.lines()


async def test_a_broker_that_was_paused_itself_closes_no_connections() -> None:
    async with started() as harness:
        await harness.lines()
        await harness.until(lambda: harness.peers.alive(2))
        harness.clock.now_ms += max(IDLE_TIMEOUT_MS, ALIVE_TIMEOUT_MS)
        harness.peers.close_dead_connections()
        called = await harness.call()
        called.send(Kind.SOFT, b"alive")
        await harness.until(lambda: "soft" in harness.handler.events)
        harness.peers.close_dead_connections()
        assert "lost" not in harness.handler.events


async def test_an_accepted_connection_without_handshake_is_closed() -> None:
    async with started() as harness:
        connection = await harness.call(greet=False)
        await harness.until(lambda: len(harness.peers._registry.accepted) == 1)
        harness.watch(HANDSHAKE_TIMEOUT_MS)
        await connection.ended()


async def test_a_long_frame_before_the_handshake_is_refused() -> None:
    async with started() as harness:
        stranger = await harness.call(greet=False)
        stranger.writer.write((rpc.MAX_HANDSHAKE_FRAME + 1).to_bytes(4, "big") + bytes(100))
        await stranger.ended()


async def test_a_response_too_long_for_a_frame_becomes_an_error() -> None:
    async with started() as harness:
        called = await harness.call()
        called.send(Kind.REQUEST, {"method": "m", "body": str(rpc.MAX_FRAME).encode()}, 7)
        frame = await called.frame()
        assert frame is not None
        assert frame.kind is Kind.RESPONSE
        assert frame.correlation == 7
        assert msgspec.msgpack.decode(frame.head)["error"] is not None


async def test_an_address_that_drops_packets_leaves_time_for_the_next_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A name may have an IPv6 address that only this broker cannot reach."""
    dialled: list[str] = []
    async with started() as harness:
        loop = asyncio.get_running_loop()
        connect = loop.create_connection

        async def connecting(factory: Any, host: Any, port: Any) -> Any:
            dialled.append(host)
            if host == "::1":
                await asyncio.Event().wait()
            return await connect(factory, host, port)

        monkeypatch.setattr(loop, "create_connection", connecting)
        monkeypatch.setattr(dialer, "DIAL_TIMEOUT_S", 0.5)
        port = harness.peers._registry.remotes[2].address[1]
        (await harness.lines())["control"].writer.close()
        found = [("::1", port), ("127.0.0.1", port)]
        harness.peers._registry.remotes[2].lookup = Lookup("both.test", port, lambda *_: found)
        await harness.dialled.get()
    assert dialled[:2] == ["::1", "127.0.0.1"]


@pytest.mark.needs("linux")
async def test_peer_connections_use_keepalive_and_a_user_timeout() -> None:
    async with started() as harness:
        await harness.lines()
        await harness.call()
        for protocol in [one for one, _ in harness.peers._registry.connections()]:
            assert protocol._transport is not None
            line = protocol._transport.get_extra_info("socket")
            assert line.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
            assert (
                line.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
                == rpc.DEAD_PEER_TIMEOUT_MS
            )


async def test_a_name_is_resolved_on_every_dial_with_one_query_at_a_time() -> None:
    asked: list[str] = []

    def ask(host: str, port: int) -> list[tuple[str, int]]:
        asked.append(host)
        return [(f"10.0.0.{len(asked)}", port)]

    lookup = Lookup("pod", 1, ask)
    both = await asyncio.gather(lookup.addresses(), lookup.addresses())
    assert both == [[("10.0.0.1", 1)], [("10.0.0.1", 1)]]
    assert await lookup.addresses() == [("10.0.0.2", 1)]


def test_hanging_dns_blocks_neither_the_event_loop_nor_its_end() -> None:
    release = threading.Event()

    def ask(host: str, port: int) -> list[tuple[str, int]]:
        release.wait(10)
        raise OSError("no such name")

    async def main() -> None:
        lookup = Lookup("pod", 1, ask)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.01):
                await lookup.addresses()

    asyncio.run(main())
    release.set()
