"""Which connection gives way when the places for handshakes or logins are used up."""

from quorate_broker.shared.tcp.admission import Places


def test_each_address_can_have_an_equal_part_of_the_places():
    places = Places[str]()
    for host, count in {"crowd": 100, "shop": 60}.items():
        for number in range(count):
            places.add(f"{host}-{number}", host)
    assert places.choose_victim("shop", lambda _: False) == "crowd-99"
    assert places.choose_victim("crowd", lambda _: False) is None
    assert places.choose_victim("crowd", lambda _: True) == "crowd-0"
