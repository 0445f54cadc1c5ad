"""Removes the rules for broken links, one at a time. The simulator must detect that."""

from __future__ import annotations

from quorate_broker.interfaces.net.peers import acceptor, dialer
from quorate_broker.interfaces.net.peers.peer_connections import PeerRegistry
from quorate_broker.interfaces.net.peers.relay import Relay
from quorate_broker.runtime.metadata.fence import Fence
from quorate_testkit.broker.simulation.mutations import Patch


def nothing_is_relayed(patch: Patch) -> None:
    patch.setattr(Relay, "enable", lambda *_: None)


def no_broker_is_fenced(patch: Patch) -> None:
    patch.setattr(Fence, "_find_reason", lambda _: "")


def a_broker_knows_only_its_own_links(patch: Patch) -> None:
    nothing_is_relayed(patch)
    no_broker_is_fenced(patch)


def heartbeats_prove_that_records_arrive(patch: Patch) -> None:
    patch.setattr(PeerRegistry, "count_silence", lambda *_: [])


def a_handshake_fits_a_small_packet(patch: Patch) -> None:
    patch.setattr(dialer, "PADDING", ())
    patch.setattr(acceptor, "PADDING", ())
