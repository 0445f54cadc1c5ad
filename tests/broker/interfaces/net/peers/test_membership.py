"""Connections between brokers while the cluster's members change, and brokers of two versions."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator

import msgspec
import pytest

from quorate_broker.core.raft.messages import Heartbeat, Message, Peer, Vote
from quorate_broker.interfaces.net.peers import handshake, rpc, rpc_requests
from quorate_broker.interfaces.net.peers.handshake import LocalPeer
from quorate_broker.interfaces.net.peers.mesh import Mesh
from quorate_broker.interfaces.net.peers.rpc import Frame, FrameReader, Kind, RaftHead
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.processes import free_port


class Notes:
    """A handler that records what arrives; requests wait until they are released."""

    def __init__(self) -> None:
        self.raft: asyncio.Queue[tuple[Peer, str, Message]] = asyncio.Queue()
        self.connected: asyncio.Queue[Peer] = asyncio.Queue()
        self.lost: asyncio.Queue[int] = asyncio.Queue()
        self.retired: asyncio.Queue[Peer] = asyncio.Queue()
        self.release = asyncio.Event()
        self.asked = 0

    def on_raft(self, sender: Peer, group: str, message: Message) -> None:
        self.raft.put_nowait((sender, group, message))

    async def on_request(self, sender: Peer, method: str, body: bytes, bulk: memoryview) -> bytes:
        self.asked += 1
        await self.release.wait()
        return body

    def on_soft(self, sender: Peer, body: memoryview) -> None:
        pass

    def on_connected(self, peer: Peer) -> None:
        self.connected.put_nowait(peer)

    def on_lost(self, node_id: int) -> None:
        self.lost.put_nowait(node_id)

    def on_retired(self, reported_by: Peer) -> None:
        self.retired.put_nowait(reported_by)


class Broker:
    """One mesh that listens, and has no peers until the test adds them."""

    def __init__(self, node_id: int) -> None:
        self.address = ("127.0.0.1", free_port())
        self.me = Peer(node_id, f"disk-{node_id}")
        self.notes = Notes()
        source = random.Random(node_id)
        self.mesh = Mesh(self.me, self.notes, SystemClock(), source, self.address)
        self.mesh.cluster_id = "c1"

    def knows(self, other: Broker) -> None:
        self.mesh.set_address(other.me.node_id, *other.address)


@contextlib.asynccontextmanager
async def running(*brokers: Broker) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as tasks:
        started = []
        for broker in brokers:
            ready = asyncio.Event()
            started.append(tasks.create_task(broker.mesh.run({}, ready)))
            await ready.wait()
        try:
            yield
        finally:
            for task in started:
                task.cancel()


@contextlib.asynccontextmanager
async def prepared() -> AsyncIterator[tuple[Broker, Broker]]:
    """With two brokers that do not know each other yet."""
    one, two = Broker(1), Broker(2)
    async with asyncio.timeout(10), running(one, two):
        yield one, two


async def test_a_new_broker_is_dialled_once_its_address_is_known() -> None:
    async with prepared() as (one, two):
        assert not one.mesh.alive(2)
        one.knows(two)
        assert await one.notes.connected.get() == two.me
        assert one.mesh.alive(2)


@pytest.mark.needs("linux")
async def test_a_broker_is_dialled_at_its_new_address() -> None:
    async with prepared() as (one, two):
        one.mesh.set_address(2, "127.0.0.1", 1)  # nobody answers there
        one.knows(two)
        assert await one.notes.connected.get() == two.me


async def test_a_removed_broker_is_not_dialled() -> None:
    async with prepared() as (one, two):
        one.knows(two)
        await one.notes.connected.get()
        one.mesh.remove(2)
        assert await one.notes.lost.get() == 2
        one.mesh.send(two.me, "g", Heartbeat(1, 1))
        assert not one.mesh.alive(2)
        with pytest.raises(Exception, match="not connected"):
            await one.mesh.request(2, "any", b"")


async def test_a_retired_incarnation_is_refused_with_the_reason(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with prepared() as (one, two):
        two.mesh.retire(frozenset({one.me}))
        one.knows(two)
        assert await one.notes.retired.get() == two.me
        assert not one.mesh.alive(2)
    assert "incarnation disk-1 of broker 1 has been retired" in caplog.text


async def test_a_connection_is_closed_when_its_incarnation_is_retired() -> None:
    async with prepared() as (one, two):
        one.knows(two)
        two.knows(one)
        await one.notes.connected.get()
        await two.notes.connected.get()
        two.mesh.retire(frozenset({one.me}))
        assert await one.notes.retired.get() == two.me
        assert not two.mesh.alive(1)


def test_incarnations_retired_by_another_cluster_are_ignored() -> None:
    """Two clusters may have had the same brokers once, in a test bed's copies of disks."""
    one = LocalPeer(Peer(1, "disk-1"), "boot", "one cluster")
    two = LocalPeer(Peer(2, "disk-2"), "boot", "another cluster", frozenset({one.me}))
    assert not two.welcome(one.hello("control"), None).retired


