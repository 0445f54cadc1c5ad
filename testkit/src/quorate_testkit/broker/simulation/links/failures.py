"""The lasting failures of links that a seed chooses from. Next: `run`."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from typing import NamedTuple

Link = tuple[int, int]
"""The ids of a sender and a receiver."""


class Failure(NamedTuple):
    """`choose` gets the cluster leader, followed by the other brokers in a random order."""

    name: str
    choose: Callable[[Sequence[int]], list[Link]]
    revoked_s: int
    """How long a revoked right may last, as the manual states it."""
    settled_s: int = 5
    """When the brokers must have noticed the failure."""
    nodes: tuple[int, ...] = (3, 3, 3, 4, 5)
    only_large: bool = False
    """Whether small packets still pass."""
    is_bridged: bool = True
    """Whether any two brokers still have a common neighbour."""
    settings: tuple[str, ...] = ()


def _both_ways(*links: Link) -> list[Link]:
    return [*links, *((to, sender) for sender, to in links)]


def _all_but(ids: Sequence[int], *kept: Link) -> list[Link]:
    return [one for one in itertools.permutations(ids, 2) if one not in _both_ways(*kept)]


def _chain(ids: Sequence[int]) -> list[Link]:
    """Three brokers reach each other. The last broker is three links away from the leader."""
    return _all_but(ids, *itertools.pairwise(ids), (ids[0], ids[2]))


FROM_LEADER = Failure("cut from the cluster leader", lambda ids: _both_ways((ids[0], ids[1])), 5)
CHAIN = Failure("chain of links", _chain, 15, nodes=(5,), is_bridged=False)
LARGE_PACKETS = Failure(
    "large packets of a broker",
    lambda ids: [(ids[1], to) for to in ids if to != ids[1]],
    20,
    settled_s=12,
    only_large=True,
    is_bridged=False,
    settings=("broker.isolation.timeout.ms=10000",),
)
BETWEEN_FOLLOWERS = Failure("cut between followers", lambda ids: _both_ways((ids[1], ids[2])), 5)
ALL = (
    FROM_LEADER,
    BETWEEN_FOLLOWERS,
    LARGE_PACKETS,
    CHAIN,
    Failure("one way from the leader", lambda ids: [(ids[0], ids[1])], 15, 12),
    Failure("one way to the leader", lambda ids: [(ids[1], ids[0])], 15, 12),
    # Among three brokers, every link carries records.
    Failure("large packets of a link", lambda ids: [(ids[0], ids[1])], 15, 12, (3,), True),
    Failure("star", lambda ids: _all_but(ids, *((ids[1], one) for one in ids)), 5, 8, (4, 5)),
)
