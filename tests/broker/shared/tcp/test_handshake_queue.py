"""In a crowd, the handshakes that can still finish go first, and waiting costs no time."""

import asyncio
import ssl
from unittest import mock

import pytest

from quorate_broker.shared.tcp import admission, tls

pytestmark = pytest.mark.virtual_time

PART_OF_A_RECORD = b"\x16"


async def pass_seconds(seconds: float) -> None:
    """The time is virtual."""
    for _ in range(round(seconds)):
        await asyncio.sleep(1)


class Port:
    """An endpoint whose turns come only when the test says so."""

    def __init__(self) -> None:
        self.failures: list[str] = []
        self.endpoint = tls.Endpoint(lambda _, reason: self.failures.append(reason))
        self.endpoint._is_scheduled = True
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def connect(self, delay_s: float = 0, host: str = "crowd") -> tls.TlsConnection:
        protocol = asyncio.Protocol()
        connection = tls.TlsConnection(protocol, self._context, self.endpoint, delay_s=delay_s)
        transport = mock.Mock(spec=asyncio.Transport)
        transport.get_extra_info.return_value = (host, 1)
        connection.connection_made(transport)
        return connection

    def receive(self, connection: tls.TlsConnection) -> tls.TlsConnection:
        connection.get_buffer(-1)[:1] = PART_OF_A_RECORD
        connection.buffer_updated(1)
        return connection

    def run_next(self) -> tls.TlsConnection | None:
        if (connection := self.endpoint._take_next()) is not None:
            connection.continue_handshake()
        return connection


async def test_begun_handshakes_go_first_and_then_the_newest_if_the_oldest_is_overdue() -> None:
    port = Port()
    first, second, third, gone, fourth = (port.receive(port.connect()) for _ in range(5))
    assert port.run_next() is first
    port.receive(first)
    assert port.run_next() is first
    gone.connection_lost(None)
    await pass_seconds(admission.OVERDUE_S + 1)
    assert [port.run_next() for _ in range(4)] == [fourth, third, second, None]


async def test_the_time_in_the_queue_does_not_count_against_the_client() -> None:
    port = Port()
    port.receive(port.connect())
    await pass_seconds(25)
    port.run_next()
    await pass_seconds(tls.HANDSHAKE_TIMEOUT_S - 1)
    assert port.failures == []
    await pass_seconds(2)
    assert port.failures == ["not complete within 10 s"]


async def test_a_delayed_connection_is_not_read_before_its_time() -> None:
    port = Port()
    transport = port.connect(delay_s=8)._tcp
    await pass_seconds(7)
    assert (transport.pause_reading.call_count, transport.resume_reading.call_count) == (1, 0)
    await pass_seconds(10)
    assert (transport.resume_reading.call_count, port.failures) == (1, [])


async def test_a_handshake_waits_while_too_many_have_begun() -> None:
    port = Port()
    port.endpoint.max_begun = 2
    first, second, third = (port.receive(port.connect()) for _ in range(3))
    assert [port.run_next() for _ in range(3)] == [first, second, None]
    first.connection_lost(None)
    assert (port.run_next(), port.failures) == (third, [])


async def test_an_address_with_few_handshakes_waits_neither_for_queued_nor_for_begun_ones() -> None:
    port = Port()
    port.endpoint.max_begun = 8
    for _ in range(20):
        port.receive(port.connect())
    assert sum(port.run_next() is not None for _ in range(20)) == 8
    other = port.receive(port.connect(host="billing"))
    assert [port.run_next() for _ in range(2)] == [other, None]


async def test_a_full_port_drops_a_stalled_handshake_or_the_newest_of_a_crowd() -> None:
    port = Port()
    port.endpoint.max_begun = 2
    silent = port.connect()
    queued = [port.receive(port.connect()) for _ in range(7)]
    assert port.connect()._is_closing
    await pass_seconds(admission.STALLED_S + 1)
    newest = port.connect()
    assert silent._is_closing
    assert not newest._is_closing
    assert port.connect()._is_closing, "a handshake that waits for the broker has not stalled"
    assert not port.connect(host="billing")._is_closing
    assert newest._is_closing
    assert not any(connection._is_closing for connection in queued)