async def test_a_broker_that_never_finished_joining_learns_that_it_is_retired() -> None:
    """It would otherwise ask to join with the retired incarnation forever."""
    async with prepared() as (one, two):
        one.mesh.cluster_id = ""
        two.mesh.retire(frozenset({one.me}))
        one.knows(two)
        assert await one.notes.retired.get() == two.me


async def test_requests_in_progress_are_limited_per_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(rpc_requests, "MAX_IN_FLIGHT", 3)
    async with prepared() as (one, two):
        one.knows(two)
        await one.notes.connected.get()
        asked = asyncio.gather(
            *(one.mesh.request(2, "any", bytes([i])) for i in range(4)), return_exceptions=True
        )
        while two.notes.asked < 3:
            await asyncio.sleep(0.002)
        two.notes.release.set()
        *served, refused = await asked
        assert served == [b"\0", b"\1", b"\2"]
        assert isinstance(refused, KafkaError)
        assert refused.code is ErrorCode.THROTTLING_QUOTA_EXCEEDED
        assert await one.mesh.request(2, "any", b"z") == b"z"


# -- messages that share a frame


class Played:
    """Broker 2, simulated on a connection of broker 1: completes the handshake, records frames."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.frames: asyncio.Queue[Frame] = asyncio.Queue()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        frames = FrameReader()
        welcome = msgspec.msgpack.encode(
            {"version": self.version, "cluster_id": "c1", "node_id": 2, "incarnation": "disk-2"}
        )
        try:
            while data := await reader.read(65_536):
                frames.buffer()[: len(data)] = data
                for frame in frames.filled(len(data)):
                    if frame.kind is Kind.HELLO:
                        sent = rpc.encode(Kind.WELCOME, 0, welcome)
                        writer.writelines(bytes(part) for part in sent)
                    else:
                        self.frames.put_nowait(frame)
        except ConnectionError:
            pass
        finally:
            writer.close()


def sent_by_one(version: int, messages: list[tuple[str, Message]]) -> list[Frame]:
    """The frames in which broker 2, of a certain version, gets these messages of one loop turn."""

    async def main() -> list[Frame]:
        one, played = Broker(1), Played(version)
        server = await asyncio.start_server(played.serve, "127.0.0.1", 0)
        async with asyncio.timeout(10), server, running(one):
            one.mesh.set_address(2, *server.sockets[0].getsockname()[:2])
            await one.notes.connected.get()
            for group, message in messages:
                one.mesh.send(Peer(2, "disk-2"), group, message)
            one.mesh.broadcast(b"the end")
            found = []
            while (frame := await played.frames.get()).kind is not Kind.SOFT:
                found.append(frame)
            return found

    return asyncio.run(main())


MESSAGES: list[tuple[str, Message]] = [(f"g{i}", Heartbeat(3, i)) for i in range(100)]


def test_the_heartbeats_of_all_groups_to_one_broker_share_a_frame() -> None:
    (frame,) = sent_by_one(handshake.VERSION, MESSAGES)
    assert frame.kind is Kind.BEATS
    heads = msgspec.msgpack.decode(frame.head, type=list[RaftHead])
    assert [head.group for head in heads] == [group for group, _ in MESSAGES]


async def test_messages_that_shared_a_frame_arrive_one_by_one_and_in_order() -> None:
    async with prepared() as (one, two):
        one.knows(two)
        await one.notes.connected.get()
        many = [*MESSAGES, ("g", Vote(4, 7, 3)), *MESSAGES] * 10
        for group, message in many:
            one.mesh.send(two.me, group, message)
        assert [await two.notes.raft.get() for _ in many] == [(one.me, *sent) for sent in many]


def test_a_handshake_of_a_newer_version_is_accepted() -> None:
    """It may have unknown fields, and offer unknown versions."""
    newer = {
        "min_version": 2,
        "max_version": 9,
        "cluster_id": "c1",
        "node_id": 2,
        "incarnation": "disk-2",
        "line": "control",
        "colour": "green",
    }
    hello = msgspec.msgpack.decode(msgspec.msgpack.encode(newer), type=handshake.Hello)
    welcome = handshake.LocalPeer(Peer(1, "disk-1"), "boot", "c1").welcome(hello)
    assert (welcome.refused, welcome.version) == (None, handshake.VERSION)


@pytest.mark.parametrize(("lowest", "highest"), [(1, 3), (7, 9)])
def test_an_unsupported_version_is_refused_with_the_supported_ones(lowest: int, highest: int):
    hello = handshake.Hello(lowest, highest, "c1", 2, "disk-2", "control")
    welcome = handshake.LocalPeer(Peer(1, "disk-1"), "boot", "c1").welcome(hello)
    offered = f"protocol versions {lowest}-{highest}"
    assert welcome.refused == f"{offered} are not supported; this broker supports 4-4"
