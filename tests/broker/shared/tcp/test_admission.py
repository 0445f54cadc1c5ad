"""Which connection gives way when the places for handshakes or logins are used up."""

from unittest import mock

from quorate_broker.shared.tcp import admission, tls
from quorate_broker.shared.tcp.admission import Places


def test_each_address_can_have_an_equal_part_of_the_places():
    places = Places[str]()
    for host, count in {"crowd": 100, "shop": 60}.items():
        for number in range(count):
            places.add(f"{host}-{number}", host)
    assert places.choose_victim("shop", lambda _: False) == "crowd-99"
    assert places.choose_victim("crowd", lambda _: False) is None
    assert places.choose_victim("crowd", lambda _: True) == "crowd-0"


def test_the_oldest_connection_follows_each_change():
    places = Places[str]()
    places.add("shop-0", "shop")
    assert places.find_oldest() == "shop-0"
    for number in range(3):
        places.add(f"crowd-{number}", "crowd")
    assert places.find_oldest() == "crowd-0"
    places.discard("crowd-0")
    assert places.find_oldest() == "crowd-1"


def test_a_full_port_does_not_visit_all_addresses_for_each_one_that_waits(monkeypatch):
    addresses = 200
    endpoint = tls.Endpoint(mock.Mock())
    endpoint.max_begun = addresses // 3
    for number in range(addresses):
        transport = mock.Mock(get_extra_info=lambda _, host=f"busy-{number}": (host, 1))
        assert endpoint.begin(mock.Mock(is_stalled=lambda: False), transport) is None
    # `count_calls` would not see the calls that `max` makes.
    measured = mock.Mock(wraps=len)
    monkeypatch.setattr(admission, "len", measured, raising=False)
    assert not any(endpoint.has_place(f"waiting-{number}") for number in range(addresses))
    assert addresses <= measured.call_count <= 5 * addresses
