"""What the balancer counts. `metrics` serves it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorate_broker.features.balancing.rules.reports import Rate
from quorate_broker.features.balancing.rules.status import Goal


@dataclass(frozen=True, slots=True)
class BalancerCounters:
    topics: Sequence[tuple[str, int, int]]
    """The name, the bytes in and the bytes out of each topic with traffic on this broker."""
    busiest: Sequence[Rate]
    moves: Mapping[Goal, int]
    problems: Mapping[Goal, int]
