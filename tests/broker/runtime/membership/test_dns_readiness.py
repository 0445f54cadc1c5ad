"""A broker gets no leaderships until its name resolves, or until the time limit for that."""

from __future__ import annotations

import asyncio
import socket
from typing import Any, cast

import pytest

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.interfaces.net.peers.lookup import Lookup
from quorate_broker.runtime.membership.dns_readiness import UNKNOWN_MS, DnsReadiness
from quorate_testkit.broker.harnesses.partition_harness import ManualClock


class Node:
    """Broker 1, with 2 beside it."""

    def __init__(self) -> None:
        self.image = Image()
        for number in (1, 2):
            self.image.apply(
                records.BrokerRegistered(number, "disk", f"host-{number}", 1, (), None, "1")
            )
        self.up = {1, 2}
        self.known = {"host-1"}
        self.clock = ManualClock()
        self.address, self.has_java_clients = "10.0.0.1", False
        self.names = DnsReadiness(
            self.image, cast(Any, self), self.clock, self.finds, lambda: self.has_java_clients
        )

    def alive(self, node_id: int) -> bool:
        return node_id in self.up

    async def finds(self, host: str, port: int) -> str | None:
        return self.address if host in self.known else None

    def knows(self, after_ms: int = 0) -> bool:
        """Whether broker 2's name counts as resolvable at that time."""
        self.clock.now_ms += after_ms
        asyncio.run(self.names.refresh(self.image))
        return self.names.is_resolvable(2)


def test_a_broker_waits_for_its_name_to_resolve_after_each_restart() -> None:
    """Found on Kubernetes: while its API was down a broker came back, and its name did not."""
    node = Node()
    assert not node.names.is_resolvable(2)
    assert not node.knows()
    assert not node.knows(60_000)
    node.known.add("host-2")
    assert node.knows()
    node.up.remove(2)
    node.known.remove("host-2")
    node.knows()
    node.up.add(2)
    assert not node.knows()


def test_a_name_that_never_resolves_delays_leadership_for_a_limited_time() -> None:
    node = Node()
    assert not node.knows()
    assert not node.knows(UNKNOWN_MS - 1)
    assert node.knows(1)


def test_a_restart_between_two_checks_is_noticed() -> None:
    node = Node()
    node.known.add("host-2")
    assert node.knows()
    assert node.knows(UNKNOWN_MS)
    node.known.remove("host-2")
    node.names.forget(2)
    assert not node.knows()


@pytest.mark.parametrize("has_java_clients", [False, True])
@pytest.mark.parametrize("has_moved", [False, True])
def test_a_new_address_counts_once_java_clients_have_forgotten_the_old_one(
    has_moved, has_java_clients
):
    node = Node()
    node.has_java_clients = has_java_clients
    node.known.add("host-2")
    assert node.knows()
    node.names.forget(2)
    if has_moved:
        node.address = "10.0.0.2"
    is_cached = has_moved and has_java_clients
    assert node.knows() is node.knows(29_999) is (not is_cached)
    assert node.knows(1)


@pytest.mark.parametrize("records", [[], ["old"], ["new"], ["old", "new"]], ids=str)
def test_a_name_is_current_only_if_it_has_the_new_address(records):
    with socket.socket() as old, socket.create_server(("127.0.0.1", 0)) as new:
        old.bind(("127.0.0.1", 0))
        addresses = {"old": old.getsockname(), "new": new.getsockname()}

        def resolve(host, port):
            if not records:
                raise socket.gaierror("Name or service not known")
            return [addresses[record] for record in records]

        found = asyncio.run(Lookup("pod", 1, resolve).find_current())
        assert found == ("127.0.0.1" if "new" in records else None)
