"""The files of the pod info directory, and a broker's registration that follows from them."""

from __future__ import annotations

import pathlib

from quorate_broker.core.metadata.image import BrokerRegistration
from quorate_broker.core.metadata.records import Endpoint
from quorate_broker.runtime.membership import pod_info
from quorate_broker.shared import config

LISTENERS = (
    'listeners=[{name="in", port=1, authentication="none", advertised="{pod}-{ordinal}:1"},'
    ' {name="out", port=2, authentication="none", advertised="{pod_info}"}]'
)


def settings(*more: str) -> config.Settings:
    environ = {"QUORATE_POD_NAME": "orders-broker-2"}
    return config.load(None, environ, [LISTENERS, "pod.info.dir=/pod-info", *more])


def known(rack: str | None, *endpoints: Endpoint) -> BrokerRegistration:
    return BrokerRegistration(3, "inc", "host", 1, endpoints, rack, "0")


def test_a_listener_without_a_known_address_is_not_advertised() -> None:
    found = pod_info.endpoints(settings(), pod_info.PodInfo(), None)
    assert found == (Endpoint("in", "orders-broker-2-2", 1),)


def test_addresses_from_the_pod_are_advertised_to_clients() -> None:
    said = pod_info.PodInfo(
        "zone-a", {"out": config.Address("1.2.3.4", 9), "in": config.Address("x", 1)}
    )
    assert pod_info.endpoints(settings(), said, None)[1] == Endpoint("out", "1.2.3.4", 9)
    assert pod_info.endpoints(settings(), said, None)[0].host == "orders-broker-2-2"
    assert pod_info.rack(settings(), said, known("zone-b")) == "zone-a"


def test_the_registration_before_a_restart_stands_until_there_is_new_information() -> None:
    before = known("zone-b", Endpoint("out", "1.2.3.4", 9), Endpoint("gone", "x", 1))
    assert pod_info.rack(settings(), pod_info.PodInfo(), before) == "zone-b"
    assert [each.name for each in pod_info.endpoints(settings(), pod_info.PodInfo(), before)] == [
        "in",
        "out",
    ]
    bare = config.load(None, {"QUORATE_POD_NAME": "a-0"}, [LISTENERS.replace("{pod_info}", "h:2")])
    assert pod_info.rack(bare, pod_info.PodInfo(), before) is None


def test_unreadable_files_are_ignored(tmp_path: pathlib.Path) -> None:
    assert pod_info.read("") == pod_info.read(str(tmp_path)) == pod_info.PodInfo()
    (tmp_path / "advertised").write_text("a=1.2.3.4:9, b=nonsense ,,c=[::1]:5\n")
    (tmp_path / "rack").write_bytes(b"\xff\xfe")
    found = pod_info.read(str(tmp_path))
    assert found.rack == ""
    assert found.advertised == {
        "a": config.Address("1.2.3.4", 9),
        "c": config.Address("::1", 5),
    }
