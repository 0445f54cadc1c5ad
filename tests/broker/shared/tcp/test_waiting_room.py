"""Sockets wait for a place among the handshakes, and their addresses take turns."""

from unittest import mock

import pytest

from quorate_broker.shared.tcp import waiting_room
from quorate_broker.shared.tcp.admission import OVERDUE_S
from quorate_testkit.broker.fakes import virtual_time

pytestmark = pytest.mark.virtual_time


class Port:
    def __init__(self) -> None:
        self.places = 0
        self.served: list[mock.Mock] = []
        self.refused: list[str] = []
        self.room = waiting_room.WaitingRoom(
            lambda _: len(self.served) < self.places,
            self.served.append,
            lambda host, _: self.refused.append(host),
        )

    def connect(self, host: str) -> mock.Mock:
        connection = mock.Mock(spec=["close"])
        assert self.room.hold(connection, host)
        return connection


async def test_a_socket_waits_only_behind_those_of_its_own_address() -> None:
    port = Port()
    crowd = [port.connect("crowd") for _ in range(100)]
    shop = port.connect("shop")
    port.places = 3
    assert not port.room.hold(mock.Mock(), "other")
    await virtual_time.advance(1)
    assert port.served == [crowd[0], shop, crowd[1]]
    port.room.close()
    assert [it.close.called for it in crowd] == [False] * 2 + [True] * 98


async def test_the_largest_address_gives_way_in_a_full_room(monkeypatch) -> None:
    monkeypatch.setattr(waiting_room, "MAX_WAITING", 3)
    port = Port()
    crowd = [port.connect("crowd") for _ in range(4)]
    shop = port.connect("shop")
    assert [it.close.called for it in (*crowd, shop)] == [False, False, True, True, False]
    await virtual_time.advance(OVERDUE_S + 1)
    assert not port.connect("crowd").close.called
    assert crowd[0].close.called, "its client has probably given up"
    assert port.refused == ["crowd"] * 3
    port.room.close()
