"""A crowd of ready sockets is served over several passes, and other sockets do not wait for it."""

import asyncio
import contextlib
import gc
import selectors
import socket
import weakref

import pytest

from quorate_broker.shared.tcp import client_sockets, descriptors, listening
from quorate_broker.shared.tcp.client_sockets import SOCKETS_PER_PASS, SOCKETS_S
from quorate_testkit.broker.harnesses.call_counter import count_calls


class Sockets:
    """A loop whose time passes only while it reads."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.now_s = self.cost_s = 0.0
        self.loop = client_sockets.ClientLoop(selectors.DefaultSelector())
        self.loop.time = lambda: self.now_s
        self._stack = stack
        self._served: list[str] = []
        stack.callback(self.loop.close)

    def add_ready(self, name: str, is_client: bool = True) -> socket.socket:
        near, far = map(self._stack.enter_context, socket.socketpair())
        far.send(b"x")
        if is_client:
            self.loop.add_client(near, name)
        self.loop.add_reader(near, self._read, near, name)
        return near

    def _read(self, near: socket.socket, name: str) -> None:
        near.recv(1, socket.MSG_DONTWAIT)
        self.now_s += self.cost_s
        self._served.append(name)

    def run_pass(self) -> list[str]:
        self._served = []
        self.loop.stop()
        self.loop.run_forever()
        return self._served


@pytest.fixture
def sockets():
    with contextlib.ExitStack() as stack:
        yield Sockets(stack)


def test_a_pass_serves_a_limited_number_of_clients_and_each_only_once(sockets):
    for _ in range(SOCKETS_PER_PASS + 10):
        sockets.add_ready("crowd")
    assert [len(sockets.run_pass()) for _ in range(3)] == [SOCKETS_PER_PASS, 10, 0]


def test_a_broker_goes_first_and_another_address_does_not_wait_for_the_crowd(sockets):
    sockets.cost_s = SOCKETS_S / 2.5
    for _ in range(20):
        sockets.add_ready("crowd")
    assert sockets.run_pass() == ["crowd"] * 3
    sockets.add_ready("neighbour")
    sockets.add_ready("broker", is_client=False)
    assert sockets.run_pass() == ["broker", "crowd", "neighbour", "crowd"]


def test_a_waiting_socket_costs_no_calls_beyond_those_of_the_selector(sockets):
    sockets.cost_s = SOCKETS_S
    counts = []
    for _ in range(2):
        for _ in range(50):
            sockets.add_ready("crowd")
        sockets.run_pass()
        selecting = count_calls(lambda: sockets.loop._selector.select(0))
        counts.append(count_calls(sockets.run_pass) - selecting)
    assert counts[1] <= counts[0]


def test_a_socket_that_stops_reading_while_it_waits_is_not_read(sockets):
    sockets.cost_s = SOCKETS_S
    crowd = [sockets.add_ready("crowd") for _ in range(2)]
    assert sockets.run_pass() == ["crowd"]
    for near in crowd:
        sockets.loop.remove_reader(near)
    assert sockets.run_pass() == []


def test_a_broker_that_gets_the_descriptor_of_a_former_client_goes_first(sockets):
    sockets.cost_s = SOCKETS_S
    for _ in range(3):
        sockets.add_ready("crowd")
    former = sockets.add_ready("crowd")
    descriptor = former.fileno()
    sockets.loop.remove_reader(former)
    former.close()
    assert sockets.add_ready("broker", is_client=False).fileno() == descriptor
    assert sockets.run_pass() == ["broker", "crowd"]


def test_a_reset_runs_before_the_callbacks_of_the_next_pass_and_needs_no_pass_of_its_own(sockets):
    calls = []
    client_sockets.reset_after_pass(sockets.loop, lambda: calls.append("reset"))
    assert not sockets.loop._ready
    sockets.loop.call_soon(calls.append, "callback")
    for _ in range(2):
        sockets.run_pass()
    assert calls == ["reset", "callback"]


def test_a_port_accepts_a_limited_number_of_connections_in_a_pass(sockets):
    count = descriptors.ACCEPTS_PER_PASS + 5
    (port,) = listening.bind("127.0.0.1", 0, count)
    accepted = []

    class Refusal(asyncio.Protocol):
        def connection_made(self, transport):
            accepted[-1] += 1
            transport.abort()

    server = sockets.loop.run_until_complete(
        sockets.loop.create_server(Refusal, sock=port, backlog=count)
    )
    with contextlib.closing(server), contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(socket.create_connection(port.getsockname()))
        while sum(accepted) < count:
            accepted.append(0)
            sockets.run_pass()
        sockets.run_pass()
    assert max(accepted) == descriptors.ACCEPTS_PER_PASS
    assert {host for _, host in sockets.loop._clients.values()} == {"127.0.0.1"}


def test_an_aborted_transport_is_freed_without_a_garbage_collection(sockets):
    near, far = socket.socketpair()

    async def abort():
        transport, _ = await sockets.loop.create_connection(asyncio.Protocol, sock=near)
        transport.abort()
        return weakref.ref(transport)

    gc.disable()
    try:
        transport = sockets.loop.run_until_complete(abort())
        sockets.run_pass()
        assert transport() is None
    finally:
        gc.enable()
        far.close()
