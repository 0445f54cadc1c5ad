"""Delays the reply to a metadata change until the live brokers have applied the change.

A change is committed once a majority has stored it. Without this delay, the client's next request
could reach a broker that has not applied the change yet. The leader waits at most `TIMEOUT_MS` for
slow brokers, and then reports success anyway. Read next: `controller`.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import Peers

TIMEOUT_MS = 500
"""How long the leader waits. This must be below one second, the shortest client request timeout."""
AWAIT_METADATA = Method[int, None]("await-metadata", TIMEOUT_MS)
"""Returns when the receiver has applied the records before an offset, or has waited long enough."""


async def await_brokers(peers: Peers, calls: Calls, node_ids: Iterable[int], offset: int) -> None:
    """Wait until the given brokers have applied all metadata records before `offset`."""
    if others := [one for one in node_ids if one != peers.me.node_id and peers.alive(one)]:
        await calls.ask_all(others, AWAIT_METADATA, offset)
